"""The rows about several processes on one node, and about writes on followers. See rows.py."""

import statistics
import time

from far import FarNetwork
from process import Process, start_measure
from report import ratios
from subjects import INSERT, SELECT, Extension, Stock, Subject

SCAN = "SELECT sum(length(body)) FROM t WHERE id <= 100000"
WRITER = (1, INSERT, 100)
HOST = "sql SELECT value FROM dqlite_status WHERE name = 'host_process'"


def beside(subject):
    """Starts another process on the database of a system's driver."""
    return Subject(start_measure(subject.uri, stock=isinstance(subject, Stock)), [])


def together(seconds, loads):
    """Runs pairs of a subject and its group of threads at the same time, and returns the Figures of each."""
    for subject, group in loads:
        subject.begin_load(seconds, group)
    return [subject.figures(seconds)[0] for subject, _ in loads]


def alternately(bench, **ways):
    """Calls each function in every round, and returns their values by their names."""
    values = {name: [] for name in ways}
    for name in bench.in_rounds(tuple(ways)):
        values[name].append(ways[name]())
    return values


def guest_reads(bench, table):
    """One reader in a guest, and in the host: statements/s"""
    host = bench.the(Extension)
    guest = beside(host)
    for title, statement in (("point SELECT", SELECT), ("scan of 100,000 rows", SCAN)):
        for writers in ([], [(8, INSERT, 100)]):
            reader = (1, statement, 0)
            rates = alternately(bench, host=lambda: host.load(bench.seconds, reader, *writers)[0].rate,
                                guest=lambda: together(bench.seconds, [(guest, reader)] + [(host, one) for one in writers])[0].rate)
            table.line(title + (", beside 8 writers" if writers else ""), {"extension": rates["guest"]})
            table.want("beside the host's", ratios(rates, "guest", "host"), at_least=0.9)
    guest.end()


def guest_writes(bench, table):
    """Processes that write, rows of 100 bytes, a transaction each"""
    host, stock = bench.the(Extension), bench.the(Stock)
    guests, others = [beside(host) for _ in range(32)], [beside(stock) for _ in range(32)]
    p50 = alternately(bench, host=lambda: host.load(bench.seconds, WRITER)[0].p50, guest=lambda: guests[0].load(bench.seconds, WRITER)[0].p50)
    table.line("one guest: p50, us", {"extension": p50["guest"]})
    table.want("beside a thread of the host", ratios(p50, "guest", "host"), at_most=1.3)

    def rate(processes):
        return sum(one.rate for one in together(bench.seconds, [(process, WRITER) for process in processes]))

    for count, share in ((8, 0.46), (32, 0.2)):
        rates = alternately(bench, threads=lambda: host.load(bench.seconds, (count, INSERT, 100))[0].rate,
                            extension=lambda: rate(guests[:count]), SQLite=lambda: rate(others[:count]))
        table.line(f"{count} processes: transactions/s", rates)
        table.guard(f"{count} guests beside as many threads", ratios(rates, "extension", "threads"), share, higher_is_better=True)
    for process in guests + others:
        process.end()


def guest_visits(bench, table):
    """A new process opens, reads once and ends: ms"""
    def visit(subject):
        begin = time.monotonic()
        beside(subject).driver.end()
        return 1000 * (time.monotonic() - begin)

    host, stock = bench.the(Extension), bench.the(Stock)
    times = alternately(bench, extension=lambda: statistics.median(visit(host) for _ in range(20)),
                        SQLite=lambda: statistics.median(visit(stock) for _ in range(20)))
    table.line("from its start to its end", times)
    table.guard("a visit, ms more than SQLite's", [own - other for own, other in zip(times["extension"], times["SQLite"])], 3)


def replace_hosts(cluster, count, times, finish):
    """Lets `count` guests write and read, and has `finish` end their host again and again. Yields for each time the
    Figures of all their writers, and of all their readers."""
    processes = [Subject(cluster.nodes.pop(0), [])] + [beside(cluster) for _ in range(count)]
    for _ in range(times):
        pid = int(processes[-1].driver.ask(HOST))
        host = next(process for process in processes if process.driver.pid() == pid)
        processes.remove(host)
        for process in processes:
            process.begin_load(0, WRITER, (1, f"1 WORK; {SELECT}", 0))
        time.sleep(0.2)
        finish(host.driver)
        newcomer = beside(cluster)
        newcomer.driver.ask("insert 1")
        for process in processes:
            process.driver.tell("stop")
        yield zip(*(process.figures(1) for process in processes))
        for process in processes:
            process.driver.read()
        processes.append(newcomer)
    for process in [process.driver for process in processes] + cluster.nodes:
        process.kill()


def host_changes(bench, table):
    """The leader's host is replaced while its guests write and read"""
    times = 5 if bench.quick else 100
    commits, selects, refused = [], [], 0
    for writers, readers in replace_hosts(Extension(bench.root / "killed"), 4, times, Process.kill):
        commits.append(max(one.slowest for one in writers) / 1000)
        selects.append(max(one.slowest for one in readers) / 1000 - 1)
        refused += sum(one.refused for one in writers)
    table.line(f"killed {times} times, 4 guests: longest COMMIT, ms", {"extension": commits})
    table.want("p99", [sorted(commits)[times * 99 // 100 - 1]], at_most=300)
    table.line("  transactions refused for each kill", {"extension": [refused / times]})
    table.want("longest SELECT meanwhile, ms", selects, at_most=10)
    changes = replace_hosts(Extension(bench.root / "recycled"), 32, times, Process.end)
    errors = sum(one.refused for writers, readers in changes for one in writers + readers)
    table.want(f"ended {times} times, 32 guests: errors", [errors], at_most=0)


def follower_writes(bench, table):
    """One writer on a distant follower, with no delay between the other two nodes: p50 in us"""
    for round_trip_ms in (0, 1, 10):
        far = FarNetwork(round_trip_ms) if round_trip_ms else None
        cluster = Extension(bench.root / f"away{round_trip_ms}", fill=None, far=far)
        follower = Subject(cluster.nodes[-1], [])
        round_trip_us = far.measure_round_trip_us() if far else 0
        p50 = alternately(bench, leader=lambda: cluster.load(bench.seconds, WRITER)[0].p50,
                          follower=lambda: follower.load(bench.seconds, WRITER)[0].p50)
        table.line(f"{round_trip_ms} ms away" + (f", measured {round_trip_us:.0f} us" if far else ""), {"extension": p50["follower"]})
        table.want("more than the leader's and two round trips",
                   [own - other - 2 * round_trip_us for own, other in zip(p50["follower"], p50["leader"])], at_most=300)
        cluster.end()
        if far:
            far.end()
    cluster, eight = bench.the(Extension), (8, INSERT, 100)
    rates = alternately(bench, local=lambda: cluster.load(bench.seconds, eight, WRITER)[0].rate,
                        follower=lambda: together(bench.seconds, [(cluster, eight), (cluster.on_follower(), WRITER)])[0].rate)
    table.line("8 writers of the leader beside it: transactions/s", {"extension": rates["follower"]})
    table.want("beside what they do with a ninth local one", ratios(rates, "follower", "local"), at_least=0.4)


SHARING_ROWS = (guest_reads, guest_writes, guest_visits, host_changes, follower_writes)
