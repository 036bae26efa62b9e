#!/usr/bin/python3
"""Measures this build beside other builds of the library, and fails if a rate has become lower.

Each build runs a cluster of three nodes. Each load is measured on all builds in every round, and the ratios are computed within
the round. Needs `cmake --build build --target dqlite measure`; --rtt-ms and the loads `program` also need what program.sh builds.
"""

import argparse
import contextlib
import functools
import pathlib
import statistics
import sys
import time
import typing
from collections.abc import Callable

from cluster_cases import MACHINES
from cluster_machines import Network
from process import EXTENSION, Process, free_port, scratch, start_measure
from program import SingleCluster, call, count_wake_ups
from report import Table, in_turn, ratios
from sharing_rows import WRITER, together
from subjects import INSERT, PAUSE_SECONDS, READ_THEN_WRITE, READ_WORK_WRITE, SELECT, Extension, Subject

THIS = "this"
LOWEST_RATIO = 0.9


class Build:
    """The clusters that run one library. Each is started by the first load that needs it."""

    def __init__(self, root: pathlib.Path, library: pathlib.Path, given: argparse.Namespace, running: contextlib.ExitStack) -> None:
        root.mkdir()
        self._root, self._library, self._running = root, library.resolve(), running
        self._seconds: float = given.seconds
        self._rtt_ms: float = given.rtt_ms

    @functools.cached_property
    def _network(self) -> Network:
        network = Network()
        network.set_round_trip(self._rtt_ms)
        return network

    @functools.cached_property
    def _cluster(self) -> Extension:
        cluster = Extension(self._root, library=self._library, forward=self._network.forward if self._rtt_ms else None)
        cluster.load(0.1, WRITER)  # the first load writes the number of keys, which is not for a reader to do
        return cluster

    @functools.cached_property
    def _guests(self) -> list[Subject]:
        return [Subject(start_measure(self._cluster.uri, library=self._library), []) for _ in range(32)]

    @functools.cached_property
    def _readers(self) -> dict[str, Process]:
        nodes = self._cluster.nodes
        guest = start_measure(f"file:{self._root}/n2/app.db?vfs=dqlite", library=self._library)
        return {"leader": nodes[0], "follower": nodes[1], "guest": guest}

    @functools.cached_property
    def _program(self) -> SingleCluster:
        root, program_port = self._root / "program", free_port()

        def options_of(machine: int) -> list[str]:
            return ["--files", str(root / f"n{machine}"), "--files-exclude", "errors", "--forward", f"127.0.0.1:{free_port()}:{program_port}"]

        cluster = SingleCluster(root, self._network, self._library.parent, options_of)
        self._running.callback(cluster.stop)
        cluster.lead_here()
        call(cluster.worker, "serve_echo", program_port)  # otherwise the launcher would keep checking the port
        return cluster

    def threads(self, count: int, statements: str = INSERT) -> float:
        return self._cluster.load(self._seconds, (count, statements, 100))[0].rate

    def guests(self, count: int) -> float:
        return sum(one.rate for one in together(self._seconds, [(guest, WRITER) for guest in self._guests[:count]]))

    def follower(self) -> float:
        return self._cluster.on_follower().load(self._seconds, WRITER)[0].rate

    def point_reads(self, place: str) -> float:
        return Subject(self._readers[place], []).load(self._seconds, (1, SELECT, 0))[0].rate

    def first_read_us(self, place: str) -> float:
        reader, command = self._readers[place], "time SELECT length(body) FROM t WHERE id = 1"
        reader.ask(command)
        time.sleep(PAUSE_SECONDS)
        return float(reader.ask(command))

    def program_inserts(self) -> float:
        return call(self._program.worker, "repeat", "insert", self._seconds)["count"] / self._seconds

    def host_wake_ups(self) -> float:
        return self._idle_wake_ups(functools.partial(count_wake_ups, self._cluster.nodes))

    def program_wake_ups(self) -> float:
        return self._idle_wake_ups(self._program.wake_ups)

    def _idle_wake_ups(self, count: Callable[[], int]) -> float:
        time.sleep(PAUSE_SECONDS)
        before = count()
        time.sleep(self._seconds)
        return (count() - before) / self._seconds / len(MACHINES)


