"""An archive in a cluster with members of a released version."""

from archiving import DAY, MINUTE, ArchiveTest
from upgrade_test import PREVIOUS, SECOND, THIRD, released


class MixedArchiveTest(ArchiveTest):
    def test_a_follower_writes_while_an_older_version_leads_and_older_members_accept_time_marks(self):
        old = released(SECOND)
        self.form({"n1": None, "n3": None}, {"n1": old, "n3": old})
        new = self.nodes["n2"]
        new.archive_now()
        for leader in ("n1", "n2", "n3"):
            self.transfer(leader)
            for node in self.nodes.values():
                state = self.write(node)
            self.wait_with_clock(lambda: new.status("archive_index") >= state.index, "the piece", most_s=4 * MINUTE)
        self.check_whole()
        # A transaction without a time mark has the time of its piece, so a restore by time errs towards the past.
        for number, state in enumerate(self.states):
            self.assertNotIn(self.try_restore(state.time)[0], [later.content for later in self.states[number + 1:]])
        self.assertEqual(["ok"], new.insist("SELECT DISTINCT result FROM dqlite_verify"))
        self.assertEqual("", new.warning())

    def test_each_version_continues_and_restores_the_bases_and_pieces_of_the_other(self):
        self.check_both_ways(released(THIRD))

    def test_the_previous_release_continues_and_restores_the_archive(self):
        self.check_both_ways(released(PREVIOUS))

    def check_both_ways(self, old):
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
