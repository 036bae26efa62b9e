"""Measures a Django site, its migrations and a job queue from npm on three machines, beside another build and PostgreSQL."""

import abc
import argparse
import collections
import contextlib
import pathlib
import statistics
import sys
import time
from collections.abc import Callable

import cluster_machines
from framework_django import Site, run_task
from framework_queue import Queue
from framework_subjects import Build, PlainFile, Postgres, Subject
from process import REPOSITORY, scratch
from report import Table, in_turn, ratios

THIS, OLD, POSTGRES, PLAIN = "this", "old", "PostgreSQL", "SQLite"
PEERS = ("postgres", "sqlite")


def busy_seconds() -> float:
    """Returns the CPU time that all processes of this computer have used."""
    user, nice, system, _, _, interrupts, soft_interrupts = map(int, pathlib.Path("/proc/stat").read_text().split()[1:8])
    return (user + nice + system + interrupts + soft_interrupts) / 100


def percentile(values: list[float], share: float) -> float:
    return sorted(values)[int(share * len(values))]


class Row(abc.ABC):
    """The measurements of one application on all subjects. Ratios are printed for the first figure."""
    title: str

    def __init__(self, subjects: dict[str, Subject]) -> None:
        self.subjects = subjects
        self.versions: dict[str, str] = {}
        self.violations: list[str] = []
        self._figures: dict[str, dict[str, list[float]]] = collections.defaultdict(lambda: collections.defaultdict(list))
        self._totals: dict[str, collections.Counter[str]] = collections.defaultdict(collections.Counter)
        self._failures: collections.Counter[str] = collections.Counter()

    @abc.abstractmethod
    def measure(self, name: str) -> None:
        """Adds one round of a subject."""

    def print(self, table: Table) -> None:
        table.title(self.title)
        for position, (label, figures) in enumerate(self._figures.items()):
            table.line(label, figures)
            if position == 0:
                table.line("  this build's figure, as a multiple", {name: ratios(figures, THIS, name) for name in figures if name != THIS})

        for label, totals in self._totals.items():
            table.text(f"{label}, in all rounds", {name: str(total) for name, total in totals.items()})
        for failure, count in self._failures.most_common(10):
            print(f"    {count} times on {failure}")

    def _record(self, name: str, label: str, figure: float) -> None:
        self._figures[label][name].append(figure)

    def _record_failures(self, name: str, label: str, failures: list[str]) -> None:
        self._totals[label][name] += len(failures)
        self._failures.update(f"{name}: {failure}" for failure in failures)


class Migrations(Row):
    title = "Django's migrations of a new database, on a follower"

    def __init__(self, subjects: dict[str, Subject], options: argparse.Namespace, running: contextlib.ExitStack) -> None:
        super().__init__(subjects)
        self._databases = 0

    def measure(self, name: str) -> None:
        subject = self.subjects[name]
        self._databases += 1
        database = f"migrated{self._databases}"
        subject.create(database)

        machine = subject.follower()
        result = run_task(subject, machine, database, "migrate")
        self._record(name, f"{result['migrations']} migrations, ms", result["ms"])
        self._record(name, "Python's own CPU time in that, ms", result["cpu_ms"])
        self._totals["leadership moved there"][name] += subject.leader() == machine
        self.versions = result["versions"]


class Requests(Row):
    title = "A Django site with ATOMIC_REQUESTS, in which one request in ten writes"

    def __init__(self, subjects: dict[str, Subject], options: argparse.Namespace, running: contextlib.ExitStack) -> None:
        super().__init__(subjects)
        self._seconds = options.seconds
        self._sites = {name: Site(subject, options.rows, options.workers, running) for name, subject in subjects.items()}
        self.versions = self._sites[THIS].versions

    def measure(self, name: str) -> None:
        begin, busy_before, own_before = time.monotonic(), busy_seconds(), time.process_time()
        visits = self._sites[name].visit(self._seconds)
        elapsed_s, busy_s, own_s = time.monotonic() - begin, busy_seconds() - busy_before, time.process_time() - own_before
        if not visits.read_ms or not visits.write_ms:
            raise SystemExit(f"no read or no write succeeded on {name}: {visits.failures[:3] or 'raise --seconds'}")

        times_ms = visits.read_ms + visits.write_ms
        self._record(name, "requests per second", len(times_ms) / elapsed_s)
        self._record(name, "p50 of a reading request, ms", statistics.median(visits.read_ms))
        self._record(name, "p50 of a writing request, ms", statistics.median(visits.write_ms))
        self._record(name, "p99 of all requests, ms", percentile(times_ms, 0.99))
        self._record(name, "CPU time of a request in all processes, ms", 1000 * busy_s / len(times_ms))
        self._record(name, "  of that, in the load generator", 1000 * own_s / len(times_ms))
        self._record_failures(name, "failed requests", visits.failures)

        if not self._sites[name].has_all_comments():
            self.violations.append(f"{name} does not hold exactly the comments that were acknowledged")


