"""`status`, `wait --service`, the page, /status and the metrics show the same answer about a service."""

import html
import json
import math
import re

from single import CTL
from site_machines import SiteTest
from supervising import until
from web import fetch

STATES = ("starting", "serving", "failing", "stopped")


class ServiceReportsTest(SiteTest):
    def wait(self, *words, timeout="60s", code=0):
        done = self.execute(CTL, "wait", *words, "--database", "n1/app.db", "--timeout", timeout)
        self.assertEqual(code, done.returncode, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def expect_state(self, state):
        """Returns the text of the page, and the metrics."""
        def agree():
            page = html.unescape(re.sub("<.*?>", "", fetch(self.addresses["n1"], "/")[1]))
            rows = json.loads(fetch(self.addresses["n1"], "/status")[1])["single"]
            metrics = self.metrics("n1")
            states = [each for each in STATES if metrics.get(f'dqlite_service_state{{name="default",state="{each}"}}')]
            return f"The service default is {state}" in page and [row["service"] for row in rows] == states == [state] and (page, metrics)
        page, metrics = until(agree, f"all reports to say {state}")
        self.assertEqual(state == "failing", metrics['dqlite_program_failing{name="default"}'])
        self.assertEqual(state == "failing", self.ctl("n1", "status").returncode)
        return page, metrics

    def test_a_service_that_starts_fails_and_serves(self):
        self.sidecar("n1", alone=True)
        self.assertEqual("the node is ready\n", self.wait())
        self.assertIn("the cluster knows no service", self.wait("--service", timeout="1s", code=1))

        self.set_mode("500")
        self.launch_site("n1", "--health-check", f"{self.program_port}/health", "--health-timeout", "1h", alone=True)
        self.expect_state("starting")
        self.assertIn("the service 'default' is starting", self.wait("--service", timeout="1s", code=1))
        self.stop_machines("n1")

        self.launch_site("n1", "--health-check", f"{self.program_port}/health", "--health-timeout", "6s", "--health-start-period", "0", alone=True)
        page, metrics = self.expect_state("failing")
        self.assertEqual(1, page.count("GET /health: status 500"), page)
        self.assertEqual(0, metrics["dqlite_failover_ready"])
        self.assertRegex(self.wait("--service=default", timeout="1s", code=1), "timed out .* is (failing|starting)")
        self.assertEqual("the node is ready\n", self.wait())

        self.set_mode("")
        self.assertEqual(f"the service 'default' is serving on {self.addresses['n1']}\n", self.wait("--service"))
        self.assertEqual({"ready": True, "serving": True}, json.loads(self.wait("--service", "--json")))
        self.expect_state("serving")

    def test_wait_takes_no_job_and_no_other_name_for_a_service(self):
        self.launch("n1", program=("sleep", "600"), single="--single=job", alone=True)
        self.run_number(1)
        for option in ("--service", "--service=job"):
            self.assertIn("nothing reports whether the program of the lock 'job' serves", self.wait(option, timeout="1s", code=1))
        self.assertIn("name one of these locks: job", self.wait("--service=jbo", timeout="1s", code=1))
        self.assertIn("did you mean --service=job?", self.wait("--service", "job", code=2))
        self.assertIn("invalid --service", self.wait("--service=a/b", code=2))

        self.launch_site("n1", alone=True, tag="site")
        self.assertNotIn("job", self.wait("--service"))

    def test_a_stopped_service_promises_no_failover_and_has_no_metric_that_alerts(self):
        nodes = {name: self.sidecar(name) for name in self.addresses}
        self.wait()
        active, *waiters = self.launch_sites("--may-host", "0")
        until(lambda: self.metrics("n1").get('dqlite_service_failover_ready{name="default"}') == 1, "a failover")
        self.stop_machines(*waiters)
        self.stop_machines(active)

        page, metrics = self.expect_state("stopped")
        self.assertRegex(page, "(?s)forget --single=default.*Failover: no")
        self.assertIn("the service 'default' is stopped", self.wait("--service", timeout="1s", code=1))
        self.assertTrue(math.isnan(metrics["dqlite_failover_ready"]))
        self.assertEqual((0, 0), (metrics['dqlite_service_failover_ready{name="default"}'], metrics["dqlite_warnings"]))
        self.assertEqual([], [name for name in metrics if name.startswith("dqlite_single")])

        # The stopped service must not hide that the database has no failover either.
        nodes["n2"].kill()
        nodes["n3"].kill()
        until(lambda: self.metrics("n1")["dqlite_failover_ready"] == 0, "the metric to show the lost voters")
