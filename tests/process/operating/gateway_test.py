"""Clients that speak the protocol of Canonical's dqlite to a node, some of which misbehave."""

import ctypes
import os
import random
import socket
import sqlite3
import struct
import subprocess
import sys
import threading
import time
from unittest import mock

from child import connect, refusal
from cluster import Cluster, wait_until
from processes import C_SOURCES, EXTENSION, ScratchTest, free_port
from protocol_client import (ADD, ASSIGN, CLIENT, CLUSTER, DESCRIBE, DUMP, EMPTY, EXEC, EXEC_SQL, FILES, FINALIZE,
                             INTERRUPT, LEADER, LEGACY_PROTOCOL, METADATA, PREPARE, QUERY, QUERY_SQL, REMOVE, RESULT, ROWS,
                             SERVER, STATEMENT, TRANSFER, WEIGHT, WELCOME, Client, Failure, decode_rows, number, parameters,
                             text)

ENDLESS = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c) SELECT "


def handshake_refusal(address):
    """Returns the message with which a node refuses a new client."""
    host, port = address.split(":")
    client = socket.create_connection((host, int(port)))
    client.sendall(struct.pack("<QIBBHQ", 1, 1, LEADER, 0, 0, 0))
    answer = b""
    while part := client.recv(1000):
        answer += part
    return answer[16:].rstrip(b"\0").decode()


class OneNode(ScratchTest):
    PARAMETERS = ""

    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)
        self.address = self.cluster.address("n1")
        self.cluster.open("n1", f"listen={self.address}{self.PARAMETERS}")
        self.run_sql("CREATE TABLE t(id INTEGER PRIMARY KEY, x);")

    def run_sql(self, sql):
        return self.cluster.run("n1", sql)

    def client(self, database="app.db"):
        client = Client(self.address)
        self.addCleanup(client.close)
        return client.open(database) if database else client

    def assert_fails(self, code, call, *arguments):
        with self.assertRaises(Failure) as caught:
            call(*arguments)
        self.assertEqual(code, caught.exception.code, caught.exception.text)
        return caught.exception.text


