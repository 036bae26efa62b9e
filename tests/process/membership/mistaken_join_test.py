"""A node that cannot be the member that its user expects says so, and serves no wrong data."""

import sqlite3
import subprocess

import child
from launching import RUN
from processes import ScratchTest, wait_until


class OtherClusterTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.member = self.cluster.addresses["n1"]
        self.cluster.node("n1").sql("CREATE TABLE t(x)")

        (self.directory / "new").mkdir()
        alone = self.idle().enter("file:new/app.db?vfs=dqlite")
        alone.sql("CREATE TABLE t(x)")
        alone.end()

    def start_new(self, join):
        return self.idle().enter(self.cluster.uri("new", f"join={join}", timeout="1s"), 0)

    def expect_refusal(self, node, text):
        wait_until(lambda: text in node.fails("INSERT INTO t VALUES(1)")[1], text)

    def test_a_node_with_its_own_cluster_takes_no_writes(self):
        own, absent = self.cluster.addresses["new"], self.cluster.addresses["absent"]
        other_cluster = f"{self.member} belongs to cluster {self.cluster.node('n1').status('cluster_id')}"
        for join in (self.member, f"{self.member},{own}", f"{self.member},{own},{absent}"):
            node = self.start_new(join)
            self.expect_refusal(node, other_cluster)
            self.assertEqual(1, node.status("warning").count(other_cluster))
            self.assertNotRegex(node.status("warning"), "empty|dqlite-ctl found")
            self.assertEqual([], node.rows())
            node.kill()

        self.idle().enter(self.cluster.uri("new", timeout="5s"), 5).sql("INSERT INTO t VALUES(1)")

    def test_launcher_prints_the_other_cluster(self):
        for options in [], ["--serve"]:
            command = RUN, *options, "--database", "new/app.db", "--timeout", "60s", "--listen", self.cluster.addresses["new"], "--join", self.member
            done = subprocess.run([*command, "--", "sqlite3", "new/app.db", ".tables"], cwd=self.directory, capture_output=True, text=True)
            self.assertEqual(1, done.stderr.count(f"{self.member} belongs to cluster"), done.stderr)

    def test_an_unreachable_member_stops_no_write_until_it_answers(self):
        self.cluster.node("n1").kill()
        node = self.start_new(self.member)
        node.insist("INSERT INTO t VALUES(0)")

        self.cluster.node("n1")
        wait_until(lambda: "another cluster" in (node.attempt("DELETE FROM t")[1] or ""), "the refusal")
        self.expect_refusal(node, "another cluster")

        node.kill()
        self.idle().enter(self.cluster.uri("new")).insert(1)

    def test_a_later_open_with_join_stops_writes_until_found(self):
        host = self.idle().enter(self.cluster.uri("new"))
        host.insert(0)
        self.expect_refusal(self.start_new(self.member), "another cluster")

        host.sql("SELECT dqlite_found()")
        host.insert(2)
        self.assertEqual([0, 2], host.rows())


class GuessedDirectoryTest(ScratchTest):
    def test_the_directory_of_a_tenant_does_not_join(self):
        first = self.cluster.node("n1", "subdirectories=1")
        first.sql("CREATE TABLE t(x)")
        for directory in ("n1/acme", "n2/acme", "n2/zenith"):
            (self.directory / directory).mkdir(parents=True)
        for name in ("acme/main.db", "acme/app.db"):
            first.enter(f"file:n1/{name}?vfs=dqlite&timeout=60s").sql("CREATE TABLE t AS SELECT 'acme' AS x")

        member, own = self.cluster.addresses["n1"], self.cluster.addresses["n2"]
        second = self.idle()
        for name, join in (("acme/main.db", f"{member}&subdirectories=1"), ("acme/main.db", f"{member},{own}&subdirectories=1"),
                           ("zenith/other.db", f"{member}&subdirectories=1"), ("zenith/main.db", member), ("acme/app.db", member)):
            _, message = second.fails(child.enter, f"file:n2/{name}?vfs=dqlite&timeout=60s&listen={own}&join={join}")
            self.assertIn("cannot tell the node's directory", message)
        for options in [], ["--serve"], ["--import"]:
            command = RUN, *options, "--database", "n2/acme/main.db", "--subdirectories", "--timeout", "60s", "--listen", own, "--join", member
            done = subprocess.run([*command, "--", "sqlite3", "n2/acme/main.db", ".tables"], cwd=self.directory, capture_output=True, text=True)
            self.assertIn("cannot tell the node's directory", done.stderr)
        self.assertEqual([1], first.sql("SELECT count(*) FROM dqlite_cluster"))

        second.enter(self.cluster.uri("n2", f"join={member}&subdirectories=1"))
        self.assertEqual(["acme"], second.enter("file:n2/acme/main.db?vfs=dqlite&timeout=60s").rows())

    def test_refusal_keeps_an_older_node_directory(self):
        self.cluster.node("n1", "subdirectories=1").sql("CREATE TABLE t(x)")
        for directory in ("n1/acme", "n2/acme/dqlite-node"):
            (self.directory / directory).mkdir(parents=True)
        self.cluster.node("n1").enter("file:n1/acme/main.db?vfs=dqlite").sql("CREATE TABLE t(x)")
        own_file = self.directory / "n2/acme/dqlite-node/notes.txt"
        own_file.write_text("keep")

        member, own = self.cluster.addresses["n1"], self.cluster.addresses["n2"]
        _, message = self.idle().fails(child.enter, f"file:n2/acme/main.db?vfs=dqlite&timeout=60s&listen={own}&join={member}")
        self.assertEqual("keep", own_file.read_text())
        self.assertIn("n2/acme/dqlite-node away", message)


class LinearizableTest(ScratchTest):
    def test_a_joining_node_opens_and_is_busy_as_with_local_reads(self):
        (self.directory / "n2").mkdir()
        uri = self.cluster.uri("n2", f"join={self.cluster.addresses['n1']}&read=linearizable", timeout="500ms")
        host_and_guest = [self.idle().enter(uri, 0) for _ in range(2)]
        for node in host_and_guest:
            self.assertEqual("joining", node.status("state"))
            for statement in ("SELECT * FROM t", "SELECT * FROM sqlite_schema", "CREATE TABLE u(x)"):
                code, message = node.fails(statement)
                self.assertEqual(sqlite3.SQLITE_BUSY, code & 0xff, message)
                self.assertIn("joining", message)

        self.cluster.node("n1").sql("CREATE TABLE t AS SELECT 7 AS x")
        for node in host_and_guest:
            self.assertEqual([7], node.insist("SELECT x FROM t"))
