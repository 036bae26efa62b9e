#!/usr/bin/python3
"""Compares a cluster that has 10 databases with one that has 10,000, in one directory and in a subdirectory each, under a limit of 1024 descriptors.

It measures processor time, so the files are in memory by default: syncs would only hide the difference.
The exit status is 1 if a figure misses its target.
"""

import argparse
import os
import pathlib
import resource
import sqlite3
import statistics
import sys
import time

from process import EXTENSION, Process, free_port, scratch, wait_until

FEW = 10
IDLE_S = 5
SETTLE_S = 6  # for the idle checkpoint, and for descriptors to be closed
ROUND_S = 1.0
REQUESTS = 300


def serve(uri: str) -> None:
    """Runs a node, and answers each line of input with the value of that expression."""
    loader = sqlite3.connect(":memory:")
    loader.enable_load_extension(True)
    loader.load_extension(str(EXTENSION.with_suffix("")))

    def connect(name: str) -> sqlite3.Connection:
        return sqlite3.connect(uri.replace("app.db", name), uri=True, isolation_level=None, timeout=120)

    def sql(text: str) -> object:
        row = node.execute(text).fetchone()
        return row and row[0]

    def create(pattern: str, end: int) -> None:
        for number in range(1, end):
            connect(pattern.format(number)).execute("CREATE TABLE t(x)")

    def request_all(pattern: str, end: int) -> None:
        for number in range(REQUESTS):
            connect(pattern.format(1 + number * 7919 % (end - 1))).execute("INSERT INTO t VALUES(1)")

    def commit_for(seconds: float) -> int:
        count, end = 0, time.monotonic() + seconds
        while time.monotonic() < end:
            node.execute("INSERT INTO t VALUES(1)")
            count += 1
        return count

    node = connect("app.db")
    sql("SELECT count(*) FROM sqlite_schema")
    print("ready", flush=True)
    for line in sys.stdin:
        print(eval(line, {"sql": sql, "create": create, "request_all": request_all, "commit_for": commit_for}), flush=True)


class Node:
    def __init__(self, directory: pathlib.Path, join: str = "") -> None:
        directory.mkdir()
        self.address = f"127.0.0.1:{free_port()}"
        self.uri = f"file:{directory}/app.db?vfs=dqlite&timeout=120000&subdirectories=1&listen={self.address}" + (join and f"&join={join}")
        self.start()

    def start(self) -> None:
        self.process = Process(sys.executable, __file__, "--serve", self.uri)
        self.proc = pathlib.Path(f"/proc/{self.process.pid()}")

    def sql(self, text: str) -> str:
        return self.process.ask(f"sql({text!r})")

    def seconds(self) -> float:
        """Returns the processor time of the process."""
        return time.clock_gettime((~self.process.pid() << 3) | 2)

    def mebibytes(self, field: str) -> float:
        return int((self.proc / "status").read_text().split(field + ":")[1].split()[0]) / 1024


class Cluster:
    """Two members. The follower joins when the leader has all databases."""

    def __init__(self, root: pathlib.Path, count: int, has_subdirectories: bool = False) -> None:
        self.tenants = ("{}/main.db" if has_subdirectories else "{}.db", count)
        self.title = f"{count:,}" + " in subdirectories" * has_subdirectories
        self.leader = Node(root / f"leader-{count}-{has_subdirectories}")
        self.leader.sql("CREATE TABLE t(x)")
        begin = time.monotonic()
        self.leader.process.ask(f"create{self.tenants}")
        self.leader.sql("SELECT dqlite_checkpoint()")
        created = time.monotonic()
        self.follower = Node(root / f"follower-{count}-{has_subdirectories}", self.leader.address)
        self.checkpoint()
        self.figures = {"Creating them, s": created - begin, "Adding a member, s": time.monotonic() - created}

    def checkpoint(self) -> None:
        index = "SELECT value FROM dqlite_status WHERE name = 'checkpoint_index'"
        self.leader.sql("SELECT dqlite_checkpoint()")
        reached = int(self.leader.sql(index))
        wait_until(lambda: int(self.follower.sql(index)) >= reached, "the checkpoint of the follower", 300)

    def commit_us(self) -> float:
        """Returns the processor time of both members for a commit, with its share of a checkpoint."""
        before = self.leader.seconds() + self.follower.seconds()
        count = int(self.leader.process.ask(f"commit_for({ROUND_S})"))
        self.leader.sql("SELECT dqlite_checkpoint()")
        return (self.leader.seconds() + self.follower.seconds() - before) / count * 1e6

    def request_us(self) -> float:
        """Returns the same for a request that opens some tenant, commits, and closes it."""
        before = self.leader.seconds() + self.follower.seconds()
        self.leader.process.ask(f"request_all{self.tenants}")
        self.checkpoint()
        return (self.leader.seconds() + self.follower.seconds() - before) / REQUESTS * 1e6

    def restart_ms(self) -> float:
        self.checkpoint()
        self.follower.process.end()
        self.follower.start()
        return self.follower.seconds() * 1000