class GatewayTest(OneNode):
    def test_clients_and_the_application_have_the_same_database(self):
        client = self.client()
        self.assertEqual((1, 1), client.execute("INSERT INTO t(x) VALUES(?)", "from outside"))
        self.assertEqual(["1|from outside"], self.run_sql("SELECT * FROM t;"))
        self.run_sql("INSERT INTO t(x) VALUES('from inside');")
        self.assertEqual([[1, "from outside"], [2, "from inside"]], client.query("SELECT * FROM t"))

    def test_the_open_of_a_client_adopts_a_file(self):
        self.stock("n1/plain.db", "CREATE TABLE t AS SELECT 7 AS x")
        client = self.client("plain.db")
        client.execute("INSERT INTO t VALUES(8)")
        self.assertEqual([[7], [8]], client.query("SELECT x FROM t"))

    def test_a_database_is_created_by_its_first_write_and_by_no_read(self):
        def files():
            return [path.name for path in self.directory.glob("n1/new.db*")]
        client = self.client("new.db")
        self.assertEqual([[0]], client.query("SELECT count(*) FROM sqlite_schema"))
        self.assertEqual(['{"n":1}'], self.run_sql(
            f"SELECT * FROM dqlite_query('{self.address}/new.db', 'SELECT count(*) AS n FROM dqlite_verify');"))
        refusal = "'new.db' does not exist on this node or has never been written to; the node has app.db"
        self.assertIn(refusal, self.assert_fails(1002, self.client(None).ask, DUMP, text("new.db")))
        self.assertIn(refusal, self.run_sql(f"SELECT dqlite_backup('copy.db', '{self.address}/new.db');")[0])
        self.assertEqual([], files())
        self.assertNotIn("new.db", "".join(self.run_sql("SELECT * FROM dqlite_status;")))
        client.execute("CREATE TABLE n AS SELECT 'written' AS x")
        self.assertEqual(["new.db"], files())
        self.run_sql(f"SELECT dqlite_backup('copy.db', '{self.address}/new.db');")
        self.assertEqual(["written"], self.stock("copy.db", "SELECT x FROM n"))

    def test_an_application_opens_a_database_that_a_client_has_only_read(self):
        client = self.client("new.db")
        self.assertEqual([[0]], client.query("SELECT count(*) FROM sqlite_schema"))
        self.program(lambda: connect("file:n1/new.db?vfs=dqlite").execute("CREATE TABLE n AS SELECT 7 AS x"))  # a guest
        self.assertEqual([[7]], client.query("SELECT x FROM n"))

    def test_the_first_word_is_the_protocol(self):
        self.assertEqual((WELCOME, number(15000)), self.client(None).ask(CLIENT, number(0)))
        kind, body = self.client(None).ask(LEADER, number(0))
        self.assertEqual((SERVER, text(self.address)), (kind, body[8:]))
        with Client(self.address, LEGACY_PROTOCOL) as legacy:
            self.assertEqual((SERVER, text(self.address)), legacy.ask(LEADER, number(0)))
        with Client(self.address, 7) as unknown, self.assertRaises((EOFError, ConnectionResetError)):
            unknown.ask(LEADER, number(0))

    def test_values_have_the_types_of_their_columns(self):
        client = self.client()
        client.execute("CREATE TABLE typed(i INTEGER, f REAL, s TEXT, b BLOB, t DATETIME, d DATE, o BOOLEAN)")
        row = [-5, 0.5, "caf\u00e9", b"\0\1", "2026-01-02 03:04:05", "2026-01-02", 1]
        client.execute("INSERT INTO typed VALUES(?,?,?,?,?,?,?)", *row)
        client.execute("INSERT INTO typed VALUES(NULL,NULL,NULL,NULL,NULL,NULL,NULL)")
        client.execute("INSERT INTO typed VALUES('a',x'',x'00',CAST(x'410042' AS TEXT),'no time','2026-02-30',2.5)")
        _, body = client.ask(QUERY_SQL, number(0) + text("SELECT * FROM typed"))
        self.assertEqual([row, [None] * 7, ["a", b"", b"\0", b"A\0B", "no time", "2026-02-30", 2.5]], decode_rows(body)[1])
        # A type has four bits: INTEGER FLOAT TEXT BLOB ISO8601 ISO8601 BOOLEAN. Values that are no times are TEXT.
        self.assertIn(b"\x21\x43\xaa\x0b\0\0\0\0", body)
        self.assertIn(b"\x43\x44\x33\x02\0\0\0\0", body)
        # Among times an empty text stands for none, as NULL does.
        client.execute("UPDATE typed SET t = '', d = ''")
        _, body = client.ask(QUERY_SQL, number(0) + text("SELECT t, d FROM typed LIMIT 1"))
        self.assertIn(b"\xaa\0\0\0\0\0\0\0" + text("") * 2, body)

    def test_a_table_with_many_columns(self):
        client = self.client()
        columns = [f"a_column_with_a_long_name_{i}" for i in range(600)]
        client.execute(f"CREATE TABLE wide({','.join(columns)})")
        client.execute(f"INSERT INTO wide VALUES({','.join(map(str, range(600)))})")
        client.execute("INSERT INTO wide SELECT * FROM wide")
        self.assertEqual([list(range(600))] * 2, client.query("SELECT * FROM wide"))

    def test_a_long_result_comes_in_parts_of_which_only_the_last_may_be_empty(self):
        client = self.client()
        client.request(QUERY_SQL, number(0) + text(ENDLESS + "x, 'some text' FROM c LIMIT 20000"))
        rows, is_last, parts = [], False, 0
        while not is_last:
            _, part, is_last = client.receive_rows()
            self.assertTrue(part or is_last)
            rows, parts = rows + part, parts + 1
        self.assertEqual([[x, "some text"] for x in range(1, 20001)], rows)
        self.assertGreater(parts, 5)

    def test_prepared_statements(self):
        client = self.client()
        kind, body = client.ask(PREPARE, number(0) + text("INSERT INTO t(x) VALUES(?)"))
        database, statement, count = struct.unpack("<IIQ", body)
        self.assertEqual((STATEMENT, 0, 1), (kind, database, count))
        ids = struct.pack("<II", 0, statement)
        for value in ("one", "two"):
            self.assertEqual(RESULT, client.ask(EXEC, ids + parameters([value]))[0])
        client.ask(EXEC, ids)  # parameters that are missing are NULL
        self.assertEqual([["one"], ["two"], [None]], client.query("SELECT x FROM t"))
        self.assertEqual(EMPTY, client.ask(FINALIZE, ids)[0])
        self.assert_fails(12, client.ask, EXEC, ids)
        sql = "SELECT ? + ?; SELECT 2"
        self.assert_fails(1, client.ask, PREPARE, number(0) + text(sql))
        _, body = client.ask(PREPARE, number(0) + text(sql), 1)
        _, statement, count, tail = struct.unpack("<IIQQ", body)
        self.assertEqual((2, " SELECT 2"), (count, sql[tail:]))
        wide = struct.pack("<I", 2) + b"\1\1\0\0" + number(3, 4)
        kind, body = client.ask(QUERY, struct.pack("<II", 0, statement) + wide, 1)
        self.assertEqual((ROWS, [[7]]), (kind, decode_rows(body)[1]))
        self.assertEqual("empty statement", self.assert_fails(1, client.ask, PREPARE, number(0) + text(" -- none")))

    def test_a_prepared_statement_follows_the_changes_of_its_table(self):
        client = self.client()
        client.execute("INSERT INTO t(x) VALUES('value')")
        _, body = client.ask(PREPARE, number(0) + text("SELECT * FROM t"))
        ids = body[:8]
        self.assertEqual((["id", "x"], [[1, "value"]], True), decode_rows(client.ask(QUERY, ids)[1]))
        self.client().execute("ALTER TABLE t ADD COLUMN at DATETIME DEFAULT '2026-01-02'; ALTER TABLE t RENAME x TO y;")
        _, body = client.ask(QUERY, ids)
        self.assertEqual((["id", "y", "at"], [[1, "value", "2026-01-02"]], True), decode_rows(body))
        self.assertIn(b"\x31\x0a", body)  # INTEGER TEXT ISO8601
        client.execute("ALTER TABLE t DROP COLUMN at")
        self.assertEqual((["id", "y"], [[1, "value"]], True), decode_rows(client.ask(QUERY, ids)[1]))

    def test_several_statements_and_none(self):
        client = self.client()
        self.assertEqual((2, 1), client.execute("INSERT INTO t(x) VALUES(?); INSERT INTO t(x) VALUES(?);", 1, 2))
        self.assertEqual([[1], [2]], client.query("SELECT x FROM t"))
        self.assertEqual(0, client.execute("")[1])
        self.assert_fails(25, client.execute, "INSERT INTO t(x) VALUES(?)", 1, 2)
        for sql in ("SELECT * FROM t", "PRAGMA table_info(t)", "PRAGMA busy_timeout"):
            self.assert_fails(1, client.execute, sql)
        for sql in ("PRAGMA journal_mode=WAL", "PRAGMA wal_checkpoint", "PRAGMA foreign_keys=ON"):
            client.execute(sql)
        self.assertEqual([[3]], client.query("INSERT INTO t(x) VALUES('returned') RETURNING id"))
        self.assertEqual([], client.query("CREATE TABLE made_by_a_query(x)"))
        self.assertEqual([], client.query(""))
        self.assert_fails(1, client.query, "SELECT 1; SELECT 2")
        self.assertEqual([[3]], client.query("SELECT count(*) FROM t"))

    def test_a_pragma_takes_effect_in_statement_order(self):
        client = self.client()
        self.assert_fails(1, client.query, "SELECT 1; PRAGMA query_only = 1")
        client.execute("INSERT INTO t(x) VALUES(1); PRAGMA query_only = 1")
        self.assertEqual([[1]], client.query("SELECT x FROM t; -- one\n ; /*/ two; */ \ufeff /* three"))
        self.assert_fails(8, client.execute, "DELETE FROM t")

    def test_no_row_is_returned_of_a_statement_whose_commit_fails(self):
        client = self.client()
        client.execute("CREATE TABLE child(id REFERENCES t DEFERRABLE INITIALLY DEFERRED)")
        client.request(QUERY_SQL, number(0) + text(f"INSERT INTO child {ENDLESS} x FROM c LIMIT 5000 RETURNING id"))
        self.assertIn("FOREIGN KEY", self.assert_fails(787, client.receive))

    def test_errors_have_the_codes_of_sqlite(self):
        client = self.client()
        client.execute("CREATE TABLE u(x UNIQUE, t REFERENCES t(id))")
        client.execute("INSERT INTO u(x) VALUES(1)")
        self.assertIn("UNIQUE", self.assert_fails(2067, client.execute, "INSERT INTO u(x) VALUES(1)"))
        self.assert_fails(787, client.execute, "INSERT INTO u(t) VALUES(99)")  # foreign keys are enforced
        self.assertIn("syntax", self.assert_fails(1, client.execute, "INSERTED"))
        self.assert_fails(5, client.open, "app.db")

    def test_databases_are_those_of_the_node(self):
        for name in ("", "a/b", "../app.db", "/etc/passwd", ".."):
            self.assert_fails(14, self.client(None).open, name)
        self.client("a name & more?.db").execute("CREATE TABLE other(x)")
        self.assertTrue((self.directory / "n1" / "a name & more?.db").exists())
        self.assert_fails(12, self.client(None).execute, "SELECT 1")

    def test_the_rest_of_the_machine_is_out_of_reach(self):
        client = self.client()
        for sql in ("ATTACH '/tmp/x.db' AS x", "VACUUM INTO '/tmp/x.db'", "PRAGMA hard_heap_limit=1",
                    "SELECT * FROM dqlite_query(NULL, 'SELECT 1')", "SELECT * FROM dqlite_archive"):
            self.assert_fails(23, client.query, sql)
        for sql in ("SELECT dqlite_stop()", "SELECT dqlite_backup('/tmp/x.db')", "SELECT dqlite_backup_all('x')", "SELECT dqlite_archive_now()"):
            self.assertIn("not authorized", self.assert_fails(1, client.query, sql))
        client.execute("VACUUM")
        self.assertEqual([["ok"]], client.query("PRAGMA integrity_check"))

    def test_a_client_gets_no_lock_of_the_cluster_and_no_setting_of_dqlite(self):
        client = self.client()
        for call in ("dqlite_lock('a')", "dqlite_unlock()", "dqlite_replace('copy.db')", "dqlite_fail_commit('unknown')"):
            self.assertIn("not authorized", self.assert_fails(1, client.query, f"SELECT {call}"))
        for pragma in ("dqlite_read = local", "main.DQLITE_TIMEOUT", '"dqlite_idle"(0)', "dqlite_later"):
            self.assert_fails(23, client.query, f"PRAGMA {pragma}")

        clients = client, self.client()
        for each in clients:
            self.assertEqual([["normal"]], each.query("PRAGMA locking_mode = EXCLUSIVE"))
            each.query("PRAGMA main.locking_mode('exclusive')")
            each.execute("INSERT INTO t(x) VALUES(1)")
            self.assertEqual([["normal"]], each.query("PRAGMA main.locking_mode"))
        self.assertEqual(["2"], self.run_sql("SELECT count(*) FROM t;"))

    def test_an_invalid_request_gets_an_error_and_the_connection_stays_usable(self):
        client = self.client()
        self.assertEqual("unrecognized request type 99", self.assert_fails(1005, client.ask, 99))
        self.assert_fails(1005, client.ask, EXEC_SQL, number(0) + b"no end: " * 3)
        self.assert_fails(1005, client.ask, CLUSTER, number(7))
        client.send(struct.pack("<IBBH", 0xFFFFFFFF, EXEC_SQL, 0, 0))
        self.assertIn("64 MB", self.assert_fails(18, client.receive))
        client = self.client()
        client.request(EXEC_SQL, bytes(65 << 20))
        self.assertIn("64 MB", self.assert_fails(18, client.receive))
        self.assertEqual([[1]], client.query("SELECT 1"))
        self.assertEqual([[1]], self.client().query("SELECT 1"))

    def test_garbage_costs_its_own_connection_and_nothing_else(self):
        seed = int(os.environ.get("DQLITE_SEED", "1"))
        chance = random.Random(seed)
        values = parameters([1, 0.5, "text", b"blob", None])
        whole = [(CLIENT, number(0)), (PREPARE, number(0) + text("SELECT ?, ?")), (EXEC, number(0) + values),
                 (QUERY, number(0) + values), (FINALIZE, number(0)), (EXEC_SQL, number(0) + text("SELECT 1; SELECT ?") + values),
                 (QUERY_SQL, number(0) + text("SELECT ?, ?, ?, ?, ?") + values), (INTERRUPT, number(0)),
                 (DUMP, text("app.db")), (CLUSTER, number(1)), (DESCRIBE, number(0))]
        for _ in range(100):
            with self.client() as client:
                for _ in range(20):
                    kind, body = chance.choice(whole)
                    body = bytearray(body)
                    for _ in range(chance.randrange(4)):
                        body[chance.randrange(len(body))] = chance.choice((0, 1, 8, 0x7F, 0xFF, chance.randrange(256)))
                    try:
                        client.ask(kind, bytes(body), chance.randrange(3))
                    except Failure as failure:
                        self.assertTrue(failure.text, f"{kind} {body}, DQLITE_SEED={seed}")
        self.assertEqual([[1]], self.client().query("SELECT 1"))

    def test_a_large_value_goes_in_and_out(self):
        client = self.client()
        value = bytes(range(256)) * 40000
        client.execute("INSERT INTO t(x) VALUES(?)", value)
        self.assertEqual([[value]], client.query("SELECT x FROM t"))

    def test_requests_may_come_before_the_answers(self):
        client = self.client()
        for x in range(100):
            client.request(EXEC_SQL, number(0) + text(f"INSERT INTO t(x) VALUES({x})"))
        self.assertEqual([RESULT] * 100, [client.receive()[0] for _ in range(100)])

    def test_a_database_as_a_file(self):
        self.client().execute("INSERT INTO t(x) VALUES(zeroblob(3000000))")
        kind, body = self.client(None).ask(DUMP, text("app.db"))
        self.assertEqual((FILES, number(2) + text("app.db")), (kind, body[:16]))
        size = struct.unpack("<Q", body[16:24])[0]
        self.assertEqual(text("app.db-wal") + number(0), body[24 + size:])
        (self.directory / "copy.db").write_bytes(body[24:24 + size])
        self.assertEqual(["3000000", "ok"], self.stock("copy.db", "SELECT length(x) FROM t; PRAGMA integrity_check"))
        self.assert_fails(1002, self.client(None).ask, DUMP, text("none.db"))
        self.assertEqual([], list((self.directory / "n1" / "dqlite-node").glob("dump-*")))

    def test_a_weight_is_described(self):
        client = self.client(None)
        client.ask(WEIGHT, number(7))
        self.assertEqual((METADATA, number(0, 7)), client.ask(DESCRIBE, number(0)))


