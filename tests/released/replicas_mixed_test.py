"""Replicas in a cluster whose leader runs a released version."""

import re

from controlling import ControllingTest
from processes import EXTENSION
from upgrade_test import FOURTH, PREVIOUS, THIRD, released


class MixedReplicasTest(ControllingTest):
    def older_leader(self, parameters="", commit=THIRD):
        self.extension = released(commit)
        leader = self.open("n1", f"tls=n1.key&{parameters}")
        self.extension = EXTENSION
        leader.sql("CREATE TABLE IF NOT EXISTS t(x)")
        return leader

    def test_the_previous_release_adds_a_replica(self):
        leader = self.older_leader(commit=PREVIOUS)
        self.add("r1", "role=standby&remove_after=1h")
        self.expect_member(leader, "r1", "is_replica", 1)
        self.expect_member(leader, "r1", "remove_after_ms", 3600000)

    def test_an_older_leader_accepts_remove_after_and_is_not_asked_for_a_rejoin(self):
        leader = self.older_leader(commit=FOURTH)
        self.add("n2", "remove_after=1h").kill()
        leader.insist(f"SELECT dqlite_remove('{self.addresses['n2']}')")
        self.expect_warning(self.open("n2"), "was removed")
        self.assertEqual([1], leader.sql("SELECT count(*) FROM dqlite_cluster"))

    def test_an_older_leader_is_not_asked_to_add_a_replica(self):
        leader = self.older_leader()
        self.add("n2")
        for target in ("n1", "n2"):
            self.assertIn("older version", self.refusal(self.uri("n3") + f"&role=standby&join={self.addresses[target]}"))
        self.assertEqual([2], leader.sql("SELECT count(*) FROM dqlite_cluster"))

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

    def test_a_standby_says_how_to_become_a_replica_under_an_older_leader(self):
        self.older_leader()
        self.add("n2").end()
        standby = self.add("n2", "role=standby")
        self.expect_warning(standby, "older version ignores it")
        arguments = re.search(r"dqlite-ctl (role \S+ standby)", standby.status("warning"))[1].split()
        self.ctl(*arguments, *self.here("n2"))
        self.expect_member(standby, "n2", "is_replica", 1)
