"""The rows of the table that compare an encrypted cluster with one in plain text. See rows.py."""

import shutil
import time

from process import free_port, key_parameter, start_node
from report import ratios
from storage import make_file
from subjects import INSERT, Extension


class Encrypted(Extension):
    name = "TLS"

    def __init__(self, root):
        super().__init__(root, parameters=key_parameter(root))


def compare(table, label, values, accepted, higher_is_better=False):
    for name, words in (("extension", "in plain text"), ("TLS", "encrypted")):
        table.line(f"{label}, {words}", {"extension": values[name]})
    table.guard(f"{label}, encrypted beside plain text", ratios(values, "TLS", "extension"), accepted, higher_is_better)


def encryption(bench, table):
    """With tls= beside without: rows of 100 bytes, a transaction each"""
    both = (Extension, Encrypted)
    [one] = bench.measure((1, INSERT, 100), of=both)
    compare(table, "one writer: p50, us", {name: [each.p50 for each in rounds] for name, rounds in one.items()}, 1.12)
    [many] = bench.measure((32, INSERT, 100), of=both)
    compare(table, "32 writers: transactions/s", {name: [each.rate for each in rounds] for name, rounds in many.items()}, 0.95, True)
    p50 = {kind.name: [] for kind in both}
    for kind in bench.in_rounds(both):
        [figures] = bench.the(kind).on_follower().load(bench.seconds, (1, "SELECT dqlite_exec('SELECT 1 WHERE 0')", 0))
        p50[kind.name].append(figures.p50)
    table.want("dqlite_exec() on a follower: us more", [tls - plain for tls, plain in zip(p50["TLS"], p50["extension"])], at_most=2000)


def encrypted_join(bench, table):
    """With tls= beside without: a node joins a database of 1000 MB"""
    root = bench.root / "join"
    root.mkdir()
    clusters = []
    for name, parameters in (("extension", ""), ("TLS", key_parameter(root))):
        make_file(root / name / "app.db", 20 if bench.quick else 1000)
        address = f"127.0.0.1:{free_port()}"
        clusters.append((name, start_node(root, name, f"&listen={address}{parameters}"), address, parameters))
    seconds = {name: [] for name, *_ in clusters}
    for name, leader, address, parameters in bench.in_rounds(clusters):
        own = f"127.0.0.1:{free_port()}"
        began = time.monotonic()
        joiner = start_node(root, "joiner", f"&listen={own}&join={address}&timeout=120s{parameters}")
        seconds[name].append(time.monotonic() - began)
        assert joiner.ask("sql SELECT max(id) FROM t") == leader.ask("sql SELECT max(id) FROM t")
        joiner.kill()
        leader.ask(f"sql SELECT dqlite_remove('{own}')")
        shutil.rmtree(root / "joiner")
    compare(table, "until it has joined, s", seconds, 1.39)


TLS_ROWS = (encryption, encrypted_join)
