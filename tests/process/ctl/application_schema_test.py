"""dqlite-ctl handles a database whose schema needs the application's collations, functions and virtual tables, or its newer SQLite."""

import shutil
import sqlite3
from contextlib import closing

from controlling import CTL
from launching import RUN, LaunchingTest

SCHEMA = """
    CREATE TABLE t(x TEXT COLLATE backwards UNIQUE CHECK(own(x) != ''), y AS ("own-name"(x)) NOT NULL, z AS (own(x)) STORED);
    CREATE TABLE k(x TEXT COLLATE backwards PRIMARY KEY) WITHOUT ROWID;
    CREATE INDEX by_function ON t(own(x) DESC) WHERE x REGEXP 'a';
    CREATE INDEX by_redefined_function ON t(lower(x, 'tr'), upper(x));
    CREATE VIEW v AS SELECT own(x) FROM t;
    CREATE TRIGGER g AFTER INSERT ON t BEGIN INSERT INTO k VALUES(own(new.x)); END;
    CREATE VIRTUAL TABLE f USING fts5(x, tokenize = ascii);
    INSERT INTO t(x) VALUES('a'), ('b'), ('c');
    PRAGMA writable_schema = ON;
    UPDATE sqlite_master SET sql = replace(sql, 'ascii', 'own') WHERE name = 'f';
    INSERT INTO sqlite_master VALUES('table', 'm', 'm', 0, 'CREATE VIRTUAL TABLE m USING own(x)');
"""


class ApplicationSchemaTest(LaunchingTest):
    def connect(self, name):
        database = sqlite3.connect(self.directory / name, isolation_level=None)
        database.create_collation("backwards", lambda a, b: (a < b) - (a > b))
        for function in ("own", "own-name", "regexp", "lower", "upper"):
            database.create_function(function, -1, lambda *values: values[0], deterministic=True)
        return database

    def create(self, name, settings=""):
        with closing(self.connect(name)) as database:
            database.executescript(settings + SCHEMA)

    def ctl(self, *arguments):
        return self.output(CTL, *arguments, "--database", "n1/app.db", "--timeout", "60s")

    def rows_in(self, name):
        with closing(self.connect(name)) as database:
            database.execute("PRAGMA writable_schema = ON")  # skips the objects that this SQLite cannot parse
            return [x for x, in database.execute("SELECT x FROM k")]

    def rows(self):
        (self.directory / "now.db").unlink(missing_ok=True)
        self.ctl("backup", "now.db")
        return self.rows_in("now.db")

    def start_node(self, parameters=""):
        self.create("n1/app.db")
        return self.cluster.node("n1", parameters)

    def test_a_backup_is_restored_with_and_without_its_wal(self):
        self.start_node()
        self.ctl("backup", "backup.db")
        shutil.copy(self.directory / "backup.db", self.directory / "later.db")
        with closing(self.connect("later.db")) as later:
            later.executescript("PRAGMA journal_mode = WAL; INSERT INTO t(x) VALUES('d')")
            self.ctl("restore", "later.db", "--yes")
        self.assertEqual(list("dcba"), self.rows())

        self.ctl("restore", "backup.db", "--yes")
        self.assertEqual(list("cba"), self.rows())
        self.assertIn(" ok\n", self.ctl("verify"))
        self.assertIn(" ok\n", self.output(CTL, "verify", "--node", self.cluster.addresses["n1"]))

    def test_a_schema_that_needs_a_newer_sqlite_is_imported_backed_up_and_restored(self):
        self.create("n1/app.db")
        with closing(self.connect("n1/app.db")) as database:
            database.executescript("PRAGMA writable_schema = ON; UPDATE sqlite_master SET sql = sql || ' WITH FUTURE' WHERE name IN ('t', 'v')")
        self.cluster.node("n1")
        self.ctl("backup", "backup.db")
        shutil.copy(self.directory / "backup.db", self.directory / "later.db")
        with closing(self.connect("later.db")) as later:
            later.executescript("PRAGMA writable_schema = ON; INSERT INTO k VALUES('d')")

        for name, rows in (("later.db", "dcba"), ("backup.db", "cba")):
            self.ctl("restore", name, "--yes")
            self.assertEqual(list(rows), self.rows())

    def test_the_archive_is_checked_searched_and_restored(self):
        (self.directory / "store").mkdir()
        node = self.start_node(f"archive={self.directory}/store")
        self.ctl("archive", "base")
        self.create("later.db")
        with closing(self.connect("later.db")) as later:
            later.execute("DELETE FROM k WHERE x = 'b'")
        self.ctl("restore", "later.db", "--yes")

        self.ctl("archive", "check")
        before = self.ctl("history", "--table", "k", "--most", "deleted").split()[-1]
        self.ctl("restore", "--at", before, "--to", "past.db")
        self.ctl("restore", "past.db", "--yes")
        self.assertEqual(list("cba"), self.rows())

        self.ctl("archive", "check")
        node.exit()
        (self.directory / "n2").mkdir()
        done = self.execute(RUN, "--database", "n2/app.db", "--archive", self.directory / "store", "--restore", "latest", "--",
                            "sqlite3", "n2/app.db", "SELECT dqlite_backup('restored.db')")
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertEqual(list("cba"), self.rows_in("restored.db"))

    def test_a_file_that_was_changed_while_the_node_was_down_is_adopted(self):
        node = self.start_node()
        self.ctl("checkpoint")
        node.exit()
        with closing(self.connect("n1/app.db")) as database:
            database.execute("INSERT INTO t(x) VALUES('d')")
        self.cluster.node("n1")
        self.assertEqual(list("dcba"), self.rows())

    def test_a_corrupt_backup_is_refused(self):
        self.start_node()
        self.create("backup.db")
        content = (self.directory / "backup.db").read_bytes()
        damaged = [content[:at] + b"\xff" * 8 + content[at + 8:] for at in (44, 100, *range(4096, len(content), 4096))]
        for data in (*damaged, content[:-4096], content.replace(b"CREATE TABLE k", b"CREATE TABLX k")):
            (self.directory / "bad.db").write_bytes(data)
            done = self.execute(CTL, "restore", "bad.db", "--database", "n1/app.db", "--yes")
            self.assertRegex(done.stderr, "cannot restore bad.db: .*(corrupt|malformed|unsupported file format)")
        self.assertEqual(list("cba"), self.rows())

    def test_a_kept_file_with_another_page_size_is_restored_as_advised(self):
        self.start_node()
        self.create("app.db.aside-1", "PRAGMA page_size = 1024;")
        self.assertIn("dqlite-ctl drop", self.execute(CTL, "restore", "app.db.aside-1", "--database", "n1/app.db", "--yes").stderr)
        self.ctl("drop", "app.db", "--yes")
        self.ctl("restore", "app.db.aside-1", "--yes")
        self.assertEqual(list("cba"), self.rows())
