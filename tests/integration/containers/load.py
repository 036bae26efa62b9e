"""Clients of the example application that never retry, with a new connection for each request."""

import collections
import contextlib
import http.client
import threading
import time
import uuid

from engines import until

CLIENTS = 3
PAUSE_S = 0.2
REQUEST_TIMEOUT_S = 60
Request = collections.namedtuple("Request", "note status text ended seconds")  # a read has no note


def request(address, note=None):
    """Adds a note, or reads all. Without an answer, the status is 0 and the text names the exception."""
    begin = time.monotonic()
    with contextlib.closing(http.client.HTTPConnection(address, timeout=REQUEST_TIMEOUT_S)) as connection:
        try:
            connection.request("POST" if note else "GET", "/", note)
            answer = connection.getresponse()
            status, text = answer.status, answer.read().decode()
        except (OSError, http.client.HTTPException) as error:
            status, text = 0, type(error).__name__
    return Request(note, status, "" if status == 200 else text, time.strftime("%T"), time.monotonic() - begin)


class Load:
    """Runs during a `with` block, which begins and ends with successful requests. One client reads, and the others write."""

    def __init__(self, name, address):
        self.name, self.address = name, address
        self.requests = []
        self._is_over = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(number != 0,)) for number in range(CLIENTS)]

    def __enter__(self):
        for thread in self._threads:
            thread.daemon = True
            thread.start()
        self.wait_for_writes()
        return self

    def __exit__(self, failure, *_):
        if not failure:
            self.wait_for_writes()
        self._is_over.set()
        for thread in self._threads:
            thread.join()
        print(f"\n{self.name}: {len(self.requests)} requests, {len(self.failures())} failures, longest {max(r.seconds for r in self.requests):.1f} s")

    def _run(self, writes):
        while not self._is_over.wait(PAUSE_S):
            self.requests.append(request(self.address, uuid.uuid4().hex if writes else None))

    def wait_for_writes(self):
        wanted = len(self.notes_with(201)) + 10
        try:
            until(lambda: len(self.notes_with(201)) >= wanted, "writes to succeed")
        except AssertionError:
            self._is_over.set()
            raise

    def notes_with(self, status):
        return {each.note for each in self.requests if each.note and each.status == status}

    def failures(self):
        return [each for each in self.requests if each.status not in (200, 201)]

    def check_stored(self, notes):
        assert len(notes) == len(set(notes)), "a write is stored twice"
        assert not self.notes_with(201) - set(notes), "an acknowledged write is lost"
        assert not self.notes_with(503) & set(notes), "a refused write is stored"


def warnings_in(log):
    """A slow sync says nothing about the example, because other tests use the disk."""
    lines = [line for line in log.splitlines() if "Raft log was slow" not in line]
    return [line for line in lines if "Z warning " in line or "Z error " in line or "dqlite-run: warning" in line]
