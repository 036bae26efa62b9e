"""A program never ends up on a plain file without being told: the database is replicated, refused, or reported."""

import json
import os
import sqlite3
import subprocess
import urllib.request

import child
from calls import python_command
from child import connect, last_error
from launching import RUN, STATE, LaunchingTest
from processes import C_SOURCES, EXTENSION, free_port, wait_until

WRITE = "CREATE TABLE t(x); INSERT INTO t VALUES(1)"


def try_opens(*names):
    """Prints what becomes of an open of each argument."""
    for name in names:
        try:
            sqlite3.connect(name, uri=True).close()
            print("opened")
        except sqlite3.Error:
            print("refused")


class PlainFilesTest(LaunchingTest):
    def run_program(self, *program, database="n1/app.db"):
        done = self.execute(RUN, "--database", database, "--", *program)
        self.assertEqual(0, done.returncode, done.stderr)
        return done.stdout, done.stderr.replace(f"{self.directory}/", "")

    def attempts(self, *names, **given):
        return self.run_program(*python_command(try_opens, *names), **given)

    def test_a_plain_file_that_is_written_is_reported_once(self):
        (self.directory / "n1" / "below").mkdir()
        for database, path, mode in (("n1/app.db", "n1/app.sqlite3", "delete"), ("n1/app.db", "app.db", "off"), ("n1/", "n1/below/a.db", "wal")):
            self.stock(path, f"PRAGMA journal_mode = {mode}; CREATE TABLE old(x)")
            self.assertEqual("0\n", self.launched("sqlite3", path, "SELECT count(*) FROM old", database=database))
            _, said = self.run_program("sqlite3", path, f"PRAGMA journal_mode = {mode}; {WRITE}", f".open {path}", "DELETE FROM t", database=database)
            advice = "; add --subdirectories.*" if "below" in path else ""
            self.assertRegex(said, rf"\Adqlite-run: .*: {path} is being written but is not replicated.*{database}{advice}\n\Z")
            self.assertEqual(["ok", "0"], self.stock(path, "PRAGMA integrity_check; SELECT count(*) FROM t"))

    def test_the_node_warns_of_it_until_the_database_is_opened(self):
        address = f"127.0.0.1:{free_port()}"
        node = self.enterContext(subprocess.Popen([RUN, "--database", self.database, "--listen", address, "--timeout", "60s"],
                                                  stderr=subprocess.PIPE, text=True))
        self.addCleanup(node.kill)
        self.assertIn("is running", node.stderr.readline())

        def warning():
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/status") as page:
                return json.load(page)["status"]["warning"] or ""
        self.run_program("sqlite3", "n1/app.sqlite3", WRITE)
        self.assertIn("app.sqlite3 is being written but is not replicated", warning())
        self.launched("sqlite3", "n1/app.db", WRITE)
        self.run_program("sqlite3", "n1/cache.db", WRITE)
        wait_until(lambda: "not replicated" not in warning(), "the warning to end")  # the node reuses a recent status

    def test_a_program_that_uses_the_database_may_write_files_elsewhere(self):
        self.launched("sqlite3", "n1/app.db", STATE, ".open cache.db", WRITE)

    def test_other_files_are_refused_while_the_named_directory_is_missing(self):
        def program():
            connect(":memory:")
            try:
                connect("n1/app.db")
            except sqlite3.Error:
                print(last_error())

        said = self.output(*self.command(program), DQLITE_DATABASE="m1/app.db")
        self.assertRegex(said, "n1/app.db would not be replicated, because DQLITE_DATABASE is .*m1 does not exist")
        self.assertFalse(self.database.exists())

    def test_the_database_is_not_written_through_another_vfs(self):
        self.launched("sqlite3", "n1/app.db", STATE)
        printed, said = self.attempts("file:n1/app.db?vfs=unix-excl", "file:n1/app.db?vfs=unix", "file:n1/app.db?vfs=unix&mode=ro")
        self.assertEqual(["refused", "refused", "opened"], printed.split())
        self.assertIn("through the VFS 'unix-excl'", said)
        printed, _ = self.attempts("file:n1/cache.db?vfs=unix-dotfile", "file:n1/cache.db?vfs=unix", database="n1/")
        self.assertEqual(["refused", "opened"], printed.split())

    def test_an_attached_uri_that_has_lost_its_vfs_is_refused(self):
        for main, named in (("file:n1/app.db?vfs=dqlite", ""), ("other.db", "n1/app.db")):
            done = self.execute("sqlite3", ":memory:", f".load '{EXTENSION}'", f".open {main}", "ATTACH 'file:n1/b.db?vsf=dqlite' AS b",
                                DQLITE_DATABASE=named)
            self.assertIn("unable to open", done.stderr)
            self.assertFalse((self.directory / "n1" / "b.db").exists())

    def test_a_vfs_of_the_program_works_on_plain_files_and_is_refused_on_the_database(self):
        subprocess.run(["cc", "-o", "layered", C_SOURCES / "layered.c", "-lsqlite3"], cwd=self.directory, check=True)
        self.assertEqual("written\n", self.run_program("./layered", "other.db")[0])
        self.assertIn("cannot be used through another VFS", self.run_program("./layered", "n1/app.db")[0])
        self.assertFalse(self.database.with_name("app.db-wal").exists())

    def test_the_database_is_refused_if_the_extension_cannot_be_loaded(self):
        printed, said = self.run_program("env", "DQLITE_EXTENSION=/missing.so", *python_command(try_opens, "n1/app.db", "other.db"))
        self.assertEqual(["refused", "opened"], printed.split())
        self.assertRegex(said, r"cannot load .*/missing\.so")

    def test_the_database_is_refused_after_a_change_of_root(self):
        if os.getuid() != 0:
            self.skipTest("only root can change the root directory")
        self.launched("sqlite3", "n1/app.db", STATE)

        def program(opened_before):
            if opened_before:
                child.db = sqlite3.connect(opened_before)
            os.chroot("n1")
            os.chdir("/")
            try_opens("/app.db")

        for before in (None, ":memory:", "n1/app.db"):
            printed, said = self.run_program(*python_command(program, before))
            self.assertEqual("refused\n", printed, before)
            self.assertIn("would not be replicated", said)


