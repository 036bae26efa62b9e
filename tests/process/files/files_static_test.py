"""dqlite-run --single --files --forward with a static program, whose database is stored page by page."""

import os
import shutil
import subprocess

from nodes import NODES
from replicated_files import write
from static_machines import LARGE_ROWS, MAKE_LARGE, StaticMachinesTest
from static_program import ROLLBACK_JOURNAL
from supervising import stop_process, until

INSERT = "INSERT INTO t VALUES('row')"
COUNT = "SELECT count(*) FROM t"


class FailoverTest(StaticMachinesTest):
    def test_existing_data_survives_a_killed_machine_its_return_and_switchovers(self):
        self.stock("n2/app.db", f"PRAGMA journal_mode = WAL; CREATE TABLE t(x); {INSERT}")
        write(self.directory / "n2/receipts", "existing")
        client = self.start_servers("n2", takeover="4s")
        self.assertEqual("n2", self.holder("n2"))
        client.ask(MAKE_LARGE)
        client.ask(f"{INSERT}; SELECT append_file('n2/receipts', ', answered')")

        successor, client = self.fail_over("n2")
        self.assert_intact(client, LARGE_ROWS + 2)
        self.assertEqual("existing, answered", self.content(f"{successor}/receipts"))

        client.ask(INSERT)
        self.launch_server("n2")
        self.wait_until_ready(successor)
        client = self.switch_over("n2")
        self.assert_intact(client, LARGE_ROWS + 3)

        client.ask(INSERT)
        client.ask(".leave-open")
        self.wait_until_ready("n2")
        client = self.switch_over(successor)
        self.assert_intact(client, LARGE_ROWS + 4)

        self.wait_until_ready(successor)
        self.assertEqual([[], [], []], [self.names_aside(name) for name in NODES])
        self.assertEqual([], self.warnings(successor))

    def test_an_answer_waits_for_the_store_and_an_unanswered_transaction_is_set_aside(self):
        client = self.start_servers(takeover="4s")
        client.ask(MAKE_LARGE)
        stop_process(self.files_process("n1"))
        client.send("INSERT INTO t VALUES('never answered')")
        until(lambda: self.tool("n1", COUNT) == [str(LARGE_ROWS + 1)], "the local commit")

        successor, new_client = self.fail_over("n1")
        self.assertRaises(ConnectionError, client.receive)
        self.assert_intact(new_client, LARGE_ROWS)

        self.launch_server("n1")
        self.wait_until_ready(successor)
        self.expect_status(successor, "were moved to")
        wal, = (self.directory / "n1").glob("dqlite-node/files-aside/*/app.db-wal")
        self.assertIn(b"never answered", wal.read_bytes())
        self.assertEqual([str(LARGE_ROWS + 1)], self.output("sqlite3", wal.with_name("app.db"), COUNT).split())
        self.assert_intact(self.switch_over("n1"), LARGE_ROWS)

    def test_a_rollback_journal_is_protected_and_named_at_the_start_and_by_status_when_it_is_large(self):
        client = self.start_servers(setup=ROLLBACK_JOURNAL, takeover="4s")
        client.ask(INSERT)
        self.assertNotRegex(self.errors("n1"), "warning: .*journal")

        client.ask(MAKE_LARGE)
        client.ask(INSERT)
        self.expect_status("n1", "n1/app.db has a rollback journal")
        self.assertRegex(self.errors("n1"), r"n1/app\.db has a rollback journal, so responses stall.*journal_mode = WAL")
        self.assertEqual([], self.warnings("n1"))

        successor, client = self.fail_over("n1")
        self.assert_intact(client, LARGE_ROWS + 2)
        self.assertEqual(["wal"], client.ask("PRAGMA journal_mode = WAL"))
        client.ask(INSERT)
        until(lambda: "journal" not in self.ctl(successor, "status").stdout, "the warning to end")


