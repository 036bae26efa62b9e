"""The application on one machine of sick_member.py: a guest with a reader and, optionally, a writer. It retries no request.

    sick_member_worker.py LIBRARY URI reader|writer

Each line of input is answered with JSON: the durations of the COMMITs in milliseconds, and the errors, since the previous line.
"""

import json
import random
import sqlite3
import sys
import threading
import time
from collections.abc import Callable

LONGEST_PAUSE_S = 0.02  # between the requests of a thread


class Worker:
    def __init__(self, uri: str) -> None:
        self._uri = uri
        self._lock = threading.Lock()
        self._commits_ms: list[float] = []
        self._errors: list[str] = []

    def read(self, db: sqlite3.Connection) -> None:
        db.execute("SELECT body FROM t ORDER BY id DESC LIMIT 1").fetchall()

    def write(self, db: sqlite3.Connection) -> None:
        db.execute("BEGIN IMMEDIATE")
        db.execute("INSERT INTO t(body) VALUES(randomblob(100))")

        begin = time.monotonic()
        db.execute("COMMIT")
        with self._lock:
            self._commits_ms.append(1000 * (time.monotonic() - begin))

    def start(self, request: Callable[[sqlite3.Connection], None]) -> None:
        db = sqlite3.connect(self._uri, uri=True, isolation_level=None, check_same_thread=False)
        threading.Thread(target=self._repeat, args=(request, db), daemon=True).start()

    def take_results(self) -> tuple[list[float], list[str]]:
        with self._lock:
            results = self._commits_ms, self._errors
            self._commits_ms, self._errors = [], []
        return results

    def _repeat(self, request: Callable[[sqlite3.Connection], None], db: sqlite3.Connection) -> None:
        while True:
            try:
                db.rollback()  # after an error
                request(db)
            except (sqlite3.Error, MemoryError) as error:
                with self._lock:
                    self._errors.append(f"{error} ({getattr(error, 'sqlite_errorcode', sqlite3.SQLITE_NOMEM)})")
            time.sleep(random.uniform(0, LONGEST_PAUSE_S))


def main() -> None:
    library, uri, role = sys.argv[1:]
    loader = sqlite3.connect(":memory:")
    loader.enable_load_extension(True)
    loader.load_extension(library)

    worker = Worker(uri)
    worker.start(worker.read)
    if role == "writer":
        worker.start(worker.write)

    print("ready", flush=True)
    for _ in sys.stdin:
        print(json.dumps(worker.take_results()), flush=True)


if __name__ == "__main__":
    main()
