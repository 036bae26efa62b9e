"""dqlite-run --single notices a program that does not serve, and with --health-check replaces it."""

import html
import json
import os
import pathlib
import re
import signal

from launching import RUN
from nodes import NODES
from replicated_files import write
from site_machines import SiteTest
from supervising import stop_process, until
from web import fetch

FAILING = 'dqlite_program_failing{name="default"}'


class HealthCheckTest(SiteTest):
    def checked(self, target="http://localhost:{port}/health", timeout="3s", start_period="1h"):
        return ["--health-check", target.replace("{port}", str(self.program_port)), "--health-timeout", timeout, "--health-start-period", start_period]

    def test_a_program_that_accepts_and_never_answers_moves(self):
        active, waiter, _ = self.launch_sites(*self.checked(), "--stop-timeout", "1s")
        self.wait_for_service(waiter, "serving")
        self.set_mode("silent", active)

        successor = self.run_number(2).launcher
        self.assertNotEqual(active, successor)
        self.assertEqual(successor, self.get(active))
        self.assertRegex(self.errors(active), r"(?s)does not serve: its health check fails \(no answer\).*moves to another machine")

        self.expect_status(waiter, "the program serves again; recent runs that failed their health check: 1")
        self.wait_for_waiters(waiter, 2)

    def test_a_stopped_program_fails_the_check_of_its_port_and_is_restarted_in_place(self):
        self.launch_site("n1", *self.checked("{port}"), alone=True, host="127.0.0.1")
        self.wait_for_service("n1", "serving")
        stop_process(self.run_number(1).pid)

        self.run_number(2)
        self.assertEqual("n1", self.get("n1"))
        self.assertIn("is restarted here", self.errors())
        self.assertNotIn("killed", self.errors())

    def test_a_program_that_never_listens_moves_after_its_start_period(self):
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        self.set_mode("closed", "n1")
        self.launch_sites(*self.checked("{port}", start_period="2s"))

        self.assertNotEqual("n1", self.get("n1"))
        self.assertEqual("n1", self.run_number(1).launcher)
        self.assertIn(f"has not passed since its start (port {self.program_port}: Connection refused)", self.errors())

    def test_a_slow_start_and_slow_answers_move_nothing_and_a_switchover_waits_for_the_check(self):
        active, waiter, other = self.launch_sites(*self.checked("http://wiki.example:{port}", timeout="8s"))
        self.wait_for_service(other, "serving")
        self.set_mode("closed", waiter)
        done = self.execute(RUN.with_name("dqlite-ctl"), "switchover", self.addresses[waiter], "--database", f"{other}/app.db", "--timeout", "12s")
        self.assertEqual(1, done.returncode)
        self.assertRegex(done.stderr, "timed out: the program on .* does not pass its health check yet")
        self.assertEqual("starting", self.lock(other)["service"])

        self.set_mode("slow", waiter)
        self.wait_for_service(other, "serving")
        self.assertEqual([waiter] * 5, [self.get(other) for _ in range(5)])
        self.assertEqual(2, len(self.runs()))

        self.assertEqual(0, self.ctl(other, "switchover", self.addresses[active]).returncode)
        self.assertEqual("serving", self.lock(other)["service"])

    def test_a_program_that_fails_everywhere_gets_more_time_in_each_run(self):
        self.set_mode("500")
        self.launch_sites(*self.checked(timeout="1s", start_period="0"))
        self.expect_status("n1", "after 8 s without a success, because the previous 3 runs have failed too")
        done = self.ctl("n2", "status")
        self.assertEqual(1, done.returncode)
        self.assertEqual(1, done.stdout.count("does not serve: its health check has not passed"), done.stdout)
        self.assertIn("GET /health: status 500", "".join(map(self.errors, NODES)))

        self.set_mode("well")
        until(lambda: self.ctl("n1", "status").returncode == 0 and self.lock("n1")["service"] == "serving", "the recovery")

    def test_mistakes_in_the_options_get_a_remedy(self):
        cases = {
            ("--health-check", "curl -f http://localhost/"): "as in --health-check 8000",
            ("--health-check", "/health"): "http://localhost:8000/health",
            ("--health-check", "https://localhost:8443/"): "give an http:// URL, or only the port",
            ("--health-check", "8080", "--forward", "8080:8000"): "give the program's port, 8000",
            ("--health-check", "http://localhost:9001/ready", "--listen", "127.0.0.1"): "the node's port",
            ("--health-check", "8000", "--health-timeout", "30"): "with a unit",
            ("--health-start-period", "5m"): "requires --health-check",
            ("--forward", "8000", "--forward-as-remote"): "as in --forward 8080:8000",
            ("--forward", "8080:8000", "--forward-as-remote=never"): "expected on or off",
            ("--forward", "8080:8000", "--forward-as-remote=off", "--forward-as-remote"): "given twice",
        }
        for options, remedy in cases.items():
            done = self.execute(RUN, "--single", "--database", "n1/app.db", *options, "--", "true")
            self.assertEqual(2, done.returncode, options)
            self.assertIn(remedy, done.stderr)
        self.assertIn("--health-check requires --single", self.execute(RUN, "--health-check", "80", "--database", "n1/app.db", "--", "true").stderr)

    def test_no_refusal_repeats_the_secret_of_a_url(self):
        for options in (["--health-check", "http://admin:hush@localhost:8000/"], ["--health-check", "https://localhost/up?key=hush"],
                        ["--health-check", "8000/up?key=hush"], ["--health-check=http://localhost?hush"],
                        ["--health-check", "8000/a?key=hush", "--health-check", "8000/b?key=hush"],
                        ["--files", "off", "--archive", "s3://bucket/app?secret=hush"]):
            done = self.execute(RUN, "--single", "--database", "n1/app.db", *options, "--", "true")
            self.assertEqual((2, False), (done.returncode, "hush" in done.stderr), done.stderr)

        for url in ("postgres://admin:hush@db/app", "file:app.db?key=hush"):
            done = self.execute(RUN, "--database", url, "--", "true")
            self.assertEqual((2, False), (done.returncode, "hush" in done.stderr), done.stderr)


