"""The database file among other programs: deleted, replaced, read and written by plain SQLite."""

import os
import shutil
import sqlite3

from child import connect
from processes import ScratchTest, free_port, wait_until


class FileTest(ScratchTest):
    def setUp(self):
        super().setUp()
        (self.directory / "n1").mkdir()
        self.file = self.directory / "n1" / "app.db"

    def node(self, name="n1", parameters=""):
        return self.idle().enter(f"file:{name}/app.db?vfs=dqlite{parameters}", busy_s=5)

    def ask(self, node, sql):
        code, result = node.attempt(sql)
        if code != 0:
            return f"refused: {result}"
        return " ".join(map(str, result))

    def refusal(self, name="n1"):
        """Returns why the node does not open."""
        def program(uri):
            try:
                connect(uri).execute("SELECT 1")
            except sqlite3.Error:
                print(*sqlite3.connect(":memory:").execute("SELECT dqlite_last_error()").fetchone())

        return self.program(program, f"file:{name}/app.db?vfs=dqlite")

    def filled(self, parameters=""):
        """Starts a node with one row in its file, and another one only in its log."""
        node = self.node(parameters=parameters)
        self.ask(node, "CREATE TABLE t(x)")
        self.ask(node, "INSERT INTO t VALUES('in the file')")
        self.ask(node, "SELECT dqlite_checkpoint()")
        self.ask(node, "INSERT INTO t VALUES('in the log')")
        return node

    def test_a_deleted_file_is_written_anew_by_a_commit_and_no_row_is_lost(self):
        node = self.filled()
        self.file.unlink()
        count = 2

        def is_back():
            nonlocal count
            self.assertEqual("", self.ask(node, "INSERT INTO t VALUES('later')"))
            count += 1
            return self.file.exists()
        wait_until(is_back, "the file")
        node.kill()
        self.assertEqual(str(count), self.ask(self.node(), "SELECT count(*) FROM t"))

    def test_a_file_that_is_deleted_before_shutdown_is_restored_by_it(self):
        # The checkpoint at the node's end has work only in the first case.
        for sql in ("SELECT count(*) FROM t", "SELECT dqlite_checkpoint()"):
            node = self.filled()
            self.ask(node, sql)
            self.file.unlink()
            node.exit()
            self.assertEqual(["2"], self.stock(self.file, "SELECT count(*) FROM t"))
            shutil.rmtree(self.directory / "n1")
            (self.directory / "n1").mkdir()

    def test_a_foreign_file_at_its_path_is_left_alone_and_commits_fail_until_it_is_moved_away(self):
        node = self.filled()
        self.stock("other.db", "CREATE TABLE precious(x)")
        other = (self.directory / "other.db").read_bytes()
        (self.directory / "other.db").rename(self.file)
        said = wait_until(lambda: self.ask(node, "INSERT INTO t VALUES('x')"), "a refusal")
        self.assertIn(f"another file has replaced this node's database at {self.file}", said)
        self.assertIn("another file has replaced", self.ask(node, "INSERT INTO t VALUES('x')"))
        count = self.ask(node, "SELECT count(*) FROM t")
        node.exit()
        self.assertEqual(other, self.file.read_bytes())
        self.assertIn("another file has replaced", self.refusal())
        self.assertEqual(other, self.file.read_bytes())
        self.file.rename(self.directory / "other.db")
        self.assertEqual(count, self.ask(self.node(), "SELECT count(*) FROM t"))

    def test_a_file_that_is_copied_over_the_database_is_left_as_it_is(self):
        node = self.filled()
        self.stock("other.db", "CREATE TABLE precious(x)")
        shutil.copyfile(self.directory / "other.db", self.file)
        said = wait_until(lambda: self.ask(node, "INSERT INTO t VALUES('x')"), "a refusal")
        self.assertIn("another program overwrote", said)
        node.exit()
        self.assertEqual((self.directory / "other.db").read_bytes(), self.file.read_bytes())

    def test_a_directory_that_is_moved_takes_no_commits_until_it_is_back(self):
        node = self.filled()
        (self.directory / "n1").rename(self.directory / "moved")
        said = wait_until(lambda: self.ask(node, "INSERT INTO t VALUES('x')"), "a refusal")
        self.assertIn("move it back", said)
        (self.directory / "moved").rename(self.directory / "n1")
        wait_until(lambda: not self.ask(node, "INSERT INTO t VALUES('x')"), "a commit")
        count = self.ask(node, "SELECT count(*) FROM t")
        node.kill()
        self.assertEqual(count, self.ask(self.node(), "SELECT count(*) FROM t"))

    def test_a_file_that_is_moved_and_linked_takes_its_node_along(self):
        self.filled().exit()
        (self.directory / "disk").mkdir()
        self.file.rename(self.directory / "disk" / "app.db")
        self.file.symlink_to(self.directory / "disk" / "app.db")
        self.assertIn("n1/dqlite-node is still next to the link", self.refusal())
        (self.directory / "n1" / "dqlite-node").rename(self.directory / "disk" / "dqlite-node")
        self.assertEqual("2", self.ask(self.node(), "SELECT count(*) FROM t"))

    def test_the_file_is_fresh_a_moment_after_the_last_commit(self):
        node = self.node()
        self.ask(node, "CREATE TABLE t(x)")
        self.ask(node, "INSERT INTO t VALUES('paid')")
        wait_until(lambda: self.stock(self.file, "SELECT x FROM t") == ["paid"], "the row")
        self.stock(self.file, f".backup {self.directory}/saved.db")
        self.assertEqual(["paid"], self.stock("saved.db", "SELECT x FROM t"))

    def test_what_sqlite_wrote_while_a_node_alone_was_down_is_its_newest_state(self):
        node = self.node(parameters=f"&listen=127.0.0.1:{free_port()}")
        self.ask(node, "CREATE TABLE t(x)")
        self.ask(node, "INSERT INTO t VALUES('old')")
        node.exit()
        for change in ("UPDATE t SET x = 'new'", "PRAGMA journal_mode = wal; INSERT INTO t VALUES('more')", "VACUUM"):
            self.stock(self.file, change)
            rows = self.stock(self.file, "SELECT group_concat(x) FROM t")
            node = self.node()
            self.assertEqual(rows, [self.ask(node, "SELECT group_concat(x) FROM t")])
            self.assertIn("plain SQLite wrote to", self.ask(node, "SELECT value FROM dqlite_status WHERE name = 'warning'"))
            self.ask(node, "INSERT INTO t VALUES('by the node')")
            node.exit()
        node = self.node()
        count = self.ask(node, "SELECT count(*) FROM t")
        address = self.ask(node, "SELECT value FROM dqlite_status WHERE name = 'listen'")
        (self.directory / "n2").mkdir()
        joiner = self.node("n2", f"&listen=127.0.0.1:{free_port()}&join={address}")
        wait_until(lambda: self.ask(joiner, "SELECT count(*) FROM t") == count, "the rows on another node")
        self.assertEqual("ok", self.ask(joiner, "PRAGMA integrity_check"))
        # A member of a larger cluster never takes over what the cluster does not have.
        joiner.exit()
        self.stock("n2/app.db", "DELETE FROM t")
        self.assertEqual(count, self.ask(self.node("n2"), "SELECT count(*) FROM t"))

    def test_what_sqlite_wrote_is_refused_where_the_log_has_more_than_the_file_or_the_file_is_damaged(self):
        self.filled().kill()
        self.assertEqual([], self.stock(self.file, "INSERT INTO t VALUES('by SQLite')"))
        content = self.file.read_bytes()
        self.assertIn("is a transaction that had not been checkpointed", self.refusal())
        self.assertEqual(content, self.file.read_bytes())

    def test_a_file_in_wal_mode_whose_program_crashed_is_taken_over(self):
        def program(path):
            database = sqlite3.connect(path, isolation_level=None)
            for sql in ("PRAGMA journal_mode = wal", "CREATE TABLE t(x)", "INSERT INTO t VALUES('old')"):
                database.execute(sql)
            os._exit(0)

        self.program(program, self.file)
        self.assertTrue(os.path.exists(f"{self.file}-wal"))
        self.assertEqual("old", self.ask(self.node(), "SELECT x FROM t"))
