"""Root with only some of its capabilities, as in a container, in directories that belong to another user."""

import os
import unittest

from controlling import CTL
from launching import LaunchingTest
from processes import wait_until

USER = 61001


@unittest.skipUnless(os.geteuid() == 0, "needs root")
class LimitedRootTest(LaunchingTest):
    def operate(self, capabilities):
        """Creates each kind of file whose owner root may change."""
        root = ["setpriv", f"--bounding-set=-all,{capabilities}", "--inh-caps=-all"]
        self.output("install", "-d", "-o", str(USER), "-g", "0", "-m", "770", "n1", "store", "backups")
        self.stock(self.database, "CREATE TABLE t AS SELECT 1 AS x")
        os.chown(self.database, USER, 0)
        self.database.chmod(0o660)

        def ctl(*arguments, database="n1/app.db"):
            done = self.execute(*root, CTL, *arguments, "--database", database, "--timeout", "60s")
            self.assertEqual(0, done.returncode, done.stderr)
            return done.stdout

        node = self.cluster.node("n1", f"subdirectories=1&archive={self.directory}/store", prefix=root)
        node.insert(2)
        ctl("backup", "backups/one.db")
        ctl("restore", "backups/one.db", "--yes", database="n1/acme/main.db")
        ctl("backup", "--all", "backups/all")
        ctl("archive", "check")

        self.database.unlink()
        node.insist("INSERT INTO t VALUES(3)")
        wait_until(self.database.exists, "the recreated file")
        self.assertEqual(0o660, self.database.stat().st_mode & 0o777)
        node.kill()
        self.assertEqual([1, 2, 3], self.cluster.node("n1", prefix=root).rows())
        self.assertIn("3", ctl("sql", "SELECT sum(x) FROM t", database="n1/acme/main.db"))
        self.cluster.node("n1").exit()

    def test_root_that_may_only_change_owners_keeps_its_access(self):
        self.operate("+chown")

    def test_root_that_may_also_change_modes_keeps_its_access(self):
        self.operate("+chown,+fowner")

    def test_root_that_may_open_any_file_gives_all_files_away(self):
        self.operate("+chown,+dac_override")
        self.assertEqual("", self.output("find", "n1", "backups", "!", "-uid", str(USER)))
        # The kill may have come between the creation of an entry and the change of its owner.
        self.assertEqual("", self.output("find", "store", "!", "-empty", "!", "-uid", str(USER)))

    def test_next_write_gives_away_an_archive_folder_of_a_killed_process(self):
        self.output("install", "-d", "-o", str(USER), "store")
        node = self.cluster.node("n1")
        node.insist("CREATE TABLE t(x)")
        folder = self.directory / "store" / node.status("cluster_id")
        node.exit()
        folder.mkdir(mode=0o700)

        self.cluster.node("n1", f"archive={self.directory}/store").insist("SELECT dqlite_archive_now()")
        self.assertEqual(USER, folder.stat().st_uid)
