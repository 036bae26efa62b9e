"""Members, new nodes and guests of a version before the previous release are refused with a remedy, and no data is harmed."""

from cluster import Cluster
from nodes import NODES
from processes import EXTENSION, ScratchTest, wait_until
from releases import FOURTH, OLDER, PREVIOUS, SIXTH, released

REFUSAL = "dqlite version too old: .*; upgrade it to 0.30.0 first, or stop all machines and upgrade them together"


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

    def test_a_rolling_upgrade_is_refused_until_it_passes_through_the_previous_release(self):
        cluster, old = self.cluster, released(SIXTH)
        self.open("n1", old)
        self.assertEqual([], cluster.run("n1", "CREATE TABLE t AS SELECT 'before' AS x;"))
        for name in ("n2", "n3"):
            self.open(name, old, f"&join={cluster.address('n1')}")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        cluster.wait_answer("n3", "SELECT x FROM t;", ["before"])

        self.restart("n3", EXTENSION)
        for name in ("n1", "n3"):
            self.expect_refusal(name, "SELECT problem FROM dqlite_cluster;")
        self.assertIn(f"at {cluster.address('n1')} runs version 0.24.0", str(cluster.run("n1", "SELECT problem FROM dqlite_cluster;")))
        cluster.write(["n1", "n2"], "REPLACE INTO t(rowid, x) VALUES(2, 'meanwhile');")
        self.assertEqual("", cluster.status("n3", "fault"))

        for name in ("n2", "n1"):
            self.restart(name, released(PREVIOUS))
        cluster.write(NODES, "REPLACE INTO t(rowid, x) VALUES(3, 'after');")
        for name in NODES:
            cluster.wait_answer(name, "SELECT x FROM t;", ["before", "meanwhile", "after"])
        cluster.wait_answer("n3", "SELECT result, count(*) FROM dqlite_verify GROUP BY result;", ["ok|3"])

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

    def test_an_older_guest_is_refused(self):
        cluster = self.cluster
        self.open("n1", EXTENSION)
        self.assertEqual([], cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;"))
        cluster.extensions["guest"] = released(FOURTH)
        cluster.start_shell("guest")

        said = cluster.run("guest", ".open file:n1/app.db?vfs=dqlite\nSELECT dqlite_last_error();")
        self.assertIn("has loaded a dqlite library before 0.15.0; upgrade that library", str(said))
        self.assertEqual(["7", "8"], cluster.run("n1", "INSERT INTO t VALUES(8); SELECT x FROM t;"))


for each in OLDER:
    setattr(OlderPeersTest, f"test_a_node_of_{each}_cannot_join", lambda self, commit=each: self.check_join_is_refused(EXTENSION, released(commit)))
    setattr(OlderPeersTest, f"test_a_cluster_of_{each}_is_not_joined", lambda self, commit=each: self.check_join_is_refused(released(commit), EXTENSION))
