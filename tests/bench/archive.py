#!/usr/bin/python3
"""Measures what an archive costs, and how fast it is restored. The exit status is 1 if a target is missed by more than 15%."""

import argparse
import os
import pathlib
import shutil
import subprocess
import sys
import time

from process import TABLE, Process, free_port, scratch, start_cluster, start_measure, start_node, wait_until
from report import Table, ratios

sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "process" / "support"))
from archiving import DAY, HOUR, MINUTE, Faults  # noqa: E402
from s3_servers import MockServer  # noqa: E402

ARCHIVE, PLAIN = "archive", "no archive"
NODES = ("n1", "n2", "n3")
MB = 1_000_000


def numbers(count: int) -> str:
    return f"(WITH s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < {count}) SELECT i FROM s)"


# The table t has the customers, and ?2 is one of them. An order inserts three rows and updates two, with three indexes.
SHOP = ("ALTER TABLE t ADD COLUMN balance INT",
        f"INSERT INTO t SELECT i, hex(randomblob(40)), 0 FROM {numbers(10_000)}",
        "CREATE TABLE products(id INTEGER PRIMARY KEY, name TEXT, stock INT)",
        f"INSERT INTO products SELECT i, hex(randomblob(20)), 1000000 FROM {numbers(1000)}",
        "CREATE TABLE orders(id INTEGER PRIMARY KEY, customer INT, time TEXT, note TEXT)",
        "CREATE TABLE items(id INTEGER PRIMARY KEY, order_id INT, product INT, quantity INT)",
        "CREATE INDEX orders_by_customer ON orders(customer)",
        "CREATE INDEX items_by_order ON items(order_id)",
        "CREATE INDEX items_by_product ON items(product)")
ORDER = ("BEGIN IMMEDIATE; INSERT INTO orders VALUES(NULL, ?2, datetime(), hex(?1)); "
         "2 INSERT INTO items VALUES(NULL, (SELECT max(id) FROM orders), abs(random() % 1000) + 1, 1); "
         "UPDATE t SET balance = balance + 20 WHERE id = ?2; UPDATE products SET stock = stock - 1 WHERE id = ?2 % 1000 + 1; COMMIT")


def sql(node: Process, text: str) -> str:
    return str(node.ask("sql " + text))


def status(node: Process, name: str) -> str:
    return sql(node, f"SELECT value FROM dqlite_status WHERE name = '{name}'")


def seconds(node: Process, text: str) -> float:
    begin = time.monotonic()
    sql(node, text)
    return time.monotonic() - begin


def peak_mb(node: Process) -> float:
    return int(pathlib.Path(f"/proc/{node.pid()}/status").read_text().split("VmHWM:")[1].split()[0]) * 1024 / MB


def open_shop(node: Process) -> None:
    for statement in SHOP:
        sql(node, statement)


def order_for(node: Process, milliseconds: int, threads: int) -> list[float]:
    """Returns the numbers of load.h."""
    return [float(each) for each in node.ask(f"load {milliseconds} | {threads} 10 {ORDER}").split()]


def new_store(root: pathlib.Path, settings: str = "") -> pathlib.Path:
    """Returns a file of settings whose store is the directory `root`/store."""
    (root / "store").mkdir()
    (root / "settings").write_text(f"store={root}/store\n{settings}")
    return root / "settings"


