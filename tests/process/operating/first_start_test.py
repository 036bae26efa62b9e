"""The manual's command for a first start, with gunicorn and the example, which reads its database when it starts."""

import itertools
import signal

import pytest

from manual import blocks
from processes import IS_LONG, wait_until
from slow_copies import SlowCopyTest

RECIPE, = blocks("without-setup.md", "From one server to three")
# The example's busy timeout is Python's five seconds. A worker must outlive that, or it would never get "database is locked".
SHORT_TIMEOUTS = "DQLITE_TIMEOUT=1s GUNICORN_CMD_ARGS='--timeout 9'"
CREATE = "sqlite3 /var/lib/app/app.db \"CREATE TABLE note AS SELECT 1 AS id, 'old' AS text; CREATE TABLE ballast AS SELECT randomblob(2e7)\""
REPORTS = ["dqlite-ctl status --database /var/lib/app/app.db", "curl -s http://{}:8008/"]


class FirstStartTest(SlowCopyTest):
    HAS_KEY = True

    def setUp(self):
        super().setUp()
        self.server, self.second, self.third = self.machines = [self.machine(number) for number in (1, 2, 3)]
        for machine in self.machines:
            machine.run("sudo cmake --install build; sudo install -d -o nobody /var/lib/app")
        self.server.run(CREATE)

    def start(self, *machines):
        for machine in machines:
            command = RECIPE.replace("--listen 10.0.0.1", f"--listen {machine.address}")
            machine.start(f"cd examples/web; echo $BASHPID >~/pid; DQLITE_HTTP=:8008 {SHORT_TIMEOUTS} exec {command}")

    def wipe(self, *machines):
        for machine in machines:
            machine.run("kill $(cat ~/pid)")
        for machine in machines:
            machine.wait_for("! grep -q '^State:.[^Z]' /proc/$(cat ~/pid)/status")
            machine.run("rm -r /var/lib/app/*")

    def expect_output(self, machine, text):
        def is_printed():
            journal = machine.journal()
            self.assertNotIn("Traceback", journal)
            return text in journal
        wait_until(is_printed, f"{machine.address} to print {text}")

    def expect_service(self):
        for machine in self.machines:
            machine.wait_for("curl -f -m 10 http://127.0.0.1:8000/", "1 old\n")

    def outlast_timeouts(self, machine):
        self.expect_output(machine, "WORKER TIMEOUT")
        self.expect_output(machine, "the program's queries wait")

    def expect_progress_without_advice(self):
        for machine, command in itertools.product(self.machines, REPORTS):
            self.expect(lambda each: each.attempt(command.format(each.address) + " 2>&1").stdout, machine, r"copying, \d+ of \d+ MB",
                        without=r"refused|another node|dqlite-ctl \w")

    def test_each_order(self):
        """The empty machines differ only in their address, and the next test starts the server first."""
        orders = [(self.second, self.server, self.third), (self.third, self.second, self.server)]
        for number, order in enumerate(itertools.permutations(self.machines) if IS_LONG else orders):
            signal.alarm(self.LONGEST_S)
            if number > 0:
                self.wipe(*self.machines)
                self.server.run(CREATE)
            for machine in order[:-1]:
                self.start(machine)
                self.expect_output(machine, "waiting for")
            self.start(order[-1])
            self.expect_service()

    def test_late_machine_with_a_slow_copy(self):
        self.start(self.server, self.second)
        self.outlast_timeouts(self.second)
        self.assertRegex(self.second.journal(), f"queries wait.*{self.third.address}")

        self.slow_down(self.third)
        self.start(self.third)
        self.outlast_timeouts(self.third)
        self.expect_progress_without_advice()
        self.shape(self.third, "delete")
        self.expect_service()

    @pytest.mark.release
    def test_replaced_machine_with_a_slow_copy(self):
        self.start(*self.machines)
        self.expect_service()
        self.wipe(self.third)

        self.slow_down(self.third)
        self.start(self.third)
        self.outlast_timeouts(self.third)
        self.expect_progress_without_advice()
        self.shape(self.third, "delete")
        self.expect_service()
