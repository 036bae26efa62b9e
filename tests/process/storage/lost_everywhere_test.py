"""Members whose files were all changed or deleted while they were down, and members whose directories were moved by copying."""

import os
import re
import shutil
import subprocess

from controlling import CTL
from launching import RUN, LaunchingTest
from nodes import NODES
from processes import wait_until
from retries import REPAIR

MIGRATION = "CREATE TABLE added(x)"


class StoppedClusterTest(LaunchingTest):
    def form(self):
        self.cluster.form()
        self.cluster.node("n1").insist("REPLACE INTO t(rowid, x) VALUES(1, 7)")
        for node in self.cluster.nodes.values():
            self.expect_rows(node, [7])

    def expect_rows(self, node, rows):
        wait_until(lambda: node.insist("SELECT x FROM t", also=REPAIR) == rows, f"the rows {rows}")

    def stop(self, *names):
        for name in names:
            self.cluster.node(name).insist("PRAGMA wal_checkpoint(TRUNCATE)")
        for name in names:
            self.cluster.node(name).exit()

    def serve(self, name):
        """Runs a node under dqlite-run, with its standard error in NAME.err."""
        with open(self.directory / f"{name}.err", "w") as errors:
            process = subprocess.Popen([RUN, "--database", f"{name}/app.db"], cwd=self.directory, stdin=subprocess.DEVNULL, stderr=errors)
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        return process

    def wait_for_message(self, name, text):
        errors = self.directory / f"{name}.err"
        wait_until(lambda: text in errors.read_text(), f"{text!r} from {name}")
        return errors.read_text()


class LostEverywhereTest(StoppedClusterTest):
    def restore(self, file, *options):
        return self.execute(CTL, "restore", file, "--database", "n1/app.db", "--timeout", "60s", *options)

    def check_restored(self, names):
        guest = self.cluster.guest(names[0])
        guest.insist("REPLACE INTO t(rowid, x) VALUES(2, 8)")
        for name in names[1:]:
            read = (CTL, "sql", "SELECT sum(x) FROM t", "--database", f"{name}/app.db")
            wait_until(lambda: self.execute(*read).stdout.split()[-1:] == ["15"], f"the rows on {name}")
        self.assertEqual([7, 8], guest.rows())

    def test_printed_command_restores_a_migration_of_all_members(self):
        self.form()
        self.stop(*NODES)
        for name in NODES:
            self.stock(f"{name}/app.db", MIGRATION)
            (self.directory / name / "app.db").chmod(0o600)
        servers = [self.serve(name) for name in NODES]

        errors = self.wait_for_message("n1", "no reachable member has a copy")
        self.assertIn("migration that runs before dqlite-run", errors)
        self.assertNotRegex(errors, r"\bdelete\b")
        command = re.search(r"run: dqlite-ctl (restore \S+ --database \S+)", errors)[1].split()

        # The entry point runs again, now on the empty file that awaits the cluster's copy.
        servers[0].terminate()
        servers[0].wait()
        self.stock("n1/app.db", MIGRATION)
        self.serve("n1")
        errors = self.wait_for_message("n1", "no reachable member has a copy")
        self.assertIn("app.db.changed-1", errors)
        self.assertNotRegex(errors, r"restore \S+changed-2")

        self.assertIn("restored app.db", self.output(CTL, *command, "--yes", "--timeout", "60s"))
        self.check_restored(NODES)
        self.assertEqual([], self.cluster.guest("n3").sql("SELECT * FROM added"))
        for name in NODES:
            self.assertEqual(["7"], self.stock(f"{name}/app.db.changed-1", "SELECT x FROM t"))
            self.assertEqual(0o600, (self.directory / name / "app.db").stat().st_mode & 0o777)

    def test_backup_replaces_deleted_files_only_if_valid_and_confirmed(self):
        self.form()
        self.stop(*NODES)
        for name in NODES:
            (self.directory / name / "app.db").rename(self.directory / "backup.db")
        self.serve("n1")
        self.serve("n2")
        self.wait_for_message("n1", "no reachable member has a copy")

        (self.directory / "corrupt.db").write_bytes(b"x" * 4096)
        self.assertIn("cannot restore", self.restore("corrupt.db", "--yes").stderr)
        self.assertIn("--yes", self.restore("backup.db").stderr)
        self.assertIn("no reachable member has a copy", self.execute(CTL, "status", "--database", "n1/app.db").stdout)

        self.assertEqual("", self.restore("backup.db", "--yes").stderr)
        self.serve("n3")
        self.check_restored(NODES)

    def test_absent_member_keeps_the_last_intact_copy(self):
        self.form()
        self.stop(*NODES)
        for name in ("n1", "n2"):
            self.stock(f"{name}/app.db", "DELETE FROM t")
            self.serve(name)
        self.wait_for_message("n1", "no reachable member has a copy")
        self.assertEqual("", self.restore("n1/app.db.changed-1", "--yes").stderr)

        self.serve("n3")
        kept = wait_until(lambda: list(self.directory.glob("n3/dqlite-node/dropped/app.db.*[0-9]")), "the kept copy")
        self.assertEqual(["7"], self.stock(kept[0], "SELECT x FROM t"))

    def test_single_node_is_restored_after_a_crash_and_a_migration(self):
        node = self.cluster.node("n1")
        node.sql("CREATE TABLE t AS SELECT 7 AS x")
        node.sql("PRAGMA wal_checkpoint(TRUNCATE)")
        node.insert(9)
        node.kill()
        self.stock("n1/app.db", MIGRATION)
        shutil.copy(self.database, self.directory / "backup.db")

        self.idle().enter("file:n1/other.db?vfs=dqlite")
        self.assertEqual("", self.restore("backup.db", "--yes").stderr)
        self.check_restored(["n1"])


