"""What a program under dqlite-run sees while its database is on other machines, or waits for them."""

import os
import signal
import sqlite3
import subprocess

from existing_data import ExistingDataTest, application
from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import wait_until


def handle_signals():
    for number in signal.SIGINT, signal.SIGUSR1, signal.SIGTERM:
        signal.signal(number, lambda arrived, _: os.write(2, f"handled {signal.Signals(arrived).name}\n".encode()))
    return os.getpid()


def read_at_once(path):
    return sqlite3.connect(path, timeout=0).execute("SELECT x FROM t").fetchall()


class WaitingProgramTest(ExistingDataTest):
    def launcher(self, name, *options, database="app.db", joins=True):
        cluster = ["--listen", self.addresses[name], "--join", self.join()] if joins else []
        return ["sh", "-c", f'exec "$@" 2>>{name}.err', "sh", RUN, "--database", f"{name}/{database}", *cluster, *options, "--"]

    def marking_start(self, name, *options):
        """Returns dqlite-run, whose program creates the file NAME.started and keeps running."""
        command = [*self.launcher(name, "--timeout", "1s", *options), "tee", f"{name}.started"]
        process = self.enterContext(subprocess.Popen(command, cwd=self.directory, stdin=subprocess.PIPE))
        self.addCleanup(process.terminate)
        return process

    def started(self):
        return sorted(path.stem for path in self.directory.glob("*.started"))

    def waiting_program(self, *options):
        self.make("n1/app.db", "old")
        program = self.programs["n1"] = self.idle(self.launcher("n1", "--timeout", "1s", *options, database=""))
        pid = program.run(handle_signals)
        program.send(application, "n1/app.db")
        self.expect_error_output("n1", f"process {pid}: waiting for")
        return program, pid

    def test_sigint_ends_the_open_of_a_host_and_of_a_guest(self):
        for options in [], ["--serve"]:
            self.reset()
            program, pid = self.waiting_program(*options)
            os.kill(pid, signal.SIGINT)
            self.assertEqual(sqlite3.SQLITE_CANTOPEN, program.outcome()[0])
            self.assertIn("interrupted by SIGINT", self.errors("n1"))
            self.assertIn("handled SIGINT", self.errors("n1"))
            program.exit()
            self.assertEqual(["old"], self.stock("n1/app.db", "SELECT x FROM t"))

    def test_other_signals_cause_no_error(self):
        _, pid = self.waiting_program()
        os.kill(pid, signal.SIGUSR1)
        os.kill(pid, signal.SIGTERM)
        self.assertRaises(subprocess.TimeoutExpired, self.marking_start("n2", "--serve").wait, 2)
        self.launch("n3")
        self.expect_rows(["old"], ["n1", "n3"])

    def test_serve_delays_the_program_of_an_existing_file_and_warns_once(self):
        self.make("n1/app.db", "old")
        process = self.marking_start("n1", "--serve")
        self.expect_error_output("n1", "waiting for")
        self.assertRaises(subprocess.TimeoutExpired, process.wait, 3.5)
        process.terminate()
        self.assertEqual((-signal.SIGTERM, []), (process.wait(TIMEOUT_S), self.started()))
        lines = self.errors("n1").splitlines()
        self.assertCountEqual(set(lines), lines)

    def test_import_delays_the_program_of_an_empty_machine(self):
        self.make("n3/app.db", "old")
        self.marking_start("n1", "--import", "--serve")
        self.marking_start("n2", "--import")
        for name in "n1", "n2":
            self.expect_error_output(name, "--import waits")
        self.assertEqual([], self.started())

        self.launch("n3", "--import", "--serve")
        wait_until(lambda: self.started() == ["n1", "n2"], "the programs")
        self.assertEqual(["old"], self.idle(self.launcher("n1")).run(application, "n1/app.db"))

    def test_import_does_not_delay_a_restart_without_a_majority(self):
        self.make("n1/app.db", "old")
        for name in NODES:
            self.launch(name, "--import")
        self.expect_rows(["old"])
        for name in NODES:
            self.programs[name].kill()

        self.marking_start("n1", "--import", "--serve")
        wait_until(lambda: self.started() == ["n1"], "the program")

    def tenants_on_n2(self, count):
        """Forms the cluster, and returns a guest on n1."""
        for number in range(count):
            self.make(f"n2/{number}.db", "old")
        for name in NODES:
            self.launch(name, database="")
        self.expect_rows([])
        return self.idle(self.launcher("n1", database="", joins=False))

    def test_an_arriving_file_is_not_reported_as_deleted(self):
        guest = self.tenants_on_n2(30)
        for number in range(30):
            self.assertEqual(["old"], guest.run(application, f"n1/{number}.db"))
        self.assertNotIn("was deleted", self.errors("n1"))

        self.ctl("n1", "checkpoint")
        (self.directory / "n1/0.db").unlink()
        self.assertEqual(["old"], guest.run(application, "n1/0.db"))
        self.assertRegex(self.errors("n1"), f"process {guest.pid}: .*0.db was deleted")

    def test_host_and_guest_name_the_absent_machine_that_has_the_file(self):
        guest = self.tenants_on_n2(1)
        self.programs["n2"].kill()
        for program in guest, self.programs["n1"]:
            self.assertEqual(sqlite3.SQLITE_BUSY, program.fails(read_at_once, "n1/0.db")[0] & 0xff)
            self.assertRegex(self.errors("n1"), f"process {program.pid}: .*still a plain file on {self.addresses['n2']}")