class EndingTest(OneNode):
    PARAMETERS = "&idle=1000"

    def wait_clients(self, count):
        self.cluster.wait_answer("n1", "SELECT value FROM dqlite_status WHERE name = 'clients';", [str(count)])

    def wait_idle(self):
        """Waits until the write lock is free, which means that its holder's transaction was rolled back."""
        self.client().execute("CREATE TABLE IF NOT EXISTS waited(x); INSERT INTO waited VALUES(1)")

    def test_an_interrupt_ends_a_statement_and_is_answered_once(self):
        client = self.client()
        client.request(QUERY_SQL, number(0) + text(ENDLESS + "max(x) FROM c"))
        self.assertEqual([[1]], self.client().query("SELECT 1"))  # no other client waits
        self.assertEqual((EMPTY, number(0)), client.ask(INTERRUPT, number(0)))
        self.assertEqual((EMPTY, number(0)), client.ask(INTERRUPT, number(0)))
        self.assertEqual([[1]], client.query("SELECT 1"))

    def test_an_interrupt_ends_a_result_that_is_on_its_way(self):
        client = self.client()
        client.request(QUERY_SQL, number(0) + text(ENDLESS + "x FROM c"))
        self.assertFalse(client.receive_rows()[2])
        client.request(INTERRUPT, number(0))
        kind = ROWS
        while kind == ROWS:
            kind, _ = client.receive()
        self.assertEqual(EMPTY, kind)
        self.assertEqual([[1]], client.query("SELECT 1"))

    def test_an_interrupt_of_returned_rows_leaves_the_changes(self):
        """Go's QueryRow().Scan() reads one row, interrupts the rest, and reports no error."""
        client = self.client()
        for round in range(1, 6):
            client.request(QUERY_SQL, number(0) + text("INSERT INTO t(x) WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL "
                                                       "SELECT x+1 FROM c LIMIT 20000) SELECT x FROM c RETURNING x"))
            self.assertFalse(client.receive_rows()[2])
            client.request(INTERRUPT, number(0))
            kind = ROWS
            while kind == ROWS:
                kind, _ = client.receive()
            self.assertEqual(EMPTY, kind)
            self.assertEqual([[20000 * round]], client.query("SELECT count(*) FROM t"))

    def test_a_transaction_that_sqlite_rolled_back_takes_no_more_statements(self):
        client = self.client()
        client.execute("BEGIN")
        client.execute("INSERT INTO t(x) VALUES('lost')")
        client.request(EXEC_SQL, number(0) + text("INSERT INTO t(x) " + ENDLESS + "x FROM c"))
        self.assertEqual(EMPTY, client.ask(INTERRUPT, number(0))[0])
        self.assertIn("interrupted", self.assert_fails(516, client.execute, "INSERT INTO t(x) VALUES('alone')"))
        self.assert_fails(516, client.execute, "COMMIT")
        self.assertEqual([], client.query("SELECT x FROM t"))

    def test_a_statement_ends_with_its_client(self):
        client = self.client()
        client.request(QUERY_SQL, number(0) + text(ENDLESS + "max(x) FROM c"))
        self.wait_clients(1)
        client.close()
        self.wait_clients(0)

    def test_a_client_that_disconnects_leaves_the_write_queue(self):
        self.run_sql("BEGIN IMMEDIATE;")
        client = self.client()
        client.request(EXEC_SQL, number(0) + text("INSERT INTO t(x) VALUES('gone')"))
        client.close()
        self.wait_clients(0)
        self.run_sql("COMMIT;")
        self.assertEqual(["0"], self.run_sql("SELECT count(*) FROM t;"))

    def test_an_idle_transaction_is_rolled_back_and_its_client_told(self):
        client = self.client()
        client.execute("BEGIN IMMEDIATE")
        client.execute("INSERT INTO t(x) VALUES('idle')")
        other = self.client()
        other.execute("INSERT INTO t(x) VALUES('next')")
        self.assertEqual([["next"]], other.query("SELECT x FROM t"))
        self.assertIn("idle", self.assert_fails(516, client.execute, "INSERT INTO t(x) VALUES('late')"))
        # Later statements of the transaction must not commit by themselves before the client has ended it.
        self.assert_fails(516, client.execute, "INSERT INTO t(x) VALUES('late')")
        self.assert_fails(516, client.execute, "COMMIT")
        self.assertEqual([["next"]], client.query("SELECT x FROM t"))
        for end in ("ROLLBACK", "BEGIN; ROLLBACK"):
            client.execute("BEGIN")
            client.execute("INSERT INTO t(x) VALUES('idle')")
            self.wait_idle()
            client.execute(end)
            client.execute("INSERT INTO t(x) VALUES(?)", end)
        self.assertEqual([["next"], ["ROLLBACK"], ["BEGIN; ROLLBACK"]], other.query("SELECT x FROM t"))

    def test_a_client_may_choose_how_long_it_waits_for_the_write_lock(self):
        self.run_sql("BEGIN IMMEDIATE;")
        client = self.client()
        client.execute("PRAGMA busy_timeout = 0")
        self.assert_fails(5, client.execute, "INSERT INTO t(x) VALUES('at once')")
        client.execute("PRAGMA busy_timeout = 1000000000")
        client.request(EXEC_SQL, number(0) + text("INSERT INTO t(x) VALUES('gone')"))
        client.close()
        self.wait_clients(0)

    def test_a_writer_that_does_not_read_its_returned_rows_loses_the_write_lock(self):
        client = self.client()
        client.request(QUERY_SQL, number(0) + text("INSERT INTO t(x) WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL "
                                                   "SELECT x+1 FROM c LIMIT 2000) SELECT x FROM c "
                                                   "RETURNING zeroblob(50000)"))  # more than waits for the commit
        client.receive_rows()
        self.assertEqual(RESULT, self.client().ask(EXEC_SQL, number(0) + text("INSERT INTO t(x) VALUES('next')"))[0])

    def test_the_holder_of_the_write_lock_makes_progress_while_many_are_queued(self):
        holder = self.client()
        others = [self.client() for _ in range(60)]  # first, or the holder would be idle meanwhile
        holder.execute("BEGIN IMMEDIATE")
        for x, other in enumerate(others):
            other.request(EXEC_SQL, number(0) + text(f"INSERT INTO t(x) VALUES({x})"))
        for _ in range(20):
            holder.execute("INSERT INTO t(x) VALUES('holder')")
        holder.execute("COMMIT")
        for other in others:
            self.assertEqual(RESULT, other.receive()[0])
        self.assertEqual([[80]], holder.query("SELECT count(*) FROM t"))

    def test_a_client_that_does_not_read_costs_little_memory_and_nobody_else_waits(self):
        def resident_kb():
            status = open(f"/proc/{self.cluster.shells['n1'].pid}/status").read()
            return int(status.partition("VmRSS:")[2].split()[0])
        before = resident_kb()
        for _ in range(5):
            self.client().request(QUERY_SQL, number(0) + text(ENDLESS + "zeroblob(10000) FROM c"))
        client = self.client()
        for x in range(200):
            client.execute("INSERT INTO t(x) VALUES(?)", x)
        self.assertLess(resident_kb() - before, 100_000)

    def test_dqlite_stop_disconnects_all_clients(self):
        client, busy = self.client(), self.client()
        busy.request(QUERY_SQL, number(0) + text(ENDLESS + "max(x) FROM c"))
        self.run_sql("SELECT dqlite_stop();")
        for each in (client, busy):
            with self.assertRaises((EOFError, OSError, Failure)):
                while True:
                    each.query("SELECT 1")

    def test_the_process_exits_cleanly_with_active_clients(self):
        for _ in range(5):
            self.client().request(QUERY_SQL, number(0) + text(ENDLESS + "max(x) FROM c"))
        self.client().execute("INSERT INTO t(x) VALUES('kept')")
        self.assertEqual([], self.cluster.quit("n1"))
        self.assertEqual(["kept"], self.stock("n1/app.db", "SELECT x FROM t"))


