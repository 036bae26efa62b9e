"""Root runs commands in a directory that belongs to a service's user, who has put symbolic links there."""

import os
import shutil
import unittest

from controlling import CTL
from launching import RUN, LaunchingTest
from processes import EXTENSION

USER = 61001
NOT_FOLLOWED = f"is a link of the user {USER}"
WRITE = "INSERT INTO t VALUES(2); PRAGMA wal_checkpoint(TRUNCATE)"


@unittest.skipUnless(os.geteuid() == 0, "needs root")
class RootAndLinksTest(LaunchingTest):
    def setUp(self):
        super().setUp()
        os.chown(self.database.parent, USER, USER)
        self.launched("sqlite3", self.database, "CREATE TABLE t AS SELECT 1 AS x", "SELECT dqlite_backup('backup.db')")
        self.node = self.directory / "n1/dqlite-node"
        self.private = self.directory / "private"
        self.private.mkdir(0o700)

    def link(self, path, target, owner=USER):
        path.unlink(missing_ok=True)
        path.symlink_to(target)
        os.lchown(path, owner, owner)

    def private_state(self):
        """Any write, chown, chmod, rename or deletion changes the result."""
        return {path: (path.stat().st_ino, path.stat().st_ctime_ns) for path in (self.private, *self.private.rglob("*"))}

    def move_to_root(self, path):
        """Replaces a file or directory with a link to a copy that only root may use."""
        moved = path.rename(self.private / path.name)
        self.output("chown", "-R", "0:0", moved)
        self.link(path, moved)

    def messages_of_all_starts(self):
        before = self.private_state()
        commands = ([RUN, "--database", "n1/app.db", "--", "sqlite3", "n1/app.db", WRITE],
                    [RUN, "--database", "n1/app.db", "--single", "--files", "off", "--", "sqlite3", "n1/app.db", WRITE],
                    [CTL, "restore", "backup.db", "--database", "n1/app.db", "--yes"],
                    ["sqlite3", "-bail", ":memory:", f".load {EXTENSION}", ".log stderr", ".open file:n1/app.db?vfs=dqlite", WRITE])
        messages = [self.execute(*command).stderr for command in commands]
        self.assertEqual(before, self.private_state())
        return messages

    def assert_all_refuse(self, pattern):
        for message in self.messages_of_all_starts():
            self.assertRegex(message, pattern)

    def test_a_link_at_the_lock(self):
        self.move_to_root(self.node / "lock")
        self.assert_all_refuse("lock is a symbolic link.*remove the link")

    def test_a_link_at_the_nodes_own_directory(self):
        self.move_to_root(self.node)
        self.assert_all_refuse(f"dqlite-node {NOT_FOLLOWED}")

    def test_a_link_at_the_directory_of_the_databases(self):
        self.move_to_root(self.database.parent)
        self.assert_all_refuse(f"n1 {NOT_FOLLOWED}")

    def test_a_link_at_the_database_to_another_node(self):
        self.launched("sqlite3", "private/app.db", "CREATE TABLE t(x)", database="private/app.db")
        self.link(self.database, self.private / "app.db")
        self.assert_all_refuse(f"app.db {NOT_FOLLOWED}")

    def test_setup_checks_the_links_in_its_paths(self):
        """No service is named, so a command whose paths are accepted ends before it looks for systemd."""
        cases = (("--database", "n1/app.db"), ("--database", "n1/"), ("--node-directory", "n1/node"))
        self.move_to_root(self.database.parent)
        for option, path in cases:
            self.assertRegex(self.execute(CTL, "setup", option, path).stderr, f"n1 {NOT_FOLLOWED}.*chown -h")

        os.lchown(self.database.parent, 0, 0)
        for option, path in cases:
            self.assertIn("no service was specified", self.execute(CTL, "setup", option, path).stderr)

    def test_a_link_at_any_other_file_of_the_node(self):
        shutil.copytree(self.directory / "n1", self.directory / "saved", ignore=shutil.ignore_patterns("door"))
        names = [path.name for path in self.node.iterdir() if path.is_file()]
        self.assertGreater(len(names), 5)
        for name in names:
            with self.subTest(name):
                self.output("cp", "-a", "saved/.", "n1")
                self.move_to_root(self.node / name)
                before = self.private_state()
                self.execute(RUN, "--database", "n1/app.db", "--timeout", "1s", "--", "sqlite3", "n1/app.db", WRITE)
                self.assertEqual(before, self.private_state())
                for path in self.node.iterdir():
                    shutil.rmtree(path) if path.is_dir() else path.unlink()

    def test_links_at_names_that_the_node_creates_later(self):
        (self.private / "file").write_text("of root")
        (self.private / "folder").mkdir()
        (self.private / "folder/app.db.1-2").write_text("of root")
        for name in ("dqlite-node/parameters.new", "dqlite-node/identity.new", "dqlite-node/door", "events.log"):
            self.link(self.directory / "n1" / name, self.private / "file")
        self.link(self.node / "dropped", self.private / "folder")
        before = self.private_state()

        self.execute(RUN, "--database", "n1/app.db", "--log", "n1/events.log", "--weight", "5", "--", "sqlite3", "n1/app.db", WRITE)
        self.execute(CTL, "drop", "app.db", "--database", "n1", "--yes")
        self.assertEqual(before, self.private_state())

    def test_links_of_root_and_links_to_the_users_own_directories_work(self):
        for owner in (0, USER):
            moved = self.node.resolve().rename(self.directory / f"disk of {owner}")
            self.link(self.node, moved, owner)
            self.link(self.directory / "current", "n1", owner)
            self.launched("sqlite3", "current/app.db", WRITE, database="current/app.db")
        self.assertEqual("3\n", self.launched("sqlite3", self.database, "SELECT count(*) FROM t"))
