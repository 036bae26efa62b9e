"""The commands in a container in which only the directory of the database and the archive are writable."""

import os
import socket
import subprocess

from controlling import CTL
from launching import RUN, LaunchingTest
from processes import on_disk


@on_disk("the tests make /dev/shm read-only")
class ReadOnlyRootTest(LaunchingTest):
    def start_container(self, *also_read_only):
        store = self.directory / "store"
        store.mkdir()
        read_only = filter(os.path.isdir, (self.directory, "/tmp", "/var/tmp", "/usr/tmp", *also_read_only))
        self.mount_all([f"mount --bind {path} {path}" for path in (self.database.parent, store)] +
                       [f"mount --rbind {path} {path} && mount -o remount,bind,ro {path}" for path in read_only],
                       "cannot mount", as_user=os.geteuid() != 0)
        self.inside = [*self.inside, "env", "-C", self.directory, "-u", "TMPDIR", "-u", "SQLITE_TMPDIR"]

        self.node = self.cluster.node("n1", f"subdirectories=1&archive={store}", prefix=self.inside)
        self.node.sql("CREATE TABLE t AS SELECT randomblob(6000000) AS x")  # more than SQLite's cache holds
        self.remote = "--node", self.cluster.addresses["n1"]

    def ctl(self, *arguments, **variables):
        done = subprocess.run([*self.inside, CTL, *arguments, "--timeout", "60s"], capture_output=True, env={**os.environ, **variables})
        self.assertEqual(0, done.returncode, done.stderr)
        return done.stdout

    def check_backup(self, *place, **variables):
        (self.directory / "copy.db").write_bytes(self.ctl("backup", "-", *place, **variables))
        self.assertEqual(["ok", "6000000"], self.stock("copy.db", "PRAGMA integrity_check; SELECT length(x) FROM t"))
        self.assertEqual([], list(self.directory.rglob("dqlite-ctl*")))

    def test_backup_to_standard_output(self):
        self.start_container("/dev/shm")
        self.check_backup("--database", "n1")
        self.check_backup(*self.remote, DQLITE_DATABASE="n1/app.db")

    def test_backup_without_a_local_node(self):
        self.start_container()
        self.check_backup(*self.remote)

    def test_history_and_check_of_the_archive(self):
        self.start_container("/dev/shm")
        self.ctl("archive", "check", "--database", "n1")
        self.node.insert(1)
        self.assertIn(b"INSERTED", self.ctl("history", "--database", "n1"))
        self.assertIn("t", self.node.sql("SELECT name FROM dqlite_history(datetime('now', '-1 hour'))"))

    def test_vacuum(self):
        self.start_container("/dev/shm")
        self.ctl("sql", "VACUUM", "--database", "n1")
        self.output(*self.inside, RUN, "--database", "n1/app.db", "--", "sqlite3", "n1/app.db", "VACUUM")

    def test_restore_of_a_kept_file_with_another_page_size(self):
        self.start_container("/dev/shm")
        self.stock("n1/app.db.aside-1", "PRAGMA page_size = 1024; CREATE TABLE t AS SELECT 7 AS x")
        self.ctl("restore", "n1/app.db.aside-1", "--yes", "--database", "n1")
        self.assertEqual(([7], []), (self.node.rows(), list(self.directory.rglob("dqlite-ctl*"))))

    def test_killed_backup_leaves_no_file(self):
        silent = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(silent.close)
        scratch = self.directory / "scratch"
        scratch.mkdir()
        command = subprocess.Popen([CTL, "backup", "-", "--node", f"127.0.0.1:{silent.getsockname()[1]}", "--timeout", "60s"],
                                   stdout=subprocess.DEVNULL, env={**os.environ, "TMPDIR": str(scratch)})
        self.addCleanup(command.kill)
        with silent.accept()[0]:
            command.kill()
            command.wait()
        self.assertEqual([], os.listdir(scratch))