class LimitsTest(OneNode):
    PARAMETERS = "&clients=2"

    def test_a_client_too_many_is_told_so(self):
        first = self.client()
        self.client()
        self.assertIn("clients=", self.assert_fails(5, self.client))
        first.close()
        wait_until(self.can_connect, "a free offset")

    def can_connect(self):
        try:
            return self.client().query("SELECT 1") == [[1]]
        except (Failure, OSError):
            return False


class ApplicationTest(ScratchTest):
    def test_an_application_with_single_threaded_sqlite_serves_no_clients_and_says_so(self):
        (self.directory / "n1").mkdir()

        def program(uri, address):
            ctypes.CDLL("libsqlite3.so.0").sqlite3_shutdown()
            assert ctypes.CDLL("libsqlite3.so.0").sqlite3_config(1) == 0  # SQLITE_CONFIG_SINGLETHREAD
            node = connect(uri)
            node.execute("CREATE TABLE t(x)")
            print(handshake_refusal(address))
            print(node.execute("SELECT value FROM dqlite_status WHERE name = 'clients_problem'").fetchone()[0])

        said = self.program(program, f"file:n1/app.db?vfs=dqlite&listen={(address := f'127.0.0.1:{free_port()}')}", address)
        self.assertEqual("cannot serve clients: the SQLite library in this process is single-threaded\n" * 2, said)

    def omitting(self, function, *arguments):
        """Runs `function(load, *arguments)`. `load()` loads dqlite without the routines that SQLITE_OMIT_ options leave out."""
        library = self.directory / "omitting.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, C_SOURCES / "omitting.c"], check=True)
        (self.directory / "n1").mkdir()

        def program():
            os.environ["DQLITE_OMITTING"] = str(EXTENSION)
            loader = sqlite3.connect(":memory:")
            loader.enable_load_extension(True)
            function(lambda: loader.load_extension(str(library)), *arguments)

        return self.program(program)

    def test_an_application_whose_sqlite_omits_features_has_a_node_without_clients(self):
        address = f"127.0.0.1:{free_port()}"

        def program(load, address):
            load()
            node = sqlite3.connect(f"file:n1/app.db?vfs=dqlite&listen={address}", uri=True, isolation_level=None)
            node.execute("CREATE TABLE t(x)")
            node.execute("ATTACH 'file:n1/other.db?vfs=dqlite' AS other")
            node.execute("CREATE TABLE other.u(x)")
            node.execute("BEGIN")
            node.executemany("INSERT INTO t VALUES(?)", [(bytes(5000),)] * 1000)
            node.execute("INSERT INTO u VALUES(1)")
            node.execute("COMMIT")
            node.execute("VACUUM")
            node.execute("PRAGMA wal_checkpoint")
            node.execute("SELECT dqlite_backup('copy.db')")
            print(sqlite3.connect("copy.db").execute("SELECT count(*) FROM t").fetchone())
            print(node.execute("SELECT count(*) > 0 FROM dqlite_verify, dqlite_cluster").fetchone())
            print(handshake_refusal(address))

        said = self.omitting(program, address)
        self.assertEqual(["(1000,)", "(1,)", "cannot serve clients: the SQLite library in this process was built with "
                          "SQLITE_OMIT_AUTHORIZATION SQLITE_OMIT_DECLTYPE"], said.splitlines())

    def test_loading_reports_that_the_applications_sqlite_omits_virtual_tables(self):
        def program(load):
            os.environ["DQLITE_OMITTING_TABLES"] = "1"
            try:
                load()
            except sqlite3.Error as error:
                print(error)

        said = self.omitting(program)
        self.assertIn("dqlite requires virtual tables, but the SQLite library in this process was built with SQLITE_OMIT_VIRTUALTABLE", said)

    def test_a_fork_while_clients_are_at_work_leaves_sqlite_usable_in_the_child(self):
        (self.directory / "n1").mkdir()
        port = free_port()

        def program(uri):
            node = connect(uri)
            node.execute("CREATE TABLE t(x)")
            print("up")
            sys.stdin.readline()
            for round in range(100):
                child = os.fork()
                if child == 0:
                    own = sqlite3.connect(":memory:")
                    own.execute("CREATE TABLE t(x)")
                    own.execute("INSERT INTO t VALUES(randomblob(100000))")
                    os._exit(0)
                assert os.waitpid(child, 0)[1] == 0
            print("forked")
            sys.stdin.readline()

        host = self.start(program, f"file:n1/app.db?vfs=dqlite&listen=127.0.0.1:{port}")
        self.assertEqual("up\n", host.stdout.readline())
        is_done = threading.Event()

        def work():
            with Client(f"127.0.0.1:{port}") as client:
                client.open("app.db")
                while not is_done.is_set():
                    client.execute("CREATE TEMP TABLE IF NOT EXISTS own(x)")
                    client.execute("INSERT INTO own VALUES(randomblob(2000))")
        workers = [threading.Thread(target=work) for _ in range(4)]
        for worker in workers:
            worker.start()
        host.stdin.write("now\n")
        host.stdin.flush()
        said = host.stdout.readline()
        is_done.set()
        for worker in workers:
            worker.join()
        self.assertEqual("forked\n", said)


