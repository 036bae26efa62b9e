#!/usr/bin/python3
"""Measures what applications do every day, beside a released build and PostgreSQL. See README.md here."""

import argparse
import contextlib
import os
import pathlib
import shutil
import time
from typing import NamedTuple

from cluster_cases import INSERT, MACHINES, MIX, SHAPES, TPCC, Case
from cluster_machines import Network
from cluster_measure import Result
from cluster_report import OLD, THIS, Rounds, print_case, ratios
from cluster_writes import library_path, measure_cases, names_of
from everyday_tasks import FirstRead, Inserts, LeaderMigrations, Migrations, NodeScript, RemoteQuery, Sizes, Task, Timing
from process import REPOSITORY, scratch
from report import Table, in_turn, spread

POSTGRES = "postgres"
OLD_BUILD = REPOSITORY / "build" / "released" / "cbb191dc"
QUICK_SIZES = Sizes(migrations=30, inserts=50, pause_s=1, queries=10, scripts=1)

Targets = dict[float, float | None]  # by the round trips in ms at which the row runs


class Load(NamedTuple):
    """A case of cluster.sh. The targets are the lowest ratios of its rate."""
    case: Case
    targets: Targets
    postgres_targets: Targets | None = None  # None if PostgreSQL is not measured


class Timed(NamedTuple):
    """A task. The targets are the lowest ratios of its speed, or with `in_round_trips` its longest times."""
    task: type[Task]
    targets: Targets
    in_round_trips: bool = False


LOADS = {
    "immediate": Load(Case("immediate"), {1: 2.5, 10: 5}, postgres_targets={1: 1.5}),
    "upsert": Load(Case("upsert"), {1: 2.5, 10: 5}, postgres_targets={}),
    "unchanged_leader": Load(Case("unchanged", "leader", workers=1), {1: 15}),
    "unchanged_follower": Load(Case("unchanged", "alone"), {1: 3}),
    "mix": Load(MIX, {1: 0.95}),
    "tpcc": Load(TPCC, {1: 0.95}),
    "insert": Load(INSERT, {1: 0.95}),
}
TASKS = {
    "migrations": Timed(Migrations, {1: 2, 10: 2.5}),
    "insert_burst": Timed(Inserts, {1: 2, 10: 2.5}),
    "leader_migrations": Timed(LeaderMigrations, {1: None}),
    # At 1 ms, a round trip could not be told from the wake-up of an idle process.
    "pause": Timed(FirstRead, {10: 0.5}, in_round_trips=True),
    "query": Timed(RemoteQuery, {1: 2}),
    "script": Timed(NodeScript, {1: 2}),
}


def chosen_rows(rows: dict[str, Load] | dict[str, Timed], given: argparse.Namespace) -> list[tuple[str, float]]:
    """Returns the name and the round trip of each row to measure."""
    return [(name, rtt_ms) for name, row in rows.items() if name in given.only for rtt_ms in given.rtt_ms or row.targets]


def judge(table: Table, what: str, values: list[float], *, at_least: float | None = None, at_most: float | None = None) -> None:
    if at_least is None and at_most is None:
        print(f"{'':11}{what}: {spread(values)}, no target", flush=True)
    else:
        table.require(what, values, at_least, at_most)


def case_of(load: Load, rtt_ms: float, is_quick: bool) -> Case:
    case = load.case._replace(rtt_ms=rtt_ms)
    if is_quick and SHAPES[case.shape].only_machine is None:
        return case._replace(workers=len(MACHINES))
    return case


def run_loads(table: Table, given: argparse.Namespace) -> None:
    cases = {(name, rtt_ms): case_of(LOADS[name], rtt_ms, given.quick) for name, rtt_ms in chosen_rows(LOADS, given)}
    if not cases:
        return

    results: dict[Case, Rounds] = {}
    for (name, _), case in cases.items():
        peers = [] if LOADS[name].postgres_targets is None else given.peers
        results[case] = {system: [] for system in (THIS, OLD, *peers)}
    libraries = {name: build / "dqlite.so" for name, build in given.builds.items()}
    measure_cases(results, argparse.Namespace(**{**vars(given), "cases": list(results), "builds": libraries}))

    table.begin()
    for (name, rtt_ms), case in cases.items():
        load, rounds, row = LOADS[name], results[case], f"{name} at {rtt_ms:g} ms"
        print_case(table, case, rounds)
        judge(table, f"{row}: rate beside {OLD}", ratios(Result.rate, rounds[THIS], rounds[OLD]), at_least=load.targets.get(rtt_ms))
        if POSTGRES in rounds:
            judge(table, f"{row}: rate beside {POSTGRES}", ratios(Result.rate, rounds[THIS], rounds[POSTGRES]),
                  at_least=(load.postgres_targets or {}).get(rtt_ms))


def time_rounds(root: pathlib.Path, network: Network, task: type[Task], given: argparse.Namespace) -> dict[str, list[Timing]]:
    rounds: dict[str, list[Timing]] = {name: [] for name in given.builds}
    for number in range(given.rounds):
        with contextlib.ExitStack() as running:
            tasks = {name: task(root, network, given.builds[name], given.sizes, running) for name in in_turn(list(rounds), number)}
            for name, prepared in tasks.items():
                rounds[name].append(prepared.run())
    return rounds


