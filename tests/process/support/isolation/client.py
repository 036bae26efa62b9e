"""Runs transactions on one connection, writes them to a file of the history, and rejects the errors that the manual does not allow."""

import itertools
import pathlib
import random
import sqlite3
import threading
import time
from collections.abc import Callable
from typing import NamedTuple

import child
from application_database import READERS
from history import BUSY, BUSY_SNAPSHOT, LEADERSHIP_LOST, NO_QUORUM, NOMEM, NOT_COMMITTED, NOT_LEADER, READ_UNCONFIRMED, SNAPSHOT_LOST
from isolation.transactions import NO_RESULT, ROLLED_BACK, Elements, Operation, Read, Transaction, database_of
from isolation.workload import CHANGE_MANY_PAGES, DATABASES, Plan, Step, Workload, plan_paired_read, plan_paired_write, plan_poll

PERIOD_NS = 10 * 10**9  # with longer periods, the lists and the history get long
WRITE_ERRORS = (BUSY, BUSY_SNAPSHOT, NO_QUORUM, NOT_COMMITTED)
# Pauses between transactions. They limit the size of the history on a fast machine.
WRITER_PAUSE_S = 0.02
READER_PAUSE_S = 0.1
RECONNECT_PAUSE_S = 0.5

SAVEPOINT_STATEMENTS = {"savepoint": ["SAVEPOINT s"], "release": ["RELEASE s"], "rollback": ["ROLLBACK TO s", "RELEASE s"]}


class Settings(NamedTuple):
    history: pathlib.Path  # its name is MACHINE-GENERATION
    generation: str
    seed: str
    start_ns: int
    timeout_ms: int
    may_be_removed: threading.Event


