"""The first drop and the first name in a subdirectory raise the feature level. Older versions prevent that, and are refused afterwards."""

import hashlib

from cluster import Cluster
from processes import EXTENSION, ScratchTest, wait_until
from upgrade_test import FIRST, PREVIOUS, SECOND, THIRD, released

AT_LEVEL_1 = (FIRST, SECOND)
DROP = "SELECT dqlite_drop('tenant.db') > 0;"


class FeatureLevelTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)

    def open(self, name, extension, join=None):
        self.cluster.extensions[name] = extension
        join = f"&join={self.cluster.address(join)}" if join else ""
        return self.cluster.open(name, f"listen={self.cluster.address(name)}{join}")

    def form(self, *extensions):
        """n1 leads. The cluster has app.db and tenant.db."""
        self.assertEqual([], self.open("n1", extensions[0]))
        self.assertEqual([], self.cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x; ATTACH 'file:n1/tenant.db?vfs=dqlite' AS tenant;"
                                                    "CREATE TABLE tenant.u(x); DETACH tenant;"))
        for number, extension in enumerate(extensions[1:], 2):
            self.assertEqual([], self.open(f"n{number}", extension, "n1"))
        if len(extensions) == 3:
            self.cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])

    def restart(self, name, extension):
        self.cluster.quit(name)
        self.assertEqual([], self.open(name, extension))
        self.cluster.wait_answer(name, "SELECT x FROM t;", ["7"])

    def wait_level_2(self, name):
        wait_until(lambda: self.cluster.status(name, "feature_level") == "2", f"{name} to reach feature level 2")

    def check_drop_names(self, asked, older):
        said = str(self.cluster.run(asked, DROP))
        self.assertIn(f"({self.cluster.address(older)}) runs an older version; upgrade", said)
        self.assertEqual("1", self.cluster.status(asked, "feature_level"))

    def hashes(self, name):
        """The lock holds only the pid of the process that took it last."""
        return {path: hashlib.sha256(path.read_bytes()).digest() for path in (self.directory / name).rglob("*")
                if path.is_file() and path.name != "lock"}

    def check_directory_is_refused(self, name, commits=AT_LEVEL_1, level=2):
        before = self.hashes(name)
        for commit in commits:
            said = self.open(name, released(commit)) + self.cluster.run(name, "SELECT dqlite_last_error();")
            self.assertRegex(str(said), f"identity has .*format version {level}.*use the newer build", commit)
            self.cluster.quit(name)
            self.assertEqual(before, self.hashes(name), commit)

    def test_a_drop_waits_for_the_last_upgrade_and_ends_downgrades(self):
        cluster, old = self.cluster, released(SECOND)
        self.form(old, EXTENSION, old)
        self.check_drop_names("n2", "n1")  # the leader
        self.restart("n1", EXTENSION)
        cluster.wait_answer("n2", f"SELECT dqlite_transfer('{cluster.address('n2')}');", [cluster.address("n2")])
        self.check_drop_names("n1", "n3")
        self.assertEqual(["spare"], cluster.run("n2", f"SELECT dqlite_role('{cluster.address('n3')}', 'spare');"))
        self.check_drop_names("n2", "n3")
        self.restart("n1", old)  # drops that failed have changed nothing
        self.restart("n1", EXTENSION)
        self.restart("n3", EXTENSION)
        cluster.wait_answer("n2", f"SELECT dqlite_role('{cluster.address('n3')}', 'voter');", ["voter"])
        cluster.wait_answer("n1", DROP, ["1"], also="runs an older version")
        for name in ("n1", "n2", "n3"):
            self.wait_level_2(name)
            wait_until(lambda: not (self.directory / name / "tenant.db").exists(), f"{name} to remove the file")
        cluster.kill("n3")
        self.check_directory_is_refused("n3")
        self.assertEqual([], self.open("n3", EXTENSION))
        self.assertEqual([], cluster.run("n3", "INSERT INTO t VALUES(8);"))

    def test_a_subdirectory_waits_for_the_last_upgrade_and_ends_downgrades(self):
        cluster, old = self.cluster, released(THIRD)
        self.form(old, EXTENSION, old)

        def create(name):
            return " ".join(cluster.run(name, f".open file:{name}/app.db?vfs=dqlite&subdirectories=1\n.open file:{name}/acme/main.db?vfs=dqlite\n"
                                              "CREATE TABLE u AS SELECT 8 AS x;\nSELECT dqlite_last_error();"))

        self.assertIn(f"({cluster.address('n1')}) runs an older version; upgrade", create("n2"))
        self.restart("n1", EXTENSION)
        cluster.wait_answer("n2", f"SELECT dqlite_transfer('{cluster.address('n2')}');", [cluster.address("n2")])
        for name in ("n1", "n2"):
            self.assertIn(f"({cluster.address('n3')}) runs an older version; upgrade", create(name))
        self.restart("n2", old)  # the attempts have changed nothing
        for name in ("n2", "n3"):
            self.restart(name, EXTENSION)
        wait_until(lambda: "already exists" in create("n1"), "the creation")
        cluster.wait_answer("n3", "SELECT size > 0 FROM dqlite_databases WHERE name = 'acme/main.db';", ["1"])
        self.assertEqual("3", self.cluster.status("n3", "feature_level"))
        cluster.kill("n3")
        self.check_directory_is_refused("n3", [THIRD], 3)
        self.assertEqual([], self.open("n4", old))
        self.assertIn("feature level 3; upgrade", str(cluster.run("n4", f"SELECT dqlite_join('{cluster.address('n1')}');")))

    def test_the_previous_release_shares_subdirectories_and_allows_a_downgrade(self):
        cluster, old = self.cluster, released(PREVIOUS)
        self.form(old, EXTENSION, old)
        self.assertEqual([], cluster.run("n2", ".open file:n2/app.db?vfs=dqlite&subdirectories=1\n.open file:n2/acme/main.db?vfs=dqlite\n"
                                               "CREATE TABLE u AS SELECT 8 AS x;"))
        self.restart("n2", old)
        for name in ("n1", "n2"):
            cluster.wait_answer(name, f".open file:{name}/acme/main.db?vfs=dqlite\nSELECT x FROM u;", ["8"])
            self.assertEqual("3", self.cluster.status(name, "feature_level"))

    def test_an_older_node_cannot_join_and_joins_after_its_upgrade(self):
        cluster = self.cluster
        self.form(EXTENSION)
        self.assertEqual(["1"], cluster.run("n1", DROP))
        for commit in AT_LEVEL_1:
            self.assertEqual([], self.open("n2", released(commit)))
            self.assertIn("does not support the cluster's feature level 2; upgrade",
                          str(cluster.run("n2", f"SELECT dqlite_join('{cluster.address('n1')}');")), commit)
            cluster.quit("n2")
        self.assertEqual(["1"], cluster.run("n1", "SELECT count(*) FROM dqlite_cluster;"))
        # The entry that raised the level has left the Raft log, so the node gets the level with a snapshot.
        dropped_at = int(self.cluster.status("n1", "last_index"))
        wait_until(lambda: cluster.run("n1", "UPDATE t SET x = 8; UPDATE t SET x = 7; SELECT dqlite_checkpoint();")
                   and int(self.cluster.status("n1", "log_start")) >= dropped_at, "the compaction")
        self.assertEqual([], self.open("n2", EXTENSION, "n1"))
        cluster.wait_answer("n2", "SELECT x FROM t;", ["7"])
        for name in ("n2", "n1"):
            cluster.quit(name)
            self.check_directory_is_refused(name)

    def test_a_member_that_was_downgraded_while_it_was_down_is_refused_and_unharmed(self):
        cluster = self.cluster
        self.form(EXTENSION, EXTENSION, EXTENSION)
        cluster.quit("n3")
        self.assertEqual(["1"], cluster.run("n2", DROP))
        for commit in AT_LEVEL_1:
            self.assertEqual([], self.open("n3", released(commit)))
            for name in ("n3", "n1"):
                wait_until(lambda: "does not support the cluster's feature level 2; upgrade"
                           in str(cluster.run(name, "SELECT problem FROM dqlite_cluster;")), f"{name} to give the reason")
            self.assertEqual("", self.cluster.status("n3", "fault"))
            self.assertEqual(["7"], cluster.run("n3", "SELECT x FROM t;"))
            cluster.quit("n3")
        self.assertEqual([], self.open("n3", EXTENSION))
        self.wait_level_2("n3")
        wait_until(lambda: not (self.directory / "n3" / "tenant.db").exists(), "n3 to remove the file")
        self.assertEqual([], cluster.run("n3", "INSERT INTO t VALUES(8);"))
