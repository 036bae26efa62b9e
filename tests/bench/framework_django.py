"""Runs the site of framework_site/ on a subject: its migrations, its servers and its visitors."""

import collections
import concurrent.futures
import contextlib
import dataclasses
import itertools
import json
import pathlib
import random
import secrets
import socket
import sys
import time
from collections.abc import Callable
from typing import Any

from cluster_cases import MACHINES
from framework_subjects import CONDA_PROGRAMS, Subject, output_of, terminate
from process import Process, free_port, wait_until

SETTINGS = ("env", f"PYTHONPATH={pathlib.Path(__file__).resolve().with_name('framework_site')}", "DJANGO_SETTINGS_MODULE=blog.settings",
            f"SECRET_KEY={secrets.token_hex()}")
CSRF_TOKEN = secrets.token_hex(16)
WRITING_SHARE = 0.1
INDEX_SHARE = 0.3
WARM_UP_REQUESTS = 10  # of each visitor
FOUND, OK = b"302", b"200"


def python_command(subject: Subject, machine: int, database: str, *arguments: object) -> list[object]:
    return [*SETTINGS, *subject.prefix(machine, database), CONDA_PROGRAMS / "python", *arguments]


def run_task(subject: Subject, machine: int, database: str, *arguments: object) -> Any:
    """Returns the result of a function of framework_site/blog/tasks.py."""
    return json.loads(output_of(*python_command(subject, machine, database, "-m", "blog.tasks", *arguments)))


def exchange(port: int, request: str) -> tuple[bytes, bytes]:
    """Returns the status and the body, which are empty if the worker has died. http.client would take more CPU time from the servers."""
    response = b""
    with socket.socket() as connection, contextlib.suppress(ConnectionResetError):
        connection.connect(("127.0.0.1", port))
        connection.sendall(request.encode())
        response = b"".join(iter(lambda: connection.recv(1 << 16), b""))
    return response[9:12], response.partition(b"\r\n\r\n")[2]


@dataclasses.dataclass
class Visits:
    """The outcome of a load. The times are those of the successful requests."""
    read_ms: list[float] = dataclasses.field(default_factory=list)
    write_ms: list[float] = dataclasses.field(default_factory=list)
    failures: list[str] = dataclasses.field(default_factory=list)
    failed_writes: int = 0


class Site:
    """gunicorn on each machine, and one visitor who is logged in for each of its workers."""

    def __init__(self, subject: Subject, articles: int, workers: int, running: contextlib.ExitStack) -> None:
        self._articles = articles
        subject.create("site")
        populated = run_task(subject, subject.leader(), "site", "populate", articles, workers * len(MACHINES))
        self._sessions: list[str] = populated["sessions"]
        self._acknowledged: int = populated["comments"]
        self._unknown = 0  # comments whose requests failed
        self.versions: dict[str, str] = populated["versions"]

        self._ports = [free_port() for _ in MACHINES]
        servers: list[Process] = []
        running.callback(terminate, servers)
        for machine, port in enumerate(self._ports):
            gunicorn = ("-m", "gunicorn", f"--bind=127.0.0.1:{port}", f"--workers={workers}", "--preload", "--no-control-socket",
                        "--log-level=warning", "blog.wsgi")
            servers.append(Process(*python_command(subject, machine, "site", *gunicorn), log=sys.stderr))

        wait_until(lambda: all(map(self._totals, self._ports)), "gunicorn")
        warm_up = self._load(lambda count: count < WARM_UP_REQUESTS)
        if warm_up.failures:
            raise SystemExit(f"requests failed in the warm-up: {dict(collections.Counter(warm_up.failures))}")

    def visit(self, seconds: float) -> Visits:
        deadline = time.monotonic() + seconds
        return self._load(lambda count: time.monotonic() < deadline)

    def has_all_comments(self) -> bool:
        """True if each machine shows the acknowledged comments. A comment whose request failed may be present or absent."""
        allowed = [{"comments": self._acknowledged + extra, "counted": self._acknowledged + extra} for extra in range(self._unknown + 1)]
        return all(self._totals(port) in allowed for port in self._ports)

    @staticmethod
    def _totals(port: int) -> Any:
        try:
            status, body = exchange(port, "GET /totals/ HTTP/1.0\r\nHost: localhost\r\n\r\n")
        except ConnectionRefusedError:
            return None
        if status != OK:
            raise SystemExit(f"cannot count the comments: {body.decode()}")
        return json.loads(body)

    def _load(self, continues: Callable[[int], bool]) -> Visits:
        with concurrent.futures.ThreadPoolExecutor(len(self._sessions)) as pool:
            each = list(pool.map(lambda visitor: self._browse(visitor, continues), range(len(self._sessions))))

        total = Visits()
        for visits in each:
            total.read_ms += visits.read_ms
            total.write_ms += visits.write_ms
            total.failures += visits.failures
            total.failed_writes += visits.failed_writes
        self._acknowledged += len(total.write_ms)
        self._unknown += total.failed_writes
        return total

    def _browse(self, visitor: int, continues: Callable[[int], bool]) -> Visits:
        """Sends each request to the next machine in turn, as a load balancer does. A failed request is not retried."""
        visits = Visits()
        for count in itertools.takewhile(continues, itertools.count()):
            is_write = random.random() < WRITING_SHARE
            request = self._request(self._sessions[visitor], is_write)
            begin = time.monotonic()
            status, body = exchange(self._ports[(visitor + count) % len(MACHINES)], request)
            elapsed_ms = 1000 * (time.monotonic() - begin)

            if status != (FOUND if is_write else OK):
                visits.failures.append(f"{status.decode() or 'no response'} {body[:200].decode(errors='replace')}")
                visits.failed_writes += is_write
            elif is_write:
                visits.write_ms.append(elapsed_ms)
            else:
                visits.read_ms.append(elapsed_ms)
        return visits

    def _request(self, session: str, is_write: bool) -> str:
        headers = f"HTTP/1.0\r\nHost: localhost\r\nCookie: sessionid={session}; csrftoken={CSRF_TOKEN}\r\n"
        article = f"/articles/{random.randint(1, self._articles)}/"
        if is_write:
            form = f"csrfmiddlewaretoken={CSRF_TOKEN}&body={'x' * 200}"
            return f"POST {article}comments/ {headers}Content-Type: application/x-www-form-urlencoded\r\nContent-Length: {len(form)}\r\n\r\n{form}"
        if random.random() < INDEX_SHARE:
            return f"GET / {headers}\r\n"
        return f"GET {article} {headers}\r\n"
