"""Runs under dqlite-run --single --files in the guest of power_cut_test.py:  file_writer.py SEED NAME

It reports the rows and files that it finds on the disk /mnt/NAME. Until the power fails, it then writes a file without fsync(), commits
a row for it, and reports that acknowledgment to the host.
"""

import hashlib
import json
import os
import pathlib
import random
import sqlite3
import sys
import traceback

from writers import ELECTION_ERRORS, column

SEED, NAME = sys.argv[1:]


def report(event, value):
    os.write(1, f"!{json.dumps([NAME, event, value])}\n".encode())


def checksum(content):
    return hashlib.md5(content).hexdigest()


def write_forever():
    dice, uploads = random.Random(f"{SEED} {NAME}"), pathlib.Path(f"/mnt/{NAME}/data/uploads")
    files = {path.name: checksum(path.read_bytes()) for path in uploads.glob("*")}  # before any statement, which could wait for them
    database = sqlite3.connect(uploads.with_name("app.db"), isolation_level=None, timeout=300)
    database.execute("CREATE TABLE IF NOT EXISTS upload(name)")
    report("recovered", {"rows": column(database, "SELECT name FROM upload"), "files": files})

    uploads.mkdir(exist_ok=True)
    while True:
        name, content = os.urandom(8).hex(), dice.randbytes(1 + dice.randrange(dice.choice((6000, 6000, 200000))))
        (uploads / name).write_bytes(content)
        try:
            database.execute("INSERT INTO upload VALUES(?)", (name,))
            report("committed", {name: checksum(content)})
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode not in ELECTION_ERRORS:
                raise


if __name__ == "__main__":
    try:
        write_forever()
    except Exception:
        report("failed", traceback.format_exc())
