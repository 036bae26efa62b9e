"""The rows of the table: what is measured, and the target for it. Each function is a row, and its docstring the title;
`--only` takes the function's name.

`bench.measure` returns for each group of threads the Figures of all rounds by the name of the system. A ratio is
computed within a round, so that a slow moment of the machine affects both sides.
"""

from costs import spent
from far import FarNetwork
from http_rows import watched
from process import Process, start_measure, start_node
from report import ratios
from sharing_rows import SHARING_ROWS
from subjects import (INSERT, ONE_INSERT_OF_A_THOUSAND, READ_THEN_WRITE, READ_WORK_WRITE, SELECT, THOUSAND_INSERTS, UPDATE,
                      Clients, Dqlite, Etcd, Extension, Stock, WithoutOne)
from tls_rows import TLS_ROWS


def column(figures, field):
    return {name: [getattr(one, field) for one in rounds] for name, rounds in figures.items()}


def latency(bench, table):
    """One writer, rows of 100 bytes, a transaction each"""
    extension = bench.the(Extension)
    before = extension.log_bytes()
    [warm] = extension.load(bench.seconds, (1, INSERT, 100))
    entry = int((extension.log_bytes() - before) / max(1, warm.done))
    floor, shared = [], []

    def measure_floor():
        floor.append(bench.floor(entry, extension.nodes[:1]))
        shared.append(bench.floor(entry, extension.nodes))

    [writer] = bench.measure((1, INSERT, 100), of=(Extension, Stock, Dqlite, Etcd), beside=measure_floor)
    table.line("transactions/s", column(writer, "rate"))
    p50 = column(writer, "p50")
    table.line("p50, us", p50)
    table.line("p99, us", column(writer, "p99"))
    table.line(f"fdatasync of {entry} bytes, then two round trips, us", {"extension": floor})
    table.line("  by three at once, as the nodes share one disk here", {"extension": shared})
    table.want("p50 beside SQLite's, which has one copy", ratios(p50, "extension", "SQLite"), at_most=3)
    table.want("p50 beside dqlite's", ratios(p50, "extension", "dqlite"), at_most=0.5)
    table.want("p50 beside etcd's", ratios(p50, "extension", "etcd"), at_most=0.75)
    table.guard("p50 beside three syncs at once and two round trips", ratios(p50 | {"floor": shared}, "extension", "floor"), 1.55)


def writers(bench, table):
    """1 to 64 writers, rows of 100 bytes, a transaction each: transactions/s"""
    rates, refused = {}, []
    for threads in (1, 2, 4, 8, 16, 32, 64):
        [figures] = bench.measure((threads, INSERT, 100), of=(Extension, Stock, Dqlite, Etcd))
        rates[threads] = column(figures, "rate")
        refused += column(figures, "refused")["extension"]
        table.line(f"{threads} at a time", rates[threads])
        table.line("  p99 / median", {name: [one.p99 / one.p50 for one in rounds] for name, rounds in figures.items()})
        if threads in (16, 32):
            table.want("beside dqlite's", ratios(rates[threads], "extension", "dqlite"), at_least=25 if threads == 32 else 20)
            table.want("beside etcd's", ratios(rates[threads], "extension", "etcd"), at_least=4 if threads == 32 else 1.5)
            table.want("beside SQLite's", ratios(rates[threads], "extension", "SQLite"), at_least=1)
        table.want("p99 / median", [one.p99 / one.p50 for one in figures["extension"]], at_most=5)
    for fewer, more in ((1, 2), (2, 4), (4, 8), (8, 16)):
        gain = [b / a for a, b in zip(rates[fewer]["extension"], rates[more]["extension"])]
        table.want(f"{more} writers beside {fewer}", gain, at_least=1)
    table.want("errors under contention, default busy time-out", [sum(refused)], at_most=0)


def clients(bench, table):
    """Go's driver of dqlite, with nodes of ours and with its own: 1 to 32 writers, rows of 100 bytes, a transaction each"""
    for threads in (1, 8, 32):
        [figures] = bench.measure((threads, INSERT, 100), of=(Clients, Dqlite))
        figures = {"extension": figures["clients"], "dqlite": figures["dqlite"]}
        rates = column(figures, "rate")
        table.line(f"{threads} at a time: transactions/s", rates)
        table.line("  p50, us", column(figures, "p50"))
        table.line("  p99, us", column(figures, "p99"))
        if threads == 32:
            table.want("beside dqlite's", ratios(rates, "extension", "dqlite"), at_least=10)
        table.want("refused for another writer", column(figures, "refused")["extension"], at_most=0)


