"""Measures worker processes on three machines with a delay between them. See README.md here."""

import argparse
import contextlib
import functools
import os
import pathlib
import resource
import time
from collections.abc import Callable, Iterable

from cluster_cases import ALL_CASES, MAIN_CASES, PEER_CASES, WORKS, Case, Work, parse_case
from cluster_machines import Disk, Network
from cluster_measure import check_conditions, measure
from cluster_report import OLD, THIS, Rounds, print_report
from cluster_subjects import Build, Etcd, PlainFile, Postgres, PostgresServers, PostgresStandbys, SqlSystem, System
from process import EXTENSION, REPOSITORY, scratch
from report import in_turn

OLD_LIBRARY = REPOSITORY / "build" / "released" / "d088f451" / "dqlite.so"
PEERS: dict[str, type[System]] = {"postgres": Postgres, "standbys": PostgresStandbys, "sqlite": PlainFile, "etcd": Etcd}
# Without --rounds, no further round begins if it would probably end after this time.
DEFAULT_ROUNDS, TIME_LIMIT_SECONDS = 7, 340


def plan(given: argparse.Namespace) -> dict[Case, Rounds]:
    """Returns an empty list of results for each case and each system that runs it."""
    def peers(case: Case) -> list[str]:
        return [name for name in given.peers if PEERS[name].supports(case) and (given.cases or case in PEER_CASES)]

    cases = given.cases or (MAIN_CASES if given.main else ALL_CASES)
    return {case: {name: [] for name in (*given.builds, *peers(case))} for case in cases}


def start_systems(root: pathlib.Path, network: Network, disk: Disk, builds: dict[str, pathlib.Path], results: dict[Case, Rounds],
                  running: contextlib.ExitStack) -> dict[str, System]:
    def tenants(name: str) -> int:
        return max(case.tenants for case, rounds in results.items() if name in rounds)

    @functools.cache
    def postgres() -> PostgresServers:
        servers = PostgresServers(root / "postgres", network, disk)
        running.callback(servers.stop)
        return servers

    peers: dict[str, Callable[[], System]] = {
        "postgres": lambda: Postgres(postgres()), "standbys": lambda: PostgresStandbys(postgres()),
        "sqlite": lambda: PlainFile(root / "sqlite", tenants("sqlite")), "etcd": lambda: Etcd(root / "etcd", network)}
    return {**{name: Build(root / f"build{number}", network, disk, builds[name], tenants(name)) for number, name in enumerate(builds)},
            **{name: start() for name, start in peers.items() if any(name in rounds for rounds in results.values())}}


def works_with_tables(name: str, results: dict[Case, Rounds]) -> list[Work]:
    """Returns one Work for each set of additional tables that the named system needs."""
    works = [WORKS[case.work] for case, rounds in results.items() if name in rounds]
    return list({work.tables: work for work in works if work.tables}.values())


def measure_rounds(network: Network, disk: Disk, systems: dict[str, System], results: dict[Case, Rounds], given: argparse.Namespace) -> None:
    """Adds to `results`. In a whole run, the cases that only guard against regressions get half of the rounds and half of the duration."""
    main_cases = given.cases or MAIN_CASES
    took: dict[Case, float] = {}
    begin = time.monotonic()

    def fit(cases: Iterable[Case]) -> bool:
        return bool(given.rounds) or time.monotonic() - begin + sum(took.get(case, 0) for case in cases) <= TIME_LIMIT_SECONDS

    for number in range(given.rounds or DEFAULT_ROUNDS):
        cases = list(results) if number % 2 == 0 and fit(results) else list(dict.fromkeys(main_cases))
        if not fit(cases):
            break
        for case in cases:
            case_begin, names = time.monotonic(), list(results[case])
            network.set_round_trip(case.rtt_ms)
            disk.set_sync_delay(case.sync_ms)
            seconds = given.seconds if case in main_cases else given.seconds / 2
            for name in in_turn(names, len(results[case][THIS])):
                profile = given.perf and given.perf / f"{name}-{case}-{number + 1}.data".replace("/", "-")
                results[case][name].append(measure(systems[name], case, disk, seconds, profile))
            took[case] = time.monotonic() - case_begin
        print(f"Round {number + 1} ended after {time.monotonic() - begin:.0f} s.", flush=True)


