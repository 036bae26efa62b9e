"""An archive in a cluster with members of a released version, which know nothing of it."""

from archiving import MINUTE, ArchiveTest
from upgrade_test import NEWEST, released


class MixedArchiveTest(ArchiveTest):
    def test_a_follower_writes_while_an_older_version_leads_and_older_members_accept_time_marks(self):
        old = released(NEWEST)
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
        self.assertEqual([("ok",)], new.insist("SELECT DISTINCT result FROM dqlite_verify"))
        self.assertEqual("", new.warning())
