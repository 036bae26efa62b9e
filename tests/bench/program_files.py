"""Measures what dqlite-run --single --files costs: the time of commits and requests, CPU time, disk space and memory."""

import argparse
import contextlib
import os
import pathlib
import re
import shutil
import signal
import socket
import statistics
import sys
import time
from collections.abc import Iterator

from cluster_cases import MACHINES
from cluster_machines import Network
from process import REPOSITORY, Process, free_port, scratch, wait_until
from program import WORKER, Figures, SingleCluster, call, create_tables, threads_of, wait_for_steady_state
from report import Table, ratios

WITH, WITHOUT = "--files", "without"
BUILD = REPOSITORY / "build"
SECONDS = 0.5
IDLE_CPU_MS_PER_SECOND = 20
UPLOAD_MB, UPLOAD_MB_PER_SECOND = 300, 20
REWRITTEN_MB, REWRITES = 500, 10
FEW, MANY, LARGE_MB = 1000, 100_000, 1000


def megabytes_in(directory: pathlib.Path) -> float:
    return sum(path.stat().st_blocks for path in directory.rglob("*")) * 512 / 1e6


def create_files(directory: pathlib.Path, count: int) -> None:
    for number in range(count):
        path = directory / "many" / str(number // 100) / str(number)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(str(number) * 20)


def request_ms(port: int) -> float:
    times = []
    with socket.create_connection(("127.0.0.1", port)) as client:
        end = time.perf_counter() + SECONDS
        while (began := time.perf_counter()) < end:
            client.sendall(b"request")
            client.recv(1000)
            times.append(time.perf_counter() - began)
    return 1000 * statistics.median(times)


@contextlib.contextmanager
def one_machine(directory: pathlib.Path) -> Iterator[Process]:
    """Runs the worker on a cluster of one node, and replicates the node's directory."""
    directory.mkdir(exist_ok=True)
    database = directory / "app.db"
    worker = Process(BUILD / "dqlite-run", "--single", "--database", database, "--files", directory, "--forward=off",
                     "--timeout", "60s", "--", *WORKER, database)
    if not call(worker, "sql", "SELECT 1 FROM sqlite_schema"):
        create_tables(worker)
    yield worker
    worker.signal(signal.SIGTERM)
    worker.forget()


def cpu_ms(worker: Process) -> float:
    return sum(int((thread / "schedstat").read_text().split()[0]) for thread in threads_of(worker.pid())) / 1e6


def change_cpu_ms(worker: Process) -> float:
    before = cpu_ms(worker)
    count: int = call(worker, "repeat", "change_file", SECONDS)["count"]
    return (cpu_ms(worker) - before) / count


def wait_until_idle(worker: Process) -> None:
    """Returns when the holder has deleted the unused chunks, and has shrunk the store."""
    before = 0.0
    while (now := cpu_ms(worker)) > before + IDLE_CPU_MS_PER_SECOND:
        before = now
        time.sleep(1)


def files_counter(launcher: Process, file: str, name: str) -> int:
    """Returns a number that /proc has for the process that keeps the files."""
    thread = next(thread for thread in threads_of(launcher.pid()) if (thread / "comm").read_text() == "dqlite-files\n")
    return int(re.findall(rf"{name}:\s*(\d+)", pathlib.Path("/proc", thread.parent.parent.name, file).read_text())[0])


def peak_megabytes(worker: Process) -> float:
    return files_counter(worker, "status", "VmHWM") * 1024 / 1e6


def size_of(path: pathlib.Path) -> int:
    """A waiter's file lacks its name while it is patched."""
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return 0


class FilesBenchmark:
    def __init__(self, root: pathlib.Path, rounds: int, upload_mb: int) -> None:
        self._root, self._rounds, self._upload_mb = root, rounds, upload_mb
        self._network = Network()
        self.table = Table([WITH, WITHOUT])

    @contextlib.contextmanager
    def _cluster(self, name: str, has_files: bool) -> Iterator[tuple[SingleCluster, int]]:
        """Yields three machines, and the forwarded port of the active one."""
        root = self._root / name
        ports, program_port = [free_port() for _ in MACHINES], free_port()

        def options_of(machine: int) -> list[str]:
            files = ["--files", str(root / f"n{machine}"), "--files-exclude", "errors"] if has_files else []
            return ["--forward", f"127.0.0.1:{ports[machine]}:{program_port}", *files]

        cluster = SingleCluster(root, self._network, BUILD, options_of)
        cluster.lead_here()
        call(cluster.worker, "serve_echo", program_port)
        yield cluster, ports[cluster.active]
        cluster.stop()

    def quiet(self) -> None:
        commits: Figures = {WITH: [], WITHOUT: []}
        requests: Figures = {WITH: [], WITHOUT: []}
        with self._cluster("without", False) as second, self._cluster("with", True) as first:
            self.table.line("a request in a run's first minute, ms", {WITH: [request_ms(first[1]) for _ in range(self._rounds)]})
            wait_for_steady_state()
            for name, (cluster, port) in [(WITH, first), (WITHOUT, second)] * self._rounds:
                commits[name].append(call(cluster.worker, "repeat", "insert", SECONDS)["ms"])
                requests[name].append(request_ms(port))

        for label, figures in (("an INSERT, ms", commits), ("a forwarded request, ms", requests)):
            self.table.line(label, figures)
            self.table.require("speed beside no --files", ratios(figures, WITHOUT, WITH), at_least=0.9)

    def upload(self) -> None:
        size = self._upload_mb * 10**6
        with self._cluster("upload", True) as (cluster, _):
            waiters = cluster.waiters()
            before = {directory: files_counter(launcher, "io", "rchar") for directory, launcher in waiters.items()}
            slowest = call(cluster.worker, "slowest_insert_during_upload", self._upload_mb, UPLOAD_MB_PER_SECOND)
            wait_until(lambda: all(size_of(directory / "upload") == size for directory in waiters), "the waiters to have the file")
            read = [files_counter(launcher, "io", "rchar") - before[directory] for directory, launcher in waiters.items()]

        self.table.require("the slowest COMMIT, beside the upload's time", [slowest * UPLOAD_MB_PER_SECOND / self._upload_mb], at_most=0.05)
        self.table.require("a waiter's reads, beside the file's growth", [max(read) / size], at_most=3)

    def space(self) -> None:
        directory = self._root / "space"
        with one_machine(directory) as worker:
            for _ in range(REWRITES):
                call(worker, "write_file", "large", REWRITTEN_MB)
                call(worker, "insert")
            wait_until_idle(worker)

        outside_node = megabytes_in(directory) - megabytes_in(directory / "dqlite-node")
        self.table.line("dqlite-node, with the Raft log, MB", {WITH: [megabytes_in(directory / "dqlite-node")]})
        self.table.require("other disk space, beside the file", [outside_node / REWRITTEN_MB], at_most=2.5)

    def many(self) -> None:
        few, many = self._root / "few", self._root / "many"
        create_files(few, FEW)
        create_files(many, MANY)
        with one_machine(few) as small, one_machine(many) as large:
            wait_for_steady_state()
            cpu = [change_cpu_ms(large) / change_cpu_ms(small) for _ in range(self._rounds)]
            self.table.require("CPU time of a change, beside few files", cpu, at_most=2)
            call(large, "write_file", "large", LARGE_MB)
            call(large, "insert")
            self.table.require("memory to store the files, MB", [peak_megabytes(large)], at_most=100)

        shutil.rmtree(many / "many")
        (many / "large").unlink()
        with one_machine(many) as restored:
            self.table.require("memory to write them again, MB", [peak_megabytes(restored)], at_most=100)


CASES = {"quiet": FilesBenchmark.quiet, "upload": FilesBenchmark.upload, "space": FilesBenchmark.space, "many": FilesBenchmark.many}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=list(CASES))
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--upload-mb", type=int, default=UPLOAD_MB)
    parser.add_argument("--directory", help="where the files go (default: build/)")
    options = parser.parse_args()

    with scratch("files-", options.directory and os.path.abspath(options.directory)) as root:
        benchmark = FilesBenchmark(root, options.rounds, options.upload_mb)
        benchmark.table.begin()
        for name in options.only or CASES:
            CASES[name](benchmark)

    benchmark.table.end()
    sys.exit("\n".join(f"target missed: {target}" for target in benchmark.table.regressions) or None)


if __name__ == "__main__":
    main()