def measure(root: pathlib.Path, count: int, rounds: int) -> bool:
    few, _, many, nested = clusters = [Cluster(root, FEW), Cluster(root, count // 10), Cluster(root, count), Cluster(root, count, True)]
    # The last two scans of the file names are a millisecond per file apart.
    time.sleep(SETTLE_S + 2 * count / 1000)
    before = [cluster.leader.seconds() for cluster in clusters]
    time.sleep(IDLE_S)
    for cluster, seconds in zip(clusters, before):
        cluster.figures["Idle leader: processor time, ms/s"] = (cluster.leader.seconds() - seconds) / IDLE_S * 1000
        cluster.figures["Idle leader: descriptors"] = len(os.listdir(cluster.leader.proc / "fd"))
        cluster.figures["Idle leader: shared memory, MiB"] = cluster.leader.mebibytes("RssShmem")
        cluster.figures["Idle leader: private memory, MiB"] = cluster.leader.mebibytes("RssAnon")
    commits = [[cluster.commit_us() for cluster in clusters] for _ in range(rounds)]
    requests = [[cluster.request_us() for cluster in clusters] for _ in range(rounds)]
    for cluster, costs, request_costs in zip(clusters, zip(*commits), zip(*requests)):
        cluster.figures["Request to a tenant: processor time, µs"] = statistics.median(request_costs)
        cluster.figures["Commit: processor time, µs"] = statistics.median(costs)
        cluster.figures["Restart: processor time, ms"] = min(cluster.restart_ms() for _ in range(3))
        cluster.figures["Restarted: private memory, MiB"] = cluster.follower.mebibytes("RssAnon")

    print("| Databases | " + " | ".join(cluster.title for cluster in clusters) + " |\n" + "|---" * 5 + "|")
    for name in few.figures:
        print(f"| {name} | " + " | ".join(f"{cluster.figures[name]:.1f}" for cluster in clusters) + " |")

    def growth(name: str) -> float:
        return max(many.figures[name], nested.figures[name]) - few.figures[name]

    restarts = [cluster.figures["Restart: processor time, ms"] for cluster in clusters]
    targets = (("commit, many to few", statistics.median(costs[2] / costs[0] for costs in commits), 1.3),
               ("restart with ten times the databases", restarts[2] / restarts[1], 10),
               ("commit, subdirectories to one directory", statistics.median(costs[3] / costs[2] for costs in commits), 1.3),
               ("request, subdirectories to one directory", statistics.median(costs[3] / costs[2] for costs in requests), 1.3),
               ("restart, subdirectories to one directory", restarts[3] / restarts[2], 1.3),
               ("additional descriptors", growth("Idle leader: descriptors"), 2),
               ("additional shared memory, MiB", growth("Idle leader: shared memory, MiB"), 1),
               ("additional idle processor time, ms/s", growth("Idle leader: processor time, ms/s"), 2))
    for name, figure, limit in targets:
        print(f"{name}: {figure:.2f}, at most {limit}: {'met' if figure <= limit else 'MISSED'}")
    return all(figure <= limit for _, figure, limit in targets)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--directory", default="/dev/shm")
    parser.add_argument("--serve", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.serve:
        serve(options.serve)
        return 0
    resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
    with scratch("databases-", options.directory) as root:
        return 0 if measure(root, options.count, options.rounds) else 1


if __name__ == "__main__":
    sys.exit(main())
