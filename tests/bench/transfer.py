#!/usr/bin/python3
"""Measures what a member costs that joins, returns after 1 % of the pages have changed, or has lost its file.

Two real processes in a network namespace of their own. Each figure is a share of the database's size: the bytes on the network,
the bytes that the member writes, and the disk space that it takes beyond what it had. Build the library and `measure` first.
The exit status is 1 if a figure misses its target.
"""

import argparse
import concurrent.futures
import os
import pathlib
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable

from process import EXTENSION, Process, scratch, start_measure, start_node, wait_until

LEADER, MEMBER = "127.0.0.1:9001", "127.0.0.1:9002"
TIMEOUT_S = 3600
# The Raft log has a size of its own.
LOG_FILES = ("log-", "spare-")


def enter_own_network(mbit: int) -> None:
    if "DQLITE_OWN_NETWORK" not in os.environ:
        os.environ["DQLITE_OWN_NETWORK"] = "1"
        os.execvp("unshare", ["unshare", "--net", "--map-root-user", sys.executable, *sys.argv])

    subprocess.run(["ip", "link", "set", "lo", "up", "mtu", "1500" if mbit else "65536"], check=True)
    if mbit:
        subprocess.run(["tc", "qdisc", "add", "dev", "lo", "root", "tbf", "rate", f"{mbit}mbit", "burst", "64kb", "latency", "50ms"], check=True)


def network_bytes() -> int:
    return next(int(line.split()[1]) for line in pathlib.Path("/proc/net/dev").read_text().splitlines() if line.split()[0] == "lo:")


def process_figure(node: Process, file: str, name: str) -> int:
    lines = pathlib.Path(f"/proc/{node.pid()}/{file}").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(name + ":"))


def processor_s(node: Process) -> float:
    fields = pathlib.Path(f"/proc/{node.pid()}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def used_bytes(directory: pathlib.Path) -> int:
    total = 0
    for path in directory.rglob("*"):
        try:
            total += 0 if path.name.startswith(LOG_FILES) else path.stat().st_blocks * 512
        except FileNotFoundError:
            pass
    return total


def create_database(path: pathlib.Path, pages: int, page_size: int) -> None:
    """Each row takes one page."""
    path.parent.mkdir()
    db = sqlite3.connect(path)
    db.executescript(f"""
        PRAGMA page_size = {page_size}; PRAGMA journal_mode = OFF; CREATE TABLE t(id INTEGER PRIMARY KEY, k, x);
        WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {pages})
        INSERT INTO t SELECT i, 1000, randomblob({page_size * 3 // 4}) FROM n""")
    db.close()


class Pair:
    def __init__(self, root: pathlib.Path, library: pathlib.Path):
        self.root, self.library = root, library
        self.size = (root / "leader/app.db").stat().st_size
        self.leader = start_node(root, "leader", f"&listen={LEADER}&timeout={TIMEOUT_S}s", library=library)
        self.leader.ask("sql PRAGMA user_version = 1")
        self.misses = 0

    @staticmethod
    def status(node: Process, name: str) -> int:
        return int(node.ask(f"sql SELECT coalesce(value, 0) FROM dqlite_status WHERE name = '{name}'"))

    def start_member(self) -> Process:
        """The member's connection is to another database, so that it can be asked during a transfer."""
        (self.root / "member").mkdir(exist_ok=True)
        uri = f"file:{self.root}/member/probe.db?vfs=dqlite&listen={MEMBER}&join={LEADER}&timeout={TIMEOUT_S}s"
        return start_measure(uri, library=self.library)

    def change_one_percent(self) -> None:
        """The leader keeps no Raft log for a spare."""
        self.leader.ask(f"sql SELECT dqlite_role('{MEMBER}', 'spare')")
        self.leader.ask("sql UPDATE t SET k = k + 1 WHERE id % 100 = 0")
        changed = self.status(self.leader, "commit_index")
        wait_until(lambda: self.leader.ask("sql SELECT dqlite_checkpoint()") and self.status(self.leader, "log_start") >= changed,
                   "the compaction", TIMEOUT_S)

    def has_caught_up(self, member: Process) -> bool:
        is_served = member.ask("sql SELECT count(*) FROM dqlite_databases WHERE name = 'app.db' AND state = 'ok'") == "1"
        return is_served and self.status(member, "applied_index") >= self.status(self.leader, "commit_index")

    def measure(self, title: str, begin: Callable[[], Process], targets: tuple[float, float, float]) -> Process:
        """`begin` starts the transfer, and returns the member, which must be a new process."""
        directory = self.root / "member"
        sent, space, began, leader_s = network_bytes(), used_bytes(directory), time.monotonic(), processor_s(self.leader)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            def catch_up() -> Process:
                member = begin()
                wait_until(lambda: self.has_caught_up(member), title, TIMEOUT_S)
                return member

            transfer = pool.submit(catch_up)
            peak = space
            while not concurrent.futures.wait([transfer], 0.01).done:
                peak = max(peak, used_bytes(directory))
        member = transfer.result()

        shares = [figure / self.size for figure in (network_bytes() - sent, process_figure(member, "io", "wchar"), peak - space)]
        figures = [f"{name} {share:.1%} (target {target:.0%})" for name, share, target in zip(("sent", "written", "space"), shares, targets)]
        self.misses += sum(share > target for share, target in zip(shares, targets))
        print(f"{title}: {', '.join(figures)}; {time.monotonic() - began:.1f} s; processor time {processor_s(self.leader) - leader_s:.1f} s on the "
              f"leader and {processor_s(member):.1f} s on the member, whose peak memory is {process_figure(member, 'status', 'VmHWM') >> 10} MiB",
              flush=True)
        return member


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("--pages", type=int, default=750_000)
    options.add_argument("--page-size", type=int, default=4096)
    options.add_argument("--mbit", type=int, default=0, help="limits the network to this many Mbit/s")
    options.add_argument("--library", type=pathlib.Path, default=EXTENSION)
    options.add_argument("--directory", help="where the databases go (default: build/)")
    given = options.parse_args()
    enter_own_network(given.mbit)

    with scratch("transfer-", given.directory) as root:
        create_database(root / "leader/app.db", given.pages, given.page_size)
        pair = Pair(root, given.library)
        print(f"{pair.size / 1e6:.0f} MB", flush=True)
        member = pair.measure("a new member", pair.start_member, (1.1, 1.1, 1.1))

        member.end()
        pair.change_one_percent()
        pair.leader.ask(f"sql SELECT dqlite_role('{MEMBER}', 'standby')")
        member = pair.measure("a return after 1 % has changed", pair.start_member, (0.02, 0.05, 0.05))

        member.end()
        (root / "member/app.db").unlink()
        pair.measure("a lost file", pair.start_member, (1.1, 1.1, 1.1))
    sys.exit(pair.misses > 0)


if __name__ == "__main__":
    main()
