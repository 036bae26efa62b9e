"""A process that is a node and writes. The tests of real processes start several, and kill them.

    worker.py EXTENSION URI NAME

NAME begins the ids of its rows, so no other process of the test may have it. Two threads write rows with
ids of their own. Each row is a transaction over two databases. The process prints one line for each event:

    try ID    a transaction with this id has begun, and may take effect from now on
    ok ID     COMMIT returned without an error
    no ID     the transaction certainly had no effect; the id will be tried again

If the outcome is unknown, the thread finds it out in the documented way before it continues: it runs BEGIN
IMMEDIATE, checks for the id, writes it if it is missing, and commits.

Commands on standard input: `report` stops the writers and answers `report JSON`, `go` lets them write again,
`voters` answers `voters NUMBER`, and `quit` makes the process exit cleanly.
"""

import hashlib
import json
import sqlite3
import sys
import threading
import time

LEADERSHIP_LOST = 10 | 41 << 8

say_lock = threading.Lock()
running = threading.Event()
idle = [threading.Event(), threading.Event()]


def say(text):
    with say_lock:
        sys.stdout.write(text + "\n")
        sys.stdout.flush()


def connect(extension, uri):
    # The extension is loaded through another connection, since the first open of the node needs the VFS.
    loader = sqlite3.connect(":memory:")
    loader.enable_load_extension(True)
    loader.load_extension(extension)
    connection = sqlite3.connect(uri, uri=True, isolation_level=None, check_same_thread=False)
    connection.execute("ATTACH ? AS second", (uri.replace("app.db", "second.db"),))
    return connection


class Writer(threading.Thread):
    def __init__(self, extension, uri, name, number):
        super().__init__(daemon=True)
        self.extension, self.uri, self.number = extension, uri, number
        self.prefix = f"{name}-{number}"
        self.count = 0

    def run(self):
        connection = connect(self.extension, self.uri)
        unknown = None
        while True:
            if not running.is_set():
                idle[self.number].set()
                running.wait()
            idle[self.number].clear()
            row = unknown or f"{self.prefix}-{self.count}"
            if not unknown:
                self.count += 1
            unknown = self.write(connection, row, is_unknown=row == unknown)

    def write(self, connection, row, is_unknown):
        """Tries until the row is committed, or its outcome is unknown. Returns the row in the latter case."""
        say(f"try {row}")
        while running.is_set():
            try:
                connection.execute("BEGIN IMMEDIATE")
                # The check is made only after an unknown outcome: otherwise a row that was wrongly reported as missing
                # must appear twice.
                if not is_unknown or not connection.execute("SELECT 1 FROM t WHERE row = ?", (row,)).fetchone():
                    connection.execute("INSERT INTO main.t VALUES(?, randomblob(100))", (row,))
                    connection.execute("INSERT INTO second.t VALUES(?)", (row,))
                connection.execute("COMMIT")
                say(f"ok {row}")
                return None
            except sqlite3.OperationalError as error:
                if connection.in_transaction:
                    connection.execute("ROLLBACK")
                if error.sqlite_errorcode == LEADERSHIP_LOST:
                    return row
                time.sleep(0.02)  # nobody leads, or the leader takes no writes from here
        if is_unknown:
            return row
        say(f"no {row}")
        return None


def report(connection):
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
    say("report " + json.dumps({"rows": rows, "digest": digest.hexdigest(), "problems": problems,
                                "same_in_both": sorted(rows) == sorted(second)}))


def main():
    extension, uri, name = sys.argv[1:]
    connection = connect(extension, uri)
    for number in (0, 1):
        Writer(extension, uri, name, number).start()
    say("up")
    for line in sys.stdin:
        command = line.strip()
        if command == "go":
            running.set()
        elif command == "report":
            running.clear()
            for event in idle:
                event.wait()
            report(connection)
        elif command == "voters":
            count, = connection.execute("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'").fetchone()
            say(f"voters {count}")
        elif command == "quit":
            return


main()