class ThreeNodes(ScratchTest):
    PARAMETERS = ""

    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)
        self.addresses = [self.cluster.address(name) for name in ("n1", "n2", "n3")]
        self.cluster.open("n1", f"listen={self.addresses[0]}{self.PARAMETERS}")
        self.cluster.set_up("n1", "CREATE TABLE t(x);")
        for name, address in zip(("n2", "n3"), self.addresses[1:]):
            self.cluster.open(name, f"listen={address}&join={self.addresses[0]}{self.PARAMETERS}")
        self.cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])


class ThreeNodesTest(ThreeNodes):
    def members(self, address):
        """Returns {address: (id, role)}."""
        with Client(address) as client:
            _, body = client.ask(CLUSTER, number(1))
        members, offset = {}, 8
        for _ in range(struct.unpack("<Q", body[:8])[0]):
            end = body.index(b"\0", offset + 8)
            offset, begin = offset + 8 + (end - offset - 8) // 8 * 8 + 8, offset
            identifier, role = struct.unpack("<Q", body[begin:begin + 8])[0], struct.unpack("<Q", body[offset:offset + 8])[0]
            members[body[begin + 8:end].decode()] = (identifier, role)
            offset += 8
        return members

    def test_a_follower_names_the_leader_and_takes_no_sql(self):
        with Client(self.addresses[1]) as client:
            self.assertEqual(text(self.addresses[0]), client.ask(LEADER, number(0))[1][8:])
            with self.assertRaises(Failure) as caught:
                client.open("app.db")
            self.assertEqual((10250, "not leader"), (caught.exception.code, caught.exception.text))

    def test_a_leader_that_was_deposed_takes_no_more_sql(self):
        with Client(self.addresses[0]) as client:
            client.open("app.db").execute("BEGIN")
            client.query("SELECT * FROM t")
            self.cluster.run("n1", "SELECT dqlite_transfer();")
            for sql in ("INSERT INTO t VALUES(1)", "COMMIT"):
                with self.assertRaises(Failure) as caught:
                    client.execute(sql)
                self.assertEqual(10250, caught.exception.code)

    def test_a_process_exits_cleanly_while_a_client_waits_for_a_majority(self):
        with Client(self.addresses[0]) as client:
            client.open("app.db")
            for name in ("n2", "n3"):
                self.cluster.kill(name)
            client.request(EXEC_SQL, number(0) + text("INSERT INTO t VALUES('waits')"))
            self.cluster.run("n1", "SELECT 1;")
            self.assertEqual([], self.cluster.quit("n1"))

    def test_the_clients_of_a_leader_that_exits_go_elsewhere(self):
        """Go's driver takes a reset connection for "nothing was done", but reports one that was
        closed to the program."""
        with Client(self.addresses[0]) as idle, Client(self.addresses[0]) as busy:
            idle.open("app.db")
            busy.open("app.db").request(QUERY_SQL, number(0) + text(ENDLESS + "max(x) FROM c"))
            # The acknowledgement of this answer is delayed: the node does not know at once that the client has it.
            idle.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
            idle.execute("INSERT INTO t VALUES(1)")
            self.assertEqual([], self.cluster.quit("n1"))
            with self.assertRaises(Failure) as caught:
                busy.receive()
            self.assertEqual(10250, caught.exception.code, caught.exception.text)
            with self.assertRaises(ConnectionResetError):
                idle.request(EXEC_SQL, number(0) + text("INSERT INTO t VALUES(2)"))
        self.cluster.wait_answer("n2", "SELECT c1 FROM dqlite_query(NULL, 'SELECT x FROM t');", ["1"])

    def test_members_come_change_and_go(self):
        address = self.cluster.address("n4")
        self.cluster.open("n4", f"listen={address}")
        with Client(address) as new:
            self.assertEqual(number(0) + text(""), new.ask(LEADER, number(0))[1])
        with Client(self.addresses[1]) as client:
            client.ask(ADD, number(77) + text(address))
            self.assertIn(address, self.members(self.addresses[1]))
            client.ask(ASSIGN, number(77, 2))  # by the number that this client chose
            wait_until(lambda: self.members(self.addresses[1])[address][1] == 2, "the new role")
            with Client(self.addresses[1]) as other:  # the number is valid on every connection to this node
                other.ask(ASSIGN, number(77, 1))
            wait_until(lambda: self.members(self.addresses[1])[address][1] == 1, "the next role")
            identifier = self.members(self.addresses[1])[address][0]
            client.ask(ASSIGN, number(identifier, 1))
            client.ask(REMOVE, number(identifier))
            self.assertNotIn(address, self.members(self.addresses[0]))
            client.ask(TRANSFER, number(self.members(self.addresses[0])[self.addresses[2]][0]))
            wait_until(lambda: client.ask(LEADER, number(0))[1][8:] == text(self.addresses[2]), "the new leader")