class ToolTest(StaticMachinesTest):
    def test_the_writes_of_a_tool_count_on_the_holder_and_are_set_aside_on_a_waiter(self):
        client = self.start_servers()
        self.tool("n1", MAKE_LARGE)
        self.stock("n1/app.db", f"{INSERT}; PRAGMA wal_checkpoint(TRUNCATE)")
        self.assertEqual([str(LARGE_ROWS + 1)], client.ask(COUNT))
        self.assertEqual(0, self.ctl("n1", "files", "extract", "stored").returncode)
        self.assertEqual(["ok", str(LARGE_ROWS + 1)], self.stock("stored/app.db", f"PRAGMA integrity_check; {COUNT}"))

        stored = (self.directory / "stored/app.db").read_bytes()
        until(lambda: self.bytes_of("n2/app.db") == stored, "the waiter's copy")
        self.tool("n2", "DELETE FROM t WHERE rowid = 1000")
        client.ask(INSERT)
        self.assert_intact(self.switch_over("n2"), LARGE_ROWS + 2)
        self.expect_status("n2", "were moved to")

    def test_a_reader_of_a_waiters_copy_gets_data_or_a_lock_and_disturbs_nothing(self):
        client = self.start_servers()
        client.ask(MAKE_LARGE)
        until(lambda: self.stock("n2/app.db", COUNT) == [str(LARGE_ROWS)], "the waiter's copy")

        loop = f"until [ -e done ]; do sqlite3 n2/app.db '{COUNT}'; done >>answers 2>&1"
        readers = [subprocess.Popen(["sh", "-c", loop], cwd=self.directory) for _ in range(2)]
        row_count = LARGE_ROWS
        for _ in range(12):
            client.ask(f"{INSERT}; UPDATE t SET x = randomblob(4000) WHERE rowid % 10 = 0")
            row_count += 1
            until(lambda: str(row_count) in (self.content("answers") or "").split(), "a reader to see the row")
        write(self.directory / "done", "")
        for reader in readers:
            reader.wait()

        answers = set(self.content("answers").splitlines()) - set(map(str, range(LARGE_ROWS, row_count + 1)))
        self.assertEqual([], [each for each in answers if "database is locked" not in each])
        self.assert_intact(self.switch_over("n2"), row_count)
        self.assertEqual([], self.names_aside("n2"))

    def test_a_tool_may_write_on_the_last_holder_after_a_clean_stop(self):
        self.start_servers().ask(MAKE_LARGE)
        self.stop_machines("n3", "n2", "n1")
        self.tool("n1", INSERT)
        for name in NODES:
            self.launch_server(name)
        self.assert_intact(self.connect("n1"), LARGE_ROWS + 1)

        self.wait_until_ready("n1")
        self.assert_intact(self.switch_over("n3"), LARGE_ROWS + 1)
        self.assertEqual([], self.warnings("n3"))


class OneMachineTest(StaticMachinesTest):
    def test_a_first_start_recovers_a_wal_and_status_counts_the_whole_database(self):
        self.output("sqlite3", "n1/app.db", ".dbconfig no_ckpt_on_close on", f"PRAGMA journal_mode = WAL; CREATE TABLE t(x); {INSERT}")
        self.assertGreater(os.path.getsize(self.directory / "n1/app.db-wal"), 0)
        self.launch_server("n1", alone=True)
        client = self.connect("n1")
        self.assertEqual(0, self.ctl("n1", "files", "extract", "stored").returncode)
        self.assertEqual(["app.db"], os.listdir(self.directory / "stored"))
        self.assertEqual(["1"], self.stock("stored/app.db", COUNT))

        client.ask(f"PRAGMA wal_autocheckpoint = 0; {MAKE_LARGE}")
        self.assertLess(os.path.getsize(self.directory / "n1/app.db"), 1 << 20)
        self.expect_status("n1", "1 file, 10 MB, current\n")
        self.assertEqual([], self.warnings("n1"))

    def test_the_database_survives_a_crash_and_returns_from_the_archive_after_the_loss_of_the_disk(self):
        self.launch_server("n1", "--archive", "store", alone=True, takeover="3s")
        self.connect("n1").ask(f"CREATE TABLE t(x); {MAKE_LARGE}; {INSERT}")
        self.kill_machine("n1")

        self.launch_server("n1", "--archive", "store", alone=True)
        client = self.connect("n1")
        self.assert_intact(client, LARGE_ROWS + 1)
        self.assertEqual([], self.names_aside("n1"))
        client.ask(INSERT)
        self.stop_machines("n1")

        shutil.rmtree(self.directory / "n1")
        self.launch_server("n2", "--archive", "store", "--restore", "latest", alone=True)
        self.assert_intact(self.connect("n2"), LARGE_ROWS + 2)