def restore(root: pathlib.Path, table: Table, options: argparse.Namespace) -> None:
    settings = new_store(root)
    node = start_node(root, "n1", f"&archive={settings}")
    sql(node, TABLE)
    open_shop(node)

    def order_until(count: int) -> tuple[str, int, int]:
        """Returns the position, the number of orders, and the bytes of all pieces."""
        while (orders := int(sql(node, "SELECT count(*) FROM orders"))) < count:
            order_for(node, 100, 8)
        position = sql(node, "SELECT dqlite_archive_now()")
        return position, orders, sum(path.stat().st_size for path in root.glob("store/*/log/*"))

    # Many more orders would cause a second base, and shorten the replay.
    (first, _, bytes_before), (middle, few, _), (last, many, size) = map(order_until, (0, 100, 400) if options.quick else (0, 8000, 35_000))
    node.end()
    if len(list(root.glob("store/*/base/*"))) != 1:
        raise SystemExit("the archive has more than one base; the benchmark must place fewer orders")
    reader = start_measure(":memory:", before=("taskset", "--cpu-list", min(os.sched_getaffinity(0))))

    def restore_seconds(position: str) -> float:
        (root / "restored.db").unlink(missing_ok=True)
        return seconds(reader, f"SELECT dqlite_restore('{root}/restored.db', '{position}', '{settings}', 'app.db')")

    table.title(f"Restore of {many:,} orders, and history of {few:,}, on one core")
    table.require("bytes archived for an order", [(size - bytes_before) / many], at_most=1300)
    table.require("orders restored per second", [many / restore_seconds(last) for _ in range(options.rounds)], at_least=50_000)
    history = f"SELECT count(*) FROM dqlite_history('{first}', '{middle}', '{settings}', 'app.db')"
    table.require("orders per second in the history", [few / seconds(reader, history) for _ in range(min(options.rounds, 3))], at_least=3000)


def commit(root: pathlib.Path, table: Table, options: argparse.Namespace) -> None:
    # With this interval the pieces are written within the rounds.
    parameters = {PLAIN: "", ARCHIVE: f"&archive={new_store(root, 'every=1s')}"}
    leaders = {}
    for number, name in enumerate(parameters):
        leaders[name] = start_cluster(root, [f"{node}-{number}" for node in NODES], parameters=parameters[name])[0]
        open_shop(leaders[name])
    for threads in (1, 8):
        rounds: dict[str, list[list[float]]] = {PLAIN: [], ARCHIVE: []}
        for number in range(options.rounds):
            for name in sorted(leaders, reverse=number % 2 == 1):
                rounds[name].append(order_for(leaders[name], options.round_ms, threads))
                if name == ARCHIVE:
                    sql(leaders[name], "SELECT dqlite_archive_now()")
        rates = {name: [each[0] * 1000 / options.round_ms for each in rounds[name]] for name in rounds}
        medians, tails = ({name: [each[column] for each in rounds[name]] for name in rounds} for column in (3, 4))
        table.title(f"Orders on the leader of three nodes, writers: {threads}")
        table.line("orders per second", rates)
        table.line("median latency, µs", medians)
        table.line("p99 latency, µs", tails)
        table.require("throughput, to no archive", ratios(rates, ARCHIVE, PLAIN), at_least=0.95)
        table.require("median latency, to no archive", ratios(medians, ARCHIVE, PLAIN), at_most=1.05)


