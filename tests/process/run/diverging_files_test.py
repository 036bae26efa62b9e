"""On a member of a cluster, a program cannot change a plain database beside the named one, which would differ on each machine."""

import json
import os
import re
import shlex
import shutil
import sqlite3

import child
from calls import python_command
from controlling import CTL
from launching import RUN, LaunchingTest
from processes import wait_until

QUEUE = "CREATE TABLE job(x); INSERT INTO job VALUES('old')"
INSERT = "INSERT INTO job VALUES('new')"
REFUSAL = r"cannot change \S*/n1/queue.db: .*dqlite-ctl import --database \S*/n1/queue.db; .*--accept-loss \S*/n1/queue.db"
# The second machine never answers. No test with these options opens the named database.
JOIN = ("--listen", "127.0.0.1:1", "--join", "127.0.0.1:1,127.0.0.1:2")


def outcomes(path, *statements):
    """Prints the rows of each statement, or the name of its error."""
    db = sqlite3.connect(path, uri=True, isolation_level=None)
    for statement in statements:
        try:
            print(db.execute(statement).fetchall())
        except sqlite3.Error as error:
            print(error.sqlite_errorname)


class DivergingFilesTest(LaunchingTest):
    def setUp(self):
        super().setUp()
        self.queue = self.database.with_name("queue.db")
        self.stock(self.queue, QUEUE)

    def attempt(self, *program, options=JOIN, **variables):
        return self.execute(RUN, "--database", "n1/app.db", *options, "--", *program, **variables)

    def outcomes(self, *arguments, **given):
        done = self.attempt(*python_command(outcomes, *arguments), **given)
        self.assertEqual(0, done.returncode, done.stderr)
        self.said = done.stderr
        return done.stdout.splitlines()

    def test_a_change_is_refused_in_every_journal_mode_and_leaves_no_trace(self):
        large = "INSERT INTO job SELECT zeroblob(3000000)"  # it does not fit in SQLite's cache
        for mode in ("delete", "truncate", "persist", "memory", "off", "wal"):
            self.stock(self.queue, f"PRAGMA journal_mode = {mode}")
            before = self.queue.read_bytes()
            error = "SQLITE_IOERR_WRITE" if mode in ("memory", "off") else "SQLITE_READONLY"
            printed = self.outcomes("n1/queue.db", f"PRAGMA journal_mode = {mode}", INSERT, "SELECT x FROM job", large, "DROP TABLE job",
                                    "BEGIN IMMEDIATE", "SELECT x FROM job", "COMMIT")
            self.assertEqual([f"[('{mode}',)]", error, "[('old',)]", error, error, "[]", "[('old',)]", "[]"], printed, mode)
            self.assertRegex(self.said, rf"\Adqlite-run: .*{REFUSAL}.*\n\Z")
            self.assertNotIn("allow-unreplicated", self.said)
            self.assertEqual((before, ["queue.db"]), (self.queue.read_bytes(), os.listdir(self.queue.parent)), mode)

    def test_an_interrupted_transaction_is_still_recovered(self):
        def crash(mode):
            db = sqlite3.connect("n1/queue.db", isolation_level=None)
            db.executescript(f"PRAGMA journal_mode = {mode}; {INSERT}; BEGIN; INSERT INTO job SELECT zeroblob(3000000)")
            os._exit(0)

        for rows, (mode, ending) in enumerate((("delete", "-journal"), ("wal", "-wal")), 2):
            self.program(crash, mode)
            self.assertGreater(os.path.getsize(f"{self.queue}{ending}"), 0)
            self.assertEqual([f"[({rows},)]", "[('ok',)]"], self.outcomes("n1/queue.db", "SELECT count(*) FROM job", "PRAGMA integrity_check"))
            self.assertEqual(["queue.db"], os.listdir(self.queue.parent))

    def test_the_programs_own_files_and_backups_can_be_changed(self):
        def program():
            source = sqlite3.connect("n1/queue.db", isolation_level=None)
            source.execute("VACUUM INTO 'n1/vacuumed.db'")
            shutil.copy("n1/queue.db", "n1/copied.db")
            sqlite3.connect("n1/new.db").executescript(QUEUE)
            for name in ("vacuumed", "copied", "new"):
                sqlite3.connect(f"n1/{name}.db").executescript(INSERT)
            for name in ("earlier", "earlier-wal-mode"):
                source.backup(sqlite3.connect(f"n1/{name}.db"))

        self.stock("n1/earlier.db", "CREATE TABLE other(x)")
        self.stock("n1/earlier-wal-mode.db", "PRAGMA journal_mode = wal; CREATE TABLE other(x)")
        done = self.attempt(*python_command(program))
        self.assertEqual(0, done.returncode, done.stderr)
        for name, rows in (("vacuumed", 2), ("copied", 2), ("new", 2), ("earlier", 1), ("earlier-wal-mode", 1)):
            self.assertEqual([str(rows)], self.stock(f"n1/{name}.db", "SELECT count(*) FROM job"), name)
        self.assertEqual(["SQLITE_READONLY"], self.outcomes("n1/new.db", INSERT))  # by another process

    def test_a_change_is_allowed_on_one_machine_elsewhere_and_on_request(self):
        self.stock("elsewhere.db", QUEUE)
        self.assertEqual(["[]"], self.outcomes("elsewhere.db", INSERT))
        self.assertEqual(["[]"], self.outcomes("n1/queue.db", INSERT, options=()))
        self.assertIn("is being written but is not replicated", self.said)
        self.assertEqual(["[]"], self.outcomes("file:n1/queue.db?vfs=unix", INSERT))

        (self.directory / "current").symlink_to("n1")
        for path in ("n1/queue.db", "current/queue.db", "n1", self.directory):
            self.assertEqual(["[]"], self.outcomes("n1/queue.db", INSERT, options=(*JOIN, "--accept-loss", "n1/missing.db", "--accept-loss", path)))
            self.assertEqual("", self.said)
        self.assertEqual(["[]"], self.outcomes("n1/queue.db", INSERT, DQLITE_ACCEPT_LOSS=f"other.db:{self.queue}"))
        self.assertEqual(["SQLITE_READONLY"], self.outcomes("n1/queue.db", INSERT, options=(*JOIN, "--accept-loss", "n1/queue")))

        done = self.attempt("true", options=("--accept-loss", "elsewhere.db"))
        self.assertEqual(2, done.returncode)
        self.assertIn("must be a database beside the replicated one", done.stderr)

    def test_a_program_that_loads_the_library_itself_is_told_the_variable(self):
        def program():
            db = child.connect("n1/queue.db")
            try:
                db.execute(INSERT)
            except sqlite3.Error:
                print(child.last_error(db))

        self.assertRegex(self.output(*self.command(program), DQLITE_DATABASE="n1/app.db", DQLITE_JOIN=JOIN[-1]),
                         r"cannot change .*; if it is a local cache, set DQLITE_ACCEPT_LOSS=\S*/n1/queue.db\n")

    def test_the_check_lists_the_files_until_they_are_accepted(self):
        def listed(*options):
            done = self.execute(RUN, "--check", "--database", "n1/app.db", *options)
            return re.findall(r"A change of this plain database would be refused: .*/n1/(.*)", done.stdout)

        for name in ("app.db", "cache", "app.db.bak"):
            self.stock(f"n1/{name}", QUEUE)
        self.assertEqual(["cache", "queue.db"], listed(*JOIN))
        self.assertEqual(["queue.db"], listed(*JOIN, "--accept-loss", "n1/cache"))
        self.assertEqual([], listed(*JOIN, "--single", "--files", "off"))
        self.assertEqual([], listed())

    def test_in_a_running_cluster_the_advised_import_replicates_the_file(self):
        self.cluster.form()
        for name in ("n2", "n3"):
            self.stock(f"{name}/queue.db", "CREATE TABLE job(x)")
        guest = ("--may-host", "0")
        wait_until((self.directory / "n1/dqlite-node/peers").exists, "the node to remember a member")

        # A lock alone is not refused. In WAL mode the COMMIT is, with the rest of its transaction.
        printed = self.outcomes("n1/app.db", "ATTACH 'n1/queue.db' AS q", "BEGIN IMMEDIATE", "INSERT INTO t VALUES(1)", "COMMIT", INSERT, options=guest)
        self.assertEqual(["[]"] * 4 + ["SQLITE_READONLY"], printed)
        self.stock(self.queue, "PRAGMA journal_mode = wal")
        printed = self.outcomes("n1/app.db", "ATTACH 'n1/queue.db' AS q", "BEGIN", "INSERT INTO t VALUES(2)", INSERT, "COMMIT", "SELECT x FROM t",
                                options=guest)
        self.assertEqual(["SQLITE_READONLY", "[(1,)]"], printed[-2:])

        self.assertEqual(0, self.attempt("sqlite3", "n1/queue.db", "UPDATE job SET x = 'kept'",
                                         options=("--single", "--files", "off")).returncode)

        # This SQLite is linked into the program, and never opens the named database.
        script = "db = new (require('node:sqlite').DatabaseSync)(process.argv[1], {timeout: 60000}); db.exec(process.argv[2])"
        worker = ("node", "--no-warnings", "-e", script) if shutil.which("node") else ("sqlite3", "-cmd", ".timeout 60000")
        refused = self.attempt(*worker, "n1/queue.db", INSERT, options=guest)
        self.assertNotEqual(0, refused.returncode)
        self.assertRegex(refused.stderr, REFUSAL)

        plain = self.attempt(*worker, "file:n1/queue.db?vfs=unix", "UPDATE job SET x = 'local'; UPDATE job SET x = 'kept'", options=guest)
        self.assertEqual(0, plain.returncode, plain.stderr)

        words = shlex.split(re.search(r"run: dqlite-ctl (.*?);", refused.stderr)[1])
        self.assertIn("imported 1 of 1", self.output(CTL, *words))
        wait_until((self.directory / "n2/queue.db.aside-1").exists, "the other copy to be moved aside")
        for name in ("n1", "n2"):
            self.launched(*worker, f"{name}/queue.db", INSERT, database=f"{name}/app.db", options=guest)
        rows = json.loads(self.output(CTL, "sql", "--json", "--database", "n3/queue.db", "SELECT x FROM job"))
        self.assertEqual(["kept", "new", "new"], [row["x"] for row in rows])
        self.assertNotIn("would be refused: /", self.execute(RUN, "--check", "--database", "n1/app.db").stdout)

    def test_a_tool_inherits_the_accepted_files_of_the_service(self):
        self.cluster.form()
        wait_until((self.directory / "n1/dqlite-node/peers").exists, "the node to remember a member")
        self.stock("n1/cache.db", QUEUE)
        tool = f"{CTL} run --database n1/app.db -- sqlite3"
        script = f"for name in queue cache; do env -i DQLITE_DATABASE= PATH=$PATH {tool} n1/$name.db \"{INSERT}\"; echo $?; done"
        done = self.attempt("sh", "-c", script, options=("--accept-loss", "n1/other.db", "--accept-loss", "n1/cache.db"))
        self.assertEqual([True, False], [status != "0" for status in done.stdout.split()], done.stderr)