class MovedMemberTest(StoppedClusterTest):
    def move(self, name):
        original = (self.directory / name).rename(self.directory / "original")
        subprocess.run(["cp", "-a", original, self.directory / name], check=True)

    def test_accepted_copy_is_an_ordinary_member(self):
        self.form()
        self.stop("n3")
        self.move("n3")
        moved = self.cluster.node("n3", f"log={self.directory}/n3.err")
        self.wait_for_message("n3", "moved directory accepted")
        cluster_id = moved.status("cluster_id")

        self.stop("n3")
        self.stock("n3/app.db", "DELETE FROM t")
        moved = self.cluster.node("n3")
        self.expect_rows(moved, [7])

        # A sole member in a copied directory would become another cluster.
        self.cluster.wait_for_voters(3)
        for name in ("n1", "n2"):
            moved.insist("SELECT dqlite_remove(id) FROM dqlite_cluster WHERE address = ?", self.cluster.addresses[name])
        self.stop("n3")
        self.assertEqual(cluster_id, self.cluster.node("n3").status("cluster_id"))

    def test_file_that_changed_during_the_move_is_repaired(self):
        self.form()
        self.stop("n3")
        self.move("n3")
        self.stock("n3/app.db", "UPDATE t SET x = 0")

        self.expect_rows(self.cluster.node("n3"), [7])
        self.assertEqual(["0"], self.stock("n3/app.db.changed-1", "SELECT x FROM t"))


class DamagedSurvivorTest(StoppedClusterTest):
    def check_recovery(self, damage):
        self.form()
        self.output(CTL, "backup", "backup.db", "--database", "n1")
        self.cluster.node("n1").insist("PRAGMA wal_checkpoint(TRUNCATE)")
        for node in self.cluster.running().values():
            node.kill()
        damage()

        for options in ((), ("--yes",)):
            done = self.execute(CTL, "recover", "--database", "n1", *options)
            self.assertIn("Missing or corrupt on this node: app.db.", done.stdout + done.stderr)
            self.assertNotIn("everything", done.stdout + done.stderr)
        self.output(CTL, "restore", "backup.db", "--database", "n1/app.db", "--yes")
        self.expect_rows(self.idle().enter("file:n1/app.db?vfs=dqlite"), [7])

    def test_recovery_names_a_missing_database(self):
        self.check_recovery(self.database.unlink)

    def test_recovery_names_a_corrupt_database(self):
        def corrupt():
            before = self.database.stat()
            with open(self.database, "r+b") as file:
                file.seek(5000)
                file.write(b"corrupt")
            os.utime(self.database, ns=(before.st_atime_ns, before.st_mtime_ns))

        self.check_recovery(corrupt)


class OwnRestoreTest(StoppedClusterTest):
    """A program puts its own backup in place of the files of a member."""

    def setUp(self):
        super().setUp()
        self.form()
        self.stop("n1")
        self.output("cp", "-a", "n1", "backup")
        self.server = self.serve("n1")
        self.output(CTL, "wait", "--database", "n1")
        self.output(CTL, "sql", "INSERT INTO t VALUES(8); SELECT dqlite_checkpoint()", "--database", "n1", "--timeout", "60s")

    def check_reported(self, text):
        self.assertRegex(self.wait_for_message("n1", text), text + ".*dqlite-ctl restore")
        wait_until(lambda: self.execute(CTL, "sql", "SELECT sum(x) FROM t", "--database", "n1").stdout.split()[-1:] == ["15"], "the rows")

    def test_replaced_directory_is_reported(self):
        (self.directory / "n1").rename(self.directory / "former")
        (self.directory / "backup").rename(self.directory / "n1")
        self.wait_for_message("n1", "dqlite-ctl restore")
        self.server.terminate()
        self.server.wait()

        self.serve("n1")
        self.check_reported("replaced by an older copy")
        self.assertRegex(self.execute(CTL, "status", "--database", "n1").stdout, "older copy.*dqlite-ctl restore")

    def test_overwritten_file_is_reported(self):
        self.output("cp", "backup/app.db", "n1/app.db")
        self.check_reported("was overwritten")
