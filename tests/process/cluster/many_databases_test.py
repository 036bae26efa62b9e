"""Nodes with more databases than their processes may have descriptors."""


from child import connect
from processes import free_port, wait_until
from sharing import SharingTest, open_paths

COUNT = 150
LIMIT = 128  # descriptors
LIMITED = ["prlimit", f"--nofile={LIMIT}"]


def database_descriptors(program):
    return sum(path.endswith(".db") for path in open_paths(program.pid))


class ManyDatabasesTest(SharingTest):
    def member(self, name, parameters=""):
        (self.directory / name).mkdir(exist_ok=True)
        return self.enter(f"file:{name}/app.db?vfs=dqlite&timeout=60000{parameters}", prefix=LIMITED)

    def in_each(self, program, name, sql, count=COUNT):
        """Runs `sql` in every database, and returns the distinct results."""
        return program.run(lambda: {str(connect(f"file:{name}/{i}.db?vfs=dqlite", timeout=60).execute(sql).fetchall()) for i in range(count)})

    def test_they_are_written_copied_verified_and_reopened_and_idle_ones_have_no_descriptor(self):
        address = f"127.0.0.1:{free_port()}"
        first = self.member("n1", f"&listen={address}")
        first.sql("CREATE TABLE t(x)")
        self.in_each(first, "n1", "CREATE TABLE t AS SELECT 7 AS x")
        first.sql("SELECT dqlite_checkpoint()")
        self.assertEqual(0, int(first.status("wal_frames")))
        joining = f"&listen=127.0.0.1:{free_port()}&join={address}"
        second = self.member("n2", joining)
        wait_until(lambda: len(list(self.directory.glob("n2/*.db"))) > COUNT, "all databases on the new member", 100)
        second.insert(1)
        self.assertEqual({"[(7,)]"}, self.in_each(second, "n2", "SELECT x FROM t"))
        self.assertEqual(["ok"], first.sql("SELECT DISTINCT result FROM dqlite_verify"))

        wait_until(lambda: database_descriptors(first) == 0, "the idle databases to be closed")
        self.assertIn("locked", self.stock("n1/5.db", "INSERT INTO t VALUES(8)")[0])
        (self.directory / "n1/6.db").unlink()
        wait_until((self.directory / "n1/6.db").exists, "the deleted file to be restored", 60)
        self.assertEqual(["7"], self.stock("n1/6.db", "SELECT x FROM t"))

        second.sql("SELECT dqlite_role(id, 'voter') FROM dqlite_cluster WHERE is_self")
        second.sql("SELECT dqlite_transfer(id) FROM dqlite_cluster WHERE is_self")
        self.in_each(second, "n2", "UPDATE t SET x = 9")
        second.kill()
        second = self.member("n2", joining)
        second.insert(2)
        self.assertEqual({"[(9,)]"}, self.in_each(second, "n2", "SELECT x FROM t"))

    def test_a_checkpoint_does_not_examine_the_idle_databases(self):
        node = self.member("n1")
        node.sql("CREATE TABLE t(x)")
        self.in_each(node, "n1", "CREATE TABLE t(x)", count=40)
        node.sql("SELECT dqlite_checkpoint()")
        (self.directory / "foreign").write_text("a checkpoint of this file would fail")
        (self.directory / "foreign").rename(self.directory / "n1/7.db")
        node.insert(1)
        node.sql("SELECT dqlite_checkpoint()")
        self.assertEqual(["1"], self.stock("n1/app.db", "SELECT x FROM t"))
        wait_until(lambda: "7.db" in str(node.sql("SELECT value FROM dqlite_status")), "the foreign file to be reported")
