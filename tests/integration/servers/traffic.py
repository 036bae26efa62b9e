"""Clients that send requests, and what they were told as the histories that tests/process/support/history.py replays."""

import collections
import contextlib
import dataclasses
import http.client
import itertools
import json
import pathlib
import random
import threading
import time
import types

from history import COUNT, INSERT, LEADERSHIP_LOST, NOT_COMMITTED, End, Intent, Read

CLIENTS = 9
PAUSE_S = 0.01
KINDS = {"insert": INSERT, "deferred": COUNT, "immediate": COUNT}
# A row of the journal keeps what its transaction had read, since a killed worker cannot tell.
SCHEMA = """
BEGIN IMMEDIATE;
CREATE TABLE IF NOT EXISTS journal(position INTEGER PRIMARY KEY, id, kind, a, b, amount, read_position, read_counter, body);
CREATE TABLE IF NOT EXISTS counter AS SELECT 0 AS value;
INSERT OR IGNORE INTO journal(position, id, kind) VALUES(1, 0, 0);
COMMIT;
"""
# The other tables that the replay checks.
UNUSED_TABLES = """
ATTACH ':memory:' AS second;
CREATE TABLE second.journal(position, id); CREATE TABLE second.account(key, balance); CREATE TABLE second.part(id, part);
"""


@dataclasses.dataclass
class Request:
    name: str
    id: int
    begin: float
    end: float
    machine: str  # the name of its directory
    code: int | None = None  # of SQLite; None: the application did not answer
    pid: int = 0
    values: list | None = None
    sql: str = ""  # the statement that failed
    message: str | None = None


def send(port, name, number=0):
    begin, machine, body = time.monotonic(), "", b""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=200)) as connection:
        try:
            connection.request("POST", f"/{name}/{number}")
            response = connection.getresponse()
            machine = pathlib.Path(response.getheader("Upstream", "")).parent.name
            body = response.read()
            answer = json.loads(body)
        except (OSError, ValueError, http.client.HTTPException):
            answer = {"message": " ".join(body.decode().split())[:50]}
    return Request(name, number, begin, time.monotonic(), machine, **answer)


class Traffic:
    def __init__(self, port):
        self.requests = []
        self.written = collections.defaultdict(float)  # by machine: when its last acknowledged write began
        self._ids = itertools.count(1)
        self._is_over = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(port,), daemon=True) for _ in range(CLIENTS)]
        for thread in self._threads:
            thread.start()

    def _run(self, port):
        while not self._is_over.wait(PAUSE_S):
            request = send(port, random.choice(["read", "read", *KINDS]), next(self._ids))
            self.requests.append(request)
            if request.code == 0 and request.name in KINDS:
                self.written[request.machine] = request.begin

    def end(self):
        self._is_over.set()
        for thread in self._threads:
            thread.join()

    def histories(self, database):
        """Returns what a Judge needs. Every error but LEADERSHIP_LOST promises that nothing was written."""
        was_read = {row[0]: row[1:] for row in database.execute("SELECT id, read_position, read_counter FROM journal")}
        found = types.SimpleNamespace(intents={0: Intent(0, INSERT, *[None] * 7)}, ends={}, unread=[], linearizable=[], warned_at={},
                                      reads_of=collections.defaultdict(list), ends_of=collections.defaultdict(list))
        for request in self.requests:
            if request.name not in KINDS:
                if request.code == 0:
                    found.reads_of[request.pid].append(Read(request.begin, request.end, *request.values[1:], total=0))
                continue
            kind = KINDS[request.name]
            position, counter = was_read.get(request.id, (None, None))
            found.intents[request.id] = Intent(request.id, kind, request.begin, position, None, None, None, counter, None)
            if request.code is not None:
                code = request.code if request.code in (0, LEADERSHIP_LOST) else NOT_COMMITTED
                found.ends[request.id] = End(request.id, kind, request.begin, request.end, code, request.values[-1] if code == 0 else 0)
                found.ends_of[request.pid].append(found.ends[request.id])
        return found