def deferred(bench, table):
    """BEGIN; SELECT; UPDATE; COMMIT by one thread among others that write"""
    for others in (4, 8, 16):
        [figures, _] = bench.measure((1, READ_THEN_WRITE, 100), (others, INSERT, 100), of=(Extension, Stock, Dqlite))
        share, rate = column(figures, "share_at_once"), column(figures, "rate")
        table.line(f"among {others}: share that succeeds at the first try", share)
        table.line("  transactions/s with retries", rate)
        table.want("share, less SQLite's", [a - b for a, b in zip(share["extension"], share["SQLite"])], at_least=0)
        table.want("rate beside dqlite's", ratios(rate, "extension", "dqlite"), at_least=5)


def read_first(bench, table):
    """BEGIN; SELECT; work; UPDATE; COMMIT by all threads, of a row at random and of one that all want: transactions/s"""
    for work in (0, 1, 20):
        statements = READ_WORK_WRITE % work if work else READ_THEN_WRITE
        for threads in (8, 32):
            for place, text in (("at random", statements), ("one row", statements.replace("id = ?2", "id = 1 + 0 * ?2"))):
                blind = []

                def measure_blind():
                    blind.append(bench.the(Extension).load(bench.seconds, (threads, UPDATE, 100))[0].rate)

                is_like_blind = place == "at random" and work == 0
                [figures] = bench.measure((threads, text, 100), of=(Extension, Stock), beside=measure_blind if is_like_blind else None)
                rates, refused = column(figures, "rate"), column(figures, "refused")
                table.line(f"{threads} threads, {work} ms of work, {place}", rates)
                table.line("  refused attempts for one that is done", column(figures, "refused_for_each"))
                fewer = [own / max(other, 1) for own, other in zip(refused["extension"], refused["SQLite"])]
                table.want("refused attempts beside SQLite's", fewer, at_most=0.1)
                if is_like_blind:
                    table.want("beside blind updates", ratios(rates | {"blind": blind}, "extension", "blind"), at_least=0.9)
                    table.want("beside SQLite's", ratios(rates, "extension", "SQLite"), at_least=1.2)
                if place == "at random" and work == 20:
                    table.want("transactions/s", rates["extension"], at_least=200)
                    table.want("refused for one that is done", column(figures, "refused_for_each")["extension"], at_most=0.05)


def read_first_beside_others(bench, table):
    """4 threads that read first, beside 4 that insert, without and with 4 that read: per second"""
    for others in ([(4, INSERT, 100)], [(4, INSERT, 100), (4, SELECT, 0)]):
        for work in (0, 1, 20):
            alone, beside_blind = [], []

            def measure_inserts():
                alone.append(bench.the(Extension).load(bench.seconds, *others)[0].rate)
                if work == 0:
                    beside_blind.append(bench.the(Extension).load(bench.seconds, *others, (4, UPDATE, 100))[0].rate)

            groups = bench.measure((4, READ_WORK_WRITE % work if work else READ_THEN_WRITE, 100), *others, of=(Extension, Stock),
                                   beside=measure_inserts)
            for what, figures in zip((f"read first, {work} ms of work", "  inserts", "  point SELECTs"), groups):
                table.line(what, column(figures, "rate"))
            table.want("inserts, beside those where nobody reads first",
                       ratios(column(groups[1], "rate") | {"alone": alone}, "extension", "alone"), at_least=0.8)
            if beside_blind:
                table.line("  the same beside 4 blind updates instead",
                           {"extension": ratios({"blind": beside_blind, "alone": alone}, "blind", "alone")})
            table.want("refused attempts beside SQLite's", ratios(column(groups[0], "refused"), "extension", "SQLite"), at_most=0.1)


def read_first_and_append(bench, table):
    """BEGIN; SELECT; work; UPDATE; INSERT into one table that grows; COMMIT by all threads: transactions/s"""
    for kind in (Extension, Stock):
        bench.the(kind).driver.ask("sql CREATE TABLE log(id INTEGER PRIMARY KEY, body)")
    for work in (20, 150):
        statements = (READ_WORK_WRITE % work).replace("COMMIT", "INSERT INTO log(body) VALUES(?1); COMMIT")
        for threads in (8, 32):
            [figures] = bench.measure((threads, statements, 100), of=(Extension, Stock))
            table.line(f"{threads} threads, {work} ms of work", column(figures, "rate"))
            refused = column(figures, "refused_for_each")
            table.line("  refused attempts for one that is done", refused)
            table.want("those beside SQLite's", ratios(refused, "extension", "SQLite"), at_most=0.1)


