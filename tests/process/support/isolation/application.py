"""A host or a guest that runs the workload in six threads: two writers, a reader for each value of the parameter `read`, and a reader
that opens a connection for each transaction.

    application.py EXTENSION URI HISTORY GENERATION SEED START_NS

Its first arguments and its commands are those of pipeline_node (tests/process/support/pipeline/main.cc). It has more commands:

    create                  creates the application's database and the tables of the lists
    lists                   is answered with all lists as JSON
    expect-removal          allows the error NOT_LEADER
    cross DATABASE [stop]   runs a transaction that reads only this database and changes only the other, and is answered with its
                            result code. With `stop`, the process suspends itself before the change
    prepare-reads           prepares a fresh and a linearizable read of the list that `cross second` changes
    prepare-commit          begins a write transaction, and is answered when that has the write locks
    prepare-hasty-commit    does the same in `main` only, on a connection with a short `timeout`
    prepare-touch           prepares a write without effect to the list that `cross main` changes
    probe                   lets the prepared transactions run, and does not wait for them
    finish-probes           waits for them
    poll                    reads the list of the hasty COMMIT within BEGIN IMMEDIATE, and is answered with the result code
    watch-pairs             begins to read the two lists that `write-pairs` changes, until the next `rest`
    write-pairs COUNT       commits that many transactions that change a list in each database

After an error that the manual does not allow, the process prints it and exits with 1.
"""

import functools
import itertools
import json
import os
import pathlib
import random
import signal
import sqlite3
import sys
import threading
import time
import traceback
import urllib.parse
from collections.abc import Callable
from typing import TypeVar

import child
from application_database import application_script
from isolation.client import Client, Settings
from isolation.transactions import READS, Read
from isolation.workload import SCHEMA, Plan, plan_crossing, plan_poll, plan_scripted_read, plan_scripted_write, read_final_lists
from retries import check_retry

# The prepared reads get a head start, because later ones would wait for the COMMIT's entry, whether or not they are confirmed.
# The COMMIT must still begin within the shortest election timeout.
COMMIT_DELAY_S = 0.2
# Shorter than an election. Otherwise the next leader would tell the outcome of a hasty COMMIT.
HASTY_TIMEOUT_MS = 200

Result = TypeVar("Result")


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


def connect(uri: str, settings: Settings, read: Read) -> sqlite3.Connection:
    if read != "fresh":  # which must be the default
        uri += f"&read={read}"
    connection: sqlite3.Connection = insist(functools.partial(child.connect, uri, timeout=settings.timeout_ms / 1000))
    insist(lambda: connection.execute("ATTACH ? AS second", (uri.replace("app.db", "second.db"),)), connection)
    return connection


def open_client(uri: str, settings: Settings, number: int, read: Read, is_hasty: bool = False) -> Client:
    """A hasty client has a short `timeout`, and the usual busy timeout."""
    timeout_ms = HASTY_TIMEOUT_MS if is_hasty else settings.timeout_ms
    connection = connect(uri.replace(f"timeout={settings.timeout_ms}ms", f"timeout={timeout_ms}ms"), settings, read)
    dice = random.Random(f"{settings.seed}.{settings.generation}.{number}")
    if dice.random() < 0.25:  # SQLite then writes pages before the COMMIT, and reads them again
        for database in ("main", "second"):
            insist(lambda: connection.execute(f"PRAGMA {database}.cache_size = 4"), connection)
    return Client(settings._replace(timeout_ms=timeout_ms), number, read, connection, dice)