class KeptVariablesTest(LaunchingTest):
    def test_a_worker_replicates_however_it_is_started(self):
        subprocess.run(["cc", "-o", "starting", C_SOURCES / "starting.c"], cwd=self.directory, check=True)
        worker = "echo $OWN $DQLITE_URL; sqlite3 n1/app.db 'PRAGMA journal_mode'; echo $LD_PRELOAD | cut -d: -f2"
        for function in "execve execv execvp execvpe execl execlp execle fexecve execveat posix_spawn posix_spawnp system popen".split():
            self.assertEqual("1 it's\nwal\nlibm.so.6\n", self.launched("./starting", function, worker, options=("--url", "it's")), function)

    def test_a_child_that_names_the_same_node_by_another_path_keeps_the_variables(self):
        (self.directory / "current").symlink_to("n1")
        for path in ("current/app.db", "./n1/app.db", "n1/"):
            self.assertEqual("a\n", self.launched("env", "-i", f"DQLITE_DATABASE={path}", "sh", "-c", "echo $DQLITE_URL", options=("--url", "a")))

    def test_a_plain_file_may_have_a_parameter_in_its_name(self):
        self.assertEqual("delete\n", self.launched("sqlite3", "dt=1,join=left.db", "PRAGMA journal_mode"))

    def test_a_child_keeps_its_own_values(self):
        show = ("sh", "-c", "echo [$DQLITE_DATABASE] [$DQLITE_URL] ${LD_PRELOAD##*/}")
        for own, expected in (("DQLITE_URL=b", f"[{self.database}] [b] dqlite-preload.so"),
                              ("DQLITE_DATABASE=/other.db", "[/other.db] [] dqlite-preload.so"), ("DQLITE_DATABASE=", "[] []")):
            self.assertEqual(expected + "\n", self.launched("env", "-i", own, *show, options=("--url", "a")))