class JobQueue(Row):
    title = "The job queue liteque, with polling workers"

    def __init__(self, subjects: dict[str, Subject], options: argparse.Namespace, running: contextlib.ExitStack) -> None:
        super().__init__({name: subject for name, subject in subjects.items() if subject.is_sqlite})
        self._seconds = options.seconds
        self._queues = {name: Queue(subject, options.workers, running) for name, subject in self.subjects.items()}
        self.versions = self._queues[THIS].versions

    def measure(self, name: str) -> None:
        begin, busy_before = time.monotonic(), busy_seconds()
        jobs = self._queues[name].run(self._seconds)
        elapsed_s, busy_s = time.monotonic() - begin, busy_seconds() - busy_before
        if not jobs.done:
            raise SystemExit(f"no job ran on {name}: {jobs.failures[:3]}")

        self._record(name, "jobs per second", jobs.done / elapsed_s)
        self._record(name, "CPU time of a job in all processes, ms", 1000 * busy_s / jobs.done)
        self._record_failures(name, "failed calls", jobs.failures)
        self._totals["lost jobs"][name] += jobs.lost
        self._totals["jobs that ran twice"][name] += jobs.repeated

        if jobs.lost or jobs.repeated:
            self.violations.append(f"{name} lost {jobs.lost} jobs, and ran {jobs.repeated} twice")


ROWS: dict[str, Callable[[dict[str, Subject], argparse.Namespace, contextlib.ExitStack], Row]] = {
    "migrations": Migrations, "site": Requests, "queue": JobQueue,
}


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=list(ROWS))
    parser.add_argument("--build", type=pathlib.Path, default=REPOSITORY / "build", metavar="DIR",
                        help="the finished build under test, with the target cluster_driver")
    parser.add_argument("--old", type=pathlib.Path, metavar="DIR", help="the libraries and the commands of another build")
    parser.add_argument("--peers", default="postgres", metavar="LIST", help=f"any of {','.join(PEERS)} (default: %(default)s)")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=15, help="of each measurement of the site and the queue (default: %(default)s)")
    parser.add_argument("--rtt-ms", type=float, default=1, help="added to each round trip between machines (default: %(default)s)")
    parser.add_argument("--rows", type=int, default=1000, help="the site's articles (default: %(default)s)")
    parser.add_argument("--workers", type=int, default=4, help="of gunicorn and of the queue, on each machine (default: %(default)s)")
    parser.add_argument("--directory", type=pathlib.Path, help="where the databases go (default: the build's directory)")
    options = parser.parse_args()

    options.peers = set(filter(None, options.peers.split(",")))
    if not options.peers <= set(PEERS):
        parser.error(f"unknown peer; choose from {','.join(PEERS)}")
    if min(options.rounds, options.seconds, options.rows, options.workers) <= 0 or options.rtt_ms < 0:
        parser.error("--rounds, --seconds, --rows and --workers must be positive, and --rtt-ms must not be negative")

    needed = [options.build / "tests" / "cluster_driver", *(build / "dqlite-run" for build in (options.build, options.old) if build)]
    for path in needed:
        if not path.exists():
            parser.error(f"{path} is missing; build the target {path.name}")
    return options


def start_subjects(root: pathlib.Path, network: cluster_machines.Network, options: argparse.Namespace,
                   running: contextlib.ExitStack) -> dict[str, Subject]:
    subjects: dict[str, Subject] = {THIS: Build(root / THIS, network, options.build.resolve(), running)}
    if options.old:
        subjects[OLD] = Build(root / OLD, network, options.old.resolve(), running)
    if "postgres" in options.peers:
        subjects[POSTGRES] = Postgres(root / "postgres", network, running)
    if "sqlite" in options.peers:
        subjects[PLAIN] = PlainFile(root / "sqlite")
    return subjects


def run_rounds(rows: list[Row], rounds: int) -> None:
    for number in range(rounds):
        print(f"round {number + 1} of {rounds}", file=sys.stderr, flush=True)
        for row in rows:
            for name in in_turn(list(row.subjects), number):
                row.measure(name)


def main() -> None:
    options = parse_options()
    cluster_machines.DRIVER = options.build.resolve() / "tests" / "cluster_driver"

    with scratch("frameworks-", (options.directory or options.build).resolve()) as root, contextlib.ExitStack() as running:
        network = cluster_machines.Network()
        network.set_round_trip(options.rtt_ms)
        round_trip_ms = network.measure_round_trip_ms()
        subjects = start_subjects(root, network, options, running)
        rows = [row(subjects, options, running) for name, row in ROWS.items() if name in (options.only or ROWS)]
        run_rounds(rows, options.rounds)

        print(f"{options.rounds} rounds of {options.seconds:g} s; {round_trip_ms:.2f} ms for a round trip; "
              f"{options.workers} workers on each machine; {options.rows} articles")
        for name, subject in subjects.items():
            print(f"{name}: {subject.version()}")
        for versions in dict.fromkeys(", ".join(f"{package} {version}" for package, version in row.versions.items()) for row in rows):
            print(versions)

        table = Table(list(subjects))
        table.begin()
        for row in rows:
            row.print(table)

    sys.exit("\n".join(violation for row in rows for violation in row.violations) or None)


if __name__ == "__main__":
    main()
