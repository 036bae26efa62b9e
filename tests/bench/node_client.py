"""Compares the client of sqlite-quorum/async with blocking calls of node:sqlite, and a poll for changed databases with a full listing."""

import abc
import argparse
import collections
import contextlib
import json
import pathlib
import shutil
import sys
import time

import cluster_machines
from framework_subjects import Build, output_of, terminate
from process import REPOSITORY, Process, scratch
from report import Table, in_turn, ratios

from npm_package import add_npm_package  # importing `process` has added tests/lib to the path
from scratch import memory_directory

CLIENT, BLOCKING = MODES = ["client", "blocking"]
ROWS = ("reads", "writes", "polls")
PROGRAM = pathlib.Path(__file__).resolve().with_name("node_client_worker.mjs")
CREATORS = 4
CPU_SHARE = 0.25  # of --seconds, for a measurement of CPU time

Figures = dict[str, list[float]]  # of all rounds, by mode


def cpu_us(pid: int) -> float:
    """Returns the CPU time of all threads of a process."""
    return 1e6 * time.clock_gettime((~pid << 3) | 2)


def private_mib(pid: int) -> float:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) / 1024


def ask_all(processes: list[Process], *command: object) -> list[int]:
    for process in processes:
        process.tell(json.dumps(command))
    return [int(process.read()) for process in processes]


def ask(process: Process, *command: object) -> int:
    return ask_all([process], *command)[0]


class Machine:
    """The directory of a running node, in which it creates tenants and starts guests."""

    def __init__(self, program: pathlib.Path, directory: pathlib.Path, tenants: int, has_items: bool) -> None:
        self._program, self._directory = program, directory
        creators = [self.start(BLOCKING) for _ in range(CREATORS)]
        for first, creator in enumerate(creators):
            creator.tell(json.dumps(["create", first, tenants, CREATORS, has_items]))
        for creator in creators:
            creator.read()

        ask(creators[0], "value", "SELECT dqlite_checkpoint() ->> 'index' AS value")  # otherwise it would run during a measurement
        self._host = ask(creators[0], "value", "SELECT value FROM dqlite_status WHERE name = 'host_process'")
        for creator in creators:
            creator.end()

    def start(self, mode: str) -> Process:
        # The shell prints the line for which Process waits, so that the programs start in parallel.
        return Process("sh", "-c", 'echo; exec "$@"', "sh", "node", self._program, mode, self._directory)

    def cost_us(self, guest: Process, *command: object) -> tuple[float, float]:
        """Returns the CPU time of one request in the guest and in the host."""
        guest_before, host_before = cpu_us(guest.pid()), cpu_us(self._host)
        count = ask(guest, *command)
        return (cpu_us(guest.pid()) - guest_before) / count, (cpu_us(self._host) - host_before) / count


class Row(abc.ABC):
    def __init__(self, title: str) -> None:
        self._title = title
        self.figures: dict[str, Figures] = collections.defaultdict(lambda: collections.defaultdict(list))

    @abc.abstractmethod
    def measure(self, modes: list[str], seconds: float) -> None:
        """Adds one round, with the modes in that order."""

    @abc.abstractmethod
    def judge(self, table: Table) -> None:
        """Compares the figures with the targets."""

    def print(self, table: Table) -> None:
        table.title(self._title)
        for label, figures in self.figures.items():
            table.line(label, figures)
        self.judge(table)


class Reads(Row):
    LABELS = {1: "point read: CPU time, µs", 100: "100 rows: CPU time, µs"}

    def __init__(self, machine: Machine, tenants: int, options: argparse.Namespace) -> None:
        super().__init__(f"One read at a time, from a random one of {tenants:,} tenants")
        self._machine, self._tenants = machine, tenants
        self._guests = {mode: machine.start(mode) for mode in MODES}
        ask_all(list(self._guests.values()), "count", tenants)
        # One round is too short for V8 to finish compiling, which would count as CPU time.
        ask_all(list(self._guests.values()), "read", 2 * options.seconds, tenants, 1)

    def measure(self, modes: list[str], seconds: float) -> None:
        for count, label in self.LABELS.items():
            for mode in modes:
                guest_us, host_us = self._machine.cost_us(self._guests[mode], "read", CPU_SHARE * seconds, self._tenants, count)
                self.figures[label][mode].append(guest_us)
                self.figures[f"{label}, in the host"][mode].append(host_us)
        for mode in modes:
            self.figures["private memory, MiB"][mode].append(private_mib(self._guests[mode].pid()))

    def judge(self, table: Table) -> None:
        for label in self.LABELS.values():
            table.line(f"{label.partition(':')[0]}: the client's time, as a multiple", {CLIENT: ratios(self.figures[label], CLIENT, BLOCKING)})
        point = self.figures[self.LABELS[1]]
        table.require(f"additional µs of a point read, {self._tenants:,} tenants",
                      [client - blocking for client, blocking in zip(point[CLIENT], point[BLOCKING])], at_most=100)


