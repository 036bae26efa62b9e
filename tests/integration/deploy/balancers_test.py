"""HAProxy and nginx with the files of examples/deploy, in front of three web servers."""

import collections
import contextlib
import http.server
import itertools
import re
import subprocess
import threading
import time

from cluster import EXTENSION, free_port
from processes import IS_LONG
from machines import EXAMPLES, MACHINES, STATUS, UNPACKED, WEB, MachinesTest, post
from web import fetch

LONGEST_GAP_S = 3
Request = collections.namedtuple("Request", "note begin end status")  # a GET has no note


class Clients:
    """Three clients that post notes, each with another text, and one that reads. They never retry."""

    def __init__(self, address):
        self.requests = []
        self._numbers = itertools.count()
        self._is_over = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(address, writes), daemon=True) for writes in (True, True, True, False)]
        for thread in self._threads:
            thread.start()

    def _run(self, address, writes):
        while not self._is_over.wait(0.01):
            note, begin = f"note-{next(self._numbers)}" if writes else None, time.monotonic()
            status = post(address, note) if writes else fetch(address, "/")[0]
            self.requests.append(Request(note, begin, time.monotonic(), status))

    def are_served_since(self, moment):
        """Returns whether the last 30 requests have succeeded, reads and writes, and all began after `moment`."""
        last = self.requests[-30:]
        return len(last) == 30 and {request.status for request in last} == {200, 201} and all(request.begin > moment for request in last)

    def longest_gap_s(self, status, moment):
        ends = sorted(request.end for request in self.requests if request.status == status and request.end > moment)
        return max(later - earlier for earlier, later in itertools.pairwise([moment, *ends]))

    def end(self):
        self._is_over.set()
        for thread in self._threads:
            thread.join()


class FakeApplication(http.server.BaseHTTPRequestHandler):
    """Answers for an application and its node. The first time that a note arrives anywhere, "refuse" gets 503, and "die"
    gets no answer."""

    def do_GET(self):
        self.answer(503 if self.path == "/leader" and self.server.machine != 2 else 200)

    def do_POST(self):
        note = self.rfile.read(int(self.headers["Content-Length"])).decode()
        arrivals = self.server.arrivals[note]
        arrivals.append(self.server.machine)
        if len(arrivals) > 1 or not note.startswith(("refuse", "die")):
            self.answer(201)
        elif note.startswith("refuse"):
            self.answer(503)

    def answer(self, status):
        with contextlib.suppress(ConnectionError):  # a health check does not wait for the end
            self.send_response(status)
            self.send_header("Content-Length", "0")
            self.end_headers()

    def log_message(self, *_):
        pass


