"""Measures what it costs to replicate the database of a static program with dqlite-run --single --files --forward."""

import argparse
import contextlib
import datetime
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

from cluster_cases import MACHINES
from process import REPOSITORY, Process, free_port, scratch, wait_until
from program import Figures, threads_of, wait_for_steady_state
from report import Table, ratios

sys.path.insert(0, str(REPOSITORY / "tests" / "process" / "support"))
from static_program import WAL, Client, dynamic_server, static_server  # noqa: E402

SMALL, LARGE, VFS, PLAIN = "static, small", "static, large", "VFS, small", "plain file, small"
BUILD = REPOSITORY / "build"
LONGEST_WAIT_S = 900
IDLE_CPU_SHARE = 0.1  # of one core, for three machines together
ROW_BYTES = 4000  # a page of 4,096 bytes holds one such row
SCHEMA = "CREATE TABLE t(key, body); CREATE INDEX by_key ON t(key)"
WRITE = "INSERT INTO t VALUES(random(), randomblob(100))"
FORWARDED_WRITES, LOOP_WRITES = 300, 20_000


def fill(client: Client, megabytes: int) -> None:
    """Adds that much data in one transaction."""
    rows = megabytes * 1_000_000 // 4096
    client.ask(f"WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT {rows}) INSERT INTO t SELECT random(), randomblob({ROW_BYTES}) FROM n")


def connect(host: str, port: int) -> Client:
    def attempt() -> Client | None:
        with contextlib.suppress(ConnectionRefusedError):
            return Client(host, port, LONGEST_WAIT_S)
        return None

    client: Client = wait_until(attempt, "a listener", LONGEST_WAIT_S)
    return client


def loop_microseconds(client: Client) -> float:
    """Returns the time of each write in a loop inside the server, including the wait for its one answer."""
    began = time.perf_counter()
    client.ask(f".repeat {LOOP_WRITES} {WRITE}")
    return (time.perf_counter() - began) / LOOP_WRITES * 1e6


class Machines:
    """Machines that run a server with the command of the manual. `client` is connected to the forwarder of the active one."""

    def __init__(self, root: pathlib.Path, server: str, takeover_s: int, count: int = len(MACHINES), build: pathlib.Path = BUILD) -> None:
        self._root, self._server, self._takeover_s, self._build = root, server, takeover_s, build
        self._hosts = [f"127.0.0.{11 + machine}" for machine in range(count)]
        self._addresses = [f"{host}:{free_port()}" for host in self._hosts]
        self._port = free_port()
        for machine in range(count):
            self.file(machine).parent.mkdir(parents=True)
        subprocess.run([server, self.file(0), f"{WAL}; {SCHEMA}"], check=True, stdout=subprocess.DEVNULL)

        self._launchers = [self._launch(machine) for machine in range(count)]
        self._active = 0
        self.client = connect(self._hosts[0], self._port)
        self.settle()

    def file(self, machine: int) -> pathlib.Path:
        return self._root / f"n{machine}" / "app.db"

    def _launch(self, machine: int) -> Process:
        file, program_port = self.file(machine), free_port()
        join = ["--join", ",".join(self._addresses)] if len(self._addresses) > 1 else []  # a single address never founds a cluster
        with open(self._root / f"n{machine}.err", "a") as log:
            # Version 0.30.0 has no --node-directory, and ignores the variable.
            return Process("env", f"DQLITE_NODE_DIRECTORY={file.parent}", self._build / "dqlite-run", "--single", "--takeover", f"{self._takeover_s}s",
                           "--database", file, "--files", file.parent,
                           "--forward", f"{self._port}:{program_port}", "--listen", self._addresses[machine], *join,
                           "--", self._server, file, WAL, program_port, log=log)

    def new_client(self) -> Client:
        return Client(self._hosts[self._active], self._port, LONGEST_WAIT_S)

    def _control(self, machine: int, *words: str) -> str:
        return subprocess.run([str(self._build / "dqlite-ctl"), *words, "--database", str(self.file(machine))], capture_output=True, text=True).stdout

    def _status(self, machine: int) -> Any:
        return json.loads(self._control(machine, "status", "--json") or '{"members": []}')

    def _is_current(self) -> bool:
        time.sleep(0.2)
        status = self._status(self._active)
        current = [each for each in status["members"] if each["role"] == "voter" and (each["files"] or "").endswith(", current")]
        return len(current) == len(self._hosts) and [lock["waiting"] for lock in status["single"]] == [len(self._hosts) - 1]

    def wait_until_idle(self) -> None:
        def is_idle() -> bool:
            before = self.cpu_ms()
            time.sleep(0.2)
            return self.cpu_ms() - before < 200 * IDLE_CPU_SHARE

        wait_until(is_idle, "idle machines", LONGEST_WAIT_S)

    def settle(self) -> None:
        """Waits until both waiters can take over, and the active machine leads, as it would after 15 seconds of writes."""
        wait_until(self._is_current, "current machines", LONGEST_WAIT_S)
        self._control(self._active, "transfer", self._addresses[self._active])
        self.wait_until_idle()

    def _threads(self) -> list[pathlib.Path]:
        return [thread for launcher in self._launchers for thread in threads_of(launcher.pid())]

    def cpu_ms(self) -> float:
        return sum(int((thread / "schedstat").read_text().split()[0]) for thread in self._threads()) / 1e6

    def write_cpu_ms(self) -> float:
        """Returns the CPU time of all machines for each request, including the work that follows the last answer."""
        before = self.cpu_ms()
        for _ in range(FORWARDED_WRITES):
            self.client.ask(WRITE)
        self.wait_until_idle()
        return (self.cpu_ms() - before) / FORWARDED_WRITES

    def peak_megabytes(self) -> list[float]:
        """Returns the peak memory of the process for the files on each machine."""
        statuses = [(thread / "status").read_text() for thread in self._threads()]
        peaks = {re.findall(r"Tgid:\s*(\d+)", text)[0]: int(re.findall(r"VmHWM:\s*(\d+)", text)[0]) for text in statuses if "dqlite-files" in text}
        return [kilobytes * 1024 / 1e6 for kilobytes in peaks.values()]

    def _kill(self, machine: int) -> None:
        """All processes stop before any dies, so that none releases the lock."""
        launcher = self._launchers[machine]
        pids = {int(thread.parents[1].name) for thread in threads_of(launcher.pid())}
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)
        launcher.forget()

        # Until then, the kernel would accept a connection for the dying forwarder, and reset it.
        def is_closed() -> bool:
            with socket.socket() as probe:
                return probe.connect_ex((self._hosts[machine], self._port)) != 0

        wait_until(is_closed, "the forwarder's exit", LONGEST_WAIT_S)

    def takeover_ms(self) -> float:
        """Kills the active machine, and returns the time from the next grant of the lock to the answer to a write."""
        self.client.ask(WRITE)
        expected = int(self.client.ask("SELECT max(rowid) FROM t")[0]) + 1
        killed, survivor = self._active, (self._active + 1) % len(MACHINES)
        self._kill(killed)
        self.client.close()

        with connect(self._hosts[survivor], self._port) as held:
            row, = held.ask(f"{WRITE} RETURNING rowid")
        answered = time.time()
        if int(row) != expected:
            sys.exit(f"the successor has written row {row} instead of {expected}")

        lock, = self._status(survivor)["single"]
        self._active = self._addresses.index(lock["address"])
        self._launchers[killed] = self._launch(killed)
        self.client = connect(self._hosts[self._active], self._port)
        self.settle()
        return 1000 * (answered - datetime.datetime.fromisoformat(lock["since"] + "+00:00").timestamp())

    def stop(self) -> None:
        for launcher in self._launchers:
            launcher.signal(signal.SIGTERM)
        for launcher in self._launchers:
            launcher.forget()