class Retried(ThreeNodes):
    """Go's driver and database/sql retry a request that fails with 10250 or 10506, among others. They begin with a
    CLIENT request, which dqlite_exec() does not send."""

    def clients(self):
        """Returns {code for an unknown outcome: client that gets this code}."""
        driver, node = Client(self.addresses[0]), Client(self.addresses[0])
        driver.ask(CLIENT, number(0))
        for each in (driver, node):
            self.addCleanup(each.close)
            each.open("app.db")
        return {10: driver, 10506: node}

    def wait_line(self, count):
        self.cluster.wait_answer("n1", f"SELECT count(*) FROM dqlite_status WHERE value LIKE '%, {count} writers waiting';",
                                 ["1"])


class RetriedInPartTest(Retried):
    PARAMETERS = "&timeout=60000"  # the clients stay queued until the test has arranged them

    def test_a_request_that_took_effect_in_part(self):
        # This takes longer than a waiter may be overtaken.
        counting = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT 200000) SELECT x FROM c WHERE x < 0"
        for code, client in self.clients().items():
            with Client(self.addresses[0]) as other:
                other.open("app.db")
                self.cluster.run("n1", "BEGIN IMMEDIATE;")
                client.request(EXEC_SQL, number(0) + text(f"INSERT INTO t VALUES({code}); {counting}; INSERT INTO t VALUES('second')"))
                self.wait_line(1)
                other.request(EXEC_SQL, number(0) + text("BEGIN IMMEDIATE"))
                self.wait_line(2)
                self.cluster.run("n1", "COMMIT;")
                other.receive()  # between the two statements
                leader = self.cluster.run("n1", "SELECT dqlite_transfer();")
                self.assertTrue(leader)
                with self.assertRaises(Failure) as caught:
                    client.receive()
                self.assertEqual(code, caught.exception.code, caught.exception.text)
                self.assertIn("an earlier statement took effect", caught.exception.text)
            self.cluster.wait_leader(["n2", "n3"])
            wait_until(lambda: self.cluster.run("n2", "SELECT dqlite_transfer(id) FROM dqlite_cluster "
                                                      f"WHERE address = '{self.addresses[0]}';") and self.cluster.leads("n1"),
                       "n1 to lead again")
        self.assertEqual(["10", "10506"], self.cluster.run("n1", "SELECT x FROM t;"))