class ClosedPortsTest(SiteTest):
    def test_without_a_health_check_status_fails_and_nothing_moves(self):
        active, waiter, other = self.launch_sites()
        self.wait_for_service(other, "serving")
        self.assertEqual(0, self.metrics(other)[FAILING])
        self.set_mode("closed", waiter)

        done = self.ctl(other, "switchover", self.addresses[waiter])
        self.assertEqual(0, done.returncode)
        self.assertIn(f"warning: the program on {self.addresses[waiter]} has not opened a port of --forward yet", done.stderr)

        until(lambda: all(self.metrics(name)[FAILING] == 1 for name in NODES), "the metric")
        self.assertEqual(1, self.ctl(active, "status").returncode)
        # The leader counts from the end of the former run, so its general text comes before the holder's.
        self.expect_status(active, "does not serve: no port of --forward has been open for 45 s")

        self.set_mode("well", waiter)
        until(lambda: self.ctl(active, "status").returncode == 0, "the recovery")
        self.assertEqual(2, len(self.runs()))


class FailoverAnswerTest(SiteTest):
    def expect_answer(self, answer, *names):
        """The command, the page, the table and the metric must agree on each of these machines."""
        def agrees(name):
            lines = re.findall("^failover: (.*)", self.ctl(name, "status").stdout, re.M)
            if len(lines) != 1 or not re.fullmatch(answer, lines[0]):
                return False
            page = html.unescape(re.sub("<.*?>", "", fetch(self.addresses[name], "/")[1]))
            return (f"Failover: {lines[0]}\n" in page and json.loads(self.ctl(name, "status", "--json").stdout)["failover"] == lines[0] and
                    json.loads(fetch(self.addresses[name], "/status")[1])["status"]["failover"] == lines[0] and
                    self.metrics(name)["dqlite_failover_ready"] == (answer == "yes"))
        for name in names:
            until(lambda: agrees(name), f"{name} to answer '{answer}'")

    def test_each_cause_is_named_for_the_files_the_program_and_the_database(self):
        for name in NODES:
            self.sidecar(name)
        until(lambda: all(self.metrics(name).get("dqlite_failover_ready") == 1 for name in NODES), "three voters")

        active, waiter, other = self.launch_sites("--files", "{name}", "--may-host", "0")
        self.expect_answer("yes", *NODES)

        write(self.directory / "outside/photo", "not replicated")
        (self.directory / active / "photos").symlink_to(self.directory / "outside")
        self.expect_answer("no: .* has the latest changes of .*/photos, so no other machine may run the program", *NODES)
        (self.directory / active / "photos").unlink()
        self.expect_answer("yes", waiter)

        self.stop_machines(waiter, other)
        self.expect_answer("no: no launcher on another machine waits for the lock 'default'", *NODES)
        self.assertEqual(0, self.ctl(active, "status").returncode)

    def test_status_does_not_wait_until_the_members_have_noticed_a_dead_machine(self):
        active, waiter, other = self.launch_sites()
        self.expect_answer("yes", waiter)
        self.kill_machine(other)
        self.assertNotIn("failover: yes", self.ctl(active, "status").stdout)

    def test_there_is_none_while_the_disk_of_a_waiting_machine_is_full(self):
        if self.execute("unshare", "--mount", "true").returncode != 0:
            self.skipTest("cannot create a mount namespace")
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        for name in "n1", "n2":
            self.launch_site(name)
        small_disk = ["unshare", "--mount", "sh", "-ec", 'mount -t tmpfs -o size=64m none n3; exec "$@"', "sh"]
        filler = pathlib.Path(f"/proc/{self.launch_site('n3', prefix=small_disk).pid}/cwd/n3/filler")
        self.expect_answer("yes", "n1")

        self.assertRaises(OSError, filler.write_bytes, bytes(64 << 20))
        self.expect_answer(f"no: the database would have no majority, because {self.addresses['n3']} is not ready, or its disk is full", "n1", "n2")
        filler.unlink()
        self.expect_answer("yes", "n1")

    def test_there_is_none_while_a_voter_is_silent(self):
        active, waiter, other = self.launch_sites()
        os.kill(self.node_process(other), signal.SIGSTOP)
        self.expect_answer(f"no: the database would have no majority, because {self.addresses[other]} is not responding", active, waiter)
        os.kill(self.node_process(other), signal.SIGCONT)
        self.expect_answer("yes", active)