def print_site(table: Table, row: str, rounds: dict[str, list[Timing]]) -> None:
    sites = {name: [timing.site for timing in timings if timing.site] for name, timings in rounds.items()}
    writes_ms = {name: [each for site in sites[name] for each in site.writes_ms] for name in rounds}
    errors = {name: [error for site in sites[name] for error in site.errors] for name in rounds}

    table.text("rounds in which leadership moved", {name: str(sum(timing.leader_changed for timing in rounds[name])) for name in rounds})
    table.line("a write of the site, ms", writes_ms)
    table.text("its successful writes in all rounds", {name: str(len(writes_ms[name])) for name in rounds})
    table.text("its failed requests in all rounds", {name: str(len(errors[name])) for name in rounds})
    for name, messages in errors.items():
        for message in sorted(set(messages)):
            print(f"    {name}: {messages.count(message)} times {message}")
    table.require(f"{row}: failed requests of the site", [len(errors[THIS])], at_most=0)


def print_task(table: Table, name: str, rtt_ms: float, measured_rtt_ms: float, rounds: dict[str, list[Timing]]) -> None:
    timed, row = TASKS[name], f"{name} at {rtt_ms:g} ms"
    table.title(f"{row}, rounds: {len(rounds[THIS])}; a round trip takes {measured_rtt_ms:.2f} ms")
    for what in rounds[THIS][0].times_ms:
        times_ms = {build: [timing.times_ms[what] for timing in timings] for build, timings in rounds.items()}
        table.line(f"{what}, ms", times_ms)
        if timed.in_round_trips:
            judge(table, f"{row}: round trips of {what}", [each / measured_rtt_ms for each in times_ms[THIS]], at_most=timed.targets.get(rtt_ms))
        else:
            speeds = [old / own for own, old in zip(times_ms[THIS], times_ms[OLD])]
            judge(table, f"{row}: speed of {what} beside {OLD}", speeds, at_least=timed.targets.get(rtt_ms))

    if rounds[THIS][0].site:
        print_site(table, row, rounds)


def run_tasks(table: Table, given: argparse.Namespace) -> None:
    rows = chosen_rows(TASKS, given)
    if not rows:
        return

    table.begin()
    with scratch("everyday-", given.directory and os.path.abspath(given.directory)) as root:
        network = Network()
        for name, rtt_ms in rows:
            network.set_round_trip(rtt_ms)
            print_task(table, name, rtt_ms, network.measure_round_trip_ms(), time_rounds(root, network, TASKS[name].task, given))


def build_directory(text: str) -> pathlib.Path:
    return library_path(f"{text}/dqlite.so").parent


def parse_options() -> argparse.Namespace:
    rows = [*LOADS, *TASKS]
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("--build", type=build_directory, default=str(REPOSITORY / "build"), metavar="DIR",
                         help="the libraries and the commands under test; default: build")
    options.add_argument("--old", type=build_directory, default=str(OLD_BUILD), metavar="DIR",
                         help=f"those of version 0.37.0, to which the targets refer; default: {OLD_BUILD.relative_to(REPOSITORY)}")
    options.add_argument("--only", type=names_of(rows), default=rows, metavar="LIST", help=f"default: {','.join(rows)}")
    options.add_argument("--peers", type=names_of([POSTGRES]), default=[POSTGRES], help=f"default: {POSTGRES}; '' for none")
    options.add_argument("--rtt-ms", type=float, action="append", metavar="N",
                         help="the time added to each round trip; may be given again; default: those of each row's targets")
    options.add_argument("--rounds", type=int, help="default: 3")
    options.add_argument("--seconds", type=float, help="how long each rate is measured; default: 15")
    options.add_argument("--site-writes", type=float, default=Sizes().site_writes, metavar="RATE",
                         help="the writes a second beside a burst; default: %(default)g")
    options.add_argument("--quick", action="store_true", help="one round of one second, with three workers and small tasks: to see that all of it works")
    options.add_argument("--directory", help="where the databases go: the disk that is measured (default: build/)")
    options.add_argument("--perf", type=pathlib.Path, metavar="DIR", help="where `perf record` writes a profile of each measurement of a rate")

    given = options.parse_args()
    if any(value is not None and value <= 0 for value in (given.rounds, given.seconds, given.site_writes)):
        options.error("--rounds, --seconds and --site-writes must be positive")
    if min(given.rtt_ms or [0]) < 0:
        options.error("--rtt-ms must not be negative")
    if "script" in given.only and not shutil.which("node"):
        options.error("node not found: the row `script` needs Node.js; install it, or choose other rows with --only")

    given.rounds = given.rounds or (1 if given.quick else 3)
    given.seconds = given.seconds or (1 if given.quick else 15)
    given.sizes = (QUICK_SIZES if given.quick else Sizes())._replace(site_writes=given.site_writes)
    given.builds = {THIS: given.build, OLD: given.old}
    return given


def main() -> None:
    given = parse_options()
    begin = time.monotonic()
    print("Each figure is a median (smallest to largest). Ratios are computed within a round.", flush=True)
    table = Table([THIS, OLD, *given.peers])
    run_loads(table, given)
    run_tasks(table, given)

    table.end()
    print(f"The run took {time.monotonic() - begin:.0f} s.")
    if table.regressions and not given.quick:
        raise SystemExit("\n".join(f"target missed: {target}" for target in table.regressions))


if __name__ == "__main__":
    main()
