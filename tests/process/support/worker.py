"""A node that writes continuously. The tests of real processes start several, and kill them.

Two threads write rows with unique ids. Each row is a transaction over two databases. The process reports each event
as a line on a pipe:

    try ID    a transaction with this id has begun, and may take effect from now on
    ok ID     COMMIT returned without an error
    no ID     the transaction certainly had no effect; the id will be tried again
    paused -  both threads have paused for a report

If the outcome is unknown, the thread finds it out in the documented way before it continues: it runs BEGIN
IMMEDIATE, checks for the id, writes it if it is missing, and commits.
"""

import contextlib
import hashlib
import itertools
import os
import sqlite3
import subprocess
import threading
import time

import child
from calls import python_command
from cluster import EXTENSION
from nodes import Node

LEADERSHIP_LOST = 10 | 41 << 8
# SQLITE_BUSY, SQLITE_BUSY_SNAPSHOT, NO_QUORUM, NOT_LEADER, NOT_COMMITTED and SNAPSHOT_LOST. Releases differ in their messages.
RETRIED = (5, 517, 10245, 10248, 10762, 11274)


# In the process of the node

def record(event, row):
    os.write(child.kept.events, f"{event} {row}\n".encode())


def open_both(uri):
    connection = child.connect(uri)
    connection.execute("ATTACH ? AS second", (uri.replace("app.db", "second.db"),))
    return connection


def write(connection, row, is_unknown):
    """Tries until the row is committed, or its outcome is unknown. Returns the row in the latter case."""
    record("try", row)
    while child.kept.running.is_set():
        try:
            connection.execute("BEGIN IMMEDIATE")
            # The check is made only after an unknown outcome: otherwise a row that was wrongly reported as missing
            # must appear twice.
            if not is_unknown or not connection.execute("SELECT 1 FROM t WHERE row = ?", (row,)).fetchone():
                connection.execute("INSERT INTO main.t VALUES(?, randomblob(100))", (row,))
                connection.execute("INSERT INTO second.t VALUES(?)", (row,))
            connection.execute("COMMIT")
            record("ok", row)
            return None
        except sqlite3.OperationalError as error:
            child.roll_back(connection)
            if error.sqlite_errorcode == LEADERSHIP_LOST:
                return row
            if error.sqlite_errorcode not in RETRIED:
                child.kept.faults.add(f"{error} ({error.sqlite_errorcode})")
            time.sleep(0.02)  # nobody leads, or the leader takes no writes from here
    if is_unknown:
        return row
    record("no", row)
    return None


def write_rows(uri, prefix, idle, pause_s):
    connection = open_both(uri)
    numbers, unknown = itertools.count(), None
    while True:
        if not child.kept.running.is_set():
            idle.set()
            child.kept.running.wait()
        idle.clear()
        row = unknown or f"{prefix}-{next(numbers)}"
        unknown = write(connection, row, is_unknown=row == unknown)
        if pause_s:
            time.sleep(pause_s)


def start_writers(uri, prefix, events, pause_s):
    child.db = open_both(uri)
    child.kept.faults = set()
    child.kept.events, child.kept.running, child.kept.idle = events, threading.Event(), [threading.Event(), threading.Event()]
    for number, idle in enumerate(child.kept.idle):
        threading.Thread(target=write_rows, args=(uri, f"{prefix}-{number}", idle, pause_s), daemon=True).start()


def pause_and_report():
    child.kept.running.clear()
    for idle in child.kept.idle:
        idle.wait()
    record("paused", "-")

    connection = child.db
    digest = hashlib.sha256()
    rows = []
    connection.execute("BEGIN")
    for row in connection.execute("SELECT row, hex(body) FROM main.t ORDER BY rowid"):
        rows.append(row[0])
        digest.update(repr(row).encode())
    second = [row for row, in connection.execute("SELECT row FROM second.t ORDER BY rowid")]
    connection.execute("COMMIT")
    problems = [line for name in ("main", "second")
                for line, in connection.execute(f"PRAGMA {name}.integrity_check") if line != "ok"]
    problems += child.kept.faults
    return {"rows": rows, "digest": digest.hexdigest(), "problems": problems, "same_in_both": sorted(rows) == sorted(second)}


# In the process of the test

class Worker(Node):
    """The first `answer` waits until the node is open. `tried`, `acknowledged` and `refused` are sets of ids."""

    _generations = itertools.count(1)  # process ids come again in a long test

    def __init__(self, directory, name, port, parameters="", extension=EXTENSION, pause_s=0, host="127.0.0.1", prefix=()):
        (directory / name).mkdir(exist_ok=True)
        self.name = name
        self.tried, self.acknowledged, self.refused = set(), set(), set()
        self._pauses = threading.Semaphore(0)

        read_end, write_end = os.pipe()
        super().__init__(subprocess.Popen([*prefix, *python_command(child.serve, extension=extension)], pass_fds=[write_end],
                                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))
        os.close(write_end)
        self._reader = threading.Thread(target=self._read_events, args=(read_end,), daemon=True)
        self._reader.start()

        uri = f"file:{directory}/{name}/app.db?vfs=dqlite&listen={host}:{port}{parameters}"
        self.send(start_writers, uri, f"{name}-{next(self._generations)}", write_end, pause_s)

    def go(self):
        self.run(lambda: child.kept.running.set())

    def report(self):
        """Pauses the writers until the next `go`, and describes the content of the databases."""
        report = self.run(pause_and_report)
        self._pauses.acquire()  # all earlier events are counted now
        return report

    def voters(self):
        return self.sql("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'")[0]

    def kill(self):
        super().kill()
        self._reader.join()  # all events are counted now

    def quit(self, timeout=30.0):
        """Lets the process exit, and returns its exit status."""
        self.process.stdin.close()
        code = self.process.wait(timeout)
        self._reader.join()
        return code

    @contextlib.contextmanager
    def held(self):
        """Stops the process, so that a copy of its files shows them at one moment."""
        self.stop()
        try:
            yield
        finally:
            self.resume()

    def _read_events(self, descriptor):
        ids = {"try": self.tried, "ok": self.acknowledged, "no": self.refused}
        with open(descriptor) as events:
            for line in events:
                event, row = line.split()
                if event == "paused":
                    self._pauses.release()
                else:
                    ids[event].add(row)
