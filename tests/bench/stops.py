#!/usr/bin/python3
"""Measures clean stops: of all machines under --single, and of one machine beside another build.

Real processes on the loopback. Build the library and the commands first. The exit status is 1 if a median misses its target.
"""

import argparse
import contextlib
import pathlib
import statistics
import subprocess
import sys
import time
import urllib.request
from collections.abc import Iterator

from process import scratch, wait_until
from single import RUN, free_address, report

# Needs two seconds after SIGTERM, and then saves its state.
SLOW_PROGRAM = """
import signal, sqlite3, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
db = sqlite3.connect("app.db", isolation_level=None)
signal.sigwait([signal.SIGTERM])
time.sleep(2)
db.execute("CREATE TABLE saved(x)")
"""
SETTLE_S = 1
Launchers = dict[str, subprocess.Popen[bytes]]  # by address


def answers(address: str, path: str) -> bool:
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}{path}", timeout=5):
            return True
    except OSError:
        return False


def time_to_stop(*launchers: subprocess.Popen[bytes]) -> float:
    began = time.monotonic()
    for launcher in launchers:
        launcher.terminate()
    for launcher in launchers:
        launcher.wait()
    return time.monotonic() - began


@contextlib.contextmanager
def cluster(run: pathlib.Path, count: int, *words: str) -> Iterator[Launchers]:
    """The first three machines vote."""
    addresses = [free_address() for _ in range(count)]
    launchers: Launchers = {}
    with scratch("stops-", None) as root:
        try:
            for group in addresses[:3], addresses[3:]:
                for address in group:
                    (root / address).mkdir()
                    command = [str(run), "--database", "./app.db", "--listen", address, "--join", ",".join(addresses[:3]), *words]
                    launchers[address] = subprocess.Popen(command, cwd=root / address, stdin=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                wait_until(lambda: all(answers(address, "/ready") for address in group), "ready machines")
                time.sleep(SETTLE_S)
            yield launchers
        finally:
            time_to_stop(*launchers.values())


def stop_all() -> float:
    with cluster(RUN, 3, "--single", "--files=off", "--", sys.executable, "-c", SLOW_PROGRAM) as launchers:
        active = wait_until(lambda: [each for address, each in launchers.items() if answers(address, "/active")], "the program")[0]
        time.sleep(SETTLE_S)
        seconds = time_to_stop(*launchers.values())
        if active.returncode != 0:
            sys.exit(f"the program did not save its state: its launcher ended with {active.returncode}")
        return seconds


def stop_one(run: pathlib.Path, count: int, is_leader: bool) -> float:
    with cluster(run, count) as launchers:
        return time_to_stop(next(each for address, each in launchers.items() if answers(address, "/leader") == is_leader))


def compare(other: pathlib.Path, count: int, is_leader: bool, rounds: int) -> bool:
    times = [{run: stop_one(run, count, is_leader) for run in (RUN, other)[::1 if number % 2 else -1]} for number in range(rounds)]
    own_ms = 1000 * statistics.median(each[RUN] for each in times)
    what = f"{'leader' if is_leader else 'follower'} of {count}, {own_ms:.0f} ms, beside the other"
    return report(what, [each[RUN] / each[other] for each in times], "1.15", lambda value: value <= 1.15)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", type=pathlib.Path, help="the dqlite-run of the other build")
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()

    results = [report("seconds to stop all, if the program needs 2", [stop_all() for _ in range(options.rounds)], "10", lambda value: value <= 10)]
    results += [compare(options.other.resolve(), count, is_leader, options.rounds) for count in (3, 4) for is_leader in (False, True)]
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
