"""The feature level rises in a cluster with members of the previous release, and still allows a downgrade to it."""

import json
import subprocess

from cluster import Cluster
from controlling import CTL
from processes import EXTENSION, ScratchTest, wait_until
from releases import PREVIOUS, released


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
        """n1 leads."""
        self.assertEqual([], self.open("n1", extensions[0]))
        self.assertEqual([], self.cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;"))
        for number, extension in enumerate(extensions[1:], 2):
            self.assertEqual([], self.open(f"n{number}", extension, "n1"))
        self.cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])

    def restart(self, name, extension):
        self.cluster.quit(name)
        self.assertEqual([], self.open(name, extension))
        self.cluster.wait_answer(name, "SELECT x FROM t;", ["7"])

    def test_the_previous_release_shares_subdirectories_and_allows_a_downgrade(self):
        cluster, old = self.cluster, released(PREVIOUS)
        self.form(old, EXTENSION, old)
        self.assertEqual([], cluster.run("n2", ".open file:n2/app.db?vfs=dqlite&subdirectories=1\n.open file:n2/acme/main.db?vfs=dqlite\n"
                                               "CREATE TABLE u AS SELECT 8 AS x;"))
        self.restart("n2", old)
        for name in ("n1", "n2"):
            cluster.wait_answer(name, f".open file:{name}/acme/main.db?vfs=dqlite\nSELECT x FROM u;", ["8"])
            self.assertEqual("3", self.cluster.status(name, "feature_level"))

    def test_the_status_of_both_versions_shows_the_level(self):
        def status(name, *options, command=CTL):
            return subprocess.run([command, "status", "--node", self.cluster.address(name), *options], capture_output=True, text=True).stdout

        old = released(PREVIOUS)
        self.form(old, EXTENSION, old)
        self.assertEqual([], self.cluster.run("n2", "ATTACH 'file:n2/other.db?vfs=dqlite' AS other; CREATE TABLE other.u(x); DETACH other;"))
        self.cluster.run("n2", "SELECT dqlite_drop('other.db');")

        def levels():
            return [member["feature_level"] for member in json.loads(status("n2", "--json"))["members"]]
        wait_until(lambda: levels() == [2, 2, 2], "all members to report the level")
        for output in (status("n1"), status("n2"), status("n2", command=old.with_name("dqlite-ctl"))):
            self.assertEqual(3, output.count(" voter "), output)
            self.assertIn("\nfeature level 2: needed for dropping a database", output)
