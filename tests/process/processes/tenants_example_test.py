"""The application in examples/tenants, as its README runs it."""

import concurrent.futures
import http.client
import itertools
import json
import os
import shutil
import signal
import socket
import subprocess
import threading

from nodes import TIMEOUT_S
from npm_package import add_npm_package
from processes import EXTENSION, REPOSITORY, ScratchTest, free_port, wait_until

TENANTS = ("acme", "apex")


class Machine:
    def __init__(self, test, name, variables):
        self.directory = test.directory / name
        self.port = free_port()
        self._log = test.directory / f"{name}.log"
        with open(self._log, "a") as log:
            self.process = subprocess.Popen(["node", "server.mjs", "--directory", self.directory, "--port", str(self.port)],
                                            cwd=test.application, env={**os.environ, **variables}, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        test.addCleanup(self.kill)

    def output(self):
        return self._log.read_text()

    def connect(self):
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=TIMEOUT_S)

    def request(self, method, path, body=None):
        """Returns the status and the decoded body. The status is 0 if there is no response."""
        connection = self.connect()
        try:
            connection.request(method, path, body)
            response = connection.getresponse()
            return response.status, json.loads(response.read())
        except (OSError, http.client.HTTPException):
            return 0, None
        finally:
            connection.close()

    def wait_for_health(self, status=200):
        def has_status():
            assert self.process.poll() is None, self.output()
            return self.request("GET", "/health")[0] == status
        wait_until(has_status, f"the health check to answer {status}")

    def notes(self, tenant):
        notes = []
        while True:
            status, page = self.request("GET", f"/tenants/{tenant}/notes?after={notes[-1]['id'] if notes else 0}")
            assert status == 200, (status, page, self.output())
            if not page:
                return notes
            notes += page

    def count_members(self, condition):
        command = [EXTENSION.with_name("dqlite-ctl"), "sql", f"SELECT count(*) AS members FROM dqlite_cluster WHERE {condition}", "--json",
                   "--database", self.directory / "catalog.db"]
        return json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)[0]["members"]

    def kill(self):
        self.process.kill()
        self.process.wait()


class Subscriber(threading.Thread):
    """Collects the events of a tenant until the stream ends."""

    def __init__(self, machine, tenant, last_id=None):
        super().__init__(daemon=True)
        self.notes, self.ids = [], []
        connection = machine.connect()
        connection.request("GET", f"/tenants/{tenant}/events", headers={"Last-Event-ID": last_id} if last_id else {})
        self._response = connection.getresponse()
        assert (200, "text/event-stream") == (self._response.status, self._response.headers["Content-Type"])
        self.start()

    def run(self):
        with self._response:
            for line in self._response:
                field, _, value = line.partition(b": ")
                if field == b"id":
                    self.ids.append(int(value))
                if field == b"data":
                    self.notes.append(json.loads(value))

    def wait_for(self, count):
        wait_until(lambda: len(self.notes) >= count, f"{count} events")
        return self.notes


