"""The HTTP check, the metric and dqlite-ctl agree on whether a node is ready."""

import contextlib
import json
import os
import shutil
import socket
import sqlite3
import subprocess

from controlling import CTL, ControllingTest
from launching import RUN
from sharing import TIMEOUT_S
from web import samples

ROWS = 200000  # the check of the file then takes many polls


class ReadinessTest(ControllingTest):
    PARAMETERS = ""

    def launch(self, name, *options, database="app.db", **variables):
        process = subprocess.Popen([RUN, "--database", f"{name}/{database}", "--listen", self.addresses[name], "--timeout", "60s", *options],
                                   cwd=self.directory, env={**os.environ, **variables}, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(lambda: (process.kill(), process.wait()))
        return process

    def plain(self, path):
        (self.directory / path).parent.mkdir(exist_ok=True)
        with contextlib.closing(sqlite3.connect(self.directory / path)) as db:
            db.executescript(f"""CREATE TABLE t(x UNIQUE);
                                 WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {ROWS}) INSERT INTO t SELECT i * 7919 % 1000003 FROM n""")

    def verdicts(self, name):
        def run(*words):
            return subprocess.run([CTL, *words, "--database", name], cwd=self.directory, capture_output=True, text=True)

        own, = (member for member in json.loads(run("status", "--json").stdout)["members"] if member["is_self"])
        return {"/ready": self.get(name, "/ready")[0] == 200, "metric": samples(self.get(name, "/metrics")[1])["dqlite_ready"] == 1,
                "wait": run("wait", "--timeout", "1ms").returncode == 0, "status": bool(own["is_ready"])}

    def assert_verdicts(self, name, is_ready):
        self.assertEqual(dict.fromkeys(("/ready", "metric", "wait", "status"), is_ready), self.verdicts(name))

    def first_ready_state(self, name):
        """Polls without a pause, so that a short time of wrong readiness is noticed."""
        while (answer := self.get(name, "/ready"))[0] != 200:
            pass
        return answer[1].strip()

    def assert_rows(self, name, database="app.db"):
        self.assertEqual([{"n": ROWS}], self.ctl_json("sql", "SELECT count(*) AS n FROM t", "--node", f"{self.addresses[name]}/{database}"))

    def test_a_new_node_is_ready_for_its_first_write_even_with_a_warning(self):
        self.open("n1")
        self.assert_verdicts("n1", True)

        self.enter(self.uri("n1", "file_delay=7s"))
        self.expect_warning(self.nodes["n1"], "configuration error")
        self.assert_verdicts("n1", True)

    def test_a_founder_that_returns_with_an_empty_disk_is_not_ready(self):
        self.form()
        self.nodes["n1"].kill()
        shutil.rmtree(self.directory / "n1")
        (self.directory / "n1").mkdir()
        self.open("n1")
        self.wait_for("n1", "/ready", 503, "address conflict")
        self.assert_verdicts("n1", False)

        self.roles()
        self.nodes["n2"].insist(f"SELECT dqlite_remove('{self.addresses['n1']}')")
        self.wait_for("n1", "/ready", 200)
        self.assert_verdicts("n1", True)

    def test_wait_ends_after_the_adoption_of_the_first_file(self):
        self.plain("n1/app.db")
        self.launch("n1")
        self.ctl("wait", "--database", "n1")
        self.assert_rows("n1")

    def test_a_node_is_first_ready_after_its_import(self):
        self.plain("n1/app.db")
        self.plain("n1/linked.db")
        os.link(self.directory / "n1/linked.db", self.directory / "link")  # such a file is adopted after the founding
        self.launch("n1", "--import", database="")
        self.assertEqual("leader", self.first_ready_state("n1"))
        self.assert_rows("n1", "linked.db")

    def test_a_machine_that_brings_the_first_file_to_an_empty_cluster_is_first_ready_with_it(self):
        self.launch("n1", database="")
        self.wait_for("n1", "/leader", 200)
        self.plain("n2/app.db")
        self.launch("n2", "--join", self.addresses["n1"])
        self.first_ready_state("n2")
        self.assert_rows("n2")

    def test_a_file_that_nobody_has_opened_does_not_delay_readiness(self):
        self.plain("n1/app.db")
        self.launch("n1", database="")
        self.assertEqual("new", self.first_ready_state("n1"))
        self.assert_verdicts("n1", True)

    def test_the_service_of_a_founder_without_join_starts_before_the_other_machines(self):
        for node in list(self.form()):
            node.kill()
        manager = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        manager.bind(str(self.directory / "notify"))
        manager.settimeout(TIMEOUT_S)

        self.launch("n1", NOTIFY_SOCKET=str(self.directory / "notify"))
        while b"READY=1" not in manager.recv(1000):
            pass
        self.wait_for("n1", "/ready", 503, "a majority of the voters")
