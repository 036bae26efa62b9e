"""Nodes in Node.js and Bun: the package's load(), then a plain path."""

import shutil

from cluster import REPOSITORY, Cluster
from javascript import JavaScriptRuntimes
from launching import RUN, STATE

PROGRAMS = REPOSITORY / "examples" / "languages"


class JavaScriptTest(JavaScriptRuntimes):
    def check(self, runtime, program):
        """Runs the program twice. The second run has the addresses from what the node remembers."""
        cluster = Cluster(self.directory, timeout=100)
        self.addCleanup(cluster.end)
        cluster.open("n1", f"timeout=60s&listen={cluster.address('n1')}")
        cluster.run("n1", "CREATE TABLE note(id INTEGER PRIMARY KEY, text); INSERT INTO note(text) VALUES('from the shell');")
        (self.directory / "n2").mkdir()
        shutil.copy(PROGRAMS / program, self.directory)
        said = self.output(*runtime, program, "from outside", DQLITE_DATABASE="n2/app.db",
                           DQLITE_LISTEN=cluster.address("n2"), DQLITE_JOIN=cluster.address("n1"))
        self.assertIn("1: from the shell\n", said)
        self.assertEqual(["from the shell", "from outside"], cluster.run("n1", "SELECT text FROM note;"))
        self.assertEqual("1: from the shell\n2: from outside\n", self.output(*runtime, program, DQLITE_DATABASE="n2/app.db"))

    def test_node_sqlite(self):
        self.check(self.node(), "notes_node.mjs")

    def test_node_js_writes_the_log_to_standard_error(self):
        done = self.execute(*self.node(), "-e", "const { DatabaseSync } = require('node:sqlite'); "
                            "require('sqlite-quorum').load(new DatabaseSync(':memory:', { allowExtension: true })); "
                            "new DatabaseSync('n1/app.db')", DQLITE_DATABASE="n1/app.db", DQLITE_LOG="stderr")
        self.assertIn("node started", done.stderr)

    def test_bun(self):
        self.check(self.bun(), "notes_bun.mjs")

    def test_the_module_sqlite3(self):
        self.add_module("sqlite3")
        self.check(self.node(), "notes.js")

    def test_better_sqlite3(self):
        self.add_module("better-sqlite3")
        self.check(self.node(), "notes_better_sqlite3.mjs")

    def test_libsql_is_replicated_under_dqlite_run(self):
        self.add_module("libsql")
        done = self.execute(RUN, "--database", "n1/app.db", "--", *self.node(), "-e",
                            "const db = new (require('libsql'))('n1/app.db'); "
                            f"db.exec('CREATE TABLE t AS SELECT 7'); console.log(db.prepare(`{STATE}`).get().value)")
        self.assertEqual((0, "leader\n"), (done.returncode, done.stdout), done.stderr)
        self.assertEqual("", done.stderr)
        self.assertEqual("7\n", self.launched("sqlite3", "n1/app.db", "SELECT * FROM t"))

    def test_better_sqlite3_makes_no_file_of_a_uri(self):
        self.add_module("better-sqlite3")
        done = self.execute(*self.node(), "-e", "const Database = require('better-sqlite3'); "
                            "require('sqlite-quorum').load(new Database(':memory:')); new Database('file:app.db?vfs=dqlite')")
        self.assertIn("was interpreted as a file name", done.stderr)
        self.assertEqual([], list(self.directory.glob("file:*")))
