"""Programs that open a plain path and know nothing of dqlite, with each driver that links libsqlite3.so.0."""

import os
import unittest

from cluster import EXTENSION, REPOSITORY, Cluster
from launching import RUN, LaunchingTest
from processes import PYTHON

PROGRAMS = REPOSITORY / "tests" / "integration" / "languages" / "unchanged"
in_long_run = unittest.skipUnless(os.environ.get("DQLITE_LONG"), "only the long run installs Laravel")


class UnchangedTest(LaunchingTest):
    def check(self, *command):
        """The program writes a row as the node n1. As n2, in an empty directory, it then reads that row."""
        cluster = Cluster(self.directory, timeout=100)
        self.addCleanup(cluster.end)
        self.output(*command, "n1/app.db", "CREATE TABLE note AS SELECT 'from n1' AS text",
                    DQLITE_DATABASE="n1/app.db", DQLITE_LISTEN=cluster.address("n1"))
        self.assertTrue(self.has_node("n1"))
        self.assertEqual([], cluster.open("n1"))
        (self.directory / "n2").mkdir()
        said = self.output(*command, "n2/app.db", "SELECT text FROM note", DQLITE_DATABASE="n2/app.db",
                           DQLITE_LISTEN=cluster.address("n2"), DQLITE_JOIN=cluster.address("n1"))
        self.assertEqual("from n1\n", said)

    def php_that_loads(self):
        """Returns the command for a PHP that loads the extension itself, without dqlite-run."""
        (self.directory / "load.php").write_text("<?php (new SQLite3(':memory:'))->loadExtension('dqlite.so');")
        return "php", "-d", f"sqlite3.extension_dir={EXTENSION.parent}", "-d", "auto_prepend_file=load.php"

    def test_shell(self):
        self.check(RUN, "sqlite3")

    def test_python_without_enable_load_extension(self):
        """The Python on the path is taken if it was built without; else Debian's stands in."""
        lacks_it = self.execute("python3", "-c", "import sqlite3; exit(hasattr(sqlite3.Connection, 'enable_load_extension'))").returncode == 0
        self.check(RUN, "python3" if lacks_it else PYTHON, PROGRAMS / "query.py")

    def test_php_sqlite3(self):
        self.check(RUN, "php", PROGRAMS / "query.php", "sqlite3")

    def test_php_pdo(self):
        self.check(RUN, "php", PROGRAMS / "query.php", "pdo")

    def test_doctrine(self):
        self.check(RUN, "php", PROGRAMS / "query.php", "doctrine")

    def test_doctrine_after_a_load_by_hand(self):
        self.check(*self.php_that_loads(), PROGRAMS / "query.php", "doctrine")

    @in_long_run
    def test_laravel(self):
        self.check(RUN, "php", PROGRAMS / "query.php", "laravel")

    @in_long_run
    def test_laravel_after_a_load_by_hand(self):
        self.check(*self.php_that_loads(), PROGRAMS / "query.php", "laravel")

    def test_ruby(self):
        self.check(RUN, "ruby", PROGRAMS / "query.rb")

    def test_perl(self):
        self.check(RUN, "perl", PROGRAMS / "query.pl")

    def test_go(self):
        self.check(RUN, REPOSITORY / "build" / "query_in_go")

    def test_php_sqlite3_makes_no_file_of_a_uri(self):
        done = self.execute(*self.php_that_loads(), PROGRAMS / "query.php", "sqlite3", "file:app.db?vfs=dqlite", "CREATE TABLE t(x)")
        self.assertIn("was interpreted as a file name", done.stdout + done.stderr)
        self.assertEqual([], list(self.directory.glob("file:*")))
