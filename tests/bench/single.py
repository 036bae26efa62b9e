#!/usr/bin/python3
"""Measures dqlite-run --single on three machines: how soon a successor starts, what an idle holder writes, and the rate of commits.

Real processes on the loopback. Build the library and the commands first. The exit status is 1 if a median misses its target.
"""

import argparse
import os
import pathlib
import signal
import socket
import sqlite3
import statistics
import subprocess
import sys
import time
from collections.abc import Callable

from process import REPOSITORY, scratch, wait_until

RUN = REPOSITORY / "build" / "dqlite-run"
NAMES = ("n1", "n2", "n3")
# Records the time of its start, and exits when its input ends.
PROGRAM = ["sh", "-c", 'echo "$0 $(date +%s.%N)" >>starts; exec cat']


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return f"127.0.0.1:{server.getsockname()[1]}"


def children_of(pid: int) -> list[int]:
    return [int(word) for word in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


class Machines:
    def __init__(self, root: pathlib.Path, takeover_s: int):
        self.root, self.takeover_s = root, takeover_s
        self.addresses = {name: free_address() for name in NAMES}
        self.launchers: dict[str, subprocess.Popen[bytes]] = {}
        (root / "starts").touch()
        for name in (*NAMES, "archive"):
            (root / name).mkdir()

    def command(self, name: str, mode: str) -> list[str]:
        return [str(RUN), mode, "--database", f"{name}/app.db", "--listen", self.addresses[name], "--join", ",".join(self.addresses.values()),
                "--archive", "archive"]

    def launch(self, name: str) -> None:
        with open(self.root / f"{name}.err", "w") as errors:
            self.launchers[name] = subprocess.Popen([*self.command(name, "--single"), "--files=off", "--takeover", f"{self.takeover_s}s", "--", *PROGRAM, name],
                                                    cwd=self.root, stdin=subprocess.PIPE, stderr=errors)

    def starts(self) -> list[tuple[str, float]]:
        return [(name, float(moment)) for name, moment in map(str.split, (self.root / "starts").read_text().splitlines())]

    def await_launchers(self) -> None:
        for name in NAMES:
            wait_until(lambda: any(words in (self.root / f"{name}.err").read_text() for words in ("runs under", "starting the program")), name)

    def kill(self, name: str) -> None:
        launcher = self.launchers[name]
        pids = [launcher.pid, *children_of(launcher.pid)]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        for pid in reversed(pids):  # because a child dies with its launcher
            os.kill(pid, signal.SIGKILL)

    def end_program(self, name: str) -> None:
        self.launchers[name].communicate()

    def time_to_successor(self, end: Callable[[str], None]) -> float:
        starts = self.starts()
        active, began = starts[-1][0], time.time()
        end(active)
        _, started = wait_until(lambda: self.starts()[len(starts):], "the successor")[0]

        self.launchers[active].wait()
        self.launch(active)
        self.await_launchers()
        return started - began

    def file_states(self) -> dict[pathlib.Path, tuple[int, int]]:
        files = [path for name in (*NAMES, "archive") for path in (self.root / name).rglob("*") if path.is_file()]
        return {path: (path.stat().st_mtime_ns, path.stat().st_size) for path in files}

    def changed_files(self, seconds: float) -> int:
        before = self.file_states()
        time.sleep(seconds)
        return len(self.file_states().items() - before.items())

    def commit_rate(self, name: str, mode: str, seconds: float) -> float:
        writer = [sys.executable, __file__, "--write", f"{name}/app.db", "--seconds", str(seconds)]
        return float(subprocess.run([*self.command(name, mode), "--", *writer], cwd=self.root, check=True, capture_output=True).stdout)


def write_rows(path: str, seconds: float) -> None:
    db = sqlite3.connect(path, timeout=60, isolation_level=None)
    db.execute("CREATE TABLE IF NOT EXISTS t(x)")
    count, end = 0, time.monotonic() + seconds
    while time.monotonic() < end:
        db.execute("INSERT INTO t VALUES(?)", (count,))
        count += 1
    print(count / seconds)


def report(what: str, values: list[float], target: str, is_met: Callable[[float], bool]) -> bool:
    median = statistics.median(values)
    print(f"{what:46} {median:6.2f} ({min(values):.2f} to {max(values):.2f}); target {target}: {'met' if is_met(median) else 'MISSED'}", flush=True)
    return is_met(median)


def measure(machines: Machines, rounds: int, seconds: float) -> bool:
    for name in NAMES:
        machines.launch(name)
    machines.await_launchers()

    limit = machines.takeover_s + 2
    exits = [machines.time_to_successor(machines.end_program) for _ in range(rounds)]
    results = [report("seconds from a clean exit to the successor", exits, "0.5", lambda value: value <= 0.5)]
    deaths = [machines.time_to_successor(machines.kill) for _ in range(rounds)]
    results.append(report("seconds from a machine's death", deaths, str(limit), lambda value: value <= limit))

    wait_until(lambda: machines.changed_files(3) == 0, "the archive and the checkpoints to settle")
    results.append(report("files that change in 10 s of an idle holder", [machines.changed_files(10)], "0", lambda value: value == 0))

    ratios = []
    for number in range(3 * rounds):
        modes = ("--single=rate", "--serve")[::1 if number % 2 else -1]
        rates = {mode: machines.commit_rate("n1", mode, seconds) for mode in modes}
        ratios.append(rates["--single=rate"] / rates["--serve"])
    results.append(report("commits under --single beside --serve", ratios, "0.95", lambda value: value >= 0.95))
    return all(results)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--takeover", type=int, default=10, help="in seconds")
    parser.add_argument("--seconds", type=float, default=0.5, help="of each measurement of commits")
    parser.add_argument("--directory")
    parser.add_argument("--write", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.write:
        return write_rows(options.write, options.seconds)

    with scratch("single-", options.directory) as root:
        machines = Machines(root, options.takeover)
        try:
            is_met = measure(machines, options.rounds, options.seconds)
        finally:
            for launcher in machines.launchers.values():
                launcher.terminate()
                launcher.wait()
    sys.exit(not is_met)


if __name__ == "__main__":
    main()
