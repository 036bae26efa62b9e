"""Measures what depends on the size of a database, with one column for each size.

Real processes on the loopback, with default settings. A new node adopts a plain SQLite file, so all measurements
have the same pages.
"""

import argparse
import itertools
import os
import pathlib
import shutil
import socket
import sqlite3
import statistics
import threading
import time

from process import Process, free_port, scratch, start_node, wait_until
from subjects import PEERS, start_dqlite

ROW_BYTES = 20_000
LARGEST_OF_DQLITE = 100  # in MB: larger ones do not join and restart within the time-outs of Canonical's dqlite
COMMITS = 500
WRITE = "load 0 | 1 100 INSERT INTO t(body) VALUES(?1)"  # runs until it is told to stop; see load.h
P99 = 4  # position of this percentile in its answer


def fill(megabytes):
    return (f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {megabytes * 2**20 // ROW_BYTES}) "
            f"INSERT INTO t(body) SELECT randomblob({ROW_BYTES}) FROM n")


def make_file(path, megabytes):
    path.parent.mkdir()
    database = sqlite3.connect(path)
    database.execute("PRAGMA synchronous = OFF")
    database.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, body)")
    database.execute(fill(megabytes))
    database.commit()
    database.close()
    sync(path)


def sync(path):
    descriptor = os.open(path, os.O_RDWR)
    os.fsync(descriptor)
    os.close(descriptor)


def copy_over_loopback(source, target):
    """Returns the seconds to copy a file over the loopback and sync it, as the lower bound of a join."""
    listening = socket.create_server(("127.0.0.1", 0))

    def send():
        with socket.create_connection(listening.getsockname()) as connection, open(source, "rb") as file:
            connection.sendfile(file)
    sender = threading.Thread(target=send)
    began = time.monotonic()
    sender.start()
    with listening.accept()[0] as connection, open(target, "wb") as file:
        while piece := connection.recv(1 << 20):
            file.write(piece)
        file.flush()
        os.fsync(file.fileno())
    took = time.monotonic() - began
    sender.join()
    listening.close()
    os.unlink(target)
    return took


def p99_while(node, work):
    """Returns the 99th percentile of all COMMITs on the node while `work` runs, in milliseconds."""
    node.tell(WRITE)
    work()
    node.tell("stop")
    answer = node.read()
    node.read()  # the answer to "stop"
    return float(answer.split()[P99]) / 1000


def memory(node):
    fields = dict(line.split(":") for line in pathlib.Path(f"/proc/{node.pid()}/status").read_text().splitlines())
    return int(fields["VmRSS"].split()[0]) / 1024, int(fields["VmHWM"].split()[0]) / 1024


def begin_beside(root, file):
    """Loads the machine as a joining node does, but without one: founds another cluster, and copies the file."""
    unrelated = start_node(root, "unrelated", f"&listen=127.0.0.1:{free_port()}")
    unrelated.ask("sql CREATE TABLE t(x)")
    copy_over_loopback(file, root / "copy")
    unrelated.end()


def join(root, port, before=()):
    """Starts a joining node. Returns it, and the seconds until its data could be read."""
    began = time.monotonic()
    node = start_node(root, "n2", f"&listen=127.0.0.1:{free_port()}&join=127.0.0.1:{port}", before)
    wait_until(lambda: node.ask("sql SELECT count(*) FROM sqlite_schema") == "1", "the joiner's data", 600)
    return node, time.monotonic() - began


def timed(ask):
    began = time.monotonic()
    ask()
    return time.monotonic() - began


