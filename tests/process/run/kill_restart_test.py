"""The library kills a program whose driver would hide a failed commit. A launcher then keeps its node, and restarts a service."""

import contextlib
import os
import signal
import sqlite3
import subprocess

import child
from launching import RUN
from nodes import TIMEOUT_S
from single import CTL, SingleTest, open_plainly
from supervising import SCRIPT, SERVE, SERVICE, stat_of, stop_process, until

SINGLE = [*SERVE[:-2], "--takeover=60s", "--single", "--files=off", "--"]
UNIT_WITH_FILES = [*SINGLE[:-2], "--files=n1", "--forward=off", "--unit", "--", "ExecStart="]
RESTART = "restarting the program"


def lose_row():
    """Only the commit exceeds max_transaction. The second row keeps Python from stepping to the end."""
    child.enter("file:n1/app.db?vfs=dqlite&max_transaction=1")
    child.sql("CREATE TABLE IF NOT EXISTS t(x)")
    cursor = child.db.execute("INSERT INTO t VALUES(zeroblob(1200000)), (2) RETURNING 1")
    cursor.fetchone()
    with contextlib.suppress(sqlite3.Error):
        cursor.close()


def start_worker():
    return subprocess.Popen(["sleep", "1000"]).pid


def note_sigterm():
    signal.signal(signal.SIGTERM, lambda *_: setattr(child.kept, "is_stopping", True))


def has_exited(pid):
    return stat_of(pid)[0] in "XZ"


class KillRestartTest(SingleTest):
    def output_of_launcher(self):
        return (self.directory / "errors").read_text()

    def get_killed(self, program):
        pid = program.run(os.getpid)
        program.send(lose_row)
        until(lambda: has_exited(pid), "the kill")

    def host_of(self, program):
        """Opens the database in the program, and returns the node process."""
        program.run(open_plainly, "n1/app.db")
        return next(pid for pid in self.children_of(program.pid) if os.getsid(pid) == pid)

    def check_exit(self, program, restarts, status=-signal.SIGKILL):
        self.assertEqual(status, program.process.wait(TIMEOUT_S), self.output_of_launcher())
        self.assertEqual(restarts, self.output_of_launcher().count(RESTART))
        self.wait_for_all()

    def test_a_service_is_restarted_three_times_with_its_streams_and_the_same_node(self):
        for launcher in SERVE, SINGLE:
            program = self.supervised(*launcher)
            host = self.host_of(program)
            for _ in range(3):
                self.get_killed(program)
                self.assertEqual(host, self.host_of(program))
                self.assertEqual([], program.rows())

            self.get_killed(program)
            self.check_exit(program, 3)
            self.assertIn("the program is not restarted", self.output_of_launcher())

    def test_the_processes_of_a_killed_script_end_before_its_restart(self):
        for launcher in SERVE, SINGLE:
            program = self.supervised(*launcher, *SCRIPT)
            worker = program.run(start_worker)
            self.get_killed(program)
            program.run(os.getpid)
            self.assertTrue(has_exited(worker))
            program.process.stdin.close()
            self.check_exit(program, 1, status=0)

    def test_a_kill_by_somebody_else_causes_no_restart(self):
        for launcher in SERVE, SINGLE, UNIT_WITH_FILES:
            program = self.supervised(*launcher)
            self.get_killed(program)
            os.kill(program.run(os.getpid), signal.SIGKILL)
            self.check_exit(program, 1)

    def test_a_program_that_was_asked_to_stop_is_not_restarted(self):
        for launcher in SERVE, SINGLE:
            program = self.supervised(*launcher)
            program.run(note_sigterm)
            program.process.terminate()
            until(lambda: program.run(lambda: hasattr(child.kept, "is_stopping")), "the signal")
            self.get_killed(program)
            self.check_exit(program, 0)

    def test_a_job_is_killed_and_not_repeated(self):
        program = self.supervised(*SERVE[:-2], "--single=migrate", "--")
        self.get_killed(program)
        self.check_exit(program, 0)

    def test_a_tool_behind_the_entry_point_of_a_service_is_killed_and_not_repeated(self):
        program = self.supervised(*SERVE, CTL, "run", "--database", "n1/app.db", "--")
        self.get_killed(program)
        self.check_exit(program, 0)

    def test_a_restarted_program_is_not_recorded_as_exited(self):
        program = self.supervised(*UNIT_WITH_FILES)
        program.run(os.getpid)
        record = self.directory / "n1/dqlite-node/files"
        running = {path.name: path.read_bytes() for path in record.glob("*.not-killed")}
        self.get_killed(program)
        program.run(os.getpid)
        self.assertEqual((1, running), (len(running), {path.name: path.read_bytes() for path in record.glob("*.not-killed")}))

    def test_a_program_that_has_taken_the_node_over_is_restarted_too(self):
        program = self.supervised(*SERVE)
        host = self.host_of(program)
        stop_process(program.pid)
        os.kill(host, signal.SIGKILL)
        program.insist("CREATE TABLE t(x)")
        self.assertEqual("host", program.status("process"))

        os.kill(program.pid, signal.SIGCONT)
        self.get_killed(program)
        program.run(open_plainly, "n1/app.db")
        program.insist("INSERT INTO t VALUES(1)")
        self.assertEqual([1], program.rows())

    def test_the_workers_of_a_restarted_program_die_with_a_killed_launcher(self):
        program = self.supervised(*SERVE)
        self.get_killed(program)
        program.run(start_worker)
        program.process.kill()
        self.wait_for_all()

    def test_a_program_is_not_killed_if_its_node_would_end_and_nothing_restarts_it(self):
        key = self.output(RUN.with_name("dqlite-ctl"), "key", "n1.key") and (self.directory / "n1.key").read_text()
        for launcher in [*SERVICE, *SERVE], ["env", f"DQLITE_TLS={key}", *SERVE[:-2], "--"]:
            program = self.supervised(*launcher)
            program.run(lose_row)
            until(lambda: "commit failed after RETURNING" in self.output_of_launcher(), "the report")
            program.process.stdin.close()
            self.check_exit(program, 0, status=0)
