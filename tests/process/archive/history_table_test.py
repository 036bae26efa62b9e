"""dqlite_history on a real node, in guests, and without a node."""

import os
import re
import sqlite3

import child
from sharing import URI, SharingTest, open_paths
from tenants import run_in

COUNTS = "name, inserted, updated, deleted"
ALWAYS = "'2000-01-01'"


def history(program, arguments, columns=COUNTS):
    return program.query(f"SELECT {columns} FROM dqlite_history({arguments})")


def error(program, query):
    return program.fails(query)[1]


def now(program):
    return repr(program.sql("SELECT dqlite_archive_now()")[0])


def fill(count, value):
    return f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count}) INSERT INTO t SELECT {value} FROM n"


class HistoryTableTest(SharingTest):
    def setUp(self):
        super().setUp()
        self.archive = self.directory / "archive"
        self.archive.mkdir()
        self.uri = f"{URI}&archive={self.archive}"

    def test_an_accident_is_found_and_undone_by_a_guest(self):
        host = self.found(self.uri)
        host.sql("CREATE INDEX i ON t(x)")
        start = now(host)
        host.sql(fill(500, "i"))
        host.run(child.script, "BEGIN; UPDATE t SET x = -x WHERE x < 4; CREATE TABLE u AS SELECT 1; COMMIT")
        host.sql("DELETE FROM t")
        host.insert(1)
        host.sql("VACUUM")
        guest = self.enter()
        expected = [("t", 500, 0, 0), ("sqlite_schema", 1, 0, 0), ("t", 0, 3, 0), ("u", 1, 0, 0), ("t", 0, 0, 500), ("t", 1, 0, 0)]
        self.assertEqual(expected, history(guest, start))
        self.assertEqual(expected, history(host, f"{start}, NULL, NULL, NULL"))
        self.assertEqual(expected, history(host, ALWAYS)[-6:])
        (time, position, before), = guest.query(f"SELECT time, position, before FROM dqlite_history({start}) ORDER BY deleted DESC LIMIT 1")
        self.assertRegex(time, r"^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d\d$")
        self.assertEqual([expected[4]], history(guest, f"'{before}', '{position}'"))
        self.assertEqual(expected[5:], history(guest, f"'{position}'"))
        self.assertEqual([], history(guest, "'latest'"))
        self.assertEqual([(6,), (1,)], guest.query(f"SELECT count(*) FROM (SELECT 1 AS n, {start} AS p UNION ALL SELECT 2, '{position}'),"
                                                   " dqlite_history(p) GROUP BY n"))
        guest.sql(f"SELECT dqlite_restore('{self.directory}/before.db', '{before}')")
        guest.sql(f"ATTACH '{self.directory}/before.db' AS old")
        self.assertEqual([500], guest.sql("SELECT count(*) FROM old.t"))

    def test_a_transaction_in_fragments_is_one_row_and_leaves_no_file(self):
        scratch = self.directory / "scratch"
        scratch.mkdir()
        host = self.found(self.uri, before=lambda: os.environ.update(SQLITE_TMPDIR=str(scratch)))
        start = now(host)
        host.sql(fill(100, "randomblob(100000)"))
        host.sql("UPDATE t SET x = randomblob(100000) WHERE rowid > 5")
        found = history(host, start, f"position, {COUNTS}")
        self.assertEqual([("t", 100, 0, 0), ("t", 0, 95, 0)], [row[1:] for row in found])
        first, second = (int(re.sub(".*-", "", row[0]), 16) for row in found)
        self.assertGreater(second - first, 2)

        def scratch_files():
            return [path for path in host.run(open_paths) if path.startswith(str(scratch))]

        def open_cursor():
            child.kept.cursor = child.db.execute(f"SELECT * FROM dqlite_history({start})")

        host.run(open_cursor)
        self.assertNotEqual([], scratch_files())
        self.assertEqual([], os.listdir(scratch))
        host.run(lambda: child.kept.cursor.close())
        self.assertEqual([], scratch_files())

    def test_a_database_is_created_dropped_and_created_again(self):
        host = self.found(self.uri)
        start = now(host)

        def create(page_size, count):
            host.run(run_in, "n1/tenant.db", f"PRAGMA page_size = {page_size}", "CREATE TABLE t(x)", fill(count, "i"))

        create(4096, 900)
        host.insert(1)
        host.sql("SELECT dqlite_drop('tenant.db')")
        dropped = now(host)
        create(1024, 7)
        first = [("sqlite_schema", 1, 0, 0), ("t", 900, 0, 0), ("sqlite_schema", 0, 0, 1), ("t", 0, 0, 900)]
        self.assertEqual(first + [("sqlite_schema", 1, 0, 0), ("t", 7, 0, 0)], history(host, f"{start}, NULL, NULL, 'tenant.db'"))
        self.assertEqual(first, history(host, f"{start}, {dropped}, NULL, 'tenant.db'"))
        self.assertEqual([("t", 1, 0, 0)], history(host, start))

    def test_an_adopted_file_is_read_without_a_node_and_can_be_interrupted(self):
        plain = sqlite3.connect(self.directory / "n1/app.db")
        plain.executescript(f"PRAGMA page_size = 512; PRAGMA encoding = 'UTF-16be'; CREATE TABLE t(x); {fill(30000, 'i')}")
        plain.close()
        host = self.enter(self.uri)
        host.insert(0)
        start = now(host)
        host.sql("DELETE FROM t WHERE x > 10")
        now(host)
        host.end()
        reader = self.enter("file::memory:")
        arguments = f"{start}, NULL, '{self.archive}'"
        self.assertEqual([("t", 0, 0, 29990)], history(reader, arguments))
        self.assertIn("archive", error(reader, f"SELECT * FROM dqlite_history({start})"))
        reader.run(lambda: child.db.create_function("dqlite_progress", 2, lambda done, total: child.db.interrupt()))
        self.assertEqual(sqlite3.SQLITE_INTERRUPT, reader.fails(f"SELECT count(*) FROM dqlite_history({arguments})")[0])

    def test_wrong_arguments_views_and_clients_are_refused(self):
        host = self.enter(self.uri + "&listen=127.0.0.1:0")
        host.sql("SELECT dqlite_found()")
        host.sql("CREATE TABLE t(x)")
        start = now(host)
        host.insert(1)
        for source, message in (("", "invalid arguments"), ("(NULL)", "invalid arguments"), ("('yesterday')", "invalid moment"),
                                (f"({start}, 'soon')", "invalid moment"), (f"({start}) WHERE database = 'app.db'", "invalid arguments"),
                                (f"({now(host)}, {start})", "does not have the position"),
                                (f"({start}, NULL, '{self.directory}/none')", "none"),
                                (f"({start}, NULL, NULL, 'other.db')", "other.db"), ("(1, 2, 3, 4, 5)", "too many arguments")):
            self.assertIn(message, error(host, f"SELECT * FROM dqlite_history{source}"))
        host.sql(f"CREATE VIEW v AS SELECT * FROM dqlite_history({start})")
        self.assertIn("unsafe use", error(host, "SELECT * FROM v"))
        self.assertIn("not authorized", error(host, "SELECT * FROM dqlite_query(NULL, 'SELECT count(*) FROM dqlite_history(''latest'')')"))
