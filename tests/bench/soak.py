#!/usr/bin/python3
"""Shows whether the memory of long-lived hosts levels off while workers, tenants and members come and go.

Two hosts run throughout. In each round, a new worker on each of their machines writes to the main database and to some tenants, and
then exits or is killed. A tenant is created, and the oldest is dropped. Every few rounds leadership is transferred, and the third member
returns after an absence in which it has lost a file, so that it fetches pages. Build the library and `measure` first.

The exit status is 1 if the memory of a host grows by more than MAX_GROWTH_MB a minute in the second half of the run.
"""

import argparse
import pathlib
import random
import statistics
import sys
import time

from process import EXTENSION, Process, scratch, start_cluster, start_measure, start_node, wait_until

MAX_GROWTH_MB = 0.05
TENANTS = 40
ROUNDS_PER_TRANSFER = 10
ROUNDS_PER_RETURN = 50
ROWS = 2000
PARAMETERS = "&timeout=60s"


def resident_mb(host: Process) -> float:
    """Returns the anonymous and the shared memory. The pages of mapped files belong to the kernel's cache."""
    lines = pathlib.Path(f"/proc/{host.pid()}/status").read_text().splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith(("RssAnon:", "RssShmem:"))) / 1000


class Soak:
    def __init__(self, root: pathlib.Path, library: pathlib.Path):
        self.root, self.library = root, library
        *self.hosts, self.third = start_cluster(root, ["n1", "n2", "n3"], parameters=PARAMETERS, library=library)
        self.addresses = [self.hosts[0].ask(f"sql SELECT address FROM dqlite_cluster ORDER BY id LIMIT 1 OFFSET {each}") for each in range(3)]
        self.random = random.Random(1)
        self.rounds = 0
        for number in range(TENANTS):
            self.create_tenant(self.hosts[0], "n1", number)

    def uri(self, machine: str, name: str) -> str:
        return f"file:{self.root}/{machine}/{name}?vfs=dqlite{PARAMETERS}"

    def create_tenant(self, process: Process, machine: str, number: int) -> None:
        process.ask(f"sql_at {self.uri(machine, f'tenant-{number}.db')} CREATE TABLE t(id INTEGER PRIMARY KEY, body)")

    def run_worker(self, machine: str) -> None:
        worker = start_measure(self.uri(machine, "app.db"), library=self.library)
        for _ in range(10):
            worker.ask(f"sql REPLACE INTO t VALUES({self.random.randrange(ROWS)}, randomblob({self.random.randrange(3000)}))")
        for number in self.random.sample(range(self.rounds, self.rounds + TENANTS), 3):
            worker.ask(f"sql_at {self.uri(machine, f'tenant-{number}.db')} REPLACE INTO t VALUES({self.random.randrange(50)}, randomblob(1000))")

        if self.random.random() < 0.2:
            worker.kill()
        else:
            worker.end()

    def restart_third_member(self) -> None:
        self.third.end()
        (self.root / "n3/app.db").unlink()
        self.run_worker("n1")
        self.third = start_node(self.root, "n3", f"&listen={self.addresses[2]}{PARAMETERS}", library=self.library)
        wait_until(lambda: self.hosts[0].ask("sql SELECT sum(is_ready) FROM dqlite_health") == "3", "the third member", 60)

    def run_round(self) -> None:
        self.run_worker("n1")
        self.run_worker("n2")

        side = self.rounds % 2
        self.create_tenant(self.hosts[side], f"n{side + 1}", self.rounds + TENANTS)
        self.hosts[side].ask(f"sql SELECT dqlite_drop('tenant-{self.rounds}.db')")
        self.rounds += 1

        if self.rounds % ROUNDS_PER_TRANSFER == 0:
            self.hosts[0].ask(f"sql SELECT dqlite_transfer('{self.addresses[self.rounds // ROUNDS_PER_TRANSFER % 2]}')")
        if self.rounds % ROUNDS_PER_RETURN == 0:
            self.restart_third_member()


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("--minutes", type=float, default=60)
    options.add_argument("--rate", type=float, default=2, help="the most rounds a second")
    options.add_argument("--library", type=pathlib.Path, default=EXTENSION)
    options.add_argument("--directory", help="where the databases go (default: build/)")
    given = options.parse_args()

    minutes: list[float] = []
    samples: list[list[float]] = []
    with scratch("soak-", given.directory) as root:
        soak = Soak(root, given.library.resolve())
        began = time.monotonic()
        while (elapsed := (time.monotonic() - began) / 60) < given.minutes:
            soak.run_round()
            minutes.append(elapsed)
            samples.append([resident_mb(host) for host in soak.hosts])
            if len(minutes) == 1 or int(elapsed) != int(minutes[-2]):
                print(f"{elapsed:3.0f} min, {soak.rounds:6} rounds:", *(f"{each:6.1f} MB" for each in samples[-1]), flush=True)
            time.sleep(max(0, began + soak.rounds / given.rate - time.monotonic()))

    half = len(minutes) // 2
    growths = [statistics.linear_regression(minutes[half:], series).slope for series in zip(*samples[half:])]
    print("growth in the second half:", *(f"{each:.3f} MB a minute" for each in growths))
    sys.exit(max(growths) > MAX_GROWTH_MB)


if __name__ == "__main__":
    main()