class Writes(Row):
    def __init__(self, machine: Machine, network: cluster_machines.Network, tenants: int, options: argparse.Namespace) -> None:
        super().__init__(f"{options.writers} concurrent INSERTs, each into a random one of {tenants:,} tenants")
        self._network, self._tenants = network, tenants
        self._labels: dict[float, str] = {rtt_ms: f"INSERTs per second, {rtt_ms:g} ms between machines" for rtt_ms in options.rtt_ms}
        self._guests = {CLIENT: [machine.start(CLIENT)], BLOCKING: [machine.start(BLOCKING) for _ in range(options.writers)]}
        self._loops = {CLIENT: options.writers, BLOCKING: 1}
        ask_all(self._guests[CLIENT] + self._guests[BLOCKING], "count", tenants)

    def measure(self, modes: list[str], seconds: float) -> None:
        expected_rows = self._count_rows()
        for rtt_ms, label in self._labels.items():
            self._network.set_round_trip(rtt_ms)
            for mode in modes:
                begin = time.monotonic()
                count = sum(ask_all(self._guests[mode], "write", seconds, self._tenants, self._loops[mode]))
                self.figures[label][mode].append(count / (time.monotonic() - begin))
                expected_rows += count

        if (rows := self._count_rows()) != expected_rows:
            raise SystemExit(f"the tenants have {rows} rows, but {expected_rows} were acknowledged")
        for mode in modes:
            self.figures["private memory of all writers, MiB"][mode].append(sum(private_mib(guest.pid()) for guest in self._guests[mode]))

    def judge(self, table: Table) -> None:
        for rtt_ms, label in self._labels.items():
            table.require(f"the client's share of the rate, {self._tenants:,} tenants, {rtt_ms:g} ms",
                          ratios(self.figures[label], CLIENT, BLOCKING), at_least=0.8)

    def _count_rows(self) -> int:
        return ask(self._guests[BLOCKING][0], "count", self._tenants)


class Polls(Row):
    LABELS = {"poll": "poll without a change: CPU time, µs", "list": "full listing: CPU time, µs"}

    def __init__(self, machine: Machine, databases: int) -> None:
        super().__init__(f"dqlite_databases with {databases:,} databases")
        self._machine, self._databases = machine, databases
        self._guests = {mode: machine.start(mode) for mode in MODES}

    def measure(self, modes: list[str], seconds: float) -> None:
        for command, label in self.LABELS.items():
            for mode in modes:
                guest_us, host_us = self._machine.cost_us(self._guests[mode], command, CPU_SHARE * seconds, self._databases)
                self.figures[label][mode].append(guest_us)
                self.figures[f"{label}, in the host"][mode].append(host_us)

    def judge(self, table: Table) -> None:
        for mode in MODES:
            polls, listings = (self.figures[label][mode] for label in self.LABELS.values())
            table.require(f"a poll's CPU time in percent of a listing's, {mode}",
                          [100 * poll / listing for poll, listing in zip(polls, listings)], at_most=10)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=ROWS)
    parser.add_argument("--build", type=pathlib.Path, default=REPOSITORY / "build", metavar="DIR",
                        help="the finished build under test, with the target cluster_driver")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1.5, help="of each measurement of writes; the others take a quarter (default: %(default)s)")
    parser.add_argument("--tenants", type=int, action="append", help="of the reads and the writes (default: 10 and 1000)")
    parser.add_argument("--rtt-ms", type=float, action="append", help="added to each round trip between machines (default: 0 and 1)")
    parser.add_argument("--writers", type=int, default=24, help="concurrent writes of the client, and blocking processes (default: %(default)s)")
    parser.add_argument("--databases", type=int, default=10_000, help="of the polls (default: %(default)s)")
    parser.add_argument("--directory", type=pathlib.Path, help="where the tenants go (default: the build's directory)")
    options = parser.parse_args()

    options.only = options.only or ROWS
    options.tenants = options.tenants or [10, 1000]
    options.rtt_ms = options.rtt_ms or [0, 1]
    options.build = options.build.resolve()
    if min(options.rounds, options.seconds, options.writers, options.databases, *options.tenants) <= 0 or min(options.rtt_ms) < 0:
        parser.error("--rounds, --seconds, --tenants, --writers and --databases must be positive, and --rtt-ms must not be negative")

    for path in (options.build / "tests" / "cluster_driver", options.build / "dqlite-run", options.build / "dqlite-ctl"):
        if not path.exists():
            parser.error(f"{path} is missing; build the target {path.name}")
    if not shutil.which("node"):
        parser.error("node is not in PATH; install Node.js 26")
    return options


