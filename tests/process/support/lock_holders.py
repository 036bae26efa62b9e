"""Threads that take locks and write under them, for lock_campaign_test.py. These functions run in the process of a node.

Each lock has a database. A *tenure* lasts from a grant to its release or loss. Each row names its tenure, and says how many rows
the holder saw right after the grant. A holder writes until it is told that its lock is lost, whatever other errors it gets.
"""

import itertools
import os
import sqlite3
import threading
import time

import child
from locking import EXCLUSIVE, NOT_COMMITTED, UNLOCK

PAUSE_S = 0.05
LEADERSHIP_LOST = 10 | 41 << 8
# The primary codes of the errors of a failover, of a partition, and of a holder that keeps others out.
EXPECTED_CODES = (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_IOERR, sqlite3.SQLITE_NOMEM, sqlite3.SQLITE_INTERRUPT)


def is_exclusive(lock):
    return lock.endswith("exclusive")


def record(event, lock, row):
    """The file outlives a killed process."""
    os.write(child.kept.events, f"{event} {lock} {row}\n".encode())


def is_loss(cause):
    return "has lost its" in cause or "locking_mode=EXCLUSIVE" in cause


def write(db, lock, tenure, seen, rows):
    for number in rows:
        row = f"{tenure}/{number}"
        try:
            db.execute("INSERT INTO journal VALUES(?, ?, ?)", [row, tenure, seen])
            record("committed", lock, row)
        except (sqlite3.Error, MemoryError) as error:
            code, cause = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_NOMEM), child.last_error(db) or ""
            if code != LEADERSHIP_LOST:
                record("refused", lock, row)
            if is_loss(cause):
                return record("fenced" if code == NOT_COMMITTED else "lost", lock, row)
            if code & 0xff not in EXPECTED_CODES:
                raise
        if child.kept.has_ended.wait(PAUSE_S):
            return None


def hold(uri, lock, tenure, rows):
    """Returns false if it has not got the lock."""
    db = child.connect(uri, timeout=1)
    try:
        if is_exclusive(lock):
            db.execute(EXCLUSIVE)
        else:
            db.execute("SELECT dqlite_lock(?, '1s')", [lock])
        seen, = db.execute("SELECT count(*) FROM journal").fetchone()
    except sqlite3.Error as error:
        db.close()
        if error.sqlite_errorcode & 0xff not in EXPECTED_CODES:
            raise
        return False

    write(db, lock, tenure, seen, rows)
    db.execute(UNLOCK)
    db.close()
    return True


def work(uri, lock, tag, rows_per_tenure):
    try:
        for number in itertools.count():
            has_held = hold(uri.replace("app.db", f"{lock}.db"), lock, f"{tag}/{number}", range(rows_per_tenure or 1 << 60))
            if child.kept.has_ended.is_set() or (has_held and not rows_per_tenure):
                return
            time.sleep(PAUSE_S)
    except Exception as error:
        record("failed", lock, repr(error).replace(" ", "_"))


def begin_holding(uri, locks, tag, rows_per_tenure):
    """Without `rows_per_tenure`, each thread has one tenure, and writes until its end."""
    child.kept.events = os.open("events", os.O_WRONLY | os.O_APPEND)
    child.kept.has_ended = threading.Event()
    child.kept.threads = [threading.Thread(target=work, args=(uri, lock, tag, rows_per_tenure)) for lock in locks]
    for thread in child.kept.threads:
        thread.start()


def end_holding():
    child.kept.has_ended.set()
    for thread in child.kept.threads:
        thread.join()
