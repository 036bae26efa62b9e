"""Helpers for tests in which several processes use one node."""

import os
import sqlite3
import threading
import time

import child
from nodes import TIMEOUT_S  # noqa: F401
from processes import ScratchTest, wait_until

URI = "file:n1/app.db?vfs=dqlite&timeout=60000"
LEADERSHIP_LOST, NOT_COMMITTED, SNAPSHOT_LOST = 10 | 41 << 8, 10 | 42 << 8, 10 | 44 << 8

# The functions below run in the process of a node, which has its own copy of these variables.
acknowledged, errors, is_writing = [], [], True


def write_rows(uri, pause_s):
    own = child.connect(uri, timeout=60)
    while is_writing:
        row = f"{os.getpid()}-{len(acknowledged) + len(errors)}"
        try:
            own.execute("INSERT INTO t VALUES(?)", (row,))
            acknowledged.append(row)
            if not own.execute("SELECT 1 FROM t WHERE x = ?", (row,)).fetchall():
                errors.append((0, row + " is not seen"))
        except sqlite3.Error as error:
            errors.append((error.sqlite_errorcode, child.last_error(own)))
        time.sleep(pause_s)


def begin_writing(uri, pause_s=0.002):
    child.kept.writer = threading.Thread(target=write_rows, args=(uri, pause_s))
    child.kept.writer.start()


def acknowledged_count():
    return len(acknowledged)


def end_writing():
    global is_writing
    is_writing = False
    child.kept.writer.join()
    return acknowledged, errors


def read_entries(folder, read):
    """Reads each entry of a folder in /proc, except those that have disappeared since the listing."""
    values = []
    for entry in os.listdir(folder):
        try:
            values.append(read(f"{folder}/{entry}"))
        except (FileNotFoundError, ProcessLookupError):
            pass
    return values


def thread_names():
    return read_entries("/proc/self/task", lambda task: open(f"{task}/comm").read())


def open_paths(pid="self"):
    return read_entries(f"/proc/{pid}/fd", os.readlink)


class SharingTest(ScratchTest):
    def setUp(self):
        super().setUp()
        (self.directory / "n1").mkdir()
        self.node_directory = self.directory / "n1" / "dqlite-node"

    def enter(self, uri=URI, **how):
        return self.idle(**how).enter(uri)

    def found(self, uri=URI, **how):
        """Returns the host of a new node with the table t."""
        host = self.enter(uri, **how)
        host.sql("CREATE TABLE t(x)")
        return host

    def host_among(self, *programs):
        return wait_until(lambda: next((each for each in programs if each.status("process") == "host"), None), "a host")
