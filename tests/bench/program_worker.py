"""The program that program.py and program_files.py measure. It knows nothing of the extension, and answers each line of input with one line.

    program_worker.py PATH [SYNCHRONOUS]      a SQLite file
    program_worker.py 'host=... port=...'     a PostgreSQL server
"""

import json
import math
import pathlib
import random
import socket
import sqlite3
import statistics
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

import psycopg2

from cluster_cases import ROWS

BULK_ROWS = 1_000_000
BULK_LOAD = f"""WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {BULK_ROWS})
                INSERT INTO bulk SELECT abs(random() % 1000000), hex(randomblob(45)) FROM n"""


class Worker:
    def __init__(self, target: str, synchronous: str = "NORMAL") -> None:
        self._target, self._synchronous = target, synchronous
        self._cursor = self._connect().cursor()
        self._parameter = "?" if isinstance(self._cursor, sqlite3.Cursor) else "%s"
        self._inserted = 0

    def _connect(self) -> Any:
        if self._target.startswith("host="):
            server = psycopg2.connect(self._target)
            server.autocommit = True
            return server

        file = sqlite3.connect(self._target, isolation_level=None, timeout=30)
        file.execute(f"PRAGMA synchronous = {self._synchronous}")
        return file

    def sql(self, text: str) -> list[Any]:
        self._cursor.execute(text)
        return list(self._cursor.fetchall()) if self._cursor.description else []

    def insert(self) -> None:
        self._cursor.execute(f"INSERT INTO events(k, body) VALUES({self._parameter}, '{'x' * 100}')", (random.getrandbits(31),))
        self._inserted += 1

    def update_nothing(self) -> None:
        self._cursor.execute("UPDATE accounts SET n = 1 WHERE id = -1")

    def reopen(self) -> None:
        db = self._connect()
        db.execute("SELECT n FROM accounts WHERE id = ?", (random.randrange(ROWS),)).fetchall()
        db.close()

    def repeat(self, name: str, seconds: float) -> dict[str, float]:
        """Runs a method at least once. Returns how often, and its median time."""
        work: Callable[[], None] = getattr(self, name)
        times: list[float] = []
        end = time.perf_counter() + seconds
        while not times or time.perf_counter() < end:
            began = time.perf_counter()
            work()
            times.append(time.perf_counter() - began)
        return {"count": len(times), "ms": 1000 * statistics.median(times)}

    def repeat_without_connection(self, name: str, seconds: float) -> dict[str, float]:
        """Like `repeat`, in a process that has no connection between its requests."""
        self._cursor.connection.close()
        result = self.repeat(name, seconds)
        self._cursor = self._connect().cursor()
        return result

    def index_after_load(self) -> float:
        """Returns the milliseconds of CREATE INDEX."""
        self.sql("DROP TABLE IF EXISTS bulk")
        self.sql("CREATE TABLE bulk(k INTEGER, body TEXT)")
        self.sql(BULK_LOAD)

        began = time.perf_counter()
        self.sql("CREATE INDEX bulk_k ON bulk(k)")
        return 1000 * (time.perf_counter() - began)

    def serve_echo(self, port: int) -> None:
        listener = socket.create_server(("127.0.0.1", port))

        def serve() -> None:
            while True:
                with listener.accept()[0] as client:
                    while request := client.recv(1000):
                        client.sendall(request)

        threading.Thread(target=serve, daemon=True).start()

    def write_file(self, name: str, megabytes: int, megabytes_per_second: float = math.inf) -> None:
        """Writes random content beside the database."""
        began = time.perf_counter()
        with pathlib.Path(self._target).with_name(name).open("wb", buffering=0) as file:
            for written in range(megabytes):
                time.sleep(max(began + written / megabytes_per_second - time.perf_counter(), 0))
                file.write(random.randbytes(10**6))

    def slowest_insert_during_upload(self, megabytes: int, megabytes_per_second: float) -> float:
        """Returns seconds. The last INSERT begins after the file is closed."""
        upload = threading.Thread(target=self.write_file, args=("upload", megabytes, megabytes_per_second))
        upload.start()
        slowest, is_uploading = 0.0, True
        while is_uploading:
            time.sleep(0.05)
            is_uploading = upload.is_alive()
            slowest = max(slowest, self.repeat("insert", 0)["ms"] / 1000)
        return slowest

    def change_file(self) -> None:
        pathlib.Path(self._target).with_name("changed").write_bytes(random.randbytes(100))
        self.insert()

    def has_all_rows(self) -> bool:
        return bool(self.sql("SELECT count(*) FROM events")[0][0] == self._inserted)


def main() -> None:
    worker = Worker(*sys.argv[1:])
    print("ready", flush=True)
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        print(json.dumps(getattr(worker, method)(*arguments)), flush=True)


if __name__ == "__main__":
    main()
