"""Who can read an archive in a directory that every user may write."""

import os
import shutil
import subprocess
import unittest

from controlling import CTL
from processes import ScratchTest

USER, STRANGER, GROUP = 61001, 61002, 61000


@unittest.skipUnless(os.geteuid() == 0, "only root can be several users")
class OpenDirectoryTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.directory.chmod(0o755)
        self.ctl = shutil.copy(CTL, self.directory)
        shutil.copy(self.extension, self.directory)
        self.store = self.directory / "store"
        self.store.mkdir()
        subprocess.run(["install", "-d", "-o", str(USER), "-m", "700", self.directory / "n1"], check=True)

    def archive(self):
        node = self.cluster.node("n1", f"archive={self.store}")
        node.sql("CREATE TABLE IF NOT EXISTS t(x)")
        node.insert(1)
        node.sql("SELECT dqlite_archive_now()")
        node.end()

    def can_restore(self, user, group=None):
        as_user = ["setpriv", "--reuid", str(user), "--regid", str(group or user), "--clear-groups"]
        done = subprocess.run([*as_user, self.ctl, "archive", "check", "--archive", self.store], capture_output=True, text=True)
        self.assertTrue(done.returncode == 0 or "Permission denied" in done.stderr, done.stderr)
        return done.returncode == 0

    def test_only_the_nodes_user_can_read_it_even_if_root_has_written_it(self):
        self.store.chmod(0o1777)
        self.archive()
        self.assertEqual({0}, {path.stat().st_mode & 0o077 for path in self.store.rglob("*")})
        self.assertEqual([True, False], [self.can_restore(USER), self.can_restore(STRANGER)])

    def test_the_group_of_a_set_group_id_directory_can_read_it(self):
        os.chown(self.store, 0, GROUP)
        self.store.chmod(0o2777)
        self.archive()
        self.assertEqual([True, True, False], [self.can_restore(USER), self.can_restore(STRANGER, GROUP), self.can_restore(STRANGER)])

    def test_the_next_write_closes_an_archive_that_is_open_to_everyone(self):
        self.store.chmod(0o1777)
        self.archive()
        subprocess.run(["chmod", "-R", "a+rwX", self.store], check=True)
        self.assertTrue(self.can_restore(STRANGER))

        self.archive()
        self.assertEqual([True, False], [self.can_restore(USER), self.can_restore(STRANGER)])
