"""What is left of a cluster continues alone if its operator says so, with every row that it has."""

import shutil

from processes import ScratchTest

from cluster import Cluster

ROWS = 200


class RecoverTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)

    def begin_three(self):
        cluster = self.cluster
        cluster.open("n1", f"listen={cluster.address('n1')}")
        cluster.run("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, word TEXT);")
        for name in ("n2", "n3"):
            cluster.open(name, f"listen={cluster.address(name)}&join={cluster.address('n1')}")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])

    def test_the_survivor_of_three_continues_with_every_acknowledged_row(self):
        cluster = self.cluster
        self.begin_three()
        for row in range(ROWS):
            leader = cluster.write(cluster.shells, f"REPLACE INTO t VALUES({row}, 'word {row}');")
        # n3 must have the entries, but need not know that they are committed.
        last = self.cluster.status(leader, "last_index")
        cluster.wait_answer("n3", f"SELECT value >= {last} FROM dqlite_status WHERE name = 'last_index';", ["1"])
        cluster.kill("n1")
        cluster.kill("n2")
        before = self.cluster.status("n3", "cluster_id")
        report = "\n".join(cluster.run("n3", "SELECT dqlite_recover('force');"))
        self.assertIn("is now a single-node cluster", report)
        self.assertNotEqual(before, self.cluster.status("n3", "cluster_id"))
        self.assertEqual([str(ROWS)], cluster.run("n3", "SELECT count(*) FROM t;"))
        self.assertEqual([], cluster.run("n3", "INSERT INTO t VALUES(1000, 'alone');"))
        # A new node can join. An old one is refused until its directory is empty.
        cluster.open("n4", f"listen={cluster.address('n4')}&join={cluster.address('n3')}")
        cluster.wait_answer("n4", "SELECT count(*) FROM t WHERE id = 1000;", ["1"])
        cluster.open("n2", "timeout=1000")  # its first read waits this long for a leader
        cluster.wait_answer("n2", "SELECT count(*) FROM dqlite_cluster WHERE problem LIKE "
                            "'%became a new cluster%move its directory away%';", ["1"])
        cluster.quit("n2")
        shutil.rmtree(self.directory / "n2")
        cluster.open("n2", f"listen={cluster.address('n2')}&join={cluster.address('n3')}")
        content = cluster.run("n3", "SELECT count(*), sum(id), max(word) FROM t;")
        for name in ("n2", "n4"):
            cluster.wait_answer(name, "SELECT count(*), sum(id), max(word) FROM t;", content)
        # The cluster has three voters again, so one of them may fail.
        cluster.wait_answer("n3", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        cluster.kill("n3")
        cluster.write(["n2", "n4"], "REPLACE INTO t VALUES(3000, 'without n3');")

    def test_the_voter_of_two_takes_no_write_when_it_returns_after_the_recovery_of_its_standby(self):
        cluster = self.cluster
        cluster.open("n1", f"listen={cluster.address('n1')}")
        cluster.run("n1", "CREATE TABLE t(x);")
        cluster.open("n2", f"listen={cluster.address('n2')}&join={cluster.address('n1')}")
        cluster.wait_answer("n2", "SELECT count(*) FROM t;", ["0"])
        cluster.run("n1", "INSERT INTO t VALUES('last');")
        cluster.kill("n1")
        self.assertIn("is now a single-node cluster", cluster.run("n2", "SELECT dqlite_recover('force');")[0])
        cluster.open("n1", "timeout=200ms&read=local")
        for name, words in (("n1", "accepts no writes"), ("n2", "former cluster is still running")):
            cluster.wait_answer(name, f"SELECT value LIKE '%{words}%' FROM dqlite_status WHERE name = 'warning';", ["1"])
        cluster.wait_answer("n1", "SELECT state, is_ready FROM dqlite_health WHERE is_self;", ["leaderless|0"])
        self.assertIn("locked", cluster.run("n1", "INSERT INTO t VALUES(1);")[0])
        self.assertIn("accepts no writes", cluster.run("n1", "SELECT dqlite_last_error();")[0])
        cluster.wait_answer("n1", "SELECT x FROM t;", ["last"])

    def test_a_standby_that_joined_an_idle_cluster_serves_reads_after_a_crash_of_both(self):
        cluster = self.cluster
        cluster.open("n1", f"listen={cluster.address('n1')}")
        cluster.run("n1", "CREATE TABLE t(x); SELECT dqlite_checkpoint();")
        cluster.open("n2", f"listen={cluster.address('n2')}&join={cluster.address('n1')}&timeout=20s")
        cluster.wait_answer("n2", "SELECT count(*) FROM t;", ["0"])
        cluster.kill("n1")
        cluster.wait_answer("n2", "SELECT value FROM dqlite_status WHERE name = 'state';", ["leaderless"])
        cluster.kill("n2")
        cluster.open("n2", f"listen={cluster.address('n2')}&join={cluster.address('n1')}&timeout=500ms")
        self.assertEqual(["0"], cluster.run("n2", "SELECT count(*) FROM t;"))

    def test_a_survivor_killed_right_after_the_decision_is_the_new_cluster(self):
        cluster = self.cluster
        self.begin_three()
        cluster.run("n1", "INSERT INTO t VALUES(1, 'one');")
        cluster.wait_answer("n3", "SELECT count(*) FROM t;", ["1"])
        cluster.kill("n1")
        cluster.kill("n2")
        cluster.run("n3", "SELECT dqlite_recover('force');")
        identity = self.cluster.status("n3", "cluster_id")
        cluster.kill("n3")
        cluster.reopen("n3")
        cluster.wait_leader(["n3"])
        self.assertEqual(identity, self.cluster.status("n3", "cluster_id"))
        self.assertEqual([], cluster.run("n3", "INSERT INTO t VALUES(2, 'two');"))

    def test_a_damaged_single_node_recovers_with_the_entries_before_the_damage(self):
        cluster = self.cluster
        cluster.open("n1", f"listen={cluster.address('n1')}")
        cluster.run("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, word TEXT);")
        for row in range(ROWS):
            cluster.run("n1", f"INSERT INTO t VALUES({row}, 'word {row}');")
        cluster.kill("n1")
        segment = sorted((self.directory / "n1" / "dqlite-node").glob("log-*"))[-1]
        content = bytearray(segment.read_bytes())
        at = len(content.rstrip(b"\0")) // 2
        while content[at] == 0:
            at += 1
        content[at] ^= 0xff
        segment.write_bytes(content)
        cluster.reopen("n1")
        self.assertEqual("failed", self.cluster.status("n1", "state"))
        cluster.run("n1", ".open 'file:n1/app.db?vfs=dqlite&read=local'")
        left = cluster.run("n1", "SELECT count(*) FROM t;")
        report = "\n".join(cluster.run("n1", "SELECT dqlite_recover('force');"))
        self.assertIn("are affected", report)
        self.assertIn("takes effect after a restart", report)
        cluster.quit("n1")
        cluster.reopen("n1")
        cluster.wait_leader(["n1"])
        self.assertEqual(left, cluster.run("n1", "SELECT count(*) FROM t;"))
        self.assertEqual([], cluster.run("n1", "INSERT INTO t VALUES(1000, 'after');"))
        self.assertEqual(["ok"], cluster.run("n1", "PRAGMA integrity_check;"))
        cluster.open("n2", f"listen={cluster.address('n2')}&join={cluster.address('n1')}")
        content = cluster.run("n1", "SELECT count(*), sum(id), max(word) FROM t;")
        cluster.wait_answer("n2", "SELECT count(*), sum(id), max(word) FROM t;", content)
        cluster.kill("n1")
        cluster.reopen("n1")
        cluster.wait_answer("n1", "SELECT count(*), sum(id), max(word) FROM t;", content)
