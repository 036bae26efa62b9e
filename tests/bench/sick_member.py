"""Measures COMMITs on two healthy machines while the third has a slow disk or a CPU quota. See README.md here."""

import argparse
import contextlib
import json
import os
import pathlib
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Sequence
from typing import NamedTuple

from cluster_machines import Disk, Network
from cluster_report import THIS
from cluster_writes import library_path, named_library
from process import EXTENSION, Process, scratch, start_cluster
from report import Table

from cpu_quota import can_limit_cpu, exhausted_cpu_quota  # importing `process` has added its directory to the path

WORKER = pathlib.Path(__file__).with_name("sick_member_worker.py")
NAMES = ("n0", "n1", "n2")  # the leader, the healthy follower and the sick follower
PLACES = ("the leader", "the healthy follower")

ROUND_TRIP_MS = 1
WARM_UP_S = 0.5
ONSET_S = 5  # from the start of a fault to its measurement
TARGET = 1.5


class Fault(NamedTuple):
    title: str
    sync_ms: float = 0
    cpu_percent: float = 0


FAULTS = {
    "disk20": Fault("a follower's disk takes 20 ms for a sync", sync_ms=20),
    "disk100": Fault("a follower's disk takes 100 ms for a sync", sync_ms=100),
    "cpu": Fault("a follower uses up a CPU quota of 10 ms in each 100 ms", cpu_percent=10),
}


class Result(NamedTuple):
    """The median COMMITs have an element for each of PLACES."""

    healthy_ms: list[float]
    sick_ms: list[float]
    errors: list[str]  # of the healthy machines, from the start of the fault


def observe(workers: Sequence[Process], seconds: float) -> tuple[list[float], list[str]]:
    """Returns each worker's median COMMIT, which is infinite without one, and the errors of all."""
    time.sleep(seconds)
    answers = [json.loads(worker.ask("results")) for worker in workers]
    return [statistics.median(commits_ms or [float("inf")]) for commits_ms, _ in answers], [error for _, errors in answers for error in errors]


def measure(parent: pathlib.Path, network: Network, library: pathlib.Path, fault: Fault, seconds: float) -> Result:
    """Uses a new cluster, because an earlier fault would influence which members get a read lease."""
    with contextlib.ExitStack() as running:
        root = pathlib.Path(tempfile.mkdtemp(dir=parent))
        running.callback(shutil.rmtree, root)

        disk = Disk(root)
        hosts = start_cluster(root, NAMES, library=library, forward=network.forward, before_last=disk.before)
        workers = [Process(sys.executable, WORKER, library, f"file:{root}/{name}/app.db?vfs=dqlite", "reader" if name == NAMES[-1] else "writer")
                   for name in NAMES]
        for process in (*hosts, *workers):
            running.callback(process.kill)

        writers = workers[:-1]
        observe(writers, WARM_UP_S)
        healthy_ms, _ = observe(writers, seconds)

        disk.set_sync_delay(fault.sync_ms)
        if fault.cpu_percent:
            running.enter_context(exhausted_cpu_quota([hosts[-1].pid(), workers[-1].pid()], fault.cpu_percent))
        _, early_errors = observe(writers, ONSET_S)
        sick_ms, errors = observe(writers, seconds)

        if hosts[0].ask("sql SELECT value FROM dqlite_status WHERE name = 'state'") != "leader":
            print(f"The leader changed during a measurement of {library}.", flush=True)
    return Result(healthy_ms, sick_ms, early_errors + errors)


def print_fault(table: Table, fault: Fault, rounds: dict[str, list[Result]]) -> None:
    table.title(fault.title)
    for index, place in enumerate(PLACES):
        ratios = {name: [each.sick_ms[index] / each.healthy_ms[index] for each in results] for name, results in rounds.items()}
        table.line(f"median COMMIT on {place} before, ms", {name: [each.healthy_ms[index] for each in results] for name, results in rounds.items()})
        table.line(f"  from {ONSET_S} s after the fault began, ms", {name: [each.sick_ms[index] for each in results] for name, results in rounds.items()})
        table.line("  ratio", ratios)
        table.require(f"median COMMIT on {place} beside a healthy cluster ({fault.title})", ratios[THIS], at_most=TARGET)

    errors = {name: [error for each in results for error in each.errors] for name, results in rounds.items()}
    table.text("failed requests on healthy machines, all rounds", {name: str(len(messages)) for name, messages in errors.items()})
    table.require(f"failed requests ({fault.title})", [len(errors[THIS])], at_most=0)
    for name, messages in errors.items():
        for message in sorted(set(messages)):
            print(f"    {name}: {message}")


def parse_options() -> argparse.Namespace:
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("--only", choices=list(FAULTS), action="append", help="measures only this case; may be given again")
    options.add_argument("--library", type=library_path, default=str(EXTENSION), help="the build under test")
    options.add_argument("--beside", type=named_library, action="append", default=[], metavar="NAME=LIBRARY", help="another build; may be given again")
    options.add_argument("--rounds", type=int, default=4, help="default: 4")
    options.add_argument("--seconds", type=float, default=1.5, help="how long each measurement lasts; default: 1.5")
    options.add_argument("--quick", action="store_true", help="one round, in which a missed target is no failure")
    options.add_argument("--directory", help="where the databases go: the disk that is measured (default: build/)")

    given = options.parse_args()
    if given.rounds <= 0 or given.seconds <= 0:
        options.error("--rounds and --seconds must be positive")
    return given


def main() -> None:
    given = parse_options()
    builds = {THIS: given.library, **dict(given.beside)}
    faults = [FAULTS[name] for name in given.only or FAULTS]
    if FAULTS["cpu"] in faults and not can_limit_cpu():
        raise SystemExit("cannot set a CPU quota: it needs root and the cgroup controller cpu; use --only disk20 --only disk100")

    results: dict[Fault, dict[str, list[Result]]] = {fault: {name: [] for name in builds} for fault in faults}
    with scratch("sick-member-", given.directory and os.path.abspath(given.directory)) as root:
        network = Network()
        network.set_round_trip(ROUND_TRIP_MS)
        print(f"A round trip of {ROUND_TRIP_MS} ms takes {network.measure_round_trip_ms():.2f} ms.", flush=True)

        begin = time.monotonic()
        for number in range(1 if given.quick else given.rounds):
            for fault, rounds in results.items():
                for name in reversed(builds) if number % 2 else builds:
                    rounds[name].append(measure(root, network, builds[name], fault, given.seconds))
            print(f"Round {number + 1} ended after {time.monotonic() - begin:.0f} s.", flush=True)

    print("\nEach figure is a median (smallest to largest). Each ratio compares one cluster before and during its fault.")
    table = Table(list(builds))
    table.begin()
    for fault, rounds in results.items():
        print_fault(table, fault, rounds)
    table.end()
    if table.regressions and not given.quick:
        raise SystemExit("\n".join(f"target missed: {target}" for target in table.regressions))


if __name__ == "__main__":
    main()
