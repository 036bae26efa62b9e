"""The table of calls for INSERT ... RETURNING in docs/frameworks.md is true for the newest drivers, which install_newest and install_javascript
provide. returning_calls_test.py has those of Debian 12, Bun, and the kill."""

import pathlib
import shutil
import subprocess

from cluster import REPOSITORY
from javascript import JavaScriptRuntimes
from launching import RUN
from manual import section
from newest import NEWEST, frameworks_python, newest

SOURCES = pathlib.Path(__file__).with_name("returning")
# The pages fit in SQLite's cache, so only the commit exceeds max_transaction.
INSERT = "INSERT INTO t(x) VALUES(zeroblob(1200000)) RETURNING 1"
# The columns of the table, by whether the program gets the error and whether the library reports the failure.
COLUMNS = {(True, False): 1, (True, True): 2, (False, True): 3}


def manual_row(driver):
    line, = (line for line in section("frameworks.md", "RETURNING").splitlines() if line.startswith(f"| {driver} |"))
    return line.strip("|").split("|")


class NewestDriversTest(JavaScriptRuntimes):
    LONGEST_S = 900  # the first build compiles the drivers of Go and Rust

    def setUp(self):
        super().setUp()
        self.stock("app.db", "CREATE TABLE t(id INTEGER PRIMARY KEY, x)")

    def debian(self):
        """Returns a command prefix for a system that has the programs and libraries of the newer Debian."""
        return "unshare", "--map-root-user", "--mount", "sh", "-c", 'mount --bind "$0" /usr && exec "$@"', newest("debian") / "usr"

    def check_command(self, driver, call, *command, prefix=()):
        """The command prints `continued` unless it gets an error."""
        done = self.execute(*prefix, RUN, "--database=app.db", "--max-transaction=1", "--unchecked-commit=report", "--", *command)
        output = done.stdout + done.stderr
        has_error, is_reported = "continued" not in done.stdout, "commit failed after RETURNING" in output
        with self.subTest(driver=driver, call=call):
            self.assertTrue(has_error or is_reported, "the failure is hidden, and the library has missed it")
            if has_error:
                self.assertRegex(output, "database or disk is full|cannot reset statement")
            cell = manual_row(driver)[COLUMNS[has_error, is_reported]]
            self.assertIn(f"`{call}`", cell, f"error: {has_error}, report: {is_reported}")

    def check(self, driver, template, calls, *command, prefix=()):
        """Saves `template` under the last word of `command`, with each value of `calls` for the word CALL."""
        for call, code in calls.items():
            (self.directory / command[-1]).write_text(template.replace("CALL", code).replace("SQL_TEXT", f'"{INSERT}"'))
            self.check_command(driver, call, *command, prefix=prefix)

    def test_python(self):
        calls = {call: f"cursor.{call}" for call in ("fetchall()", "fetchone()", "close()")}
        template = "import sqlite3\ncursor = sqlite3.connect('app.db', autocommit=True).execute(SQL_TEXT)\nCALL\nprint('continued')"
        self.check("Python, Django's raw cursors", template, calls, newest("python") / "bin/python", "program.py")

        template = ("from django.conf import settings\nfrom django.db import connection\n"
                    "settings.configure(DATABASES={'default': {'ENGINE': 'django.db.backends.sqlite3', 'NAME': 'app.db'}})\n"
                    "cursor = connection.cursor()\ncursor.execute(SQL_TEXT)\nCALL\nprint('continued')")
        self.check("Python, Django's raw cursors", template, calls, frameworks_python(), "program.py")

    def test_sqlalchemy(self):
        template = ("import sqlalchemy.orm\nsession = sqlalchemy.orm.Session(sqlalchemy.create_engine('sqlite:///app.db'))\n"
                    "session.scalar(sqlalchemy.text(SQL_TEXT))\nCALL\nprint('continued')")
        self.check("SQLAlchemy", template, {"commit()": "session.commit()"}, frameworks_python(), "program.py")

    def check_javascript(self, driver, opening):
        calls = {call: f"statement.{call}" for call in ("all()", "get()", "run()")} | {"iterate()": "for (const row of statement.iterate()) break"}
        template = f"{opening}\nconst statement = new Database('app.db').prepare(SQL_TEXT)\nCALL\nconsole.log('continued')"
        self.check(driver, template, calls, *self.node(), "program.mjs")

    def test_node_sqlite(self):
        self.check_javascript("`node:sqlite`", "import { DatabaseSync as Database } from 'node:sqlite'")

    def test_modules_of_node(self):
        for name in "better-sqlite3", "libsql":
            self.add_module(name)
            self.check_javascript(name, f"import Database from '{name}'")

    def test_php(self):
        calls = {call: f"$database->query(SQL_TEXT)->{call};" for call in ("fetchAll()", "fetch()", "fetchColumn()")} | {"exec()": "$database->exec(SQL_TEXT);"}
        self.check("PHP's PDO", "<?php $database = new PDO('sqlite:app.db'); CALL echo 'continued';", calls, newest("php") / "bin/php", "program.php")

    def test_ruby(self):
        calls = {call: f"database.{call}(SQL_TEXT)" for call in ("execute", "get_first_row", "get_first_value")}
        self.check("Ruby", "require 'sqlite3'\ndatabase = SQLite3::Database.new('app.db')\nCALL\nputs 'continued'", calls, "ruby", "program.rb",
                   prefix=self.debian())

    def test_rails(self):
        template = ("require 'active_record'\nActiveRecord::Base.establish_connection(adapter: 'sqlite3', database: 'app.db')\n"
                    "class Row < ActiveRecord::Base; self.table_name = 't'; end\nCALL\nputs 'continued'")
        calls = {"save": "Row.new(x: 'a' * 1200000).save", "transaction": "Row.transaction { Row.connection.select_value(SQL_TEXT) }"}
        self.check("Rails", template, calls, "ruby", "program.rb", prefix=self.debian())

    def test_perl(self):
        calls = {call: f"$database->{call}(SQL_TEXT);" for call in ("selectall_arrayref", "selectrow_array", "do")}
        calls["execute"] = "$database->prepare(SQL_TEXT)->execute;"
        template = "use DBI; my $database = DBI->connect('dbi:SQLite:dbname=app.db', '', '', {RaiseError => 1}); CALL print 'continued';"
        self.check("Perl, with `RaiseError`", template, calls, "perl", "program.pl", prefix=self.debian())

    def test_go(self):
        self.output(newest("go") / "bin/go", "build", "-tags", "libsqlite3", "-o", "calls", SOURCES / "calls.go",
                    GO111MODULE="off", GOFLAGS="", GOTOOLCHAIN="local", CGO_ENABLED="1", CC="gcc",
                    GOPATH=str(newest("debian") / "usr/share/gocode"), GOCACHE=str(REPOSITORY / "build" / "go-cache"))
        for call in "rows.Err()", "QueryRow().Scan()", "Exec":
            self.check_command("Go", call, "./calls", "app.db", call, INSERT, prefix=self.debian())

    def test_rusqlite(self):
        """Cargo uses the sources of Debian's packages, and no network."""
        shutil.copytree(SOURCES / "rust", self.directory, dirs_exist_ok=True)
        (self.directory / ".cargo").mkdir()
        (self.directory / ".cargo/config.toml").write_text(
            f'[source.crates-io]\nreplace-with = "debian"\n[source.debian]\ndirectory = "{newest("debian")}/usr/share/cargo/registry"\n')
        subprocess.run(["cargo", "build", "--quiet", "--offline", "--target-dir", NEWEST / "cargo"], cwd=self.directory, check=True)
        for call in "query_map", "query_one", "query_row":
            self.check_command("rusqlite", call, NEWEST / "cargo/debug/calls", "app.db", call, INSERT, prefix=self.debian())
