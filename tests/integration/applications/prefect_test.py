"""Prefect under --single with --forward: scheduled flows, WebSockets, a large upload, and an upgrade that migrates the schema."""

import asyncio
import base64
import concurrent.futures
import datetime
import itertools
import json
import os
import unittest
import urllib.parse
import uuid

import websockets

from failover import DEBIAN, STOP_TIMEOUT, VARIABLES
from recipes import SETUP, launcher, program_of, recipe, variables_of
from single_instance import SingleInstanceTest

UNIT, CLIENT_SETTINGS = recipe("Prefect")
SETTINGS = variables_of(UNIT)
COMMAND = launcher(SETUP["Prefect"], program_of(UNIT), STOP_TIMEOUT)
OLD, NEW = "3.2.14", "3.6.23"
PORT = 4200
PERIOD_S = 10
UPLOAD_BYTES = 24 << 20
TEST_SETTINGS = """
export PATH={prefix}/bin:$PATH DO_NOT_TRACK=1 PREFECT_SERVER_UI_ENABLED=false PREFECT_RUNNER_POLL_FREQUENCY=2
"""
FLOW = f"""
import subprocess

from prefect import flow, runtime


@flow
def job():
    subprocess.run(["sh", "/srv/shared/job", str(runtime.flow_run.scheduled_start_time.timestamp())], check=True)


if __name__ == "__main__":
    job.serve(interval={PERIOD_S}, limit=1)
"""


def prefix(release):
    return DEBIAN.with_name(f"prefect-{release}")


def call(machine, method, path, body=None):
    return json.loads(machine.request(method, f"/api{path}", body and json.dumps(body), {"Content-Type": "application/json"}, PORT)[0])


async def relay_event(source, destination):
    """Sends events over a WebSocket to one machine, until one arrives over a WebSocket from another."""
    name = f"test.{uuid.uuid4()}"
    async with websockets.connect(f"ws://{destination.host}:{PORT}/api/events/out", subprotocols=["prefect"], open_timeout=None) as subscriber:
        await subscriber.send(json.dumps({"type": "auth", "token": None}))
        await subscriber.recv()
        await subscriber.send(json.dumps({"type": "filter", "filter": {"event": {"name": [name]}, "occurred": {"until": "2100-01-01T00:00:00Z"}}}))
        arrival = asyncio.create_task(subscriber.recv())

        # The server does not confirm a subscription, so the first event may precede it.
        async with websockets.connect(f"ws://{source.host}:{PORT}/api/events/in", open_timeout=None) as publisher:
            while not arrival.done():
                now = datetime.datetime.now(datetime.timezone.utc).isoformat()
                await publisher.send(json.dumps({"id": str(uuid.uuid4()), "event": name, "occurred": now, "resource": {"prefect.resource.id": "test"}}))
                await asyncio.wait([arrival], timeout=1)
        return name, json.loads(arrival.result())["event"]["event"]


@unittest.skipUnless((prefix(NEW) / "complete").exists(), "Prefect is not installed, because micromamba is missing")
class Prefect(SingleInstanceTest):
    DATABASE = "prefect.db"
    release = OLD  # for the next launcher

    def launch(self, machine):
        settings = SETTINGS.replace("127.0.0.1", machine.host) + TEST_SETTINGS.format(prefix=prefix(self.release))
        return machine.start(COMMAND, VARIABLES + settings)

    def is_serving(self, machine):
        return call(machine, "GET", "/health")

    def start_worker(self):
        """Serves the flow from outside, with a private /etc/hosts in which the recipe's name has the addresses of all machines."""
        name = urllib.parse.urlsplit(CLIENT_SETTINGS.split("=")[1]).hostname
        self.outside.write_file("hosts", "".join(f"{machine.host} {name}\n" for machine in self.machines))
        self.outside.write_file("job.py", FLOW)
        command = "unshare --map-root-user --mount sh -c 'mount --bind hosts /etc/hosts && RESOLV_MULTI=on exec python job.py'"
        self.outside.start(command, CLIENT_SETTINGS + TEST_SETTINGS.format(prefix=prefix(OLD)))

    def waiting_machines(self):
        active = self.active_machine()
        return [machine for machine in self.machines if machine is not active]

    def check_forwarding(self, artifact, content):
        source, destination = self.waiting_machines()
        for machine in self.machines:
            self.assertEqual(self.release, call(machine, "GET", "/admin/version"))
        self.assertEqual(*asyncio.run(asyncio.wait_for(relay_event(source, destination), self.TIMEOUT_S)))
        self.assertTrue(content == call(destination, "GET", f"/artifacts/{artifact}")["data"], "the download differs from the upload")

    def during_a_flow(self, handover):
        """Calls `handover()` while a flow is running, and waits until a later flow has finished."""
        previous = self.active_machine()
        with self.running_job():
            handover()
            self.assertIsNot(previous, self.active_machine())
        self.wait_for_jobs(2)

    def kill_and_request(self, active):
        """Kills the active machine. One request to each other machine must then succeed, because --forward holds it during the takeover."""
        survivors = self.waiting_machines()
        active.kill()
        self.wait_for(lambda: not active.is_listening(PORT), "the killed server to close its port")
        with concurrent.futures.ThreadPoolExecutor(len(survivors)) as pool:
            self.assertEqual([True, True], list(pool.map(self.is_serving, survivors)))

    def completed_runs(self):
        """Returns the scheduled times of the completed runs in the database."""
        rows = self.query("SELECT expected_start_time FROM flow_run WHERE state_type = 'COMPLETED' ORDER BY 1")
        return [datetime.datetime.fromisoformat(f"{time}Z").timestamp() for time, in rows]

    def test_each_scheduled_flow_runs_once(self):
        self.start_all()
        first = self.active_machine()
        entry, other = self.waiting_machines()
        content = base64.b64encode(os.urandom(UPLOAD_BYTES * 3 // 4)).decode()
        artifact = call(entry, "POST", "/artifacts/", {"type": "markdown", "data": content})["id"]
        self.check_forwarding(artifact, content)

        self.start_worker()
        self.wait_for_jobs(1)

        self.during_a_flow(lambda: self.kill_and_request(first))
        self.start(first)
        self.check_forwarding(artifact, content)
        self.during_a_flow(lambda: self.switch_over(first))
        self.assertIs(first, self.active_machine())

        old_schema = self.query("SELECT version_num FROM alembic_version")
        self.release = NEW
        self.during_a_flow(lambda: self.restart_in_order(first))
        self.assertNotEqual(old_schema, self.query("SELECT version_num FROM alembic_version"))
        self.check_forwarding(artifact, content)

        finished = self.check_jobs(repeated=[])
        self.assertEqual({PERIOD_S}, {round(later - earlier, 3) for earlier, later in itertools.pairwise(finished)})
        self.wait_for(lambda: self.completed_runs()[:len(finished)] == finished, "a completed run for each job")
        self.assertEqual([], self.query("SELECT expected_start_time FROM flow_run GROUP BY 1 HAVING count(*) > 1"))
        self.check_copies(other, self.DATABASE)
        for machine in self.logged_machines():
            self.assertNotIn("send telemetry", (machine.directory / "log").read_text())