class Balanced:
    """The tests of both balancers. `start_balancer` returns the address."""

    def start_fake_applications(self):
        self.arrivals = collections.defaultdict(list)  # by note: the machines that it has reached
        self.numbers = itertools.count()
        for machine, port in itertools.product(MACHINES, (WEB, STATUS)):
            server = http.server.ThreadingHTTPServer(("127.0.0.1", self.ports[machine, port]), FakeApplication)
            server.machine, server.arrivals = machine, self.arrivals
            server.handle_error = lambda *_: None  # a health check ends with a reset
            threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
            self.addCleanup(server.server_close)
            self.addCleanup(server.shutdown)

    def send(self, balancer, word):
        """Posts a new note. Returns the status, and the machines that the note has reached."""
        note = f"{word}-{next(self.numbers)}"
        return post(balancer, note), self.arrivals[note]

    def test_a_refused_write_goes_to_another_machine_and_one_without_an_answer_does_not(self):
        self.start_fake_applications()
        balancer = self.start_balancer()

        def is_passed_on():
            status, machines = self.send(balancer, "refuse")
            return status == 201 and len(set(machines)) == 2
        self.wait_for(is_passed_on, "a refused write to succeed on another machine")
        self.assertEqual(1, len(self.wait_for(lambda: self.send(balancer, "die")[1], "a write to arrive")))

    def test_the_leader_is_killed_and_no_write_is_lost_or_doubled(self):
        self.start_units()
        balancer = self.start_balancer()
        clients = Clients(balancer)
        self.addCleanup(clients.end)
        self.wait_for(lambda: clients.are_served_since(0), "requests to succeed")
        self.kill(self.leader())
        killed = time.monotonic()
        self.wait_for(lambda: clients.are_served_since(killed), "requests to succeed again")
        clients.end()
        self.wait_for(lambda: post(balancer, "last") == 201, "the last write")
        writes = {request.note: request.status for request in clients.requests if request.note}
        for machine in self.servers:
            notes = collections.Counter(note for note in self.notes_up_to(machine, "last") if note != "last")
            self.assertEqual([], [note for note, count in notes.items() if count > 1], "doubled")
            self.assertEqual([], [note for note, status in writes.items() if status == 201 and note not in notes], "lost")
            self.assertEqual([], [note for note in notes if writes[note] == 503], "said to be without effect")
        if IS_LONG:
            gaps = [clients.longest_gap_s(status, killed) for status in (200, 201)]
            statuses = dict(collections.Counter(request.status for request in clients.requests if request.end > killed))
            print(f"no read for {gaps[0]:.2f} s, no write for {gaps[1]:.2f} s; answers since the kill: {statuses}", end=" ")
            self.assertLess(max(gaps), LONGEST_GAP_S)


class HaproxyTest(Balanced, MachinesTest):
    def start_balancer(self):
        address = f"127.0.0.1:{free_port()}"
        text = (EXAMPLES / "haproxy.cfg").read_text().replace("bind :80", f"bind {address}")
        text = re.sub(r"(10\.0\.0\.(\d):\d+ port) (\d+)", lambda found: f"{found[1]} {self.ports[int(found[2]), int(found[3])]}", text)
        (self.directory / "haproxy.cfg").write_text(self.on_loopback(text))
        self.launch("haproxy", [UNPACKED / "sbin/haproxy", "-db", "-f", self.directory / "haproxy.cfg"])
        return address

    def test_a_large_transaction_fails_no_request(self):
        self.start_units()
        clients = Clients(self.start_balancer())
        self.addCleanup(clients.end)
        self.wait_for(lambda: clients.are_served_since(0), "requests to succeed")

        began = time.monotonic()
        database = self.directory / str(self.leader()) / "var/lib/app/prices.db"
        subprocess.run(["sqlite3", ":memory:", f".load {EXTENSION}", f".open file:{database}?vfs=dqlite&may_host=0&timeout=60s", ".timeout 60000",
                        "CREATE TABLE price AS SELECT randomblob(100000) FROM generate_series(1, 2000)"], check=True)
        ended = time.monotonic()
        self.wait_for(lambda: clients.are_served_since(ended), "requests after the transaction")
        self.assertEqual({200, 201}, {request.status for request in clients.requests if request.begin > began})

    def test_writes_go_to_the_leader(self):
        self.start_fake_applications()
        balancer = self.start_balancer()
        self.wait_for(lambda: all(self.send(balancer, "note") == (201, [2]) for _ in range(6)), "six writes in a row to reach the leader")


class NginxTest(Balanced, MachinesTest):
    def start_balancer(self):
        address = f"127.0.0.1:{free_port()}"
        site = self.on_loopback((EXAMPLES / "nginx.conf").read_text().replace("listen 80;", f"listen {address};"))
        folders = " ".join(f"{kind}_temp_path temporary;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (self.directory / "nginx.conf").write_text(
            f"daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}} http {{ access_log off; {folders}\n{site} }}")
        self.launch("nginx", [UNPACKED / "sbin/nginx", "-p", self.directory, "-c", "nginx.conf", "-e", "stderr"])
        return address
