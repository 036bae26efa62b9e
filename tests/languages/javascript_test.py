"""Nodes in Node.js and Bun: the package's load(), then a plain path."""

import platform
import shutil

from cluster import EXTENSION, REPOSITORY, Cluster
from launching import LaunchingTest

PROGRAMS = REPOSITORY / "examples" / "languages"
HOSTS = REPOSITORY / "build" / "javascript"  # filled by install_javascript
PLATFORM = "linux-arm64" if platform.machine() == "aarch64" else "linux-x64"


class JavaScriptTest(LaunchingTest):
    def setUp(self):
        super().setUp()
        package = self.directory / "node_modules" / "sqlite-quorum"
        shutil.copytree(REPOSITORY / "packaging" / "node", package / "packaging" / "node", ignore=shutil.ignore_patterns("built"))
        shutil.copy(REPOSITORY / "package.json", package)
        built = package / "packaging" / "node" / "built" / PLATFORM
        built.mkdir(parents=True)
        (built / "dqlite.so").symlink_to(EXTENSION)

    def installed(self, name):
        if not (HOSTS / name / "complete").exists():
            self.skipTest(f"install_javascript has not installed {name}")
        return HOSTS / name

    def node(self):
        return self.installed("node") / "bin" / "node", "--disable-warning=ExperimentalWarning"

    def add_module(self, name):
        (self.directory / "node_modules" / name).symlink_to(self.installed(name) / "node_modules" / name)

    def check(self, host, program):
        """Runs the program twice. The second run has the addresses from what the node remembers."""
        cluster = Cluster(self.directory, timeout=100)
        self.addCleanup(cluster.end)
        cluster.open("n1", f"timeout=60s&listen={cluster.address('n1')}")
        cluster.run("n1", "CREATE TABLE note(id INTEGER PRIMARY KEY, text); INSERT INTO note(text) VALUES('from the shell');")
        (self.directory / "n2").mkdir()
        shutil.copy(PROGRAMS / program, self.directory)
        said = self.output(*host, program, "from outside", DQLITE_DATABASE="n2/app.db",
                           DQLITE_LISTEN=cluster.address("n2"), DQLITE_JOIN=cluster.address("n1"))
        self.assertIn("1: from the shell\n", said)
        self.assertEqual(["from the shell", "from outside"], cluster.run("n1", "SELECT text FROM note;"))
        self.assertEqual("1: from the shell\n2: from outside\n", self.output(*host, program, DQLITE_DATABASE="n2/app.db"))

    def test_node_sqlite(self):
        self.check(self.node(), "notes_node.mjs")

    def test_bun(self):
        bun, = self.installed("bun").glob("node_modules/@oven/*/bin/bun")
        self.check(["env", "DO_NOT_TRACK=1", bun, "--no-install"], "notes_bun.mjs")

    def test_the_module_sqlite3(self):
        self.add_module("sqlite3")
        self.check(self.node(), "notes.js")

    def test_better_sqlite3(self):
        self.add_module("better-sqlite3")
        self.check(self.node(), "notes_better_sqlite3.mjs")

    def test_better_sqlite3_makes_no_file_of_a_uri(self):
        self.add_module("better-sqlite3")
        done = self.execute(*self.node(), "-e", "const Database = require('better-sqlite3'); "
                            "require('sqlite-quorum').load(new Database(':memory:')); new Database('file:app.db?vfs=dqlite')")
        self.assertIn("was taken for the name of a plain file", done.stderr)
        self.assertEqual([], list(self.directory.glob("file:*")))
