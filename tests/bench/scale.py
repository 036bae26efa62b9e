#!/usr/bin/python3
"""Takes a database of many pages through every operation that reads or copies all of it, while an application writes.

Two real nodes; the leader has the default timeouts. Each operation gets its time, the peak memory of the nodes, the disk space that it takes on
the machine as a multiple of the database's size, and the slowest COMMIT on this database and on a small one beside it. Most pages
compress well, so the Raft log and the archive stay small. Build the library, `dqlite-ctl` and `measure` first.

The run fails if an operation fails, or if a COMMIT fails, except on the database that is being restored.
"""

import argparse
import concurrent.futures
import contextlib
import pathlib
import random
import shutil
import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Callable

from process import EXTENSION, Process, free_port, scratch, start_measure, wait_until

CTL = EXTENSION.with_name("dqlite-ctl")
TIMEOUT_S = 3600
WRITE_INTERVAL_S = 0.02
NEEDED_SIZES = 3.5  # of free disk space


def create_database(path: pathlib.Path, rows: int, page_size: int) -> None:
    """Each row of `t` takes one page, and is followed by 99 other pages."""
    db = sqlite3.connect(path)
    db.executescript(f"""
        PRAGMA page_size = {page_size}; PRAGMA journal_mode = OFF;
        CREATE TABLE t(id INTEGER PRIMARY KEY, k, x); CREATE TABLE filler(x);
        CREATE TRIGGER fill AFTER INSERT ON t BEGIN INSERT INTO filler VALUES(zeroblob({99 * (page_size - 4)})); END;
        WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {rows})
        INSERT INTO t SELECT i, 1000, randomblob({page_size * 3 // 4}) FROM n;
        DROP TRIGGER fill""")
    db.close()