def sizes_of_rows(bench, table):
    """Rows of other sizes, one writer: rows/s"""
    for label, statements, size, rows in (("rows of 1 KiB, a transaction each", INSERT, 1 << 10, 1),
                                          ("rows of 64 KiB, a transaction each", INSERT, 1 << 16, 1),
                                          ("1000 rows of 100 bytes in one statement", ONE_INSERT_OF_A_THOUSAND, 100, 1000),
                                          ("1000 rows of 100 bytes in 1000 statements", THOUSAND_INSERTS, 100, 1000)):
        [figures] = bench.measure((1, statements, size), of=(Extension, Stock, Dqlite) + ((Etcd,) if rows == 1 else ()))
        rates = {name: [rate * rows for rate in values] for name, values in column(figures, "rate").items()}
        table.line(label, rates)
        table.want("beside dqlite's", ratios(rates, "extension", "dqlite"), at_least=3)


def selects(bench, table):
    """Point SELECTs by key: rows/s"""
    for threads in (1, 8):
        follower = []
        [figures] = bench.measure((threads, SELECT, 0), of=(Extension, Stock, Dqlite), beside=lambda: follower.append(
            bench.the(Extension).on_follower().load(bench.seconds, (threads, SELECT, 0))[0].rate))
        rates = column(figures, "rate")
        for place, own in (("leader", rates["extension"]), ("follower", follower)):
            shown = rates | {"extension": own}
            table.line(f"{threads} threads, {place}", shown)
            table.want("beside SQLite's", ratios(shown, "extension", "SQLite"), at_least=1.1)
            table.want("beside dqlite's", ratios(shown, "extension", "dqlite"), at_least=15)


def mixed(bench, table):
    """8 writers, and readers that never pause: per second"""
    for readers in (2, 8):
        groups = bench.measure((8, INSERT, 100), (readers, SELECT, 0), of=(Extension, Stock))
        for what, figures in zip(("transactions", "point SELECTs"), groups):
            rates = column(figures, "rate")
            table.line(f"{readers} readers: {what}", rates)
            table.want("beside SQLite's", ratios(rates, "extension", "SQLite"), at_least=1)


