"""The calls that docs/frameworks.md gives for INSERT ... RETURNING raise a failed commit. With the calls for one row, it is reported,
and a guest is killed."""

import os
import subprocess

from cluster import EXTENSION
from javascript import JavaScriptRuntimes, node_recipe
from manual import add_python_module, code_blocks
from processes import PYTHON

# The pages fit in SQLite's cache, so only the commit exceeds max_transaction.
INSERT = '"INSERT INTO t VALUES(zeroblob(1200000)) RETURNING 1"'
ERROR = "database or disk is full"
REPORT = "commit failed after RETURNING"
KILLED = "this process is killed"


def recipe(heading):
    return code_blocks("frameworks.md", heading)[0]


class ReturningCallsTest(JavaScriptRuntimes):
    def output_of(self, text, command, **given):
        """Runs `text`, which is saved under the last word of `command`."""
        (self.directory / command[-1]).write_text(text.replace("STATEMENT", INSERT))
        variables = {"DQLITE_DATABASE": str(self.directory / "app.db"), "DQLITE_TIMEOUT": "60s", "DQLITE_MAX_TRANSACTION": "1",
                     "LD_LIBRARY_PATH": str(EXTENSION.parent), **given}
        return subprocess.run(command, cwd=self.directory, env={**os.environ, **variables}, text=True, timeout=100,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout

    def check(self, opening, safe, unsafe, *command):
        self.stock("app.db", "CREATE TABLE t(x)")
        output = self.output_of(opening + safe, command)
        self.assertIn(ERROR, output)
        self.assertNotIn(REPORT, output)
        self.check_only_reported(self.output_of(opening + unsafe, command))

        self.idle().enter(f"file:{self.directory}/app.db?vfs=dqlite")  # the program is a guest from now on
        self.assertIn(ERROR, self.output_of(opening + safe, command))
        self.assertIn(KILLED, self.output_of(opening + unsafe, command))
        self.check_only_reported(self.output_of(opening + unsafe, command, DQLITE_UNCHECKED_COMMIT="report"))

    def check_only_reported(self, output):
        self.assertIn(REPORT, output)
        self.assertNotIn(KILLED, output)

    def check_javascript(self, opening, *command):
        self.check(opening, "database.prepare(STATEMENT).all()", "database.prepare(STATEMENT).get()", *command, "program.mjs")

    def check_module(self, name):
        self.add_module(name)
        self.check_javascript(node_recipe(name), *self.node())

    def test_python(self):
        add_python_module(self.directory)
        opening, = code_blocks("python.md", "sqlite3")
        self.check(opening + "database.isolation_level = None\n", "database.execute(STATEMENT).fetchall()", "database.execute(STATEMENT)",
                   PYTHON, "program.py")

        opening = "import sqlite_quorum\ndatabase = sqlite_quorum.connect('app.db', isolation_level=None, unchecked_commit='report')\n"
        self.check_only_reported(self.output_of(opening + "database.execute(STATEMENT)", [PYTHON, "program.py"]))

    def test_node_sqlite(self):
        self.check_javascript(node_recipe(), *self.node())

    def test_better_sqlite3(self):
        self.check_module("better-sqlite3")

    def test_libsql(self):
        self.check_module("libsql")

    def test_bun(self):
        self.stock("app.db", "CREATE TABLE t(x)")
        for call, expected in ("all()", ERROR), ("get()", ERROR), ("iterate().next()", REPORT):
            self.assertIn(expected, self.output_of(f"{recipe('Bun')}database.prepare(STATEMENT).{call}", [*self.bun(), "program.mjs"]))

        self.idle().enter(f"file:{self.directory}/app.db?vfs=dqlite")  # the program is a guest from now on
        for call in "all()", "get()":
            self.assertIn(ERROR, self.output_of(f"{recipe('Bun')}database.prepare(STATEMENT).{call}", [*self.bun(), "program.mjs"]))
        self.check_only_reported(self.output_of(f"{recipe('Bun')}database.prepare(STATEMENT).iterate().next()", [*self.bun(), "program.mjs"]))

    def test_php(self):
        call = "$database->query(STATEMENT)->fetchColumn();"
        self.check("<?php " + recipe("PHP and Laravel"), f"$database->beginTransaction(); {call} $database->commit();", call,
                   "php", "-d", f"sqlite3.extension_dir={EXTENSION.parent}", "program.php")

    def test_ruby(self):
        self.check("require 'sqlite3'\n" + recipe("Ruby"), "database.execute(STATEMENT)", "database.get_first_value(STATEMENT)", "ruby", "program.rb")

    def test_perl(self):
        self.check("use DBI;\n" + recipe("Perl"), "$database->selectall_arrayref(STATEMENT);", "$database->prepare(STATEMENT)->execute;", "perl", "program.pl")
