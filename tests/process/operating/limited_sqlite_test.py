"""Nodes whose SQLite lacks routines or threads: their health is known, and they serve clients if that is safe."""

import ctypes
import os
from pathlib import Path

from clusters import NAMES
from controlling import ControllingTest
from processes import C_SOURCES, EXTENSION, compiled_once, wait_until
from protocol_client import EMPTY, EXEC_SQL, INTERRUPT, QUERY_SQL, ROWS, Client, Failure, number, text

ENDLESS = "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c) SELECT max(x) FROM c"


def make_sqlite_single_threaded():
    library = ctypes.CDLL("libsqlite3.so.0")
    assert library.sqlite3_shutdown() == library.sqlite3_config(1) == 0


def set_variables(variables):
    os.environ.update(variables)


class LimitedSqliteTest(ControllingTest):
    PARAMETERS = ""

    def limited(self, like_better_sqlite3):
        """Returns a process that will load dqlite through omitting.c."""
        # dqlite keeps a pointer into that library, so it must stay loaded.
        self.extension = Path(compiled_once("-shared", "-fPIC", "-Wl,-z,nodelete", "-Dsqlite3_omitting_init=sqlite3_extension_init", C_SOURCES / "omitting.c"))
        process = self.idle()
        self.extension = EXTENSION
        process.run(set_variables, {"DQLITE_OMITTING": str(EXTENSION), **({"DQLITE_OMITTING_FEW": "1"} if like_better_sqlite3 else {})})
        return process


class HealthTest(LimitedSqliteTest):
    def check_that_a_fault_is_reported(self, process, parameters=""):
        self.open("n1").sql("CREATE TABLE t(x)")
        process.enter(self.uri("n2", f"join={self.addresses['n1']}{parameters}"))
        self.open("n3", joins=True)
        self.expect_voters(self.nodes["n1"], len(NAMES))
        wait_until(lambda: self.members(*self.here("n1"))["n2"]["is_ready"] == 1, "the report of the member")

        self.ctl("backup", "copy.db", *self.here("n1"))
        os.replace(self.directory / "copy.db", self.directory / "n2/app.db")
        self.wait_for("n2", "/ready", 503)
        self.assertEqual(0, self.members(*self.here("n1"))["n2"]["is_ready"])
        self.assertIn("n2/app.db", self.ctl("status", *self.here("n1"), code=1))

    def test_without_the_progress_callback(self):
        self.check_that_a_fault_is_reported(self.limited(like_better_sqlite3=True))

    def test_without_an_authorizer(self):
        self.check_that_a_fault_is_reported(self.limited(like_better_sqlite3=False))

    def test_with_a_single_thread(self):
        self.check_that_a_fault_is_reported(self.idle(before=make_sqlite_single_threaded))


class WithoutProgressCallbackTest(LimitedSqliteTest):
    def setUp(self):
        super().setUp()
        self.host = self.limited(like_better_sqlite3=True).enter(self.uri("n1"))
        self.host.sql("CREATE TABLE t(x)")

    def client(self):
        client = Client(self.addresses["n1"])
        self.addCleanup(client.close)
        return client.open("app.db")

    def test_clients_and_dqlite_exec_run_statements(self):
        guest = self.limited(like_better_sqlite3=True).enter(self.uri("n1"))
        for process in (self.host, guest):
            self.assertEqual([1], process.sql("SELECT dqlite_exec('INSERT INTO t VALUES(1)')"))
        self.ctl("sql", "INSERT INTO t VALUES(2)", "--node", self.addresses["n1"])
        self.assertEqual([[1], [1], [2]], self.client().query("SELECT x FROM t"))

    def test_an_interrupt_ends_a_statement_and_its_transaction(self):
        client = self.client()
        client.execute("BEGIN; INSERT INTO t VALUES('lost')")
        client.request(EXEC_SQL, number(0) + text("INSERT INTO t " + ENDLESS))
        self.assertEqual(EMPTY, client.ask(INTERRUPT, number(0))[0])

        self.assertRaisesRegex(Failure, "interrupted", client.execute, "COMMIT")
        client.execute("INSERT INTO t VALUES('kept')")
        self.assertEqual(["kept"], self.host.rows())

    def test_an_interrupt_of_returned_rows_leaves_the_changes(self):
        client = self.client()
        client.request(QUERY_SQL, number(0) + text(
            "INSERT INTO t WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT 20000) SELECT x FROM c RETURNING x"))
        self.assertFalse(client.receive_rows()[2])
        client.request(INTERRUPT, number(0))
        while (kind := client.receive()[0]) == ROWS:
            pass
        self.assertEqual(EMPTY, kind)
        self.assertEqual([[20000]], client.query("SELECT count(*) FROM t"))

    def test_a_statement_ends_with_its_client(self):
        client = self.client()
        client.execute("BEGIN IMMEDIATE")
        client.request(EXEC_SQL, number(0) + text("INSERT INTO t " + ENDLESS))
        client.close()
        self.host.insert(1)
        self.assertEqual([1], self.host.rows())

    def test_the_process_exits_cleanly_with_active_clients(self):
        self.client().request(QUERY_SQL, number(0) + text(ENDLESS))
        self.client().execute("INSERT INTO t VALUES('kept')")
        self.host.end()
        self.assertEqual(["kept"], self.stock("n1/app.db", "SELECT x FROM t"))
