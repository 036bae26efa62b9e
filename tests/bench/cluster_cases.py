"""What cluster.sh measures: the requests, the workers that serve them, and the cases of a whole run."""

import argparse
import re
import typing

import tpc

MACHINES = range(3)
ROWS, TENANT_ROWS = 20_000, 200


class Work(typing.NamedTuple):
    """The requests of cluster_driver/application.h. Each commit adds 1 to the result of each of `counters`."""
    write: str
    counters: tuple[str, ...]
    read: str = ""
    largest_key: int | None = None  # by default, the number of rows
    application: str = "scripts"  # see cluster_driver/main.cc
    tables: str = ""  # creates and fills the tables that schema() lacks
    conditions: dict[str, str] = {}  # queries that count violations, by what they check
    changes_rows: bool = True  # if false, the counters must stay as they are


ORDER = ("SELECT n, body FROM customers WHERE id = $1; SELECT n, body FROM products WHERE id = $2; WORK;"
         " INSERT INTO orders(customer, product) VALUES($1, $2); UPDATE products SET n = n + 1 WHERE id = $2;"
         " UPDATE customers SET n = n + 1 WHERE id = $1; COMMIT")
ORDER_COUNTERS = ("SELECT count(*) FROM orders", "SELECT sum(n) FROM customers", "SELECT sum(n) FROM products")
FORM_READS = "SELECT n, body FROM accounts WHERE id = $1; SELECT n, body FROM products WHERE id = $2"
FORM_INSERT = "INSERT INTO orders(customer, product) VALUES($1, $2)"
PAGE = ("SELECT n, body FROM accounts WHERE id = $1; SELECT n, body FROM customers WHERE id = $1;"
        " SELECT n, body FROM products WHERE id = $2; SELECT id, n, body FROM products WHERE id >= $1 ORDER BY id LIMIT 20;"
        " SELECT o.id, p.body FROM orders o JOIN products p ON p.id = o.product WHERE o.customer = $1 ORDER BY o.id DESC LIMIT 10")
# A writer updates the row that it has read. If it read only tables that never change, it would have no conflicts.
ATOMIC_WRITES = f"{FORM_READS}; {FORM_INSERT}; UPDATE accounts SET n = n + 1 WHERE id = $1"
ATOMIC_WORK = Work(f"BEGIN; {ATOMIC_WRITES}; COMMIT", ("SELECT count(*) FROM orders", "SELECT sum(n) FROM accounts"), read=f"BEGIN; {PAGE}; COMMIT")
UPSERT = "INSERT INTO accounts(id, n) VALUES($1, 1) ON CONFLICT(id)"
TPCC_WORK = Work("BEGIN IMMEDIATE", (tpc.TPCC_COUNTER,), application="tpcc", tables=tpc.TPCC_TABLES, conditions=tpc.TPCC_CONDITIONS)
WORKS = {
    "insert": Work(f"INSERT INTO events(k, body) VALUES($1, '{'x' * 90}')", ("SELECT count(*) FROM events",), largest_key=1 << 31),
    "update": Work("BEGIN; SELECT n FROM accounts WHERE id = $1; UPDATE accounts SET n = n + 1 WHERE id = $1; COMMIT",
                   ("SELECT sum(n) FROM accounts",)),
    "web": Work(f"BEGIN IMMEDIATE; {ORDER}", ORDER_COUNTERS),
    "orm": Work(f"BEGIN; {ORDER}", ORDER_COUNTERS),
    "mix": Work(f"{FORM_READS}; BEGIN IMMEDIATE; {FORM_INSERT}; UPDATE customers SET n = n + 1 WHERE id = $1; COMMIT",
                ("SELECT count(*) FROM orders", "SELECT sum(n) FROM customers"), read=PAGE),
    "atomic": ATOMIC_WORK,
    # The file grows with every tenth writer, which conflicts with all appends that are under way.
    "atomic_log": ATOMIC_WORK._replace(write=f"BEGIN; {ATOMIC_WRITES}; INSERT INTO audit_log VALUES('{'x' * 400}'); COMMIT",
                                       counters=(*ATOMIC_WORK.counters, "SELECT count(*) FROM audit_log"),
                                       tables="CREATE TABLE IF NOT EXISTS audit_log(body TEXT)"),  # PostgreSQL and its standbys share a server
    "immediate": ATOMIC_WORK._replace(write=f"BEGIN IMMEDIATE; {ATOMIC_WRITES}; COMMIT", read=f"BEGIN IMMEDIATE; {PAGE}; COMMIT"),
    # With DO UPDATE and a false condition, PostgreSQL would lock the row, and so wait for a standby.
    "upsert": Work(f"{UPSERT} DO UPDATE SET n = accounts.n + 1", ("SELECT sum(n) FROM accounts",), read=f"{UPSERT} DO NOTHING"),
    "unchanged": Work("UPDATE accounts SET n = n + 1 WHERE id = $1 AND n < 0", ("SELECT sum(n) FROM accounts",), changes_rows=False),
    "tpcb": Work(tpc.TPCB_TRANSACTION, (tpc.TPCB_COUNTER,), largest_key=tpc.ACCOUNTS, tables=tpc.TPCB_TABLES, conditions=tpc.TPCB_CONDITIONS),
    "tpcc": TPCC_WORK,
    "tpcc_deferred": TPCC_WORK._replace(write="BEGIN"),
}


