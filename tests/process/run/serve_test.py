"""dqlite-run --serve: the node runs before the program starts, and has shut down when dqlite-run exits."""

import os
import signal
import subprocess
import sys

from calls import python_command
from launching import RUN, LaunchingTest

CONTAINER = ["unshare", *([] if os.getuid() == 0 else ["--user", "--map-root-user"]), "--pid", "--fork", "--kill-child"]


def wait_for_signals():
    signal.pthread_sigmask(signal.SIG_BLOCK, wanted := {signal.SIGHUP, signal.SIGUSR2, signal.SIGTERM})
    print("ready")
    while (number := signal.sigwait(wanted)) != signal.SIGTERM:
        print(number)
    sys.exit(5)


class ServingTest(LaunchingTest):
    def line(self, *program, database="n1/app.db"):
        return [RUN, "--database", database, "--serve", "--", *program]

    def begin(self, *command):
        process = subprocess.Popen(command, cwd=self.directory, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process

    def test_the_node_has_shut_down_when_a_container_exits(self):
        if self.execute(*CONTAINER, "true").returncode != 0:
            self.skipTest("process namespaces are not available")
        for name, init in (("first", []), ("second", ["sh", "-c", '"$@"; exit', "sh"])):
            (self.directory / name).mkdir()
            done = self.execute(*CONTAINER, *init, *self.line("sqlite3", f"{name}/app.db", "CREATE TABLE t AS SELECT 7", database=f"{name}/app.db"))
            self.assertEqual(0, done.returncode, done.stderr)
            # Only a clean shutdown removes the socket. The checkpoint comes later, and is cut short on a slow disk.
            self.assertFalse((self.directory / name / "dqlite-node" / "door").exists())
        self.assertEqual(128 + signal.SIGUSR1, self.execute(*CONTAINER, *self.line("sh", "-c", "kill -USR1 $$")).returncode)

    def test_the_file_exists_when_the_program_starts(self):
        self.assertEqual(0, self.execute(*self.line("test", "-f", "n1/app.db")).returncode)

    def test_the_program_is_not_started_if_the_node_cannot_start(self):
        done = self.execute("env", "DQLITE_TLS=missing.key", *self.line("echo", "started"))
        self.assertEqual("", done.stdout)
        self.assertNotEqual(0, done.returncode)
        self.assertIn("missing.key", done.stderr)

    def test_the_node_of_a_directory_runs_when_the_program_starts(self):
        sql = "SELECT count(DISTINCT value) FROM dqlite_status WHERE name IN ('process', 'host_process')"
        self.assertEqual("2\n", self.execute(*self.line("sqlite3", "n1/app.db", sql, database="n1/")).stdout)

    def test_signals_reach_the_program_and_its_status_is_returned(self):
        process = self.begin(*self.line(*python_command(wait_for_signals)))
        self.assertEqual("ready\n", process.stdout.readline())
        for number in (signal.SIGHUP, signal.SIGUSR2):
            process.send_signal(number)
            self.assertEqual(f"{number.value}\n", process.stdout.readline())
        process.terminate()
        self.assertEqual(5, process.wait(100))
        self.assertEqual(-signal.SIGTERM, self.execute(*self.line("sh", "-c", "kill $$")).returncode)
        self.assertEqual(127, self.execute(*self.line("./missing")).returncode)

    def test_the_program_is_the_process_that_systemd_has_started(self):
        done = self.execute("sh", "-c", 'SYSTEMD_EXEC_PID=$$ exec "$@"', "sh", *self.line("sh", "-c", "test $$ = $SYSTEMD_EXEC_PID"))
        self.assertEqual(0, done.returncode)
