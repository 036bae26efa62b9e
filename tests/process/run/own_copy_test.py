"""While a program under dqlite-run has a replicated file open for reading, no checkpoint changes that file."""

import contextlib
import fcntl
import os
import shutil
import signal
import sqlite3
import struct
import subprocess
import tarfile

import child
from calls import PYTHON, python_command
from launching import RUN, LaunchingTest
from processes import wait_until

FILL = "CREATE TABLE t AS WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT 1000) SELECT 0 AS round, randomblob(300) FROM n"
# See codec/base/io/copy_locks.h.
CHECKPOINT_BYTE = 1 << 40
FLOCK = "hhqqi4x"


def has_copy_lock(file):
    found = fcntl.fcntl(file, fcntl.F_OFD_GETLK, struct.pack(FLOCK, fcntl.F_WRLCK, os.SEEK_SET, CHECKPOINT_BYTE + 1, 1 << 61, 0))
    return struct.unpack(FLOCK, found)[0] == fcntl.F_RDLCK


class CopiedFileTest(LaunchingTest):
    def start_node(self, name="app.db"):
        """Keeps a replicated database open in another process. `self.file` is a descriptor that has no lock."""
        self.node = self.idle()
        self.node.run(child.enter, f"file:{self.database.with_name(name)}?vfs=dqlite&timeout=60s", 0)
        self.node.run(child.script, f"{FILL}; SELECT dqlite_checkpoint()")
        self.file = self.enterContext(open(self.database.with_name(name), "r+b"))

    def launch(self, *program, database="n1/app.db"):
        process = self.enterContext(subprocess.Popen([RUN, "--database", database, "--", *program], cwd=self.directory, bufsize=0,
                                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.addCleanup(process.kill)
        return process

    @contextlib.contextmanager
    def holder(self, *program, **given):
        process = self.launch(*program, **given)
        self.assertEqual(b"opened\n", process.stdout.readline(), program)
        yield
        process.stdin.close()
        self.assertEqual(0, process.wait())

    @contextlib.contextmanager
    def paused_at_open(self, name):
        """Returns a condition that holds once a process has tried to open the file for writing. That open waits meanwhile."""
        self.addCleanup(signal.signal, signal.SIGIO, signal.signal(signal.SIGIO, signal.SIG_IGN))
        (self.directory / name).write_bytes(b"")
        with open(self.directory / name) as target:
            fcntl.fcntl(target, fcntl.F_SETLEASE, fcntl.F_RDLCK)
            yield lambda: fcntl.fcntl(target, fcntl.F_GETLEASE) == fcntl.F_UNLCK

    def commit_during_copy(self):
        before = self.database.read_bytes()
        self.node.run(child.script, "UPDATE t SET round = 1")
        self.assertEqual(1, self.node.run(child.query, "PRAGMA wal_checkpoint")[0][0])
        self.assertIn("has the file open for reading", self.node.run(child.status, "checkpoint_waits_for"))
        self.assertEqual(before, self.database.read_bytes())

    def check_copy(self, path):
        query = "PRAGMA integrity_check; SELECT DISTINCT round FROM t"
        self.assertEqual(["ok", "0"], self.stock(path, query))
        self.node.run(child.query, "SELECT dqlite_checkpoint()")
        self.assertEqual(["ok", "1"], self.stock("n1/app.db", query))

    def copy_with(self, *program):
        self.start_node()
        with self.paused_at_open("copy.db") as has_begun:
            copier = self.launch(*program)
            wait_until(has_begun, "the open of the copy")
            self.commit_during_copy()
        self.assertEqual(0, copier.wait())
        self.check_copy("copy.db")

    def test_cp(self):
        self.copy_with("cp", "n1/app.db", "copy.db")

    def test_a_link_without_an_ending(self):
        (self.directory / "current").symlink_to("n1/app.db")
        self.copy_with("cp", "current", "copy.db")

    def test_a_redirection_of_the_shell(self):
        self.copy_with("sh", "-c", "cd n1; exec cat <app.db >../copy.db")

    def test_shutil(self):
        self.copy_with(PYTHON, "-S", "-c", "import shutil; shutil.copy('n1/app.db', 'copy.db')")

    def test_node_js_which_contains_a_sqlite(self):
        if not shutil.which("node"):
            self.skipTest("Node.js is not installed")
        self.copy_with("node", "-e", "fs.copyFileSync('n1/app.db', 'copy.db')")

    def test_tar(self):
        self.start_node()
        copier = self.launch("tar", "-c", "--exclude=dqlite-node", "n1")  # the pipe is smaller than the file
        wait_until(lambda: has_copy_lock(self.file), "the open of the database")
        self.commit_during_copy()
        (self.directory / "copy.tar").write_bytes(copier.stdout.read())
        self.assertEqual(0, copier.wait())
        with tarfile.open(self.directory / "copy.tar") as archive:
            (self.directory / "copy.db").write_bytes(archive.extractfile("n1/app.db").read())
        self.check_copy("copy.db")

    def test_every_function_that_opens_a_file_takes_the_lock_until_the_close(self):
        self.start_node()
        program = self.compile("open_with", source="open_with.c")
        for function in "open open64 openat openat64 __open_2 __open64_2 __openat_2 __openat64_2 fopen fopen64 freopen freopen64".split():
            with self.holder(program, function, "n1", "app.db"):
                self.assertTrue(has_copy_lock(self.file), function)
            self.assertFalse(has_copy_lock(self.file), function)

    def test_every_replicated_file_is_locked_and_no_other(self):
        self.start_node("acme")
        program = self.compile("open_with", source="open_with.c")
        (self.directory / "current.db").symlink_to("n1/acme")
        (self.directory / "named").symlink_to("n1/acme")
        for database, path in (("n1/acme", "n1/acme"), ("n1/", "n1/acme"), ("n1/", self.directory / "n1/acme"), ("named", "named"),
                               ("named", "n1/acme"), ("n1/app.db", "current.db")):
            with self.holder(program, "fopen", ".", path, database=database):
                self.assertTrue(has_copy_lock(self.file), (database, path))

        # The node of the second file has not started yet.
        for name, is_locked in (("cache.db", False), ("app.db", True)):
            self.stock(name, FILL)
            with self.holder(program, "open", ".", name, database="app.db"), open(self.directory / name) as file:
                self.assertEqual(is_locked, has_copy_lock(file), name)

    def test_sqlite_and_the_extension_take_no_such_lock(self):
        def program():
            connections = [sqlite3.connect(f"file:n1/app.db?{query}", uri=True) for query in ("", "mode=ro", "vfs=unix&mode=ro")]
            for each in connections:
                each.execute("SELECT count(*) FROM t").fetchall()
            print("opened")
            with contextlib.suppress(EOFError):
                input()

        self.start_node()
        with self.holder(*python_command(program)):
            self.assertFalse(has_copy_lock(self.file))

    def test_an_open_waits_for_a_running_checkpoint_and_has_its_lock_meanwhile(self):
        self.start_node()
        fcntl.fcntl(self.file, fcntl.F_OFD_SETLK, struct.pack(FLOCK, fcntl.F_WRLCK, os.SEEK_SET, CHECKPOINT_BYTE, 1, 0))
        command = [RUN, "--database", "n1/app.db", "--", "head", "-c6", "n1/app.db"]
        with subprocess.Popen(command, cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as reader:
            wait_until(lambda: has_copy_lock(self.file), "the open")
            printed, said = reader.communicate()  # this checkpoint never ends
        self.assertEqual("SQLite", printed)
        self.assertIn("a copy of n1/app.db may be corrupt", said)

    def test_a_descriptor_that_is_never_closed_delays_neither_commits_nor_the_last_checkpoint(self):
        def program():
            db = sqlite3.connect("n1/app.db", 0, isolation_level=None)
            db.execute(FILL)
            os.open("n1/app.db", os.O_RDWR)
            db.execute("UPDATE t SET round = 1")
            print(db.execute("PRAGMA wal_checkpoint").fetchone()[0])
            db.execute("UPDATE t SET round = 2")
            db.execute("SELECT dqlite_stop()")

        self.assertEqual("1\n", self.launched(*python_command(program)))
        self.assertEqual(["2"], self.stock("n1/app.db", "SELECT DISTINCT round FROM t"))

    def test_the_lock_keeps_those_of_the_programs_sqlite(self):
        def program():
            db = sqlite3.connect("file:n1/cache.db?vfs=unix", uri=True, isolation_level=None)
            db.executescript(f"{FILL}; BEGIN IMMEDIATE")
            os.open("n1/cache.db", os.O_RDONLY)
            print("opened")
            with contextlib.suppress(EOFError):
                input()

        with self.holder(*python_command(program), database="n1/"):
            self.assertIn("database is locked", self.execute("sqlite3", "n1/cache.db", "BEGIN IMMEDIATE").stderr)
