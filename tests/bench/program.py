"""Measures one ordinary program under dqlite-run --single, beside PostgreSQL, a plain file and another build."""

import argparse
import contextlib
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

from cluster_cases import MACHINES, schema
from cluster_machines import Disk, Network
from cluster_subjects import PostgresServers
from process import REPOSITORY, Process, free_port, scratch, wait_until
from report import Table, ratios
from subjects import PAUSE_SECONDS

THIS, OLD, POSTGRES, FULL, NORMAL = "this", "old", "PostgreSQL", "SQLite, FULL", "SQLite, NORMAL"
WORKER = (sys.executable, pathlib.Path(__file__).with_name("program_worker.py"))
SECONDS_BEFORE_WRITES = 30
IDLE_SECONDS = 5

Figures = dict[str, list[float]]


def call(worker: Process, method: str, *arguments: object) -> Any:
    return json.loads(worker.ask(json.dumps([method, *arguments])))


def wait_for_steady_state() -> None:
    """In the first minute of a run with --files, each response and COMMIT waits for a search of the program's mappings."""
    time.sleep(60)


def create_tables(worker: Process) -> None:
    for statement in ["PRAGMA journal_mode = WAL", *schema("INTEGER").split(";")]:
        call(worker, "sql", statement)


def threads_of(pid: int) -> list[pathlib.Path]:
    """Returns the directories in /proc of all threads of a process and of its descendants."""
    threads = list(pathlib.Path(f"/proc/{pid}/task").iterdir())
    children = [int(child) for thread in threads for child in (thread / "children").read_text().split()]
    return threads + [thread for child in children for thread in threads_of(child)]


def sum_over_threads(processes: list[Process], file: str, pattern: str) -> int:
    threads = [thread for process in processes for thread in threads_of(process.pid())]
    return sum(int(re.findall(pattern, (thread / file).read_text())[0]) for thread in threads)


def count_wake_ups(processes: list[Process]) -> int:
    return sum_over_threads(processes, "status", r"\nvoluntary_ctxt_switches:\s*(\d+)")


class SingleCluster:
    """Three machines with dqlite-run --single. `worker` is the program, which begins on a follower."""

    def __init__(self, root: pathlib.Path, network: Network, build: pathlib.Path,
                 options_of: Callable[[int], list[str]] = lambda machine: []) -> None:
        self._build, self._options_of = build, options_of
        self._files = [root / f"n{machine}" / "app.db" for machine in MACHINES]
        ports = [free_port() for _ in MACHINES]
        self._addresses = [f"127.0.0.1:{network.forward(port)}" for port in ports]
        self._launchers = [self._launch(machine, ports[machine]) for machine in MACHINES]

        self._await_program()
        voters = "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'"
        wait_until(lambda: call(self.worker, "sql", voters) == [[len(MACHINES)]], "three voters")
        create_tables(self.worker)
        if self.is_on_leader():
            self._control("switchover")
            self._await_program()
        self.started_at = time.monotonic()

    def _launch(self, machine: int, port: int) -> Process:
        file = self._files[machine]
        file.parent.mkdir(parents=True)
        options = list(self._options_of(machine))
        needs_choice = "--files off" in subprocess.run([self._build / "dqlite-run", "--help"], capture_output=True, text=True).stdout
        options += ["--files=off"] * (needs_choice and "--files" not in options)
        # Process waits for a first line, and a launcher that waits prints none.
        return Process("sh", "-c", 'echo; exec "$@" 2>"$0"', file.with_name("errors"), self._build / "dqlite-run", "--single",
                       "--database", file, "--listen", f"127.0.0.1:{port}", "--advertise", self._addresses[machine],
                       "--join", ",".join(self._addresses), *options, "--", *WORKER, file)

    def _await_program(self) -> None:
        self.active = wait_until(lambda: [machine for machine in MACHINES if self._launchers[machine].has_answer()], "the program")[0]
        self.worker = self._launchers[self.active]
        self.worker.read()

    def _control(self, *words: str) -> None:
        subprocess.run([str(self._build / "dqlite-ctl"), *words, "--database", str(self._files[0])], check=True, stdout=subprocess.DEVNULL)

    def is_on_leader(self) -> bool:
        return bool(call(self.worker, "sql", "SELECT id FROM dqlite_cluster WHERE is_self AND is_leader"))

    def lead_here(self) -> None:
        if not self.is_on_leader():
            self._control("transfer", self._addresses[self.active])

    def cpu_ms(self) -> float:
        return sum_over_threads(self._launchers, "schedstat", r"\d+") / 1e6

    def wake_ups(self) -> int:
        return count_wake_ups(self._launchers)

    def waiters(self) -> dict[pathlib.Path, Process]:
        """Returns the launchers of the machines that do not run the program, by their directories."""
        return {self._files[machine].parent: self._launchers[machine] for machine in MACHINES if machine != self.active}

    def stop(self) -> None:
        for launcher in self._launchers:
            launcher.signal(signal.SIGTERM)
        for launcher in self._launchers:
            launcher.forget()