def requests(root: pathlib.Path, table: Table, options: argparse.Namespace) -> None:
    """The wall clocks of the nodes are shifted, so that minutes and hours pass quickly."""
    bucket = MockServer()
    (root / "settings").write_text(bucket.settings())
    clocks = [Faults.create(root / f"{name}.faults") for name in NODES]
    first = f"127.0.0.1:{free_port()}"
    leader = start_node(root, "n1", f"&archive={root}/settings&listen={first}", Faults.prefix(root / "n1.faults"))
    sql(leader, TABLE)
    for name in NODES[1:]:
        start_node(root, name, f"&archive={root}/settings&listen=127.0.0.1:{free_port()}&join={first}", Faults.prefix(root / f"{name}.faults"))

    def pass_time(duration_s: int, step_s: int, is_busy: bool) -> int:
        """Returns the number of requests."""
        before = len(bucket.requests)
        for _ in range(duration_s // step_s):
            if is_busy:
                leader.ask("insert 5")
            for clock in clocks:
                clock.shift_ms += step_s * 1000
            pauses = [clock.pauses for clock in clocks]
            wait_until(lambda: all(clock.pauses >= count + 2 for clock, count in zip(clocks, pauses)), "the archive threads to pause")
        return len(bucket.requests) - before

    wait_until(lambda: any("/drill/" in name for name in bucket.objects.copy()), "the first drill")
    pass_time(2 * MINUTE, 10, True)
    minutes = 1 if options.quick else 5
    busy = pass_time(minutes * MINUTE, 2, True)
    sql(leader, "SELECT dqlite_checkpoint()")
    pass_time(DAY + 4 * HOUR, HOUR, False)  # until the base that follows the writes
    idle = pass_time(5 * DAY, 6 * HOUR, False)
    table.title("Requests of three nodes to S3, between bases")
    table.require("per minute while they are busy", [busy / minutes], at_most=9)
    table.require("in five idle days", [idle], at_most=0)


def memory(root: pathlib.Path, table: Table, options: argparse.Namespace) -> None:
    for size_mb in (10,) if options.quick else (100, 600):
        peaks = {}
        for name in (PLAIN, ARCHIVE):
            directory = root / f"{size_mb}-{len(peaks)}"
            (directory / "n1").mkdir(parents=True)
            subprocess.run(["sqlite3", directory / "n1/app.db", f"{TABLE}; INSERT INTO t SELECT i, randomblob(1000) FROM {numbers(size_mb * 1000)}"],
                           check=True)
            node = start_node(directory, "n1", "&timeout=600s" + (f"&archive={new_store(directory)}" if name == ARCHIVE else ""))
            sql(node, "UPDATE t SET body = randomblob(1000) WHERE id % 10 = 0")
            if name == ARCHIVE:
                sql(node, "SELECT dqlite_archive_now()")
                wait_until(lambda: list(directory.glob("store/*/drill/[0-9]*")), "the first drill", 600)
            peaks[name] = [peak_mb(node)]
            node.end()
        reader = start_measure(":memory:")
        empty_mb = peak_mb(reader)
        sql(reader, f"SELECT dqlite_restore('{directory}/restored.db', 'latest', '{directory}/settings', 'app.db')")
        table.title(f"Memory with a database of {size_mb} MB: a base, an update of a tenth, and a drill")
        table.line("peak resident memory, MB", peaks)
        table.require("additional memory of the node, MB", [peaks[ARCHIVE][0] - peaks[PLAIN][0]], at_most=100)
        table.require("memory of a restore, MB", [peak_mb(reader) - empty_mb], at_most=100)
        reader.end()
        for each in root.iterdir():
            shutil.rmtree(each)


def start(root: pathlib.Path, table: Table, options: argparse.Namespace) -> None:
    node = start_node(root, "n1", f"&archive={new_store(root)}")
    sql(node, TABLE)
    sql(node, f"INSERT INTO t SELECT i, '' FROM {numbers(1000)}")
    sql(node, "SELECT dqlite_archive_now()")
    (root / "store").rename(root / "away")
    archived = int(status(node, "archive_index"))
    while (size := int(status(node, "log_bytes"))) < (20 if options.quick else 950) * MB:
        node.ask("load 100 | 8 8000 UPDATE t SET body = ?1 WHERE id = ?2")
        if int(status(node, "log_start")) > archived:
            raise SystemExit(f"the node has ended its hold at {size // MB} MB; the disk needs 3 GB of free space")
    table.title(f"Start of a node that holds {size // MB} MB of Raft log, in {int(status(node, 'last_index')):,} entries")
    starts = []
    for _ in range(min(options.rounds, 3)):
        node.end()
        node = start_node(root, "n1")
        starts.append(float(node.first) / 1000)
    table.require("seconds until the first read", starts, at_most=3)


ROWS = {row.__name__: row for row in (restore, commit, requests, memory, start)}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="only check that everything works")
    parser.add_argument("--only", action="append", choices=ROWS)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--round-ms", type=int, default=2000)
    parser.add_argument("--directory")
    options = parser.parse_args()
    if options.quick:
        options.rounds, options.round_ms = 1, 200
    table = Table((ARCHIVE, PLAIN))
    table.begin()
    for name in options.only or ROWS:
        with scratch("archive-", options.directory) as root:
            ROWS[name](root, table, options)
    table.end()
    return 1 if table.regressions and not options.quick else 0


if __name__ == "__main__":
    sys.exit(main())