def measure(root, megabytes):
    """Yields (what, figure, format) in the order of the table."""
    file = root / "n1" / "app.db"
    make_file(file, megabytes)
    plain_copy = copy_over_loopback(file, root / "copy")
    port = free_port()
    first = f"&listen=127.0.0.1:{port}"
    node = start_node(root, "n1", first)
    yield "an existing file is taken over", float(node.first) / 1000, "{:.2f} s"
    node.end()
    node = start_node(root, "n1", first)
    yield "restart after an orderly end", float(node.first), "{:.0f} ms"
    node.ask(f"insert {COMMITS}")
    node.kill()
    node = start_node(root, "n1", first)
    yield "restart after kill -9", float(node.first), "{:.0f} ms"
    node.ask(f"insert {COMMITS}")
    yield "memory, resident", memory(node)[0], "{:.0f} MiB"
    node.ask("sql SELECT dqlite_checkpoint()")
    node.ask("sql UPDATE t SET body = zeroblob(100) WHERE id % 7 = 1 AND id < 7000")
    yield "checkpoint of 1000 changed rows", timed(lambda: node.ask("sql SELECT dqlite_checkpoint()")) * 1000, "{:.0f} ms"
    yield "COMMIT on the first, p99", p99_while(node, lambda: time.sleep(1)), "{:.2f} ms"
    yield "the same while other programs do a joiner's work", p99_while(node, lambda: begin_beside(root, file)), "{:.2f} ms"
    joined = []
    yield "the same while a second node joins", p99_while(node, lambda: joined.append(join(root, port))), "{:.2f} ms"
    second, took = joined.pop()
    yield "until the second has joined", took, "{:.2f} s"
    yield "plain copy over the loopback, synced", plain_copy, "{:.2f} s"
    yield "memory of the second, at most", memory(second)[1], "{:.0f} MiB"
    yield "both copies are verified", timed(lambda: node.ask("sql SELECT count(*) FROM dqlite_verify")), "{:.2f} s"
    second.end()
    node.end()


def measure_apart(root, megabytes):
    """Measures how a node that joins from another machine slows the leader down. The leader has a processor of its
    own, and the joining node has memory for a disk."""
    make_file(root / "alone" / "app.db", megabytes)
    port = free_port()
    node = start_node(root, "alone", f"&listen=127.0.0.1:{port}", before=("taskset", "-c", "0"))
    yield "COMMIT on a first with one processor, p99", p99_while(node, lambda: time.sleep(1)), "{:.2f} ms"
    with scratch("storage-", "/dev/shm") as elsewhere:
        joined = []
        p99 = p99_while(node, lambda: joined.append(join(elsewhere, port, before=("taskset", "-c", "1"))))
        yield "the same while a node joins that has another one, and a disk of its own", p99, "{:.2f} ms"
        joined[0][0].end()
        node.end()


def measure_dqlite(root, megabytes):
    """Measures the same for Canonical's dqlite where possible. It keeps the whole database in memory."""
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(2)]

    def start(number, *leader):
        return start_dqlite(addresses[number], root / f"d{number}", *leader)

    def answer():
        driver = Process(PEERS, "dqlite", addresses[0])
        driver.ask("sql SELECT count(*) FROM sqlite_schema")
        return driver
    node = start(0)
    driver = answer()
    driver.ask("sql CREATE TABLE t(id INTEGER PRIMARY KEY, body)")
    for _ in range(megabytes):
        driver.ask("sql " + fill(1))
    yield "dqlite: memory, resident", memory(node)[0], "{:.0f} MiB"
    driver.kill()
    node.kill()
    began = time.monotonic()
    node = start(0)
    driver = answer()
    yield "dqlite: restart after kill -9", (time.monotonic() - began) * 1000, "{:.0f} ms"
    joined = []
    yield "dqlite: until a second node has joined", timed(lambda: joined.append(start(1, addresses[0]))), "{:.2f} s"
    for process in (driver, node, *joined):
        process.kill()


def main():
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("--mb", default="10,100,1000", help="sizes")
    options.add_argument("--rounds", type=int, default=5, help="of which each figure is the median")
    options.add_argument("--directory", help="where the databases go: the disk that is measured (default: build/)")
    given = options.parse_args()
    sizes = [int(size) for size in given.mb.split(",")]
    table = {}
    with scratch("storage-", given.directory) as root:
        for size in sizes:
            rounds = {}
            for _ in range(given.rounds):
                (root / str(size)).mkdir()
                beside = measure_dqlite(root / str(size), size) if size <= LARGEST_OF_DQLITE else ()
                ours = itertools.chain(measure(root / str(size), size), measure_apart(root / str(size), size))
                for what, figure, form in itertools.chain(ours, beside):
                    rounds.setdefault((what, form), []).append(figure)
                shutil.rmtree(root / str(size))
            for (what, form), figures in rounds.items():
                table.setdefault(what, []).append(form.format(statistics.median(figures)))
                print(f"{size} MB: {what}: {table[what][-1]}", flush=True)
    print("\n| |" + "".join(f" {size} MB |" for size in sizes) + "\n|---|" + "---|" * len(sizes))
    for what, figures in table.items():
        print(f"| {what} | " + " | ".join(figures + [""] * (len(sizes) - len(figures))) + " |")


if __name__ == "__main__":
    main()
