#!/usr/bin/python3
"""Counts what a commit costs, in units that are the same on every machine: syncs, messages, bytes of the log
and instructions.

So a slower commit path fails a check, while times would depend on the machine. The counts of three nodes include
other work, such as heartbeats and checkpoints; so several batches are run, and the best one is judged. The
instructions are those of a unit test, tests/vfs/allocations_test.cc, which also limits the allocations of a commit.
With DQLITE_LONG=1, the releases in build/released are compared, too.
The last line is 'N passed, N failed'.
"""

import os
import re
import subprocess
import sys

from process import EXTENSION, MEASURE, REPOSITORY, TABLE, scratch
from subjects import INSERT, Extension

BATCHES = 10
SECONDS = 0.1
# Limits for each transaction, a little above the measured values, by the parameter `read` and the number of concurrent writers.
# With fresh reads, the queries for the counters give every node a read lease.
LIMITS = {"local": {1: {"syncs of the leader": 1.1, "messages of all nodes": 5, "bytes in the log": 270},
                    16: {"syncs of the leader": 0.4, "messages of all nodes": 1.5, "bytes in the log": 270}},
          "fresh": {1: {"messages of all nodes": 9}, 16: {"messages of all nodes": 2.5}}}
COUNTERS = ("syncs of the leader", "messages of all nodes", "bytes in the log")

THOUSAND_INSTRUCTIONS = 72


def counters(cluster):
    messages = "sql SELECT value FROM dqlite_status WHERE name = 'messages_sent'"
    return cluster.syncs(), sum(int(node.ask(messages)) for node in cluster.nodes), cluster.log_bytes()


def batch(cluster, writers):
    """Runs one batch, and returns the counts for each transaction."""
    rows = "sql SELECT count(*) FROM t"
    counted, before = int(cluster.driver.ask(rows)), counters(cluster)
    cluster.load(SECONDS, (writers, INSERT, 100))
    after, done = counters(cluster), int(cluster.driver.ask(rows)) - counted
    return [(now - earlier) / done for now, earlier in zip(after, before)]


def count_instructions(command, commands=""):
    """Returns the instructions of SQLite and the extension on the application's thread."""
    # Otherwise callgrind counts one instruction for each byte that libc copies, on processors with fast string copies.
    plain_copies = "glibc.cpu.x86_rep_stosb_threshold=1000000000:glibc.cpu.x86_rep_movsb_threshold=1000000000"
    said = subprocess.run(["valgrind", "--tool=callgrind", "--callgrind-out-file=/dev/null", "--collect-atstart=no",
                           "--toggle-collect=sqlite3_step", *command],
                          input=commands, check=True, capture_output=True, text=True, env={"GLIBC_TUNABLES": plain_copies}).stderr
    return int(re.search(r"Collected : (\d+)", said)[1])


def instructions():
    """Returns thousands of instructions for each commit of the unit test."""
    test = [REPOSITORY / "build" / "tests" / "test_vfs", "-g", "Allocations", "-n", "a_commit_of_one_row_makes_few"]
    return count_instructions(test) / 100 / 1000


def instructions_of_inserts(library, folder):
    """Returns the instructions of a thousand INSERTs of a process alone, with this library."""
    folder.mkdir()
    command = [MEASURE, library.with_suffix(""), f"file:{folder}/app.db?vfs=dqlite"]
    subprocess.run(command, input=f"sql {TABLE}\n", check=True, capture_output=True, text=True)
    return count_instructions(command, "insert 1000\n")


def main():
    results = []

    def judge(what, value, limit):
        results.append(value <= limit)
        print(f"{'ok    ' if results[-1] else 'FAILED'} {what}: {value:.2f}, at most {limit}")

    with scratch("counts-", None) as root:
        for read, limits_by_writers in LIMITS.items():
            cluster = Extension(root / read, fill=None, parameters=f"&read={read}")
            for writers, limits in limits_by_writers.items():
                best = dict(zip(COUNTERS, map(min, zip(*(batch(cluster, writers) for _ in range(BATCHES))))))
                for what, limit in limits.items():
                    judge(f"read={read}, {writers:2} at a time: {what}", best[what], limit)
        releases = REPOSITORY.glob("build/released/*/dqlite.so") if os.environ.get("DQLITE_LONG") else ()
        for released in sorted(releases):
            name = released.parent.name
            own, other = instructions_of_inserts(EXTENSION, root / f"own-{name}"), instructions_of_inserts(released, root / name)
            judge(f"instructions of a process alone, beside {name}", own / other, 1.03)
    judge("thousand instructions", instructions(), THOUSAND_INSTRUCTIONS)
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