class Load(typing.NamedTuple):
    measure: Callable[[Build], float]
    cost: str = ""  # the unit, if the figure is not transactions a second


def write_loads() -> dict[str, Load]:
    """Returns the loads of the rows `latency`, `writers`, `guest_writes`, `follower_writes` and `read_first`."""
    found: dict[str, Load] = {}
    for count in (1, 2, 4, 8, 16, 32, 64):
        found[f"writers/{count}"] = Load(functools.partial(Build.threads, count=count))
    for count in (1, 8, 32):
        found[f"guests/{count}"] = Load(functools.partial(Build.guests, count=count))
    found["follower/1"] = Load(Build.follower)
    for work in (0, 1, 20):
        at_random = READ_WORK_WRITE % work if work else READ_THEN_WRITE
        for rows, text in (("random", at_random), ("one_row", at_random.replace("id = ?2", "id = 1 + 0 * ?2"))):
            for count in (8, 32):
                found[f"deferred/{count}/{work}ms/{rows}"] = Load(functools.partial(Build.threads, count=count, statements=text))
    return found


def all_loads() -> dict[str, Load]:
    places = ("leader", "follower", "guest")
    return {**write_loads(),
            **{f"point_read/{place}": Load(functools.partial(Build.point_reads, place=place)) for place in places},
            **{f"first_read/{place}": Load(functools.partial(Build.first_read_us, place=place), "us") for place in places},
            "idle": Load(Build.host_wake_ups, "wake-ups/s of a machine"),
            "program/writer": Load(Build.program_inserts),
            "program/idle": Load(Build.program_wake_ups, "wake-ups/s of a machine")}


def measure_rounds(load: Load, builds: dict[str, Build], rounds: int) -> dict[str, list[float]]:
    names = list(builds)
    figures: dict[str, list[float]] = {name: [] for name in names}
    for number in range(rounds):
        for name in in_turn(names, number):
            figures[name].append(load.measure(builds[name]))
    return figures


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("others", nargs="+", type=pathlib.Path, metavar="OTHER", help="a dqlite.so to compare with")
    options.add_argument("--library", type=pathlib.Path, default=EXTENSION, help="the one to judge (default: build/dqlite.so)")
    options.add_argument("--only", action="append", metavar="PREFIX",
                         help=f"may be given again: {', '.join(all_loads())}; default: those before point_read")
    options.add_argument("--rounds", type=int, default=15)
    options.add_argument("--seconds", type=float, default=0.2, help="how long each load lasts")
    options.add_argument("--rtt-ms", type=float, default=0, help="the time added to each round trip between machines")
    given = options.parse_args()

    prefixes = given.only or write_loads()
    loads = {name: load for name, load in all_loads().items() if any(f"{name}/".startswith(f"{prefix}/") for prefix in prefixes)}
    if not loads:
        options.error("--only matches no load")

    others = {f"other {number}": library for number, library in enumerate(given.others, 1)}
    slower = []
    with scratch("compare-", None) as root, contextlib.ExitStack() as running:
        builds = {name: Build(root / name.replace(" ", ""), library, given, running) for name, library in {THIS: given.library, **others}.items()}
        table = Table(list(builds))
        table.begin()
        for name, load in loads.items():
            figures = measure_rounds(load, builds, given.rounds)
            beside = {other: ratios(figures, THIS, other) for other in others}
            table.line(f"{name}, {load.cost or 'transactions/s'}", figures)
            table.line("  this build / that build", beside)
            if not load.cost and min(map(statistics.median, beside.values())) < LOWEST_RATIO:
                slower.append(name)
    sys.exit(f"below {LOWEST_RATIO} of another build: {', '.join(slower)}" if slower else 0)


if __name__ == "__main__":
    main()