class Probes:
    """Transactions that run at a chosen moment of a partition. They have their own threads, because those of the workload are
    blocked by then. Their connections are opened before the partition, because an open may need a majority."""

    def __init__(self, new_client: Callable[[Read, bool], Client]) -> None:
        """`new_client` takes the parameter `read`, and whether the client is hasty."""
        self._reader = functools.cache(lambda read: new_client(read, False))
        self._writer = functools.cache(lambda is_hasty: new_client("fresh", is_hasty))
        self._may_run = threading.Event()
        self._prepared: list[threading.Thread] = []
        self._running: list[threading.Thread] = []

    def prepare_reads(self) -> None:
        self._prepare_plan(self._reader("fresh"), plan_scripted_read("main"))
        self._prepare_plan(self._reader("linearizable"), plan_scripted_read("main"))

    def prepare_touch(self) -> None:
        """Without a majority, only a connection with read=local gets as far as its COMMIT."""
        self._prepare_plan(self._reader("local"), plan_scripted_write("second", appends=False))

    def poll(self) -> int:
        return self._reader("local").transact(plan_poll(plan_scripted_read("main").steps))

    def prepare_commit(self) -> None:
        self._prepare_commit(self._writer(False), plan_crossing("second"), COMMIT_DELAY_S)

    def prepare_hasty_commit(self) -> None:
        self._prepare_commit(self._writer(True), plan_scripted_write("main", appends=True), delay_s=0)

    def _prepare_plan(self, client: Client, plan: Plan) -> None:
        def run_later() -> None:
            self._may_run.wait()
            client.transact(plan)

        self._prepare(run_later)

    def _prepare_commit(self, client: Client, plan: Plan, delay_s: float) -> None:
        has_locks = threading.Event()

        def pause() -> None:
            has_locks.set()
            self._may_run.wait()
            time.sleep(delay_s)

        def commit_later() -> None:
            while not has_locks.is_set():
                client.transact(plan, pause)

        self._prepare(commit_later)
        has_locks.wait()

    def run(self) -> None:
        self._running, self._prepared = self._prepared, []
        self._may_run.set()

    def finish(self) -> None:
        """Waits for the transactions that were allowed to run."""
        while self._running:
            self._running.pop().join()
        self._may_run.clear()

    def _prepare(self, work: Callable[[], None]) -> None:
        self.finish()
        self._prepared.append(threading.Thread(target=work, daemon=True))
        self._prepared[-1].start()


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
    timeout_ms = int(urllib.parse.parse_qs(uri)["timeout"][0].removesuffix("ms"))
    settings = Settings(pathlib.Path(history), generation, seed, int(start_ns), timeout_ms, threading.Event())
    threading.excepthook = exit_after_failure
    connection = connect(uri, settings, "local")  # it must answer without a majority
    running = threading.Event()
    clients: list[Client] = []

    def start_client(number: int, read: Read, is_writer: bool) -> None:
        client = open_client(uri, settings, number, read)
        clients.append(client)
        client.work(running, is_writer)

    # A third writer would make the run slower, so the processes differ in their second writer.
    second_writer: Read = "linearizable" if int(generation) % 2 else "local"
    roles = [("fresh", True), (second_writer, True), *((read, False) for read in READS)]
    for number, role in enumerate(roles):
        threading.Thread(target=start_client, args=(number, *role), daemon=True).start()

    def start_reconnecting_client() -> None:
        client = open_client(uri, settings, len(roles), "fresh")
        clients.append(client)
        client.read_on_new_connections(running, lambda parameter: connect(uri + parameter, settings, "fresh"))

    threading.Thread(target=start_reconnecting_client, daemon=True).start()

    watch_is_over = threading.Event()
    watchers: list[threading.Thread] = []
    numbers = itertools.count(len(roles) + 1)
    probes = Probes(lambda read, is_hasty: open_client(uri, settings, next(numbers), read, is_hasty))
    crossing_client = functools.cache(lambda: open_client(uri, settings, next(numbers), "fresh"))
    print("up", flush=True)

    for line in sys.stdin:
        command, _, argument = line.strip().partition(" ")
        answer = ""
        if command == "go":
            running.set()
        elif command == "rest":
            running.clear()
            probes.finish()
            watch_is_over.set()
            while watchers:
                watchers.pop().join()
            for client in clients:
                with client.in_transaction:
                    pass
        elif command == "expect-removal":
            settings.may_be_removed.set()
        elif command == "cross":
            database, _, stop = argument.partition(" ")
            pause = functools.partial(signal.raise_signal, signal.SIGSTOP) if stop else None
            answer = str(crossing_client().transact(plan_crossing(database), pause))
        elif command == "prepare-reads":
            probes.prepare_reads()
        elif command == "prepare-commit":
            probes.prepare_commit()
        elif command == "prepare-hasty-commit":
            probes.prepare_hasty_commit()
        elif command == "prepare-touch":
            probes.prepare_touch()
        elif command == "poll":
            answer = str(probes.poll())
        elif command == "probe":
            probes.run()
        elif command == "finish-probes":
            probes.finish()
        elif command == "watch-pairs":
            watch_is_over.clear()
            watcher = open_client(uri, settings, next(numbers), "fresh" if int(generation) % 2 else "local")
            watchers.append(threading.Thread(target=watcher.watch_pairs, args=(watch_is_over,), daemon=True))
            watchers[-1].start()
        elif command == "write-pairs":
            for _ in range(int(argument)):
                crossing_client().write_pair()
        elif command == "create":
            connection.executescript(application_script("main") + application_script("second") + f"BEGIN; {SCHEMA} COMMIT")
        elif command == "ask":
            answer = ask(connection, argument)
        elif command == "lists":
            answer = json.dumps(insist(lambda: read_final_lists(connection), connection))
        print(command, answer, flush=True)


if __name__ == "__main__":
    main()
