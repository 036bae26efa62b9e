"""Nodes that are killed while a large transaction is sent in fragments: it is committed as a whole,
or leaves no trace."""

from cluster import Cluster
from processes import ScratchTest, wait_until

NAMES = ("n1", "n2", "n3")
SUMS = "SELECT count(*), sum(length(x)) FROM t;"
# 40 fragments, and more pages than fit in memory.
FILL = ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 40) "
        "INSERT INTO t SELECT i, randomblob(1000000) FROM n;")


class LargeTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)
        for name in NAMES:
            join = "" if name == "n1" else f"&join={self.cluster.address('n1')}"
            self.cluster.open(name, f"listen={self.cluster.address(name)}{join}")
            if name == "n1":
                self.cluster.run("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(1000, 'old');")
        self.wait_for_voters("n1")

    def wait_for_voters(self, name):
        self.cluster.wait_answer(name, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])

    def applied(self, name):
        return int(self.cluster.run(name, "SELECT value FROM dqlite_status WHERE name = 'applied_index';")[0])

    def send_parts(self, leader, follower):
        """Starts the COMMIT of a large transaction on `leader`, and returns when `follower` has some
        of its fragments."""
        self.cluster.run(leader, "BEGIN;")
        self.cluster.run(leader, FILL)
        before = self.applied(follower)
        self.cluster.shells[leader].send("COMMIT;")
        wait_until(lambda: self.applied(follower) >= before + 10, "some parts")

    def check_equal(self, expected):
        for name in NAMES:
            self.cluster.wait_answer(name, SUMS, [expected])
            self.assertEqual(["ok"], self.cluster.run(name, "PRAGMA integrity_check;"), name)
            # A new spill file has a name for a moment, before it is unlinked.
            wait_until(lambda: not list((self.directory / name / "dqlite-node").glob("spill*")), "no spill file with a name")
        digests = {tuple(self.cluster.run(name, ".sha3sum")) for name in NAMES}
        self.assertEqual(1, len(digests))

    def test_A3_a_leader_that_is_killed_between_parts_leaves_no_trace_of_them(self):
        self.send_parts("n1", "n2")
        self.cluster.kill("n1")
        leader = self.cluster.wait_leader(("n2", "n3"))
        self.assertEqual(["1|3"], self.cluster.run(leader, SUMS))
        self.cluster.run(leader, "UPDATE t SET x = 'new row';")
        self.cluster.reopen("n1")
        self.wait_for_voters(leader)
        self.check_equal("1|7")
        # The lost transaction does not block the next one.
        self.assertEqual([], self.cluster.run(leader, FILL))
        self.check_equal("41|40000007")

    def test_A3_a_follower_that_is_killed_between_parts_gets_all_of_them_again(self):
        self.send_parts("n1", "n2")
        self.cluster.kill("n2")
        self.cluster.reopen("n2")
        self.assertEqual([], self.cluster.shells["n1"].answer())
        self.check_equal("41|40000003")

    def test_A3_all_nodes_are_killed_between_parts(self):
        self.send_parts("n1", "n3")
        for name in NAMES:
            self.cluster.kill(name)
        for name in NAMES:
            self.cluster.reopen(name)
        leader = self.cluster.wait_leader(NAMES)
        rows = self.cluster.run(leader, SUMS)
        self.assertIn(rows, (["1|3"], ["41|40000003"]))  # the last entry may have been on its way
        self.check_equal(rows[0])
