"""Clean stops in a cluster with members of the previous release."""

from controlling import ControllingTest
from processes import EXTENSION
from releases import PREVIOUS, released

ROLES = "SELECT role FROM dqlite_cluster ORDER BY id"


class MixedStopsTest(ControllingTest):
    def form(self, older):
        """Starts the voters n1 to n3, of which n1 leads, and the standbys n4 and n5."""
        for name in "n1", "n2", "n3", "n4", "n5":
            self.extension = released(PREVIOUS) if name in older else EXTENSION
            if name == "n1":
                self.open(name, "tls=n1.key").sql("CREATE TABLE t(x)")
            else:
                self.add(name)
            if name == "n3":
                self.expect_rows(self.nodes["n1"], ROLES, ["voter"] * 3)

    def test_votes_move_under_a_leader_of_the_previous_release(self):
        self.form(older={"n1", "n4"})
        self.nodes["n2"].end()
        self.nodes["n3"].end()
        self.expect_rows(self.nodes["n5"], "DELETE FROM t", [])

    def test_all_voters_stop_together_beside_standbys_of_the_previous_release(self):
        self.form(older={"n4", "n5"})
        voters = [self.nodes[name].process for name in ("n1", "n2", "n3")]
        for voter in voters:
            voter.stdin.close()
        for voter in voters:
            voter.wait()
        self.expect_rows(self.nodes["n5"], "DELETE FROM t", [])

    def test_a_voter_of_the_previous_release_yields_its_vote(self):
        self.form(older={"n2", "n3"})
        self.nodes["n2"].end()
        self.expect_rows(self.nodes["n1"], ROLES + " LIMIT 2", ["voter", "standby"])