class Benchmark:
    def __init__(self, clusters: dict[str, SingleCluster], peers: dict[str, Process], rounds: int, seconds: float) -> None:
        self._clusters, self._rounds, self._seconds = clusters, rounds, seconds
        self._workers = {**{name: cluster.worker for name, cluster in clusters.items()}, **peers}
        self.table = Table(list(self._workers))

    def _measure(self, label: str, names: list[str], once: Callable[[str], float]) -> Figures:
        figures: Figures = {name: [] for name in names}
        for _ in range(self._rounds):
            for name in names:
                figures[name].append(once(name))
        self.table.line(label, figures)
        return figures

    def _times(self, label: str, work: str, names: list[str], method: str = "repeat") -> Figures:
        return self._measure(label, names, lambda name: float(call(self._workers[name], method, work, self._seconds)["ms"]))

    def sole_writer(self) -> None:
        """Writes ten times a second, and then measures the program wherever the leader is."""
        cluster = self._clusters[THIS]
        while time.monotonic() < cluster.started_at + SECONDS_BEFORE_WRITES:
            for each in self._clusters.values():
                call(each.worker, "insert")
            time.sleep(0.1)

        times = self._times("an INSERT, ms", "insert", list(self._workers))
        self.table.text("  on the leader", {name: "yes" if each.is_on_leader() else "no" for name, each in self._clusters.items()})
        self.table.require("beside PostgreSQL", ratios(times, THIS, POSTGRES), at_most=1.0)
        self.table.line("  this build's time, as a multiple", {name: ratios(times, THIS, name) for name in times if name != THIS})
        self._times("an UPDATE that changes nothing, ms", "update_nothing", list(self._workers))

    def commit_cost(self) -> None:
        def once(name: str) -> float:
            cluster = self._clusters[name]
            cluster.lead_here()
            before = cluster.cpu_ms()
            count: float = call(cluster.worker, "repeat", "insert", self._seconds)["count"]
            return (cluster.cpu_ms() - before) / count

        self._require_beside_old(self._measure("CPU time of a commit in all processes, ms", list(self._clusters), once), 0.7)

    def opens(self) -> None:
        times = self._times("open, SELECT, close, ms", "reopen", [*self._clusters, NORMAL], "repeat_without_connection")
        self.table.require("beside SQLite", ratios(times, THIS, NORMAL), at_most=1.4)

    def idle(self) -> None:
        def once(name: str) -> float:
            before = self._clusters[name].wake_ups()
            time.sleep(IDLE_SECONDS)
            return (self._clusters[name].wake_ups() - before) / IDLE_SECONDS / len(MACHINES)

        time.sleep(PAUSE_SECONDS + IDLE_SECONDS)
        wake_ups = self._measure("wake-ups a second of an idle machine", list(self._clusters), once)
        self.table.require("wake-ups", wake_ups[THIS], at_most=60)

    def index(self) -> None:
        def once(name: str) -> float:
            time.sleep(3)  # the checkpoints of the previous load must not disturb this one
            return float(call(self._workers[name], "index_after_load"))

        self._require_beside_old(self._measure("CREATE INDEX after a bulk load, ms", [*self._clusters, NORMAL], once), 0.75)

    def _require_beside_old(self, figures: Figures, at_most: float) -> None:
        if OLD in figures:
            self.table.require("beside the old build", ratios(figures, THIS, OLD), at_most=at_most)

    def check_rows(self) -> None:
        for name, worker in self._workers.items():
            if not call(worker, "has_all_rows"):
                raise SystemExit(f"{name} does not hold exactly the rows that were committed")


# In the order of a run. Only the first has a delay between the machines.
CASES = {"writer": Benchmark.sole_writer, "cpu": Benchmark.commit_cost, "open": Benchmark.opens, "idle": Benchmark.idle, "index": Benchmark.index}


def start_peers(root: pathlib.Path, network: Network, running: contextlib.ExitStack) -> dict[str, Process]:
    servers = PostgresServers(root / "postgres", network, Disk(root))
    running.callback(servers.stop)

    peers = {POSTGRES: Process(*WORKER, servers.local[0])}
    for name, synchronous in ((FULL, "FULL"), (NORMAL, "NORMAL")):
        peers[name] = Process(*WORKER, root / f"{synchronous}.db", synchronous)
        create_tables(peers[name])

    # Another process keeps the file open, as a second worker does. Otherwise each close would delete the WAL.
    call(Process(*WORKER, root / "NORMAL.db"), "sql", "SELECT count(*) FROM events")
    return peers


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=list(CASES))
    parser.add_argument("--old", type=pathlib.Path, metavar="DIR", help="the library and the commands of version 0.18.0, to which two targets refer")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=0.5, help="of each measurement")
    parser.add_argument("--directory", help="where the databases go (default: build/)")
    options = parser.parse_args()
    builds = {THIS: REPOSITORY / "build", **({OLD: options.old.resolve()} if options.old else {})}

    with scratch("program-", options.directory and os.path.abspath(options.directory)) as root, contextlib.ExitStack() as running:
        network = Network()
        peers = start_peers(root, network, running)
        clusters = {}
        for name in reversed(builds):
            clusters[name] = SingleCluster(root / name, network, builds[name])
            running.callback(clusters[name].stop)

        benchmark = Benchmark({name: clusters[name] for name in builds}, peers, options.rounds, options.seconds)
        benchmark.table.begin()
        for name in CASES:
            network.set_round_trip(1 if name == "writer" else 0)
            if name in (options.only or CASES):
                CASES[name](benchmark)
        benchmark.check_rows()

    benchmark.table.end()
    sys.exit("\n".join(f"target missed: {target}" for target in benchmark.table.regressions) or None)


if __name__ == "__main__":
    main()