class RetriedTest(Retried):
    PARAMETERS = "&timeout=1000"

    def setUp(self):
        # With fresh reads, a leader whose read lease has ended refuses a write before it is proposed.
        if self._testMethodName in ("test_a_commit_without_a_majority", "test_dqlite_exec_without_a_majority"):
            patch = mock.patch.dict(os.environ, DQLITE_READ="local")
            patch.start()
            self.addCleanup(patch.stop)
        super().setUp()

    def stop_followers(self):
        for name in ("n2", "n3"):
            self.cluster.shells[name].hold()

    def test_a_commit_without_a_majority(self):
        clients = self.clients()
        clients[10].execute("BEGIN IMMEDIATE")
        clients[10].execute("INSERT INTO t VALUES('in a transaction')")
        self.stop_followers()
        clients[10].request(EXEC_SQL, number(0) + text("COMMIT"))
        clients[10506].request(EXEC_SQL, number(0) + text("INSERT INTO t VALUES('alone')"))
        for code, client in clients.items():
            with self.assertRaises(Failure) as caught:
                client.receive()
            self.assertEqual(code, caught.exception.code, caught.exception.text)
            self.assertIn("it may still be committed", caught.exception.text)

    def test_a_read_without_a_majority_sends_the_client_to_another_leader(self):
        driver = self.clients()[10]
        self.stop_followers()
        with self.assertRaises(Failure) as caught:
            wait_until(lambda: driver.query("SELECT * FROM t") is None, "the end of the leader's read lease")
        self.assertEqual(10250, caught.exception.code, caught.exception.text)

    def test_a_node_that_stops_during_a_commit_does_not_deny_it(self):
        """SQLite calls the progress handler at jumps, and at the end of a statement. This one is long and has no jump."""
        def last_index():
            return self.cluster.run("n1", "SELECT value FROM dqlite_status WHERE name = 'last_index';")
        term = "max(" + ",".join(["random()"] * 100) + ")"
        driver = self.clients()[10]
        before = last_index()
        self.stop_followers()
        driver.request(EXEC_SQL, number(0) + text(f"INSERT INTO t VALUES(max({','.join([term] * 60)}))"))
        wait_until(lambda: last_index() != before or not self.cluster.leads("n1"), "the entry in the log")
        self.cluster.run("n1", "SELECT dqlite_stop();")
        with self.assertRaises((Failure, EOFError, ConnectionResetError)) as caught:
            driver.receive()
        if getattr(caught.exception, "code", None) == 10:
            return
        # Any other result makes a driver retry the statement, which is right only if it came too late to run.
        for name in ("n2", "n3"):
            self.cluster.shells[name].resume()
        self.cluster.wait_answer("n2", "SELECT c1 FROM dqlite_query(NULL, 'SELECT count(*) FROM t');", ["0"])

    def test_dqlite_exec_without_a_majority(self):
        (self.directory / "n4").mkdir()

        def program(uri):
            node = connect(uri)
            while node.execute("SELECT value FROM dqlite_status WHERE name = 'state'").fetchall() != [("follower",)]:
                time.sleep(0.02)
            node.execute("SELECT * FROM t").fetchall()  # waits for the data: the join may outlast the open
            print("up")
            sys.stdin.readline()
            print(*refusal(node, "SELECT dqlite_exec('INSERT INTO t VALUES(1)')"))

        node = self.start(program, f"file:n4/app.db?vfs=dqlite&listen=127.0.0.1:{free_port()}&join={self.addresses[0]}{self.PARAMETERS}")
        self.assertEqual("up\n", node.stdout.readline())
        self.stop_followers()
        node.stdin.write("now\n")
        node.stdin.flush()
        code, _, message = node.stdout.readline().partition(" ")
        self.assertEqual(10506, int(code), message)
