"""A program that must run once: it reads its counter at the start, and then counts in memory.

    python3 counter_program.py DATABASE ACKNOWLEDGED

The table has no constraint, so a second instance would add duplicates. Each committed value is appended to the file ACKNOWLEDGED.
"""

import os
import sqlite3
import sys
import time

NOT_COMMITTED = sqlite3.SQLITE_IOERR | 42 << 8

db = sqlite3.connect(sys.argv[1], timeout=60, isolation_level=None)
acknowledged = os.open(sys.argv[2], os.O_WRONLY | os.O_APPEND | os.O_CREAT)
db.execute("CREATE TABLE IF NOT EXISTS counter(value, run)")
value = db.execute("SELECT coalesce(max(value), 0) FROM counter").fetchone()[0]

while True:
    try:
        db.execute("INSERT INTO counter VALUES(?, ?)", (value + 1, os.getpid()))
    except sqlite3.OperationalError as error:
        if error.sqlite_errorcode != NOT_COMMITTED:
            raise
    else:
        value += 1
        os.write(acknowledged, f"{value} {os.getpid()}\n".encode())
    time.sleep(0.01)  # limits the load
