"""Measures how dqlite-run --single --files grows with the number of names. It mounts, so it needs a mount namespace of its own."""

import argparse
import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator

from process import REPOSITORY, Process, free_port, scratch, wait_until
from report import Table, ratios

FEW, MANY = "few names", "many names"
MOVED_NAMES = {FEW: 100, MANY: 90_000}
COPIED_NAMES = {FEW: 10_000, MANY: 100_000}
SERVER = (sys.executable, pathlib.Path(__file__).with_name("names_server.py"))
TIMEOUT_SECONDS = 900
REQUEST_PAUSE_SECONDS = 0.005
MOUNTS_IN_A_ROUND, MOUNT_PAUSE_SECONDS = 2, 0.25

Figures = dict[str, list[float]]


def create_names(directory: pathlib.Path, count: int) -> None:
    """Gives each upload a directory with two small files, as PocketBase does."""
    directory.mkdir(parents=True)
    for number in range(count // 3):
        upload = directory / "storage" / str(number % 10) / f"record{number:09}"
        upload.mkdir(parents=True)
        (upload / "photo.png").write_bytes(os.urandom(200))
        (upload / "photo.png.attrs").write_bytes(os.urandom(100))
    os.sync()


def seconds_of(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return time.perf_counter() - began


class Cluster:
    """Machines on loopback addresses. The first one brings the files."""

    def __init__(self, root: pathlib.Path, build: pathlib.Path, names: int) -> None:
        self.root, self._build = root, build
        self._node_port, self._port, self._program_port = free_port(), free_port(), free_port()
        self._launchers: list[Process] = []
        create_names(root / "1" / "files", names)

    def add_machine(self) -> None:
        number = len(self._launchers) + 1
        directory, host = self.root / str(number), f"127.0.0.{number}"
        (directory / "files").mkdir(parents=True, exist_ok=True)
        join = ["--join", f"127.0.0.1:{self._node_port}"] if self._launchers else []
        with (self.root / f"{number}.log").open("w") as log:
            self._launchers.append(Process(
                self._build / "dqlite-run", "--single", "--database", directory / "app.db", "--files", directory / "files",
                "--listen", f"{host}:{self._node_port}", *join, "--forward", f"{host}:{self._port}:{self._program_port}",
                "--", *SERVER, directory, self._program_port, log=log))

    def control(self, *words: object) -> str:
        command = [self._build / "dqlite-ctl", *words, "--database", self.root / "1" / "app.db"]
        return subprocess.run([str(word) for word in command], capture_output=True, text=True).stdout

    def request(self) -> str:
        """Returns the directory of the machine that has answered, or an empty text."""
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self._port), TIMEOUT_SECONDS) as client:
            client.sendall(b"?")
            return client.recv(1000).decode()
        return ""

    def await_program(self) -> None:
        wait_until(self.request, "the program", TIMEOUT_SECONDS)

    def await_waiters(self) -> None:
        def are_ready() -> bool:
            time.sleep(0.05)  # so that the questions take little of the processor
            rows = json.loads(self.control("sql", "SELECT waiting FROM dqlite_single", "--json") or "[]")
            return bool(rows == [{"waiting": len(self._launchers) - 1}])

        wait_until(are_ready, "the waiting machines", TIMEOUT_SECONDS)

    def extract(self) -> None:
        if not self.control("files", "extract", self.root / "extracted").startswith("wrote"):
            raise SystemExit("the files were not extracted")

    def stop(self) -> None:
        for launcher in self._launchers:
            launcher.signal(signal.SIGTERM)
        for launcher in self._launchers:
            launcher.forget()


@contextlib.contextmanager
def load_on(cluster: Cluster) -> Iterator[list[tuple[float, str]]]:
    """Sends one request after another. Yields a growing list of when each was answered, and by which machine."""
    answers: list[tuple[float, str]] = []
    has_ended = threading.Event()

    def send() -> None:
        while not has_ended.wait(REQUEST_PAUSE_SECONDS):
            if machine := cluster.request():
                answers.append((time.perf_counter(), machine))

    client = threading.Thread(target=send, daemon=True)
    client.start()
    wait_until(lambda: len(answers) >= 20, "the first answers", TIMEOUT_SECONDS)
    yield answers
    has_ended.set()
    client.join()


def switchover_seconds(cluster: Cluster) -> float:
    """Returns the time from the command to the first answer of the next machine."""
    cluster.await_waiters()
    with load_on(cluster) as answers:
        former, began = answers[-1][1], time.perf_counter()
        cluster.control("switchover")
        wait_until(lambda: answers[-1][1] != former, "an answer of the next machine", TIMEOUT_SECONDS)

    # The former machine compares its files now, which must not slow the next measurement.
    cluster.await_waiters()
    return min(at for at, machine in answers if machine != former) - began


