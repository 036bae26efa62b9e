#!/usr/bin/python3
"""Measures a static program under dqlite-run --single --files --forward at its limits: under a batch job, and with a very large database."""

import argparse
import contextlib
import os
import pathlib
import sqlite3
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from process import scratch
from program_static import BUILD, ROW_BYTES, Machines, filled, in_turn, static_server
from report import Table, ratios

NEW, OLD, LARGE, HUGE = "this build", "the other build", "large, one machine", "huge, one machine"
TAKEOVER_S = 10
JOB_MB, JOB_SECONDS, JOB_ROWS, JOB_COMMITS_PER_SECOND = 50, 30, 100, 300
REQUESTS_PER_SECOND = 2


def run_job(file: pathlib.Path, stop: threading.Event) -> None:
    """Updates scattered rows in small transactions."""
    rows = JOB_MB * 1_000_000 // 4096
    with contextlib.closing(sqlite3.connect(file, isolation_level=None)) as database:
        database.execute("PRAGMA synchronous = NORMAL")
        while not stop.wait(1 / JOB_COMMITS_PER_SECOND):
            database.execute(f"WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT {JOB_ROWS}) "
                             f"UPDATE t SET body = randomblob({ROW_BYTES}) WHERE rowid IN (SELECT abs(random()) % {rows} FROM n)")


def request_seconds(machines: Machines) -> float | None:
    """Returns None for a request without an answer."""
    began = time.monotonic()
    with contextlib.suppress(OSError), machines.new_client() as client:
        client.ask("SELECT 1")
        return time.monotonic() - began
    return None


def measure_batch_job(table: Table, root: pathlib.Path, name: str, build: pathlib.Path) -> None:
    with filled(root, static_server(), JOB_MB, TAKEOVER_S, build=build) as machines, ThreadPoolExecutor(JOB_SECONDS * REQUESTS_PER_SECOND) as pool:
        stop = threading.Event()
        job = pool.submit(run_job, machines.file(0), stop)
        requests, peak = [], 0
        for _ in range((JOB_SECONDS - 2) * REQUESTS_PER_SECOND):
            requests.append(pool.submit(request_seconds, machines))
            time.sleep(1 / REQUESTS_PER_SECOND)
            peak = max(peak, machines.file(0).with_name("dqlite-files").stat().st_size)
        stop.set()
        job.result()
        answered = [seconds for request in requests if (seconds := request.result()) is not None]
        database = machines.file(0).stat().st_size

    table.text("under a batch job: requests that fail", {name: f"{len(requests) - len(answered)} of {len(requests)}"})
    table.line("under a batch job: time of the others, s", {name: answered})
    table.line("under a batch job: the store's peak, MB", {name: [peak / 1e6]})
    if name == NEW:
        table.require("requests that fail", [len(requests) - len(answered)], at_most=0)
        table.require("the store's peak beside the database", [peak / database], at_most=3)


def compare_builds(table: Table, root: pathlib.Path, other: pathlib.Path, rounds: int) -> None:
    with filled(root / "new", static_server(), 10, TAKEOVER_S) as new, filled(root / "old", static_server(), 10, TAKEOVER_S, build=other) as old:
        cpu = in_turn(table, "CPU time of a forwarded write, ms", rounds, {NEW: new.write_cpu_ms, OLD: old.write_cpu_ms})
    table.require("CPU time beside the other build", ratios(cpu, NEW, OLD), at_most=1.1)


def compare_sizes(table: Table, root: pathlib.Path, large_mb: int, huge_mb: int, rounds: int) -> None:
    with (filled(root / "huge", static_server(), huge_mb, TAKEOVER_S, count=1) as huge,
          filled(root / "large", static_server(), large_mb, TAKEOVER_S, count=1) as large):
        cpu = in_turn(table, "CPU time of a forwarded write, ms", rounds, {LARGE: large.write_cpu_ms, HUGE: huge.write_cpu_ms})
        peaks = {LARGE: large.peak_megabytes(), HUGE: huge.peak_megabytes()}
    table.line("peak memory for the files, MB", peaks)
    table.require("CPU time beside the large database", ratios(cpu, HUGE, LARGE), at_most=1.3)
    table.require("memory with the huge database, MB", peaks[HUGE], at_most=300)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", type=lambda path: pathlib.Path(path).resolve(), help="the directory of another build")
    parser.add_argument("--only", choices=["job", "builds", "sizes"], action="append")
    parser.add_argument("--large-mb", type=int, default=1000)
    parser.add_argument("--huge-mb", type=int, default=6000)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--directory", help="where the files go (default: build/)")
    options = parser.parse_args()

    table = Table([NEW, OLD, LARGE, HUGE])
    table.begin()
    cases = options.only or ["job", "builds", "sizes"]
    with scratch("static-limits-", options.directory and os.path.abspath(options.directory)) as root:
        if "job" in cases:
            measure_batch_job(table, root / "old-job", OLD, options.other)
            measure_batch_job(table, root / "new-job", NEW, BUILD)
        if "builds" in cases:
            compare_builds(table, root, options.other, options.rounds)
        if "sizes" in cases:
            compare_sizes(table, root, options.large_mb, options.huge_mb, options.rounds)

    table.end()
    sys.exit("\n".join(f"target missed: {target}" for target in table.regressions) or None)


if __name__ == "__main__":
    main()
