"""A host or a guest that runs the workload in four threads: a writer and a reader, each with and without read=linearizable.

    application.py EXTENSION URI HISTORY GENERATION SEED START_NS

Its first arguments and its commands are those of pipeline_node (tests/process/support/pipeline/main.cc). It has more commands:
`lists` is answered with all lists as JSON, and `expect-removal` allows the error NOT_LEADER. `cross DATABASE [stop]` runs a transaction
that reads only this database and changes only the other, and is answered with its result code.

After an error that the manual does not allow, the process prints it and exits with 1.
"""

import functools
import json
import os
import pathlib
import random
import signal
import sqlite3
import string
import sys
import threading
import time
import traceback
import urllib.parse
from collections.abc import Callable
from typing import NamedTuple, TypeVar

import child
from history import BUSY, BUSY_SNAPSHOT, LEADERSHIP_LOST, NO_QUORUM, NOT_COMMITTED, NOT_LEADER, READ_UNCONFIRMED, SNAPSHOT_LOST
from isolation.transactions import NO_RESULT, ROLLED_BACK, Operation, Transaction
from isolation.workload import Plan, Workload, plan_crossing, read_final_lists
from retries import check_retry

PERIOD_NS = 10 * 10**9  # with longer periods, the lists and the history get long
WRITE_ERRORS = (BUSY, BUSY_SNAPSHOT, NO_QUORUM, NOT_COMMITTED)
# Pauses between transactions. They limit the size of the history on a fast machine.
WRITER_PAUSE_S = 0.02
READER_PAUSE_S = 0.08

Result = TypeVar("Result")


class Settings(NamedTuple):
    uri: str
    history: pathlib.Path  # its name is MACHINE-GENERATION
    generation: str
    seed: str
    start_ns: int
    may_be_removed: threading.Event

    @property
    def timeout_ms(self) -> int:
        return int(urllib.parse.parse_qs(self.uri)["timeout"][0])


def insist(attempt: Callable[[], Result], connection: sqlite3.Connection | None = None) -> Result:
    """Retries after the errors of a failover."""
    while True:
        try:
            return attempt()
        except sqlite3.OperationalError as error:
            check_retry(str(error), child.last_error(connection), "timed out|in time")
            if connection:
                child.roll_back(connection)
            time.sleep(0.02)


def connect(settings: Settings, is_linearizable: bool) -> sqlite3.Connection:
    uri = settings.uri + ("&read=linearizable" if is_linearizable else "")
    connection: sqlite3.Connection = insist(functools.partial(child.connect, uri, timeout=settings.timeout_ms / 1000))
    insist(lambda: connection.execute("ATTACH ? AS second", (uri.replace("app.db", "second.db"),)), connection)
    return connection


