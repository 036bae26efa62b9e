"""Prometheus and promtool read the metrics of nodes, with the files of examples/deploy."""

import json
import re
import shutil
import subprocess
import urllib.parse

import yaml

from cluster import free_port
from hostile import HostileTest
from machines import EXAMPLES, MACHINES, STATUS, UNPACKED, MachinesTest
from site_machines import SiteTest
from supervising import until
from web import fetch, samples


class PromtoolTest(HostileTest):
    def check(self, *arguments, text=""):
        done = subprocess.run([UNPACKED / "bin/promtool", "check", *arguments], input=text, capture_output=True, text=True)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)

    def test_the_configuration_and_the_rules_are_valid(self):
        self.check("config", EXAMPLES / "prometheus.yml")
        self.check("rules", "--lint-fatal", EXAMPLES / "alerts.yml")

    def test_the_metrics_of_leader_and_follower_are_valid_whatever_users_have_typed(self):
        for name in self.form_with_hostile_names()[:2]:
            self.wait_for(name, "/metrics", 200, 'database="<img')
            self.check("metrics", text=self.wait_for(name, "/metrics", 200, 'failure_domain="<script>'))

    def test_every_metric_and_state_in_the_rules_exists(self):
        (self.directory / "archive").mkdir()
        leader = self.form_around_one_voter("archive=archive")[0]
        groups = yaml.safe_load((EXAMPLES / "alerts.yml").read_text())["groups"]
        expressions = " ".join(rule["expr"] for group in groups for rule in group["rules"])
        wanted = set(re.findall(r"dqlite_\w+", expressions))
        wanted |= {f'dqlite_state{{state="{state}"}}' for states in re.findall(r'state=~?"(.*?)"', expressions) for state in states.split("|")}
        wanted -= {"dqlite_single_active", "dqlite_single_waiting", "dqlite_program_failing"}  # have samples only with a lock; see single_status_test.py
        found = samples(self.wait_for(leader, "/metrics", 200, "dqlite_member_lag_bytes{"))
        self.assertEqual(set(), wanted - set(found) - {name.partition("{")[0] for name in found})


class ServiceAlertsTest(SiteTest):
    def expect_alerts(self, state, pattern, *names):
        """The metrics of this state must raise exactly these of the alerts that match the pattern, if they last for half an hour."""
        metrics = until(lambda: (found := self.metrics("n1")).get(f'dqlite_service_state{{name="default",state="{state}"}}') and found, state)
        series = [{"series": name, "values": " ".join([str(value).replace("nan", "NaN")] * 31)} for name, value in metrics.items()]
        expected = [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in names]
        query = {"expr": f'max by (alertname) (ALERTS{{alertname=~"{pattern}"}})', "eval_time": "30m", "exp_samples": expected}
        cases = {"rule_files": [str(EXAMPLES / "alerts.yml")], "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [query]}]}
        (self.directory / "cases.yml").write_text(yaml.safe_dump(cases))
        done = self.execute(UNPACKED / "bin/promtool", "test", "rules", "cases.yml")
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)

    def test_a_stopped_service_raises_no_alert_and_a_failing_one_does(self):
        for name in self.addresses:
            self.sidecar(name)
        self.ctl("n1", "wait")
        active, *waiters = self.launch_sites("--may-host", "0")
        self.stop_machines(*waiters)
        self.stop_machines(active)
        self.expect_alerts("stopped", ".+")

        self.set_mode("500")
        self.launch_site("n1", "--may-host", "0", "--health-check", f"{self.program_port}/", "--health-timeout", "6s", "--health-start-period", "0")
        self.expect_alerts("failing", ".*Failing", "DqliteSingleFailing")


class PrometheusTest(MachinesTest):
    def start_prometheus(self):
        self.prometheus = f"127.0.0.1:{free_port()}"
        (self.directory / "prometheus.yml").write_text(self.on_loopback((EXAMPLES / "prometheus.yml").read_text()))
        shutil.copy(EXAMPLES / "alerts.yml", self.directory)
        self.launch("prometheus", [UNPACKED / "bin/prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data",
                                   f"--web.listen-address={self.prometheus}"], cwd=self.directory)

    def machines_with(self, expression):
        status, text, _ = fetch(self.prometheus, "/api/v1/query?" + urllib.parse.urlencode({"query": expression}))
        instances = {each["metric"]["instance"] for each in json.loads(text)["data"]["result"]} if status == 200 else ()
        return [machine for machine in MACHINES if self.address(machine, STATUS) in instances]

    def wait_until_it_shows_the_leader(self):
        self.wait_for(lambda: self.machines_with('dqlite_state{state="leader"} == 1') == [self.leader()], "Prometheus to show the leader")

    def test_prometheus_shows_the_next_leader_and_the_node_that_is_down(self):
        self.start_prometheus()
        self.start_units()
        self.wait_for(lambda: self.machines_with("dqlite_has_leader == 1") == list(MACHINES), "Prometheus to read all nodes")
        self.wait_until_it_shows_the_leader()
        killed = self.leader()
        self.kill(killed)
        self.wait_until_it_shows_the_leader()
        self.wait_for(lambda: killed in self.machines_with('ALERTS{alertname="DqliteNodeDown"}'), "the alert")