def bytes_written(bench, table):
    """A table of a million rows with an index on a random key: bytes for one row"""
    rows, statements = (60_000, 100) if bench.quick else (1_500_000, 500)
    tenth = rows // 10
    numbers = f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {tenth})"
    log, wire = {}, {}
    for kind in (Extension, Dqlite):
        subject = kind(bench.root / "indexed", "CREATE TABLE k(id INTEGER PRIMARY KEY, key, body)")
        # Canonical's dqlite fails with SQLITE_IOERR_SHORT_READ if a transaction needs a page that its cache has
        # dropped.
        subject.driver.ask("sql PRAGMA cache_size = -1000000")
        for _ in range(10):
            subject.driver.ask(f"sql {numbers} INSERT INTO k(key, body) SELECT random(), randomblob(50) FROM n")
        subject.driver.ask("sql CREATE INDEX k_key ON k(key)")
        # A new index has full pages, which many INSERTs would split. One that has been in use is two thirds full.
        for part in range(10):
            subject.driver.ask(f"sql DELETE FROM k WHERE id > {part * tenth} AND id <= {(part + 1) * tenth} AND id % 3 = 0")
        for name, text in (("INSERT", "INSERT INTO k(key, body) VALUES(random(), randomblob(50))"),
                           ("UPDATE", "UPDATE k SET body = randomblob(50) WHERE id = {id}"),
                           ("DELETE", "DELETE FROM k WHERE id = {id}")):
            before, sent = subject.log_bytes(), spent(subject)
            for number in range(statements):
                subject.driver.ask("sql " + text.format(id=number * (rows // statements) + 1))
            log.setdefault(name, {})[kind.name] = [(subject.log_bytes() - before) / statements]
            wire.setdefault(name, {})[kind.name] = [spent(subject).since(sent).sent_bytes / statements]
        subject.end()
    for name, part in (("INSERT", 12), ("UPDATE", 30), ("DELETE", 30)):
        for place, values in (("the log of one node", log[name]), ("all that nodes send", wire[name])):
            table.line(f"{name}, {place}", values)
            table.want("dqlite's beside it", ratios(values, "dqlite", "extension"), at_least=part)


def costs(bench, table):
    """What a transaction costs, rows of 100 bytes"""
    for threads in (1, 32):
        costs_of = {}
        for kind in bench.in_rounds((Extension, Stock, Dqlite, Etcd)):
            subject = bench.the(kind)
            before = spent(subject)
            [figures] = subject.load(bench.seconds, (threads, INSERT, 100))
            costs_of.setdefault(kind.name, []).append(spent(subject).since(before).each(figures.done))
        table.line(f"{threads} writers: processor time of all processes, us", column(costs_of, "processor_us"))
        table.line("  syncs of the leader's log", column({name: costs_of[name] for name in ("extension", "etcd")}, "syncs"))
        for label, field in (("  messages between nodes", "messages"), ("  bytes between nodes", "sent_bytes")):
            table.line(label, column({name: costs_of[name] for name in ("extension", "dqlite", "etcd")}, field))
        if threads == 32:
            table.want("processor time beside SQLite's", ratios(column(costs_of, "processor_us"), "extension", "SQLite"), at_most=1.6)
            table.want("syncs", column(costs_of, "syncs")["extension"], at_most=0.15)


def sizes_of_databases(bench, table):
    """Commit latency with databases of other sizes: UPDATE of one row, p50 in us"""
    subjects = []
    megabytes = (1, 10, 100) if bench.quick else (1, 100, 1000)
    for size in megabytes:
        root = bench.root / f"size{size}"
        (root / "n1").mkdir(parents=True)
        builder = start_measure(f"file:{root}/n1/app.db", stock=True)
        builder.ask("sql CREATE TABLE t(id INTEGER PRIMARY KEY, body TEXT)")
        builder.ask("sql WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < "
                    f"{size * 1000}) INSERT INTO t SELECT i, randomblob(950) FROM n")
        builder.end()
        subjects.append(Extension(root, fill=None))
    p50 = {size: [] for size in megabytes}
    for size in bench.in_rounds(megabytes):
        p50[size].append(subjects[megabytes.index(size)].load(bench.seconds, (1, UPDATE, 950))[0].p50)
    for size in megabytes:
        table.line(f"{size} MB", {"extension": p50[size]})
        if size > 1:
            table.want("beside 1 MB", ratios(p50, size, 1), at_most=1.1)
    for subject in subjects:
        subject.end()


def followers(bench, table):
    """Commit latency when a follower is in trouble: one writer, p50 in us"""
    near = bench.the(Extension)
    network = FarNetwork(round_trip_ms=50)
    far = Extension(bench.root / "far", far=network)
    subjects = {"all well": near, "one follower stopped": WithoutOne(near.driver, near.nodes), "one follower 50 ms away": far}
    p50 = {name: [] for name in subjects}
    for name in bench.in_rounds(tuple(subjects)):
        p50[name].append(subjects[name].load(bench.seconds, (1, INSERT, 100))[0].p50)
    for name in subjects:
        table.line(name, {"extension": p50[name]})
        if name != "all well":
            table.want("beside all well", ratios(p50, name, "all well"), at_most=1.2)
    far.end()
    network.end()


def restart(bench, table):
    """Restart of one node, with a database of 500 MB unless --quick"""
    megabytes = 50 if bench.quick else 500
    (bench.root / "big").mkdir()
    builder = start_measure(f"file:{bench.root}/big/app.db", stock=True)
    builder.ask("sql CREATE TABLE t(id INTEGER PRIMARY KEY, body TEXT)")
    builder.ask(f"sql WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {megabytes * 1000})"
                " INSERT INTO t SELECT i, randomblob(950) FROM n")
    builder.end()
    node = start_node(bench.root, "big")
    for title, finish in (("an orderly end", Process.end), ("kill -9", Process.kill)):
        times, memory = [], []
        for _ in range(bench.rounds):
            node.ask("insert 500")
            finish(node)
            node = start_node(bench.root, "big")
            times.append(float(node.first))
            memory.append(int(node.ask("memory")) / 1024)
        table.line(f"after {title}: ms until the first read is done", {"extension": times})
        table.line("  resident memory then, MiB", {"extension": memory})
    node.end()


ROWS = {function.__name__: function for function in (latency, writers, clients, deferred, read_first, read_first_beside_others,
                                                     read_first_and_append, sizes_of_rows, selects, mixed, bytes_written, costs,
                                                     sizes_of_databases, followers, restart, *SHARING_ROWS, *TLS_ROWS, watched)}