def slowest_response_ms(cluster: Cluster, has_mounts: bool) -> float:
    unrelated = cluster.root / "unrelated"
    unrelated.mkdir(exist_ok=True)
    with load_on(cluster) as answers:
        first = len(answers) - 1
        for command in [["mount", "-t", "tmpfs", "none"], ["umount"]] * MOUNTS_IN_A_ROUND:
            subprocess.run([*command, str(unrelated)] if has_mounts else ["true"], check=True)
            time.sleep(MOUNT_PAUSE_SECONDS)

    times = [at for at, _ in answers[first:]]
    return 1000 * max(later - earlier - REQUEST_PAUSE_SECONDS for earlier, later in zip(times, times[1:]))


class NamesBenchmark:
    def __init__(self, root: pathlib.Path, build: pathlib.Path, rounds: int) -> None:
        self._root, self._build, self._rounds = root, build, rounds
        self.table = Table([FEW, MANY])

    def _begin(self, title: str, names: dict[str, int]) -> None:
        self.table.title(title)
        self.table.text("names", {size: f"{count:,}" for size, count in names.items()})

    def moves(self) -> None:
        self._begin("Three machines under load", MOVED_NAMES)
        clusters = {size: Cluster(self._root / f"moves-{count}", self._build, count) for size, count in MOVED_NAMES.items()}
        for cluster in clusters.values():
            cluster.add_machine()
            cluster.await_program()
            cluster.add_machine()
            cluster.add_machine()
            cluster.await_waiters()

        moves: Figures = {FEW: [], MANY: []}
        quiet: Figures = {FEW: [], MANY: []}
        mounted: Figures = {FEW: [], MANY: []}
        for size, cluster in [*clusters.items()] * (2 * self._rounds + 1):
            moves[size].append(switchover_seconds(cluster))
            quiet[size].append(slowest_response_ms(cluster, has_mounts=False))
            mounted[size].append(slowest_response_ms(cluster, has_mounts=True))
        for cluster in clusters.values():
            cluster.stop()

        self.table.line("a switchover, s", moves)
        self.table.require("seconds more with many names", [many - few for few, many in zip(moves[FEW], moves[MANY])], at_most=2)
        self.table.line("the slowest response without mounts, ms", quiet)
        self.table.line("the slowest response with unrelated mounts, ms", mounted)
        self.table.require("ms more with mounts", [slow - usual for usual, slow in zip(quiet[MANY], mounted[MANY])], at_most=50)

    def copies(self) -> None:
        self._begin("Copying all files", COPIED_NAMES)
        starts: Figures = {FEW: [], MANY: []}
        catch_ups: Figures = {FEW: [], MANY: []}
        extracts: Figures = {FEW: [], MANY: []}

        # The files stay until the end of the run, because ext4 is slow to reuse inodes that were just freed.
        for number, (size, count) in enumerate([*COPIED_NAMES.items()] * self._rounds):
            cluster = Cluster(self._root / f"copies-{number}", self._build, count)
            cluster.add_machine()
            starts[size].append(seconds_of(cluster.await_program))
            cluster.add_machine()
            catch_ups[size].append(seconds_of(cluster.await_waiters))
            extracts[size].append(seconds_of(cluster.extract))
            cluster.stop()

        for label, figures in (("the first start", starts), ("a new waiter's catch-up", catch_ups), ("files extract", extracts)):
            self.table.line(f"{label}, s", figures)
            self.table.require("growth for ten times the names", ratios(figures, MANY, FEW), at_most=12)


CASES = {"moves": NamesBenchmark.moves, "copies": NamesBenchmark.copies}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", action="append", choices=list(CASES))
    parser.add_argument("--rounds", type=int, default=3, help="of the copies; the moves have twice as many, and one more")
    parser.add_argument("--build", type=pathlib.Path, default=REPOSITORY / "build", help="the directory of the commands")
    parser.add_argument("--directory", help="where the files go (default: build/)")
    options = parser.parse_args()

    with scratch("names-", options.directory and os.path.abspath(options.directory)) as root:
        benchmark = NamesBenchmark(root, options.build.resolve(), options.rounds)
        benchmark.table.begin()
        for name in options.only or CASES:
            CASES[name](benchmark)

    benchmark.table.end()
    sys.exit("\n".join(f"target missed: {target}" for target in benchmark.table.regressions) or None)


if __name__ == "__main__":
    main()
