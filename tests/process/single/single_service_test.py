"""What the cluster remembers about a service after its launchers have exited, and dqlite-ctl forget."""

import os
import re
import shlex
import signal

from launching import RUN
from nodes import NODES
from processes import wait_until
from single import CTL
from site_machines import SiteTest
from supervising import until


class ServiceTest(SiteTest):
    """The nodes run in processes of their own, so they outlast the launchers."""

    def setUp(self):
        super().setUp()
        for name in NODES:
            self.sidecar(name)
        self.wait_for_voters("n1")

    def status(self, name):
        done = self.ctl(name, "status")
        return done.returncode, done.stdout

    def start_service(self):
        active, *waiting = self.launch_sites()
        self.wait_for_service(active, "serving")
        return active, waiting

    def change_leader(self):
        until(lambda: self.ctl("n1", "transfer").returncode == 0, "a new leader")

    def expect_no_lock(self):
        for name in NODES:
            until(lambda: self.rows(name, "SELECT * FROM dqlite_single") == [], f"{name} to list no lock")
            until(lambda: self.status(name)[0] == 0, f"status to succeed on {name}")
            self.assertNotIn("failover:", self.status(name)[1])

    def forget(self):
        done = self.ctl("n2", "forget")
        self.assertEqual(0, done.returncode, done.stderr)

    def test_a_service_that_is_stopped_everywhere_is_no_failure_and_can_be_forgotten(self):
        active, waiting = self.start_service()
        self.assertEqual(1, self.ctl("n2", "forget").returncode)

        self.stop_machines(*waiting)
        self.stop_machines(active)
        for _ in ("first leader", "second leader"):
            for name in NODES:
                self.wait_for_service(name, "stopped")
                code, text = self.status(name)
                self.assertEqual(0, code, text)
                self.assertRegex(text, r"(?s)stopped.*\nfailover: no")
                self.assertIn("forget", text)
            self.change_leader()

        self.forget()
        self.expect_no_lock()
        self.change_leader()
        self.expect_no_lock()

    def test_the_command_that_status_prints_retires_one_of_several_services(self):
        for name, lock in (("n1", "default"), ("n2", "-mail")):
            self.launch_site(name, "--files", "off", single=f"--single={lock}")
            until(lambda: self.lock("n3", lock).get("service") == "serving", f"{lock} to serve")
            self.stop_machines(name)

        def status():
            return self.execute(CTL, "status", "--node-directory", self.directory / "n3").stdout

        hint = until(lambda: re.search("lock -mail: .* to retire it, run: (.*)", status()), "the hint")
        self.assertIn("'-mail'", self.output(*shlex.split(hint[1])))
        until(lambda: self.rows("n3", "SELECT name FROM dqlite_single") == [{"name": "default"}], "only the other service to remain")

    def test_a_takeover_that_fails_counts_as_a_failed_run(self):
        self.launch_site("n1", "--files", "n1")
        until(lambda: self.ctl("n1", "files", "choose", "--yes").returncode == 0, "the choice of the first files")
        self.wait_for_service("n1", "serving")
        (self.directory / "n2/dqlite-node/files/default.socket").mkdir(parents=True)
        self.launch_site("n2", "--files", "n2")
        until(lambda: "failover: yes" in self.status("n1")[1], "a successor")

        self.ctl("n1", "switchover")
        self.assertEqual("n1", self.run_number(2).launcher)
        until(lambda: re.search("failover: no.*last run", self.status("n1")[1]), "the failure to count")

    def test_a_service_stays_failing_under_a_new_leader_until_it_is_forgotten(self):
        self.start_service()
        for number in range(1, len(NODES) + 1):
            os.kill(self.run_number(number).pid, signal.SIGKILL)

        for name in NODES:
            wait_until(lambda: self.lock(name).get("service") == "failing", "the service to fail", timeout=120, longest_pause_s=2)
        for _ in range(2):
            self.change_leader()
            for name in NODES:
                code, text = self.status(name)
                self.assertEqual(1, code, text)
                self.assertIn("failover: no", text)
                self.assertIn("forget", text)

        self.forget()
        self.expect_no_lock()

    def test_a_launcher_that_cannot_begin_ends_the_stop_of_its_service(self):
        def start_missing_program():
            done = self.execute(RUN, "--single", "--files", "off", "--forward", f"{self.port}:{self.program_port}", "--database", "n1/app.db",
                                "--", "./missing")
            self.assertEqual(127, done.returncode, done.stderr)
            return self.lock("n2").get("service") in ("starting", "failing")

        until(start_missing_program, "the cluster to know the service")

        self.launch("n1", "--forward", f"{self.port}:{self.program_port}", program=["sleep", "600"])
        self.run_number(1)
        self.stop_machines("n1")
        self.wait_for_service("n2", "stopped")
        until(start_missing_program, "the stop to end")

    def test_a_job_is_forgotten_however_it_ends(self):
        for number, job in enumerate(("true", "false"), 1):
            self.launch("n1", program=[job], single=f"--single={job}").process.wait()
            self.assertEqual(number, len(self.runs()))
            self.expect_no_lock()
