#!/usr/bin/python3
"""Measures reads that exceed SQLite's page cache, beside a plain file with and without `mmap_size`.

The files are in the kernel's cache. Each figure is the extension's time divided by the other's, within one round. Build the library and
`measure` first.
"""

import argparse
import shutil
import time

from process import Process, scratch, start_measure, start_node
from report import spread

FILL = ("CREATE TABLE item(id INTEGER PRIMARY KEY, other, body); CREATE TABLE file(content); "
        "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1000000) "
        "INSERT INTO item SELECT i, abs(random()) % 1000000, randomblob(200) FROM n; "
        "INSERT INTO file SELECT randomblob(1000000) FROM item LIMIT 200")
READS = {
    "a scan": "SELECT sum(other) FROM item",
    "a join on random rows": "SELECT sum(b.other) FROM item a JOIN item b ON b.id = a.other WHERE a.id < 100000",
    "blobs of 1 MB": "SELECT count(*) FROM file WHERE substr(content, -1) = x'00'",
}


def seconds(process: Process, statement: str) -> float:
    began = time.monotonic()
    process.ask("sql " + statement)
    return time.monotonic() - began


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("--rounds", type=int, default=9)
    options.add_argument("--directory", help="where the databases go (default: build/)")
    given = options.parse_args()

    with scratch("reads-", given.directory) as root:
        plain, mapped = (start_measure(root / "plain.db", stock=True) for _ in range(2))
        plain.ask("sql " + FILL)
        mapped.ask("sql PRAGMA mmap_size = 1000000000")
        (root / "node").mkdir()
        shutil.copy(root / "plain.db", root / "node/app.db")
        node = start_node(root, "node")

        for name, statement in READS.items():
            rounds = [[seconds(each, statement) for each in (node, plain, mapped)] for _ in range(given.rounds + 1)][1:]
            beside_plain, beside_mapped = (spread([times[0] / times[other] for times in rounds]) for other in (1, 2))
            print(f"{name}: {beside_plain} beside a plain file, {beside_mapped} beside mmap", flush=True)


if __name__ == "__main__":
    main()
