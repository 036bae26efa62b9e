"""Under --single --files off, a database that appears without the library is imported, so that the next machine has it."""

import contextlib

from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import free_port
from single import CTL, SingleTest
from static_program import WAL, Client, SqlError, static_server
from supervising import until

FILL = "CREATE TABLE t(x); INSERT INTO t VALUES(7)"


class LateImportTest(SingleTest):
    def serve(self, name, setup):
        """Starts a static server behind a script, on a cluster of its own, and returns a client."""
        port = free_port()
        self.launch(name, alone=True, program=[static_server(), f"{name}/app.db", setup, port])

        def connect():
            with contextlib.suppress(OSError):
                return self.enterContext(Client("127.0.0.1", port))
        return until(connect, "the server")

    def replicated_rows(self, name):
        """The read-only open would refuse a plain file."""
        return self.output(RUN, "--database", f"{name}/app.db", "--", "sqlite3", "-readonly", f"{name}/app.db", "SELECT x FROM t").split()

    def test_a_switchover_keeps_the_database_of_a_static_tool(self):
        script = f'[ -e "$DQLITE_DATABASE" ] || {static_server()} "$DQLITE_DATABASE" "{FILL}"; touch "$DQLITE_DATABASE.seen"; exec sleep 1000'
        active = self.launch_all(program=["sh", "-c", script])
        until((self.directory / active / "app.db.seen").exists, "the tool")

        successor = min(set(NODES) - {active})
        done = self.execute(CTL, "switchover", self.addresses[successor], "--database", f"{successor}/", "--timeout", "60s")
        self.assertEqual(0, done.returncode, done.stderr + self.errors(active))
        until((self.directory / successor / "app.db.seen").exists, "the next run")
        self.assertEqual(["7"], self.replicated_rows(successor))
        self.assertIn("which was created without the library", self.errors(active))
        self.assertNotIn("without the library", self.errors(successor))

    def test_a_running_program_is_locked_out_or_stopped(self):
        """Both wait for the same ten seconds. Without a journal, SQLite itself would not notice that its file has been replaced."""
        without_journal, with_wal = self.serve("n1", "PRAGMA journal_mode = OFF"), self.serve("n2", WAL)
        for client in without_journal, with_wal:
            client.ask(FILL)

        self.expect_error_output("n1", "which was created without the library")
        without_journal.ask("PRAGMA busy_timeout = 0")
        self.assertRaisesRegex(SqlError, "locked", without_journal.ask, "INSERT INTO t VALUES(8)")
        self.assertEqual(["7"], self.replicated_rows("n1"))

        self.assertEqual(1, self.launchers["n2"].process.wait(TIMEOUT_S))
        self.assertRegex(self.errors("n2"), "(?s)stopping the program to import.*--paged.*which was created without the library")
        self.assertEqual(["7"], self.replicated_rows("n2"))

    def run_once(self, name, script, *options):
        self.stock("seed.db", "CREATE TABLE IF NOT EXISTS t(x); REPLACE INTO t(rowid, x) VALUES(1, 7)")
        return self.launch(name, *options, alone=True, program=["sh", "-c", script]).process.wait(TIMEOUT_S)

    def test_a_seed_is_imported_when_the_program_exits(self):
        self.assertEqual(0, self.run_once("n1", "cp seed.db n1/app.db"))
        self.assertIn("which was created without the library", self.errors())
        self.assertEqual(["7"], self.replicated_rows("n1"))

    def test_an_incomplete_copy_and_an_allowed_plain_file_are_left_alone(self):
        self.stock("seed.db", "CREATE TABLE u(x)")
        self.assertEqual(0, self.run_once("n1", "head -c 8192 seed.db >n1/app.db"))
        self.assertEqual(0, self.run_once("n2", "cp seed.db n2/app.db", "--allow-unreplicated"))
        self.assertNotIn("import", self.errors("n1") + self.errors("n2"))
        self.assertEqual(8192, (self.directory / "n1/app.db").stat().st_size)

    def test_a_failed_import_fails_the_launcher_and_keeps_the_file(self):
        self.assertEqual(1, self.run_once("n1", "{ head -c 4096 seed.db; yes | head -c 4096; } >n1/app.db"))
        self.assertIn("is only on this machine", self.errors())
        self.assertEqual(8192, (self.directory / "n1/app.db").stat().st_size)