class Client:
    """A thread with its connection and its file of the history."""

    def __init__(self, settings: Settings, number: int, is_writer: bool, is_linearizable: bool) -> None:
        self.in_transaction = threading.Lock()
        self._settings = settings
        self._name = f"{settings.generation}.{number}"
        self._count = 0
        self._is_writer = is_writer
        self._is_linearizable = is_linearizable
        self._dice = random.Random(f"{settings.seed}.{self._name}")
        self._workload = Workload(self._dice)
        self._file = open(f"{settings.history}.{number}", "wb", buffering=0)
        self._connection = connect(settings, is_linearizable)
        if self._dice.random() < 0.25:  # SQLite then writes pages before the COMMIT, and reads them again
            for database in ("main", "second"):
                insist(lambda: self._connection.execute(f"PRAGMA {database}.cache_size = 4"), self._connection)

    def work(self, running: threading.Event) -> None:
        while running.wait():
            period = self._now() // PERIOD_NS
            plan = self._workload.plan_write(period) if self._is_writer else self._workload.plan_read(period)
            with self.in_transaction:
                if running.is_set():
                    self.transact(plan)
            time.sleep(self._dice.uniform(0, WRITER_PAUSE_S if self._is_writer else READER_PAUSE_S))

    def _now(self) -> int:
        return time.monotonic_ns() - self._settings.start_ns

    def transact(self, plan: Plan) -> int:
        """Runs the plan, adds it to the history, and returns its result code."""
        self._count += 1
        name = f"{self._name}.{self._count}"
        process = self._settings.history.name
        self._current = Transaction(name, process.partition("-")[0], process, plan.mode, self._is_linearizable,
                                    self._settings.timeout_ms * 10**6, self._now(), 0, 0, NO_RESULT, ())
        try:
            code = self._run(plan)
        except sqlite3.Error as error:
            code = error.sqlite_errorcode
            if not self._is_allowed(code):
                cause = child.last_error(self._connection)
                raise AssertionError(f"unexpected error {code} ({error}; last error: {cause}) in {self._current}") from None

        child.roll_back(self._connection)
        self._file.write(self._current._replace(end_ns=self._now(), code=code).encode())
        return code

    def _run(self, plan: Plan) -> int:
        if plan.mode != "autocommit":
            self._connection.execute(f"BEGIN {plan.mode}")

        for letter, (is_append, key) in zip(string.ascii_lowercase, plan.steps):
            if not is_append:
                elements = self._workload.read(self._connection, key, plan.label)
                self._add(Operation(False, key, elements, self._now()))
                continue

            if self._current.operations and not self._current.appends and plan.think_s:
                time.sleep(plan.think_s)
            if plan.stops:
                signal.raise_signal(signal.SIGSTOP)
            self._append(Operation(True, key, (self._current.id + letter,)))

        if plan.mode == "autocommit":
            return 0
        if not plan.commits:
            return ROLLED_BACK
        self._announce_commit()
        self._connection.execute("COMMIT")
        return 0

    def _add(self, operation: Operation) -> None:
        self._current = self._current._replace(operations=(*self._current.operations, operation))

    def _append(self, operation: Operation) -> None:
        earlier = self._current.operations
        self._add(operation)
        if self._current.mode == "autocommit":
            self._announce_commit()
        self._workload.append(self._connection, operation.key, operation.elements[0])
        self._current = self._current._replace(operations=(*earlier, operation._replace(end_ns=self._now())))

    def _announce_commit(self) -> None:
        self._current = self._current._replace(commit_ns=self._now())
        if self._current.appends:
            self._file.write(self._current.encode())

    def _is_allowed(self, code: int) -> bool:
        """Returns true if the table of errors in docs/reference.md allows this code for the current transaction."""
        if code == LEADERSHIP_LOST:
            return self._current.commit_ns != 0 and bool(self._current.appends)
        if code == READ_UNCONFIRMED:
            return self._is_linearizable
        if code == NOT_LEADER:
            return self._settings.may_be_removed.is_set() and self._current.is_write
        return code == SNAPSHOT_LOST or (code in WRITE_ERRORS and self._current.is_write)


def ask(connection: sqlite3.Connection, sql: str) -> str:
    try:
        rows = [row for statement in sql.split(";") for row in connection.execute(statement)]
    except sqlite3.Error as error:
        return str(error)
    return "\x1f".join("|".join(map(str, row)) for row in rows)


def exit_after_failure(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value, limit=-1)
    os._exit(1)


def main() -> None:
    _, uri, history, generation, seed, start_ns = sys.argv[1:]
    settings = Settings(uri, pathlib.Path(history), generation, seed, int(start_ns), threading.Event())
    threading.excepthook = exit_after_failure
    connection = connect(settings, is_linearizable=False)
    running = threading.Event()
    clients: list[Client] = []

    def start_client(number: int) -> None:
        client = Client(settings, number, is_writer=number < 2, is_linearizable=number % 2 == 1)
        clients.append(client)
        client.work(running)

    crossing_client = functools.cache(lambda: Client(settings, 4, is_writer=True, is_linearizable=False))
    for number in range(4):
        threading.Thread(target=start_client, args=(number,), daemon=True).start()
    print("up", flush=True)

    for line in sys.stdin:
        command, _, argument = line.strip().partition(" ")
        answer = ""
        if command == "go":
            running.set()
        elif command == "rest":
            running.clear()
            for client in clients:
                with client.in_transaction:
                    pass
        elif command == "expect-removal":
            settings.may_be_removed.set()
        elif command == "cross":
            database, _, stop = argument.partition(" ")
            answer = str(crossing_client().transact(plan_crossing(database, stops=bool(stop))))
        elif command == "ask":
            answer = ask(connection, argument)
        elif command == "lists":
            answer = json.dumps(insist(lambda: read_final_lists(connection), connection))
        print(command, answer, flush=True)


if __name__ == "__main__":
    main()