@contextlib.contextmanager
def filled(root: pathlib.Path, server: str, megabytes: int, takeover_s: int, count: int = len(MACHINES),
           build: pathlib.Path = BUILD) -> Iterator[Machines]:
    machines = Machines(root, server, takeover_s, count, build)
    fill(machines.client, megabytes)
    machines.client.ask("PRAGMA wal_checkpoint(TRUNCATE)")
    machines.settle()
    yield machines
    machines.stop()


def plain_server(file: pathlib.Path, megabytes: int) -> Client:
    port = free_port()
    Process(static_server(), file, WAL, port, log=sys.stderr)
    client = connect("127.0.0.1", port)
    client.ask(SCHEMA)
    fill(client, megabytes)
    return client


def in_turn(table: Table, label: str, rounds: int, measures: dict[str, Callable[[], float]]) -> Figures:
    figures: Figures = {name: [] for name in measures}
    for _ in range(rounds):
        for name, measure in measures.items():
            figures[name].append(measure())
    table.line(label, figures)
    return figures


def compare(table: Table, small: Machines, large: Machines, vfs: Machines, plain: Client, rounds: int) -> None:
    peaks = large.peak_megabytes()
    table.line("peak memory for the files on each machine, MB", {LARGE: peaks})
    table.require("the most memory, after the large transaction, MB", [max(peaks)], at_most=100)

    cpu = in_turn(table, "CPU time of a forwarded write, ms", rounds, {SMALL: small.write_cpu_ms, LARGE: large.write_cpu_ms, VFS: vfs.write_cpu_ms})
    table.require("CPU time beside the VFS", ratios(cpu, SMALL, VFS), at_most=1.7)
    table.require("CPU time beside a small database", ratios(cpu, LARGE, SMALL), at_most=1.6)

    takeovers = in_turn(table, "from the lock to the first write, ms", (rounds + 1) // 2, {SMALL: small.takeover_ms, LARGE: large.takeover_ms})
    table.require("takeover beside a small database", ratios(takeovers, LARGE, SMALL), at_most=3)

    def replicated_loop() -> float:
        microseconds = loop_microseconds(small.client)
        small.wait_until_idle()
        return microseconds

    # The loops come last, because they enlarge the small database.
    loops = in_turn(table, "a write in a loop, microseconds", rounds, {SMALL: replicated_loop, PLAIN: lambda: loop_microseconds(plain)})
    table.require("time beside a plain file", ratios(loops, SMALL, PLAIN), at_most=2)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--small-mb", type=int, default=10)
    parser.add_argument("--large-mb", type=int, default=1000)
    parser.add_argument("--rounds", type=int, default=7, help="takeovers get half as many")
    parser.add_argument("--takeover", type=int, default=10, help="in seconds")
    parser.add_argument("--directory", help="where the files go (default: build/)")
    options = parser.parse_args()

    table = Table([SMALL, LARGE, VFS, PLAIN])
    with (scratch("static-", options.directory and os.path.abspath(options.directory)) as root,
          filled(root / "large", static_server(), options.large_mb, options.takeover) as large,
          filled(root / "small", static_server(), options.small_mb, options.takeover) as small,
          filled(root / "vfs", dynamic_server(), options.small_mb, options.takeover) as vfs):
        wait_for_steady_state()
        table.begin()
        compare(table, small, large, vfs, plain_server(root / "plain.db", options.small_mb), options.rounds)

    table.end()
    sys.exit("\n".join(f"target missed: {target}" for target in table.regressions) or None)


if __name__ == "__main__":
    main()