class Client:
    """One thread at a time uses it."""

    def __init__(self, settings: Settings, number: int, read: Read, connection: sqlite3.Connection, dice: random.Random) -> None:
        self.in_transaction = threading.Lock()
        self._settings = settings
        self._name = f"{settings.generation}.{number}"
        self._count = 0
        self._read = read
        self._connection = connection
        self._dice = dice
        self._locks_at_begin = False  # True if a reader uses BEGIN IMMEDIATE, which takes no write lock on a read-only connection
        self._workload = Workload(dice)
        self._file = open(f"{settings.history}.{number}", "wb", buffering=0)

    def close(self) -> None:
        self._file.close()
        self._connection.close()

    def work(self, running: threading.Event, is_writer: bool) -> None:
        """After an unknown outcome, a writer polls the lists of that transaction until a poll succeeds."""
        plan_next = self._workload.plan_write if is_writer else self._workload.plan_read
        poll: Plan | None = None
        while running.wait():
            plan = poll or plan_next(self._now() // PERIOD_NS)
            with self.in_transaction:
                code = self.transact(plan) if running.is_set() else NO_RESULT

            if code == LEADERSHIP_LOST:
                poll = plan_poll(step for step in plan.steps if step.takes_lock)
            elif code == 0:
                poll = None
            time.sleep(self._dice.uniform(0, WRITER_PAUSE_S if is_writer else READER_PAUSE_S))

    def read_on_new_connections(self, running: threading.Event, connect: Callable[[str], sqlite3.Connection]) -> None:
        """Opens one of the application's kinds of connection for each transaction. `connect` takes its URI parameter."""
        while running.wait():
            parameter, statements = READERS[self._dice.choice(list(READERS))]
            self._connection.close()
            self._connection = connect(parameter)
            self._connection.executescript(";".join(each for each in statements if each.startswith("PRAGMA")))

            plan = self._workload.plan_read(self._now() // PERIOD_NS)
            self._locks_at_begin = "BEGIN IMMEDIATE" in statements
            if self._locks_at_begin:  # the history must show the order of the snapshots
                plan.steps.sort(key=lambda step: DATABASES.index(database_of(step.key)))

            with self.in_transaction:
                if running.is_set():
                    self.transact(plan)
            time.sleep(self._dice.uniform(0, RECONNECT_PAUSE_S))

    def write_pair(self) -> None:
        def change_many_pages() -> None:
            self._connection.execute(CHANGE_MANY_PAGES)

        self.transact(plan_paired_write(), change_many_pages)

    def watch_pairs(self, is_over: threading.Event) -> None:
        """Reads the paired lists without a pause, because a node publishes both within microseconds. Records only the results that are new."""
        recorded = set()
        for databases in itertools.cycle([DATABASES, DATABASES[::-1]]):
            if is_over.is_set():
                return

            transaction = self._attempt(plan_paired_read(databases), None)
            result = transaction.code, *((operation.key, operation.elements) for operation in transaction.operations)
            if result not in recorded:
                recorded.add(result)
                self._file.write(transaction.encode())

    def _now(self) -> int:
        return time.monotonic_ns() - self._settings.start_ns

    def transact(self, plan: Plan, pause: Callable[[], None] | None = None) -> int:
        """Runs the plan, adds it to the history, and returns its result code. Calls `pause` before the first append."""
        transaction = self._attempt(plan, pause)
        self._file.write(transaction.encode())
        return transaction.code

    def _attempt(self, plan: Plan, pause: Callable[[], None] | None) -> Transaction:
        self._count += 1
        name = f"{self._name}.{self._count}"
        process = self._settings.history.name
        self._current = Transaction(name, process.partition("-")[0], process, plan.mode, self._read,
                                    self._settings.timeout_ms * 10**6, self._now(), 0, 0, NO_RESULT, ())
        try:
            code = self._run(plan, pause)
        except sqlite3.Error as error:
            code = error.sqlite_errorcode
            if not self._is_allowed(code):
                cause = child.last_error(self._connection)
                raise AssertionError(f"unexpected error {code} ({error}; last error: {cause}) in {self._current}") from None
            child.roll_back(self._connection)

        return self._current._replace(end_ns=self._now(), code=code)

    def _run(self, plan: Plan, pause: Callable[[], None] | None) -> int:
        if plan.mode != "autocommit":
            self._connection.execute("BEGIN IMMEDIATE" if self._locks_at_begin else f"BEGIN {plan.mode}")

        first_write = next((index for index, step in enumerate(plan.steps) if step.takes_lock), None)
        for index, step in enumerate(plan.steps):
            if index == first_write and self._current.operations and plan.think_s:
                time.sleep(plan.think_s)
            if step.kind == "append" and pause:
                pause()
                pause = None
            self._run_step(step, plan.label)

        if plan.mode == "autocommit":
            return 0
        if not plan.commits:
            return ROLLED_BACK if child.roll_back(self._connection) else int(NOMEM)
        self._announce_commit()
        self._connection.execute("COMMIT")
        return 0

    def _run_step(self, step: Step, label: str) -> None:
        if step.kind in SAVEPOINT_STATEMENTS:
            for statement in SAVEPOINT_STATEMENTS[step.kind]:
                self._connection.execute(statement)
            self._add(Operation(step.kind))
            return

        if step.kind == "read":
            for key, elements in self._workload.read(self._connection, step, label).items():
                self._add(Operation("read", key, elements, self._now()))
            return

        # The operation is added before its statement runs, so that a transaction whose first write fails counts as a writer.
        earlier = self._current.operations
        attempt = Operation("append", step.key, self._new_element()) if step.kind == "append" else Operation("touch", step.key)
        self._add(attempt)
        if self._current.mode == "autocommit":
            self._announce_commit()

        if step.kind == "append":
            self._workload.append(self._connection, step.key, attempt.elements[0])
            self._current = self._current._replace(operations=(*earlier, attempt._replace(end_ns=self._now())))
            return

        lists = self._workload.read(self._connection, step, label)
        self._current = self._current._replace(operations=earlier)
        for key, elements in lists.items():
            self._add(Operation("touch", key, elements, self._now()))
            if step.kind == "delete" and elements:
                deletion = self._new_element()
                self._add(Operation("delete", key, deletion, self._now()))
                self._workload.keep_deleted(self._connection, key, elements + deletion)

    def _new_element(self) -> Elements:
        return (f"{self._current.id}/{len(self._current.operations)}",)

    def _add(self, operation: Operation) -> None:
        self._current = self._current._replace(operations=(*self._current.operations, operation))

    def _announce_commit(self) -> None:
        self._current = self._current._replace(commit_ns=self._now())
        if self._current.appends:
            self._file.write(self._current.encode())

    def _is_allowed(self, code: int) -> bool:
        """Returns true if the table of errors in docs/reference.md allows this code for the current transaction."""
        if code == LEADERSHIP_LOST:  # a write without effect, or one that was undone, can leave pages to commit
            return self._current.commit_ns != 0 and any(operation.takes_lock for operation in self._current.operations)
        if code == READ_UNCONFIRMED:
            return self._read != "local"
        if self._locks_at_begin and code in (NO_QUORUM, NOT_COMMITTED):  # SQLite counts that BEGIN as a writing statement
            return True
        if code == NOT_LEADER:
            return self._settings.may_be_removed.is_set() and self._current.is_write
        return code == SNAPSHOT_LOST or (code in WRITE_ERRORS and self._current.is_write)