class TenantsExampleTest(ScratchTest):
    def setUp(self):
        if not shutil.which("node"):
            self.skipTest("Node.js is not installed")
        super().setUp()
        self.application = self.directory / "application"
        shutil.copytree(REPOSITORY / "examples" / "tenants", self.application, ignore=shutil.ignore_patterns("node_modules", "data"))
        add_npm_package(self.application, EXTENSION)

    def edit(self, file, old, new):
        source = (self.application / file).read_text()
        self.assertIn(old, source)
        (self.application / file).write_text(source.replace(old, new))

    def start_alone(self):
        machine = Machine(self, "n1", {})
        machine.wait_for_health()
        return machine

    def start_with_tenant(self):
        machine = self.start_alone()
        self.assertEqual((200, {"name": "acme"}), machine.request("PUT", "/tenants/acme"))
        return machine

    def start_three(self):
        """The last machine has a higher weight, so it does not stay the leader. The short timeout causes more retries."""
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        shared = {"DQLITE_JOIN": ",".join(addresses), "DQLITE_TIMEOUT": "1s"}
        machines = [Machine(self, f"n{number}", {**shared, "DQLITE_LISTEN": address, "DQLITE_WEIGHT": weight})
                    for number, (address, weight) in enumerate(zip(addresses, "001"), 1)]
        for machine in machines:
            machine.wait_for_health()
        wait_until(lambda: machines[0].count_members("role = 'voter'") == 3, "three voters")
        return machines

    def assert_stopped(self, machine):
        self.assertEqual(0, machine.process.wait(TIMEOUT_S), machine.output())
        self.assertIn("stopped\n", machine.output())

    def test_each_acknowledged_note_exists_once_and_reaches_the_subscriber_although_the_leader_is_killed(self):
        machines = self.start_three()
        threads = self.enterContext(concurrent.futures.ThreadPoolExecutor(6))

        # No migration can run twice without an error.
        for tenant in TENANTS:
            answers = threads.map(lambda machine: machine.request("PUT", f"/tenants/{tenant}"), machines)
            self.assertEqual([(200, {"name": tenant})] * 3, list(answers), [machine.output() for machine in machines])

        *written, watched = machines
        subscribers = {tenant: Subscriber(watched, tenant) for tenant in TENANTS}
        acknowledged = {tenant: [] for tenant in TENANTS}
        is_done = threading.Event()
        self.addCleanup(is_done.set)

        def write(writer, tenant, targets):
            """Repeats each request on the next machine until it is acknowledged, like a load balancer."""
            for number in itertools.takewhile(lambda _: not is_done.is_set(), itertools.count()):
                key = f"{writer}-{number}"
                for machine in itertools.islice(itertools.cycle(targets), 10):
                    status, note = machine.request("PUT", f"/tenants/{tenant}/notes/{key}", f"{tenant} {key}")
                    if status not in (0, 503, 504):
                        break
                self.assertEqual(200, status, machine.output())
                self.assertEqual((key, f"{tenant} {key}"), (note["key"], note["text"]))
                acknowledged[tenant].append(note)

        writers = [threads.submit(write, writer, tenant, targets)
                   for tenant in TENANTS for writer, targets in enumerate([written, written[::-1]])]

        def wait_for_progress():
            goals = {tenant: len(notes) + 60 for tenant, notes in acknowledged.items()}

            def has_progressed():
                for writer in filter(concurrent.futures.Future.done, writers):
                    writer.result()
                return all(len(acknowledged[tenant]) >= goal for tenant, goal in goals.items())
            wait_until(has_progressed, "more acknowledged notes")

        wait_for_progress()
        leader = wait_until(lambda: next((machine for machine in written if machine.count_members("is_self AND is_leader")), None), "a leader")
        survivor, = (machine for machine in written if machine is not leader)
        leader.kill()
        wait_for_progress()
        is_done.set()
        for writer in writers:
            writer.result()

        for tenant, subscriber in subscribers.items():
            notes = sorted(acknowledged[tenant], key=lambda note: note["id"])
            self.assertEqual(notes, subscriber.wait_for(len(notes)))
            self.assertEqual([note["id"] for note in notes], subscriber.ids)
            self.assertEqual(notes[5:], Subscriber(survivor, tenant, notes[4]["id"]).wait_for(len(notes) - 5))

            # An HTTP client that has missed the response repeats its request, on any machine.
            self.assertEqual((200, notes[0]), watched.request("PUT", f"/tenants/{tenant}/notes/{notes[0]['key']}", notes[0]["text"]))
            self.assertEqual([notes, notes], [watched.notes(tenant), survivor.notes(tenant)])

        survivor.process.send_signal(signal.SIGTERM)
        self.assert_stopped(survivor)
        watched.wait_for_health(503)

    def test_an_unknown_outcome_does_not_duplicate_a_note(self):
        self.start_with_tenant().kill()
        setup = "SELECT dqlite_fail_commit('unknown but committed')"
        self.edit("tenants.mjs", "fileOf(name))) }", f'fileOf(name))), setup: "{setup}" }}')

        machine = self.start_alone()
        self.assertEqual(200, machine.request("PUT", "/tenants/acme/notes/retried", "text")[0], machine.output())
        machine.kill()

        # If the server does not retry, it reports the unknown outcome, and the HTTP client repeats the request.
        self.edit("tenants.mjs", "idempotent: true", "idempotent: false")
        machine = self.start_alone()
        self.assertEqual(504, machine.request("PUT", "/tenants/acme/notes/repeated", "text")[0])
        wait_until(lambda: machine.request("PUT", "/tenants/acme/notes/repeated", "text")[0] == 200, "the repeated request")
        self.assertEqual(["retried", "repeated"], [note["key"] for note in machine.notes("acme")])

    def test_text_stays_text_and_bad_requests_change_nothing(self):
        machine = self.start_with_tenant()
        subscriber = Subscriber(machine, "acme")
        texts = ["", "007", "'); DROP TABLE note; --", "<script>", "a\r\n\nid: 99\ndata: {}\n\n", "\ufeffgrüße \U0001f600", "a\0b", "x" * 16384]
        for number, text in enumerate(texts):
            self.assertEqual(200, machine.request("PUT", f"/tenants/acme/notes/{number}", text.encode())[0], text)

        for status, method, path, body in [
            *((400, "PUT", f"/tenants/{name}", None) for name in ("..%2Fx", "Acme", "-a", "a.db", "a%00", "a" * 64)),
            (400, "PUT", "/tenants/acme/notes/a%20b", "text"),
            (400, "PUT", "/tenants/acme/notes/new", b"\xff"),
            (413, "PUT", "/tenants/acme/notes/new", "x" * 16385),
            (409, "PUT", "/tenants/acme/notes/1", "another text"),
            (400, "GET", "/tenants/acme/notes?after=-1", None),
            (400, "GET", "/tenants/acme/events?after=x", None),
            (404, "PUT", "/tenants/nobody/notes/new", "text"),
            (404, "GET", "/tenants/nobody/events", None),
            (404, "DELETE", "/tenants/acme", None),
        ]:
            self.assertEqual(status, machine.request(method, path, body)[0], path)

        self.assertEqual(texts, [note["text"] for note in machine.notes("acme")])
        self.assertEqual(texts, [note["text"] for note in subscriber.wait_for(len(texts))])
        self.assertEqual(["catalog.db", "tenant-acme.db"], sorted(path.name for path in machine.directory.glob("*.db")))

    def test_sigterm_finishes_a_request_and_ends_the_streams_and_the_next_version_migrates(self):
        machine = self.start_with_tenant()
        subscriber = Subscriber(machine, "acme")
        upload = self.enterContext(socket.create_connection(("127.0.0.1", machine.port), TIMEOUT_S))
        response = self.enterContext(upload.makefile("rb"))
        upload.sendall(b"PUT /tenants/acme/notes/last HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\nExpect: 100-continue\r\n\r\n")
        self.assertIn(b" 100 ", response.readline())

        machine.process.send_signal(signal.SIGTERM)
        wait_until(lambda: not subscriber.is_alive(), "the end of the stream")
        upload.sendall(b"text")
        self.assertIn(b"HTTP/1.1 200 ", response.read())
        self.assert_stopped(machine)

        with open(self.application / "migrations.mjs", "a") as migrations:
            migrations.write("TENANT_MIGRATIONS.push(\"UPDATE note SET text = text || '!'\");\n")
        for _ in range(2):
            machine = self.start_alone()
            self.assertEqual(["text!"], [note["text"] for note in machine.notes("acme")])
            machine.kill()
