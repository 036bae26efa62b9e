"""Replicas in a cluster whose leader runs the previous release."""

from controlling import ControllingTest
from processes import EXTENSION
from releases import PREVIOUS, released


class MixedReplicasTest(ControllingTest):
    def older_leader(self, parameters=""):
        self.extension = released(PREVIOUS)
        leader = self.open("n1", f"tls=n1.key&{parameters}")
        self.extension = EXTENSION
        leader.sql("CREATE TABLE IF NOT EXISTS t(x)")
        return leader

    def test_the_previous_release_adds_a_replica(self):
        leader = self.older_leader()
        self.add("r1", "role=standby&remove_after=1h")
        self.expect_member(leader, "r1", "is_replica", 1)
        self.expect_member(leader, "r1", "remove_after_ms", 3600000)

    def test_an_older_leader_does_not_promote_a_replica(self):
        self.open("n1").sql("CREATE TABLE t(x)")
        replica = self.add("r1", "role=standby&remove_after=1h")
        self.nodes["n1"].end()
        leader = self.older_leader("voters=5")
        self.add("n2")
        self.add("n3")
        self.expect_rows(replica, "DELETE FROM t", [])
        self.expect_rows(leader, "SELECT role FROM dqlite_cluster", ["voter", "standby", "voter", "voter"])
        self.expect_member(self.nodes["n3"], "r1", "remove_after_ms", 3600000)