def peak_memory_mb(node: Process) -> int:
    lines = pathlib.Path(f"/proc/{node.pid()}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith("VmHWM:")) // 1000


class Writer:
    """A guest's thread that updates a random row of `t` at short intervals."""

    def __init__(self, path: pathlib.Path, rows: int):
        self.path, self.rows = path, rows
        self.slowest_s = 0.0
        self.failures: list[str] = []

    def run(self, has_ended: threading.Event) -> None:
        with contextlib.closing(sqlite3.connect(f"file:{self.path}?vfs=dqlite&may_host=0", uri=True, isolation_level=None)) as db:
            while not has_ended.wait(WRITE_INTERVAL_S):
                began = time.monotonic()
                try:
                    db.execute("UPDATE t SET k = k + 1 WHERE id = ?", (random.randint(1, self.rows),))
                except sqlite3.Error as error:
                    self.failures.append(f"{error}: {db.execute('SELECT dqlite_last_error()').fetchone()[0]}")
                self.slowest_s = max(self.slowest_s, time.monotonic() - began)


class Scale:
    def __init__(self, root: pathlib.Path, rows: int):
        self.root, self.rows = root, rows
        self.database = root / "leader/app.db"
        self.size = (root / "app.db").stat().st_size
        self.addresses = {name: f"127.0.0.1:{free_port()}" for name in ("leader", "member")}
        self.nodes: dict[str, Process] = {}
        self.failed_operations: list[str] = []
        self.start("leader")
        self.sql("leader", "CREATE TABLE t(id INTEGER PRIMARY KEY, k); INSERT INTO t VALUES(1, 0)")

    def start(self, name: str, parameters: str = "") -> None:
        """A member's connection is to a database of its own, so that it can be asked during a transfer."""
        (self.root / name).mkdir(exist_ok=True)
        file, join = ("small.db", "") if name == "leader" else ("probe.db", f"&join={self.addresses['leader']}&timeout={TIMEOUT_S}s")
        self.nodes[name] = start_measure(f"file:{self.root}/{name}/{file}?vfs=dqlite&listen={self.addresses[name]}{join}{parameters}")

    def sql(self, name: str, statement: str) -> str:
        return self.nodes[name].ask("sql " + statement)

    def status(self, name: str, key: str) -> int:
        return int(self.sql(name, f"SELECT coalesce(value, 0) FROM dqlite_status WHERE name = '{key}'"))

    def ctl(self, *arguments: object) -> str:
        command = [str(word) for word in (CTL, *arguments, "--database", self.database)]
        done = subprocess.run(command, text=True, capture_output=True)
        if done.returncode != 0:
            sys.exit(f"dqlite-ctl {arguments[0]} has failed: {done.stdout}{done.stderr}")
        return done.stdout

    def measure(self, title: str, operation: Callable[[], object], may_block: bool = False) -> None:
        writers = [Writer(self.root / "leader/small.db", 1)]
        if operation != self.import_file:
            writers.append(Writer(self.database, self.rows))
        for node in self.nodes.values():
            pathlib.Path(f"/proc/{node.pid()}/clear_refs").write_text("5")

        has_ended = threading.Event()
        began, free = time.monotonic(), shutil.disk_usage(self.root).free
        least_free = free
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            writing = [pool.submit(writer.run, has_ended) for writer in writers]
            running = pool.submit(operation)
            while not concurrent.futures.wait([running], 0.1).done:
                least_free = min(least_free, shutil.disk_usage(self.root).free)
            has_ended.set()
        for future in (running, *writing):
            future.result()

        memory = " and ".join(str(peak_memory_mb(node)) for node in self.nodes.values())
        slowest = " and ".join(f"{writer.slowest_s:.2f} s" for writer in writers)
        print(f"{title}: {time.monotonic() - began:.0f} s; memory {memory} MB; disk space {(free - least_free) / self.size:.2f}; "
              f"slowest COMMIT {slowest}", flush=True)
        if failures := [failure for writer in writers[:1 if may_block else None] for failure in writer.failures]:
            print(f"{len(failures)} COMMITs have failed, the first with: {failures[0]}", flush=True)
            self.failed_operations.append(title)

    def import_file(self) -> None:
        (self.root / "app.db").rename(self.database)
        self.ctl("import")
        wait_until(lambda: self.database.stat().st_size == self.size and not self.database.with_name("app.db-journal").exists(),
                   "the checkpoint", TIMEOUT_S)

    def compact_log(self) -> None:
        index = self.status("leader", "commit_index")
        wait_until(lambda: self.ctl("checkpoint", "--timeout", "1h") and self.status("leader", "log_start") >= index, "the compaction", TIMEOUT_S)

    def await_member(self) -> None:
        index = self.status("leader", "commit_index")
        served = "SELECT count(*) FROM dqlite_databases WHERE name = 'app.db' AND state = 'ok'"
        wait_until(lambda: self.sql("member", served) == "1" and self.status("member", "applied_index") >= index, "the member", TIMEOUT_S)

    def start_member(self) -> None:
        self.start("member")
        self.await_member()

    def change_one_percent(self) -> None:
        self.ctl("sql", "UPDATE t SET k = k + 1")

    def change_without_member(self) -> None:
        """The leader keeps no Raft log for a spare."""
        self.nodes.pop("member").end()
        self.ctl("role", self.addresses["member"], "spare")
        self.change_one_percent()
        self.compact_log()
        self.ctl("role", self.addresses["member"], "standby")

    def lose_file(self) -> None:
        self.nodes.pop("member").end()
        (self.root / "member/app.db").unlink()

    def restore(self) -> None:
        self.ctl("restore", self.root / "backup.db", "--yes")
        self.await_member()
        if "newer" in self.ctl("sql", "SELECT name FROM sqlite_schema"):
            sys.exit("the restore has kept a newer table")

    def run(self) -> None:
        self.measure("import", self.import_file)
        self.compact_log()
        self.measure("a new member", self.start_member)
        self.change_without_member()
        self.measure("a return after 1 % has changed", self.start_member)
        self.lose_file()
        self.measure("a lost file", self.start_member)
        self.measure("verification of both copies", lambda: self.ctl("verify"))

        self.measure("backup", lambda: self.ctl("backup", self.root / "backup.db"))
        self.change_one_percent()
        self.ctl("sql", "CREATE TABLE newer(x)")
        self.measure("a restore after 1 % has changed", self.restore, may_block=True)
        (self.root / "backup.db").unlink()

        self.nodes.pop("member").end()
        self.nodes.pop("leader").end()
        (self.root / "archive").mkdir()
        self.start("leader", f"&archive={self.root}/archive")
        self.measure("the first base of an archive", lambda: self.sql("leader", "SELECT dqlite_archive_now()"))
        self.measure("a restore from the archive", lambda: self.ctl("restore", "--at", "latest", "--to", self.root / "past.db"))


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("--pages", type=int, default=25_000_000)
    options.add_argument("--page-size", type=int, default=512)
    options.add_argument("--directory", help="where the databases go (default: build/)")
    given = options.parse_args()

    with contextlib.closing(sqlite3.connect(":memory:")) as loader:
        loader.enable_load_extension(True)
        loader.load_extension(str(EXTENSION))

    with scratch("scale-", given.directory) as root:
        needed = NEEDED_SIZES * given.pages * given.page_size
        if shutil.disk_usage(root).free < needed:
            sys.exit(f"not enough disk space in {root}: {needed / 1e9:.0f} GB are needed; use --directory or fewer --pages")

        create_database(root / "app.db", given.pages // 100, given.page_size)
        scale = Scale(root, given.pages // 100)
        print(f"{scale.size // given.page_size} pages, {scale.size / 1e9:.1f} GB", flush=True)
        scale.run()
        if scale.failed_operations:
            sys.exit(f"COMMITs have failed during: {', '.join(scale.failed_operations)}")


if __name__ == "__main__":
    main()