def start_tenant_rows(root: pathlib.Path, program: pathlib.Path, options: argparse.Namespace, running: contextlib.ExitStack) -> list[Row]:
    cluster_machines.DRIVER = options.build / "tests" / "cluster_driver"
    network = cluster_machines.Network()
    for rtt_ms in options.rtt_ms:
        network.set_round_trip(rtt_ms)
        print(f"with {rtt_ms:g} ms between machines, a round trip takes {network.measure_round_trip_ms():.2f} ms")
    network.set_round_trip(0)

    # Leadership would follow the writers to any other machine, in the middle of the rounds.
    cluster = Build(root / "cluster", network, options.build, running)
    machine = Machine(program, cluster.directory(cluster.leader()), max(options.tenants), has_items=True)

    rows: list[Row] = []
    if "reads" in options.only:
        rows += [Reads(machine, tenants, options) for tenants in options.tenants]
    if "writes" in options.only:
        rows += [Writes(machine, network, tenants, options) for tenants in options.tenants]
    return rows


def start_poll_row(root: pathlib.Path, program: pathlib.Path, options: argparse.Namespace, running: contextlib.ExitStack) -> Row:
    """Starts a single node, in memory if possible. A poll uses neither the disk nor the network, and syncs would only delay the creation."""
    directory = running.enter_context(scratch("node-client-", memory_directory() or root))
    with open(root / "polls.log", "w") as log:
        running.callback(terminate, [Process(options.build / "dqlite-run", "--database", f"{directory}/", log=log)])
    output_of(options.build / "dqlite-ctl", "wait", "--database", directory, "--timeout", "60s")
    return Polls(Machine(program, directory, options.databases, has_items=False), options.databases)


def run_rounds(rows: list[Row], rounds: int, seconds: float) -> None:
    if not rows:
        return

    # The first round starts the client's threads and finds the pollers' first index, so it does not count.
    for row in rows:
        row.measure(MODES, seconds)
        row.figures.clear()

    for number in range(rounds):
        print(f"round {number + 1} of {rounds}", file=sys.stderr, flush=True)
        for row in rows:
            row.measure(in_turn(MODES, number), seconds)


def main() -> None:
    options = parse_options()
    print(f"{output_of(options.build / 'dqlite-run', '--version')}; Node.js {output_of('node', '--version')}; "
          f"{options.rounds} rounds of {options.seconds:g} s")

    with scratch("node-client-", (options.directory or options.build).resolve()) as root, contextlib.ExitStack() as running:
        add_npm_package(root, options.build / "dqlite.so")
        program = pathlib.Path(shutil.copy(PROGRAM, root))

        # The polls start first, so that they end last. The end of their scratch directory kills every process.
        rows = [start_poll_row(root, program, options, running)] if "polls" in options.only else []
        if {"reads", "writes"} & set(options.only):
            rows = start_tenant_rows(root, program, options, running) + rows
        # The writes come last, because their checkpoints would inflate the CPU times of the other rows.
        for has_writes in (False, True):
            run_rounds([row for row in rows if isinstance(row, Writes) == has_writes], options.rounds, options.seconds)

        table = Table(MODES)
        table.begin()
        for row in rows:
            row.print(table)
        table.end()

    sys.exit("\n".join(f"missed by more than 15%: {miss}" for miss in table.regressions) or None)


if __name__ == "__main__":
    main()
