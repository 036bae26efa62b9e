"""Under dqlite-run --serve, statements wait for the first data of a new node, and for nothing else."""

import os
import signal
import sqlite3
import subprocess
import threading

from existing_data import ExistingDataTest
from launching import RUN
from nodes import NODES
from processes import EXTENSION

WAITS = "the program's queries wait"


def execute(path, *statements):
    """Returns the first column of the last result. The connection has no busy handler."""
    connection = sqlite3.connect(path, timeout=0, isolation_level=None)
    return [[row[0] for row in connection.execute(statement)] for statement in statements][-1]


def read(path):
    return execute(path, "SELECT x FROM t")


def write(path):
    return execute(path, "CREATE TABLE IF NOT EXISTS t(x)", "INSERT INTO t SELECT 'new' EXCEPT SELECT x FROM t", "SELECT x FROM t")


def migrate(path):
    """Retries only in a complete cluster, where a busy machine may cause an election."""
    while True:
        try:
            return write(path)
        except sqlite3.OperationalError:
            if execute(path, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") != [3]:
                raise


def state(path):
    return execute(path, "SELECT value FROM dqlite_status WHERE name = 'state'")


def read_until_sigterm(path):
    signal.signal(signal.SIGTERM, lambda *_: None)
    sender = subprocess.Popen(["sh", "-c", f"while kill {os.getpid()}; do sleep 0.1; done"])
    try:
        return read(path)
    finally:
        sender.kill()


def execute_until_interrupt(path, statement):
    connection = sqlite3.connect(path, timeout=0, isolation_level=None)
    has_ended = threading.Event()

    def interrupt():
        while not has_ended.wait(0.3):
            connection.interrupt()

    threading.Thread(target=interrupt).start()
    try:
        connection.execute(statement)
    finally:
        has_ended.set()


def exit_status(*command):
    return subprocess.run(command, capture_output=True).returncode


class FirstDataTest(ExistingDataTest):
    def test_program_runs_while_the_other_machines_are_absent(self):
        program = self.launch("n1", "--serve", runs=state)
        self.expect_rows(["joining"], ["n1"])
        self.assertEqual(1, program.run(exit_status, str(EXTENSION.with_name("dqlite-ctl")), "sql", "--timeout", "1s", "SELECT x FROM t"))
        for statement in ("SELECT x FROM t", "CREATE TABLE u(x)"):
            self.assertEqual(sqlite3.SQLITE_INTERRUPT, program.fails(execute_until_interrupt, "n1/app.db", statement)[0], statement)
        self.assertEqual(sqlite3.SQLITE_BUSY, program.fails(read_until_sigterm, "n1/app.db")[0] & 0xff)

    def test_read_and_write_wait_for_a_late_machine(self):
        self.make("n3/app.db", "old")
        self.launch("n1", "--serve", runs=read)
        self.launch("n2", "--serve", runs=migrate)
        self.expect_error_output("n2", WAITS)
        self.assertNotIn("warning: " + WAITS, self.errors("n2"))

        self.launch("n3", "--serve", runs=str)
        self.expect_rows(["old", "new"], ["n2"])
        self.assertIn(self.programs["n1"].outcome(), [(0, ["old"]), (0, ["old", "new"])])

    def test_write_on_a_growing_node_waits_for_its_voters(self):
        subprocess.run([RUN, "--database", "n1/app.db", "--", "sqlite3", "n1/app.db", "CREATE TABLE t AS SELECT 'old' AS x"], cwd=self.directory, check=True)
        program = self.launch("n1", "--serve", runs=read)
        self.expect_rows(["old"], ["n1"])
        program.send(migrate, "n1/app.db")
        self.expect_error_output("n1", WAITS)

        for name in NODES[1:]:
            self.launch(name, runs=state)
        self.expect_rows(["old", "new"], ["n1"])

    def test_file_in_a_directory_is_awaited_only_while_its_machine_runs(self):
        self.make("n3/app.db", "old")
        self.make("n3/other.db", "old")
        program = self.launch("n1", "--serve", database="", runs=read)
        self.launch("n2", "--serve", database="", runs=str)
        self.launch("n3", database="", opens="new.db")
        self.expect_rows(["old"], ["n1"])
        self.expect_rows([], ["n3"])

        self.programs["n3"].kill()
        self.assertEqual(sqlite3.SQLITE_BUSY, program.fails(read, "n1/other.db")[0] & 0xff)

    def test_write_keeps_its_timeout_if_join_leads_to_another_cluster(self):
        self.cluster.node("n1").insist("CREATE TABLE t(x)")
        subprocess.run([RUN, "--database", "n2/app.db", "--", "sqlite3", "n2/app.db", "CREATE TABLE t(x)"], cwd=self.directory, check=True)
        self.assertEqual(sqlite3.SQLITE_BUSY, self.launch("n2", "--serve", runs=write).outcome()[0] & 0xff)

    def test_later_outage_keeps_the_timeouts(self):
        program = self.launch("n1", "--serve", runs=migrate)
        for name in NODES[1:]:
            self.launch(name, runs=state)
        self.expect_rows(["new"], ["n1"])
        for name in NODES[1:]:
            self.programs[name].kill()

        self.assertNotEqual(0, program.run(exit_status, "sqlite3", "n1/app.db", "DELETE FROM t"))
        program.exit()
        # After a restart, a fresh read would wait for the majority.
        self.assertNotEqual(0, self.launch("n1", "--serve", "--read", "local", runs=write).outcome()[0])