def measure_cases(results: dict[Case, Rounds], given: argparse.Namespace) -> list[str]:
    """Starts the systems, adds all rounds to `results`, and checks the consistency conditions. Returns the names of the systems."""
    if given.perf:
        given.perf.mkdir(parents=True, exist_ok=True)
    _, most_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))  # for a host with hundreds of guests
    with scratch("cluster-", given.directory and os.path.abspath(given.directory)) as root, contextlib.ExitStack() as running:
        network, disk = Network(), Disk(root)
        systems = start_systems(root, network, disk, given.builds, results, running)
        loaded = [(name, system, work) for name, system in systems.items() if isinstance(system, SqlSystem)
                  for work in works_with_tables(name, results)]
        for _, system, work in loaded:
            system.create_tables(work.tables)
        os.sync()
        for round_trip_ms in sorted({case.rtt_ms for case in results}):
            network.set_round_trip(round_trip_ms)
            print(f"A round trip of {round_trip_ms:g} ms takes {network.measure_round_trip_ms():.2f} ms.", flush=True)
        measure_rounds(network, disk, systems, results, given)
        for name, system, work in loaded:
            check_conditions(name, system, work.conditions)
    return list(systems)


def names_of(choices: Iterable[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        names = [name for name in text.split(",") if name]
        if not set(names) <= set(choices):
            raise argparse.ArgumentTypeError(f"unknown name in '{text}'; choose from {','.join(choices)}")
        return list(dict.fromkeys(names))
    return parse


def library_path(text: str) -> pathlib.Path:
    if not os.path.isfile(text):
        raise argparse.ArgumentTypeError(f"library not found: '{text}'")
    return pathlib.Path(text).resolve()


def named_library(text: str) -> tuple[str, pathlib.Path]:
    name, separator, path = text.partition("=")
    if not separator or name in ("", THIS, *PEERS):
        raise argparse.ArgumentTypeError(f"expected NAME=LIBRARY with a name other than {THIS}, {', '.join(PEERS)}")
    return name, library_path(path)


def parse_options() -> argparse.Namespace:
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("cases", nargs="*", type=parse_case, metavar="CASE", help="WORK[/SHAPE][/OPTION]...; default: a whole run")
    options.add_argument("--main", action="store_true", help=f"only the main cases of a whole run: {' '.join(map(str, MAIN_CASES))}")
    options.add_argument("--peers", type=names_of(PEERS), default=list(PEERS), help=f"default: {','.join(PEERS)}; '' for none")
    options.add_argument("--library", type=library_path, default=str(EXTENSION), help="the build under test")
    options.add_argument("--beside", type=named_library, action="append", metavar="NAME=LIBRARY",
                         help=f"another build; may be given again; default: {OLD}={OLD_LIBRARY.relative_to(REPOSITORY)} if it exists")
    options.add_argument("--rounds", type=int, help=f"default: as many as fit into {TIME_LIMIT_SECONDS} s, at most {DEFAULT_ROUNDS}")
    options.add_argument("--seconds", type=float, help="how long each measurement lasts; default: 0.6")
    options.add_argument("--quick", action="store_true", help="one short round: to see that all of it works")
    options.add_argument("--directory", help="where the databases go: the disk that is measured (default: build/)")
    options.add_argument("--perf", type=pathlib.Path, metavar="DIR", help="where `perf record` writes a profile of each measurement")
    given = options.parse_intermixed_args()
    if any(value is not None and value <= 0 for value in (given.rounds, given.seconds)):
        options.error("--rounds and --seconds must be positive")
    given.rounds = given.rounds or (1 if given.quick else None)
    given.seconds = given.seconds or (0.1 if given.quick else 0.6)
    given.builds = {THIS: given.library, **dict(given.beside or ([(OLD, OLD_LIBRARY)] if OLD_LIBRARY.exists() else []))}
    return given


def main() -> None:
    given = parse_options()
    results = plan(given)
    if OLD not in given.builds:
        print(f"No build is named {OLD}, so the targets that refer to it are left out. `tests/released/build {OLD_LIBRARY.parent.name}` builds it.")
    names = measure_cases(results, given)

    missed = print_report(names, results)
    print("After each measurement, every machine held exactly the transactions that were committed.")
    if any(WORKS[case.work].tables for case in results):
        print("After the last round, the consistency conditions held on every machine.")
    if missed and not given.quick:
        raise SystemExit("\n".join(f"target missed: {target}" for target in missed))


if __name__ == "__main__":
    main()
