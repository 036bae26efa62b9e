"""The clients of one process. They use the application's database, and check each read against the COMMITs that have returned."""

import itertools
import mmap
import sqlite3
import threading
import time
import traceback
from collections.abc import Callable
from typing import NamedTuple

import child
from application_database import CHANGE, READERS, open_reader, read_as, read_once

MACHINES = 3
TABLE = "CREATE TABLE IF NOT EXISTS request(machine INTEGER, number INTEGER, body BLOB, PRIMARY KEY(machine, number))"
NEWEST = " UNION ALL ".join(f"SELECT ifnull(max(number), 0) FROM request WHERE machine = {machine}" for machine in range(MACHINES))
TERM = "SELECT value FROM dqlite_status WHERE name = 'term'"

TIMEOUT_S = 30  # of each request; an election on a busy machine can take longer than the default
# Pauses between requests. They keep a cluster cheap, and a reader frequent enough to keep its lease.
WRITER_PAUSE_S, READER_PAUSE_S, RECONNECT_PAUSE_S = 0.08, 0.1, 0.3


class Request(NamedTuple):
    client: str
    begin: float  # on the monotonic clock
    seconds: float
    code: int = 0  # SQLite's extended result code, or WRONG
    error: str = ""
    term: int = 0  # of a writer: the term before its last successful request


WRONG = -1  # a stale read, a wrong result, or a fault of the client itself


class Board:
    """A file that all processes map. For each machine, it has the number of the last transaction whose COMMIT has returned there."""

    SIZE = 8 * MACHINES

    def __init__(self, path: str) -> None:
        with open(path, "r+b") as file:
            self.acknowledged = memoryview(mmap.mmap(file.fileno(), self.SIZE)).cast("q")


class Clients:
    def __init__(self, uri: str, board_path: str, machine: int) -> None:
        self._uri, self._board, self._machine = uri, Board(board_path), machine
        self._requests: list[Request] = []
        self._is_over = threading.Event()
        self._threads: list[threading.Thread] = []
        self._term = 0

    def start_writer(self, row_bytes: int) -> None:
        connection = child.connect(self._uri, timeout=TIMEOUT_S)
        self._term = connection.execute(TERM).fetchall()[0][0]
        self._start("writer", WRITER_PAUSE_S, lambda: self._write(connection, row_bytes), connection)

    def start_reader(self, reader: str) -> None:
        connection = open_reader(self._uri, reader, TIMEOUT_S)
        self._start("reader", READER_PAUSE_S, lambda: self._read(lambda: read_as(connection, reader, NEWEST)), connection)

    def start_reconnecting_reader(self) -> None:
        readers = itertools.cycle(READERS)
        self._start("reconnecting reader", RECONNECT_PAUSE_S, lambda: self._read(lambda: read_once(self._uri, next(readers), NEWEST, TIMEOUT_S)))

    def take_requests(self) -> list[tuple[object, ...]]:
        """Returns the requests that have ended since the last call, as literals."""
        count = len(self._requests)
        taken = [tuple(request) for request in self._requests[:count]]
        del self._requests[:count]
        return taken

    def stop(self) -> None:
        self._is_over.set()
        for thread in self._threads:
            thread.join()

    def _start(self, client: str, pause_s: float, request: Callable[[], None], connection: sqlite3.Connection | None = None) -> None:
        def repeat() -> None:
            while not self._is_over.wait(pause_s):
                begin, code, message = time.monotonic(), 0, ""
                try:
                    request()
                except sqlite3.Error as error:
                    code, message = error.sqlite_errorcode, f"{error}: {child.last_error(connection)}" if connection else str(error)
                    if connection:
                        child.roll_back(connection)
                except Exception:
                    code, message = WRONG, traceback.format_exc(limit=-1)
                self._requests.append(Request(client, begin, time.monotonic() - begin, code, message, self._term))

        self._threads.append(threading.Thread(target=repeat, daemon=True))
        self._threads[-1].start()

    def _write(self, connection: sqlite3.Connection, row_bytes: int) -> None:
        """After an error, the next request repeats the number. So the numbers in the table have no gap unless one is lost."""
        number = self._board.acknowledged[self._machine] + 1
        term = connection.execute(TERM).fetchall()[0][0]

        connection.execute("BEGIN IMMEDIATE")
        connection.execute("REPLACE INTO request VALUES(?, ?, randomblob(?))", (self._machine, number, row_bytes))
        connection.execute(CHANGE)
        connection.execute("COMMIT")

        self._board.acknowledged[self._machine] = number
        self._term = term

    def _read(self, read_newest: Callable[[], list[int]]) -> None:
        acknowledged = self._board.acknowledged.tolist()
        newest = read_newest()
        is_fresh = all(found >= oldest for found, oldest in zip(newest, acknowledged, strict=True))
        assert is_fresh, f"stale read: it returned {newest} after the COMMITs {acknowledged}"
