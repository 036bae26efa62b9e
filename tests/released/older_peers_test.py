"""Members, new nodes, guests and hosts of a version before the previous release are refused with a remedy, and no data is harmed."""

from cluster import Cluster
from nodes import NODES
from processes import EXTENSION, ScratchTest, wait_until
from releases import FOURTH, OLDER, PREVIOUS, SEVENTH, SIXTH, released

REFUSAL = "dqlite version too old: .*; upgrade it to 0.37.0 first, or stop all machines and upgrade them together"
HOST_REFUSAL = "dqlite version too old: the process that runs the node of .* has no read leases.*; upgrade its dqlite library"


class OlderPeersTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)

    def open(self, name, extension, parameters=""):
        self.cluster.extensions[name] = extension
        self.assertEqual([], self.cluster.open(name, f"listen={self.cluster.address(name)}{parameters}"))

    def restart(self, name, extension):
        self.cluster.quit(name)
        self.open(name, extension)

    def expect_refusal(self, name, sql):
        def answer():
            said = " ".join(self.cluster.run(name, sql))
            return said if "version too old" in said else None
        self.assertRegex(wait_until(answer, f"{name} to give the reason"), REFUSAL)

    def check_rolling_upgrade_is_refused(self):
        """n3 is upgraded from 0.30.0, and the two others continue without it."""
        cluster, old = self.cluster, released(SEVENTH)
        self.open("n1", old)
        self.assertEqual([], cluster.run("n1", "CREATE TABLE t AS SELECT 'before' AS x;"))
        for name in ("n2", "n3"):
            self.open(name, old, f"&join={cluster.address('n1')}")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        cluster.wait_answer("n3", "SELECT x FROM t;", ["before"])

        self.restart("n3", EXTENSION)
        for name in ("n1", "n3"):
            self.expect_refusal(name, "SELECT problem FROM dqlite_cluster;")
        self.assertIn(f"at {cluster.address('n1')} runs version 0.30.0", str(cluster.run("n1", "SELECT problem FROM dqlite_cluster;")))
        cluster.write(["n1", "n2"], "REPLACE INTO t(rowid, x) VALUES(2, 'meanwhile');")
        self.assertEqual("", cluster.status("n3", "fault"))

    def check_all_work_together(self):
        cluster = self.cluster
        cluster.write(NODES, "REPLACE INTO t(rowid, x) VALUES(3, 'after');")
        for name in NODES:
            cluster.wait_answer(name, "SELECT x FROM t;", ["before", "meanwhile", "after"])
        cluster.wait_answer("n3", "SELECT result, count(*) FROM dqlite_verify GROUP BY result;", ["ok|3"])

    def test_a_refused_upgrade_succeeds_in_two_steps(self):
        self.check_rolling_upgrade_is_refused()
        for library in (released(PREVIOUS), EXTENSION):
            for name in ("n2", "n1"):
                self.restart(name, library)
            self.check_all_work_together()

    def test_a_refused_upgrade_succeeds_with_all_machines_stopped(self):
        self.check_rolling_upgrade_is_refused()
        for name in NODES:
            self.cluster.quit(name)
        for name in NODES:
            self.open(name, EXTENSION)
        self.check_all_work_together()

    def test_a_new_node_of_0_30_is_added_but_gets_no_vote_and_no_data_until_it_is_upgraded(self):
        """Its request has the same bytes as that of the previous release, so only its hello as a member shows its version."""
        cluster = self.cluster
        self.open("n1", EXTENSION)
        self.assertEqual([], cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;"))
        self.open("n2", released(SEVENTH), f"&timeout=1000&join={cluster.address('n1')}")
        self.expect_refusal("n1", "SELECT value FROM dqlite_status WHERE name = 'warning';")
        self.assertEqual("0", cluster.status("n2", "last_index"))
        self.assertEqual(["1"], cluster.run("n1", "INSERT INTO t VALUES(8); SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';"))

        self.restart("n2", EXTENSION)
        cluster.wait_answer("n2", "SELECT x FROM t;", ["7", "8"])

    def check_join_is_refused(self, of_member, of_joiner):
        cluster = self.cluster
        self.open("n1", of_member)
        self.assertEqual([], cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;"))
        self.open("n2", of_joiner)
        self.assertRegex(str(cluster.run("n2", f"SELECT dqlite_join('{cluster.address('n1')}');")), REFUSAL)
        self.assertEqual(["1"], cluster.run("n1", "SELECT count(*) FROM dqlite_cluster;"))

        for name in ("n1", "n2"):
            cluster.quit(name)
        self.open("n1", EXTENSION)
        self.open("n2", EXTENSION, f"&join={cluster.address('n1')}")
        cluster.wait_answer("n2", "SELECT x FROM t;", ["7"])

    def test_a_list_of_machines_creates_no_cluster_until_the_older_one_is_upgraded(self):
        cluster = self.cluster
        parameters = f"&timeout=1000&join={','.join(map(cluster.address, NODES))}"
        for name in NODES:
            self.open(name, released(SIXTH) if name == "n1" else EXTENSION, parameters)
        for name in NODES:
            self.expect_refusal(name, "SELECT value FROM dqlite_status WHERE name = 'warning';")
            self.assertEqual([], cluster.run(name, "SELECT id FROM dqlite_cluster WHERE id;"))

        cluster.quit("n1")
        self.open("n1", EXTENSION, parameters)
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])

    def open_guest(self, extension, parameters=""):
        """Returns the output of the open and of a first read, with the cause of a failure."""
        self.cluster.extensions["guest"] = extension
        self.cluster.start_shell("guest")
        return self.cluster.run("guest", f".open file:n1/app.db?vfs=dqlite{parameters}\nSELECT x FROM t;\nSELECT dqlite_last_error();")

    def test_an_older_guest_is_refused(self):
        cluster = self.cluster
        self.open("n1", EXTENSION)
        self.assertEqual([], cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;"))
        for commit in (FOURTH, SEVENTH):
            said = self.open_guest(released(commit))
            self.assertRegex(str(said), "version too old: this program has loaded a dqlite library before 0.37.0.*; upgrade that library", commit)
            self.assertNotIn("7", said)
            cluster.quit("guest")
        self.assertEqual(["7", "8"], cluster.run("n1", "INSERT INTO t VALUES(8); SELECT x FROM t;"))

    def test_a_host_without_read_leases_is_refused(self):
        self.open("n1", released(SEVENTH))
        self.assertEqual([], self.cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;"))
        said = self.open_guest(EXTENSION)
        self.assertRegex(str(said), HOST_REFUSAL)
        self.assertNotIn("7", said)

        self.restart("n1", EXTENSION)
        self.assertEqual(["7"], self.cluster.run("guest", ".open file:n1/app.db?vfs=dqlite\nSELECT x FROM t;"))

    def test_a_guest_reads_nothing_while_a_later_host_has_no_read_leases(self):
        cluster = self.cluster
        self.open("n1", EXTENSION)
        self.assertEqual([], cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;"))
        self.assertIn("7", self.open_guest(EXTENSION, "&may_host=0"))

        self.restart("n1", released(SEVENTH))
        self.assertEqual([], cluster.run("n1", "UPDATE t SET x = 8;"))
        said = cluster.run("guest", "SELECT x FROM t;\nSELECT dqlite_last_error();")
        self.assertRegex(str(said), HOST_REFUSAL)
        self.assertNotIn("7", said)

        self.restart("n1", EXTENSION)
        cluster.wait_answer("guest", "SELECT x FROM t;", ["8"])


for each in OLDER:
    if each != SEVENTH:
        setattr(OlderPeersTest, f"test_a_node_of_{each}_cannot_join", lambda self, commit=each: self.check_join_is_refused(EXTENSION, released(commit)))
    setattr(OlderPeersTest, f"test_a_cluster_of_{each}_is_not_joined", lambda self, commit=each: self.check_join_is_refused(released(commit), EXTENSION))
