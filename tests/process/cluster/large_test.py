"""Nodes that are killed while a large transaction is sent in fragments: it is committed as a whole,
or leaves no trace."""

from cluster import Cluster
from processes import ScratchTest, on_disk, wait_until

NAMES = ("n1", "n2", "n3")
SUMS = "SELECT count(*), sum(length(x)) FROM t;"
# 40 fragments, and more pages than fit in memory.
FILL = ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 40) "
        "REPLACE INTO t SELECT i, randomblob(1000000) FROM n;")


@on_disk("the kill must come before the last fragment")
class LargeTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.directory, timeout=100)
        self.addCleanup(self.cluster.end)
        for name in NAMES:
            join = "" if name == "n1" else f"&join={self.cluster.address('n1')}"
            self.cluster.open(name, f"listen={self.cluster.address(name)}&timeout=60s{join}")
            if name == "n1":
                self.cluster.run("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(1000, 'old');")
        self.wait_for_voters("n1")

    def wait_for_voters(self, name):
        self.cluster.wait_answer(name, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])

    def applied(self, name):
        return int(self.cluster.run(name, "SELECT value FROM dqlite_status WHERE name = 'applied_index';")[0])

    def send_parts(self):
        """Starts the COMMIT of a large transaction. Returns the leader and the followers, when the first of these has
        some of its fragments."""
        leader = self.cluster.wait_leader(NAMES)
        follower, other = (name for name in NAMES if name != leader)
        self.cluster.run(leader, "BEGIN;")
        self.cluster.run(leader, FILL)
        before = self.applied(follower)
        self.cluster.shells[leader].send("COMMIT;")
        wait_until(lambda: self.applied(follower) >= before + 10, "some parts")
        return leader, (follower, other)

    def settled_sums(self, names):
        """Returns SUMS when the outcome of every transaction is known, because a leader may write only then."""
        sums, = self.cluster.run(self.cluster.write(names, "PRAGMA user_version = 1;"), SUMS)
        self.assertIn(sums, ("1|3", "41|40000003"))  # the last entry may have been on its way
        return sums

    def kill_leader_between_parts(self):
        """Returns the killed node and the others; None, with all as before, if the kill came after the last entry."""
        killed, others = self.send_parts()
        self.cluster.kill(killed)
        if self.settled_sums(others) == "1|3":
            return killed, others
        self.cluster.write(others, "DELETE FROM t WHERE id < 1000;")
        self.cluster.reopen(killed)
        self.check_equal("1|3")
        return None

    def check_equal(self, expected):
        for name in NAMES:
            self.cluster.wait_answer(name, SUMS, [expected])
            self.assertEqual(["ok"], self.cluster.run(name, "PRAGMA integrity_check;"), name)
            # A new spill file has a name for a moment, before it is unlinked.
            wait_until(lambda: not list((self.directory / name / "dqlite-node").glob("spill*")), "no spill file with a name")
        digests = {tuple(self.cluster.run(name, ".sha3sum")) for name in NAMES}
        self.assertEqual(1, len(digests))

    def test_A3_a_leader_that_is_killed_between_parts_leaves_no_trace_of_them(self):
        killed, others = wait_until(self.kill_leader_between_parts, "a kill between parts")
        leader = self.cluster.write(others, "UPDATE t SET x = 'new row';")
        self.cluster.reopen(killed)
        self.wait_for_voters(leader)
        self.check_equal("1|7")
        # The lost transaction does not block the next one.
        self.cluster.write(NAMES, FILL)
        self.check_equal("41|40000007")

    def test_A3_a_follower_that_is_killed_between_parts_gets_all_of_them_again(self):
        leader, (follower, _) = self.send_parts()
        self.cluster.kill(follower)
        self.cluster.reopen(follower)
        self.assertEqual([], self.cluster.shells[leader].answer())
        self.check_equal("41|40000003")

    def test_A3_all_nodes_are_killed_between_parts(self):
        self.send_parts()
        for name in NAMES:
            self.cluster.kill(name)
        for name in NAMES:
            self.cluster.reopen(name)
        self.check_equal(self.settled_sums(NAMES))
