"""Temporal under --single --files: the library cannot reach its SQLite, so its database is stored page by page, and only its responses wait."""

import json
import unittest
import urllib.parse

from failover import DEBIAN, Failed
from recipes import SETUP, launcher, program_of, recipe
from with_files import content_of
from with_pages import NODE_DIRECTORY, PagesTest

COMMAND = launcher(SETUP["Temporal"], program_of(*recipe("Temporal")), NODE_DIRECTORY)
WAL_OPTION = " --sqlite-pragma journal_mode=WAL"
PREFIX = DEBIAN.with_name("temporal")
NAMESPACE = "/api/v1/namespaces/default"
INBOX = "Inbox"  # the workflow that gets all signals


@unittest.skipUnless((PREFIX / "complete").exists(), "Temporal is not installed, because micromamba is missing")
class TemporalWithFiles(PagesTest):
    DATABASE = "temporal.db"
    SETTINGS = f"export PATH={PREFIX}/bin:$PATH TEMPORAL_VERSION_CHECK_DISABLED=1\n"

    def call(self, machine, path, **body):
        return json.loads(machine.request("POST" if body else "GET", NAMESPACE + path, json.dumps(body) if body else None, port=self.port)[0])

    def is_serving(self, machine):
        return self.call(machine, f"/workflows/{INBOX}")

    def start_workflow(self, machine, name):
        self.call(machine, f"/workflows/{name}", workflowType={"name": "Order"}, taskQueue={"name": "orders"}, input=[content_of(name)])

    def start_by_grpc(self, machine, name):
        machine.run(f"{self.SETTINGS}temporal workflow start --address {machine.host}:7233 --task-queue orders --type Order --workflow-id {name}")

    def signal(self, machine, name):
        self.call(machine, f"/workflows/{INBOX}/signal/{name}", identity="test")

    def events(self, machine, workflow):
        events, token = [], ""
        while token is not None:
            page = self.call(machine, f"/workflows/{workflow}/history?nextPageToken={urllib.parse.quote(token, safe='')}")
            events += page["history"]["events"]
            token = page.get("nextPageToken")
        return events

    def started_with(self, machine, workflow):
        """Returns the attributes of the workflow's first event."""
        try:
            return self.events(machine, workflow)[0]["workflowExecutionStartedEventAttributes"]
        except Failed as error:
            self.fail(f"{machine.host} does not return the workflow {workflow}: {error}")

    def check_writes(self, machine):
        for name in self.acknowledged["start_workflow"]:
            self.assertTrue(self.started_with(machine, name)["input"] == [content_of(name)], name)
        for name in self.acknowledged["start_by_grpc"]:
            self.assertEqual(name, self.started_with(machine, name)["workflowId"])
        signals = {event.get("workflowExecutionSignaledEventAttributes", {}).get("signalName") for event in self.events(machine, INBOX)}
        self.assertLessEqual(set(self.acknowledged["signal"]), signals)

    def prepare(self, machine):
        self.wait_for(lambda: self.call(machine, ""), "the plain server")
        self.start_workflow(machine, INBOX)

    def check_command(self, command):
        plain_command = command.partition(" -- ")[2].replace("--port 7234", "--port 7233")
        self.check_failovers(command, plain_command, self.start_workflow, self.start_by_grpc, self.signal)

    def test_workflows_survive_killed_machines_and_a_switchover_with_a_wal(self):
        self.assertIn(WAL_OPTION, COMMAND)
        self.check_command(COMMAND)

    def test_workflows_survive_killed_machines_and_a_switchover_with_a_rollback_journal(self):
        self.check_command(COMMAND.replace(WAL_OPTION, ""))
