"""An archive in a cluster with members of the previous release."""

from archiving import DAY, MINUTE, ArchiveTest
from releases import PREVIOUS, released


class MixedArchiveTest(ArchiveTest):
    def test_each_version_continues_and_restores_the_bases_and_pieces_of_the_other(self):
        old = released(PREVIOUS)
        self.form(extensions={"n1": old, "n3": old})
        for leader in ("n1", "n2", "n3"):
            self.transfer(leader)
            node = self.nodes[leader]
            node.archive_now()
            node.attach("tenant.db", "tenant")
            node.insist("CREATE TABLE tenant.t(x)")
            self.write(node, table="tenant.t")
            node.insist("SELECT dqlite_checkpoint()")
            node.archive_now()
            self.settle()
            bases = self.objects("base")
            self.advance(DAY + MINUTE)
            self.wait(lambda: self.objects("base") != bases, f"a base of {leader}")
            node.sql("DETACH tenant")
            node.insist("SELECT dqlite_drop('tenant.db')")
            self.write(node)
            node.archive_now()
        self.check_whole()
        self.visitor = self.process("visitor", extension=old)
        self.visitor.enter(":memory:")
        self.check_whole()
        self.assertEqual([(None,)], self.spans("drill_problem"))