def schema(key_type: str, rows: int = ROWS) -> str:
    statements = [f"CREATE TABLE events(id {key_type} PRIMARY KEY, k BIGINT, body TEXT)",
                  "CREATE INDEX events_k ON events(k)",
                  f"CREATE TABLE orders(id {key_type} PRIMARY KEY, customer BIGINT, product BIGINT)",
                  "CREATE INDEX orders_customer ON orders(customer)"]
    for table in ("accounts", "customers", "products"):
        statements += [f"CREATE TABLE {table}(id {key_type} PRIMARY KEY, n BIGINT, body TEXT)",
                       f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})"
                       f" INSERT INTO {table} SELECT i, 0, '{'x' * 90}' FROM n"]
    return f"BEGIN; {'; '.join(statements)}; COMMIT"


class Shape(typing.NamedTuple):
    """See cluster_driver/workers.h. Without clients the workers never pause. `only_machine` has all workers, if it is given."""
    workers: int
    clients_per_worker: float = 0
    only_machine: int | None = None


SHAPES = {
    "balanced": Shape(24, clients_per_worker=1),
    "free": Shape(24),
    "single": Shape(3, clients_per_worker=1 / 3),
    "leader": Shape(24, only_machine=0),
    "alone": Shape(1, only_machine=1),
}


class Case(typing.NamedTuple):
    """The names of the fields are those of the command line. README.md explains them."""
    work: str
    shape: str = "balanced"
    rtt_ms: float = 1
    sync_ms: float = 0
    workers: int = 0  # 0 for the shape's own number
    tenants: int = 0  # 0 for the main database
    reconnect: bool = False
    rows: int = 0  # 0 for all rows
    readers: int = 0
    warm_up_s: float = 0

    def __str__(self) -> str:
        options = [name if value is True else f"{name}={value:g}" for name, value in list(self._asdict().items())[2:]
                   if value != self._field_defaults[name]]
        return "/".join([self.work, self.shape, *options])


def parse_case(text: str) -> Case:
    work, *words = text.split("/")
    if work not in WORKS:
        raise argparse.ArgumentTypeError(f"unknown work '{work}'; choose from {', '.join(WORKS)}")
    fields: dict[str, typing.Any] = {}
    for word in words:
        if word in SHAPES:
            fields["shape"] = word
        elif word == "reconnect":
            fields[word] = True
        elif found := re.fullmatch(r"(rtt_ms|sync_ms|warm_up_s)=([\d.]+)", word):
            fields[found[1]] = float(found[2])
        elif found := re.fullmatch(r"(workers|tenants|rows|readers)=(\d+)", word):
            fields[found[1]] = int(found[2])
        else:
            raise argparse.ArgumentTypeError(
                f"unknown option '{word}'; choose from {', '.join(SHAPES)}, rtt_ms=N, sync_ms=N, workers=N, tenants=N, reconnect,"
                " rows=N, readers=N, warm_up_s=N")
    case = Case(work, **fields)
    if WORKS[work].tables and (case.tenants or case.reconnect):
        raise argparse.ArgumentTypeError(f"unsupported option in '{text}': {work} runs without tenants and reconnect")
    if case.rows and (WORKS[work].largest_key or WORKS[work].application != "scripts" or case.tenants or case.rows > ROWS):
        raise argparse.ArgumentTypeError(f"unsupported option in '{text}': rows needs a work on the tables of {ROWS} rows, and at most that number")
    if case.readers > len(MACHINES) or (case.readers and case.tenants):
        raise argparse.ArgumentTypeError(f"unsupported option in '{text}': there are at most {len(MACHINES)} readers, and none with tenants")
    if SHAPES[case.shape].only_machine is None and 0 < case.workers < len(MACHINES):
        raise argparse.ArgumentTypeError(f"too few workers in '{text}': this shape needs one on each machine")
    return case


INSERT, MIX, ATOMIC = Case("insert"), Case("mix"), Case("atomic")
ATOMIC_CASES = [ATOMIC, Case("atomic_log"), Case("atomic", rows=2000)]
TPCB, TPCC, TPCC_DEFERRED = Case("tpcb"), Case("tpcc"), Case("tpcc_deferred")
SLOW_DISK = Case("insert", sync_ms=1.5)
FEW_TENANTS, MANY_TENANTS = (Case("mix", tenants=count, reconnect=True) for count in (6, 100))
SMALL_POOL, LARGE_POOL = (Case("insert", "leader", rtt_ms=0, workers=count) for count in (25, 250))
LONE_WRITER = Case("insert", "alone")
MAIN_CASES = [INSERT, SLOW_DISK, MIX, ATOMIC, FEW_TENANTS, MANY_TENANTS, SMALL_POOL, LARGE_POOL, LONE_WRITER]

WRITE_WORKS = [name for name, work in WORKS.items() if work.changes_rows and not work.read and not work.tables]
ALL_CASES = list(dict.fromkeys([
    *MAIN_CASES, Case("mix", "single"), Case("mix", reconnect=True), Case("insert", tenants=12), TPCB, TPCC, TPCC_DEFERRED,
    *(Case(work, shape) for work in WRITE_WORKS for shape in SHAPES),
    *(Case(work, rtt_ms=rtt_ms) for work in WRITE_WORKS for rtt_ms in (0, 4))]))
# To save time, a whole run measures the other cases only on builds of this project.
PEER_CASES = {MIX, ATOMIC, TPCB, TPCC, Case("mix", "single"), Case("mix", reconnect=True),
              *(case for work in WRITE_WORKS for case in (Case(work), Case(work, "leader"), Case(work, rtt_ms=4)))}
