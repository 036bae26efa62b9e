"""The application on one machine of sick_member.py and everyday.py: a guest with a reader and, optionally, a writer. It retries no request.

    sick_member_worker.py LIBRARY URI reader|writer
    sick_member_worker.py LIBRARY URI inserter RATE      its writer runs about RATE autocommit INSERTs a second

Each line of input is answered with JSON: the durations of the COMMITs in milliseconds, and the errors, since the previous line.
The line `stop` first ends the reader and the writer, and waits for their requests.
"""

import json
import random
import sqlite3
import sys
import threading
import time
from collections.abc import Callable

LONGEST_PAUSE_S = 0.02  # between the requests of a thread
INSERT = "INSERT INTO t(body) VALUES(randomblob(100))"


class Worker:
    def __init__(self, uri: str) -> None:
        self._uri = uri
        self._lock = threading.Lock()
        self._commits_ms: list[float] = []
        self._errors: list[str] = []
        self._threads: list[threading.Thread] = []
        self._stopping = threading.Event()

    def read(self, db: sqlite3.Connection) -> None:
        db.execute("SELECT body FROM t ORDER BY id DESC LIMIT 1").fetchall()

    def write(self, db: sqlite3.Connection) -> None:
        db.execute("BEGIN IMMEDIATE")
        db.execute(INSERT)
        self._commit(db, "COMMIT")

    def insert(self, db: sqlite3.Connection) -> None:
        self._commit(db, INSERT)

    def start(self, request: Callable[[sqlite3.Connection], None], longest_pause_s: float = LONGEST_PAUSE_S) -> None:
        db = sqlite3.connect(self._uri, uri=True, isolation_level=None, check_same_thread=False)
        thread = threading.Thread(target=self._repeat, args=(request, db, longest_pause_s), daemon=True)
        thread.start()
        self._threads.append(thread)

    def stop(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    def take_results(self) -> tuple[list[float], list[str]]:
        with self._lock:
            results = self._commits_ms, self._errors
            self._commits_ms, self._errors = [], []
        return results

    def _commit(self, db: sqlite3.Connection, sql: str) -> None:
        begin = time.monotonic()
        db.execute(sql)
        with self._lock:
            self._commits_ms.append(1000 * (time.monotonic() - begin))

    def _repeat(self, request: Callable[[sqlite3.Connection], None], db: sqlite3.Connection, longest_pause_s: float) -> None:
        while not self._stopping.is_set():
            try:
                db.rollback()  # after an error
                request(db)
            except (sqlite3.Error, MemoryError) as error:
                with self._lock:
                    self._errors.append(f"{request.__name__}: {error} ({getattr(error, 'sqlite_errorcode', sqlite3.SQLITE_NOMEM)})")
            self._stopping.wait(random.uniform(0, longest_pause_s))


def main() -> None:
    library, uri, role = sys.argv[1:4]
    loader = sqlite3.connect(":memory:")
    loader.enable_load_extension(True)
    loader.load_extension(library)

    worker = Worker(uri)
    worker.start(worker.read)
    if role == "writer":
        worker.start(worker.write)
    elif role == "inserter":
        worker.start(worker.insert, longest_pause_s=2 / float(sys.argv[4]))

    print("ready", flush=True)
    for line in sys.stdin:
        if line == "stop\n":
            worker.stop()
        print(json.dumps(worker.take_results()), flush=True)


if __name__ == "__main__":
    main()
