"""`dqlite-ctl restore FILE` in each state of the database and of its node."""

import os
import shutil
import unittest

from controlling import CTL, Terminal
from launching import RUN, LaunchingTest
from processes import wait_until


class RestoreTest(LaunchingTest):
    def setUp(self):
        super().setUp()
        self.stock("backup.db", "CREATE TABLE t AS SELECT 7 AS x")

    def run_node(self, parameters=""):
        node = self.cluster.node("n1", parameters)
        node.sql("CREATE TABLE t AS SELECT 1 AS x")
        node.sql("SELECT dqlite_checkpoint()")
        return node

    def restore(self, file="backup.db", database="n1/app.db"):
        self.output(CTL, "restore", file, "--database", database, "--yes", "--timeout", "60s")

    def rows(self, database="n1/app.db"):
        return self.execute(RUN, "--database", database, "--", "sqlite3", database, "SELECT x FROM t").stdout.split()

    def corrupt(self):
        with open(self.database, "r+b") as file:
            file.seek(5000)
            file.write(b"corrupt")

    def test_kept_copy_returns_to_its_own_database(self):
        node = self.run_node("on_delete=drop&subdirectories=1")
        self.stock("backup.db", "PRAGMA page_size = 1024; VACUUM")
        self.restore(database="n1/eu/acme/main.db")
        shutil.rmtree(self.directory / "n1/eu")
        wait_until(lambda: node.sql("SELECT name FROM dqlite_databases") == ["app.db"], "the drop")
        kept, = self.directory.glob("n1/dqlite-node/dropped/*")
        node.exit()

        self.assertIn("is a copy of eu/acme/main.db", self.execute(CTL, "restore", kept, "--yes", DQLITE_DATABASE="n1/app.db").stderr)
        self.assertIn("add --yes", self.execute(CTL, "restore", kept, "--database", "n1").stderr)
        self.assertFalse((self.directory / "n1/eu").exists())
        self.restore(kept, "n1")
        self.assertEqual((["7"], ["1"]), (self.rows("n1/eu/acme/main.db"), self.rows()))

        self.restore(kept)
        self.assertEqual(["7"], self.rows())

    def test_unreplicated_files_beside_the_database_are_accepted(self):
        self.run_node()
        for name, database in (("saved.db", "n1/app.db"), ("gone.db.aside-1", "n1")):
            self.restore(shutil.copy(self.directory / "backup.db", self.directory / "n1" / name), database)
        self.assertEqual((["7"], ["7"]), (self.rows(), self.rows("n1/gone.db")))
        self.assertIn("directory of a node", self.execute(CTL, "restore", "n1/gone.db", "--database", "n1/app.db", "--yes").stderr)

    def test_database_is_not_guessed_from_an_unclear_path(self):
        self.run_node()
        kept = self.directory / "n1/dqlite-node/dropped" / ("x" * 215 + ".9")
        kept.parent.mkdir(exist_ok=True)
        shutil.copy(self.directory / "backup.db", kept)
        self.assertIn("name is shortened", self.execute(CTL, "restore", kept, "--database", "n1", "--yes").stderr)
        self.assertIn("a file in dqlite-node", self.execute(CTL, "restore", "backup.db", "--database", kept, "--yes").stderr)
        self.assertEqual(["1"], self.rows())

    def test_stopped_node_is_started_only_after_a_confirmation(self):
        self.run_node().exit()
        before = self.output("find", "n1", "-printf", "%p %T@\n")
        self.assertIn("add --yes", self.execute(CTL, "restore", "backup.db", "--database", "n1").stderr)
        self.assertEqual(before, self.output("find", "n1", "-printf", "%p %T@\n"))

        with Terminal(self.directory, "restore", "backup.db", "--database", "n1", "--timeout", "60s") as terminal:
            for question in ("Start it", "Replace all data"):
                terminal.expect(question)
                terminal.type("yes\n")
            self.assertEqual(0, terminal.exit_status())
        self.assertEqual(["7"], self.rows())

    def test_plain_file_is_adopted_only_after_a_confirmation(self):
        node = self.run_node()
        self.stock("n1/plain.db", "CREATE TABLE t AS SELECT 2 AS x")
        self.assertIn("add --yes", self.execute(CTL, "restore", "backup.db", "--database", "n1/plain.db").stderr)
        self.assertEqual(["app.db"], node.sql("SELECT name FROM dqlite_databases"))
        self.restore(database="n1/plain.db")
        self.assertEqual(["7"], self.rows("n1/plain.db"))

    def test_mistyped_name_creates_nothing(self):
        self.run_node()
        self.assertIn("did you mean app.db", self.execute(CTL, "restore", "backup.db", "--database", "n1/appp.db", "--yes").stderr)
        self.assertFalse((self.directory / "n1/appp.db").exists())

    def test_stopped_node_archives_the_restore_and_keeps_its_settings(self):
        (self.directory / "store").mkdir()
        self.run_node(f"archive={self.directory}/store").exit()
        self.output(CTL, "restore", "backup.db", "--database", "n1", "--yes", "--timeout", "50s")
        self.output(CTL, "restore", "--archive", "store", "--at", "latest", "--to", "latest.db")
        self.assertEqual(["7"], self.stock("latest.db", "SELECT x FROM t"))
        self.assertEqual(5000, self.idle().enter("file:n1/app.db?vfs=dqlite").status("timeout_ms"))

    def test_stopped_member_needs_a_majority(self):
        self.cluster.form()
        self.cluster.node("n1").exit()
        self.restore()
        wait_until(lambda: self.cluster.node("n2").rows() == [7], "the restored row")

        for node in self.cluster.running().values():
            node.kill()
        self.assertIn("majority", self.execute(CTL, "restore", "backup.db", "--database", "n1", "--yes", "--timeout", "1s").stderr)

    def test_corrupt_page_of_a_running_single_node(self):
        self.run_node()
        self.corrupt()
        self.restore()
        self.assertEqual(["7"], self.rows())
        self.output(CTL, "verify", "--database", "n1")

    def test_corrupt_page_of_a_stopped_single_node(self):
        self.run_node().exit()
        self.corrupt()
        self.restore()
        self.assertEqual(["7"], self.rows())

    def test_corrupt_page_that_the_raft_log_needs(self):
        node = self.run_node()
        node.insert(2)
        node.kill()
        before = self.database.stat()
        self.corrupt()
        os.utime(self.database, ns=(before.st_atime_ns, before.st_mtime_ns))
        self.restore()
        self.assertEqual(["7"], self.rows())

    def test_overwritten_file_of_a_single_node(self):
        self.run_node()
        shutil.copyfile(self.directory / "backup.db", self.database)
        self.restore()
        self.assertEqual(["7"], self.rows())

    def test_unreadable_file_of_a_stopped_single_node_is_kept(self):
        self.run_node().exit()
        self.database.write_text("garbage" * 1000)
        self.restore()
        self.assertEqual("garbage" * 1000, (self.directory / "n1/app.db.changed-1").read_text())
        self.assertEqual([7], self.cluster.node("n1").rows())

    def test_deleted_file_of_a_stopped_single_node(self):
        self.run_node().exit()
        self.database.unlink()
        self.restore()
        self.assertEqual(["7"], self.rows())

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_root_leaves_all_files_to_the_user_of_the_node(self):
        self.run_node("subdirectories=1").exit()
        self.output("chown", "-R", "1234:1234", "n1")
        self.database.unlink()
        self.restore()
        self.restore(database="n1/acme/main.db")
        self.assertEqual("", self.output("find", "n1", "!", "-uid", "1234"))
