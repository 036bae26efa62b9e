"""The systems that are measured: how each is started, and what drives it.

One process drives each system. It takes a load as a line (load.h) and answers with numbers: `measure` for
SQLite with and without the extension, and `peers` for Canonical's dqlite and etcd. All nodes run on this
machine, each as a process.
"""

import contextlib
import pathlib
import signal
import typing
import urllib.request
from collections.abc import Callable

from process import EXTENSION, REPOSITORY, TABLE, Process, free_port, start_cluster, start_measure, wait_until

PEERS = REPOSITORY / "build" / "peers"
NODELAY = REPOSITORY / "build" / "nodelay.so"
PAUSE_SECONDS = 61  # longer than a node keeps its read lease after the last read

# The statements of the loads. `t` has ROWS rows before anything is measured.
ROWS = 100_000
INSERT = "INSERT INTO t(body) VALUES(?1)"
UPDATE = "UPDATE t SET body = ?1 WHERE id = ?2"
SELECT = "SELECT body FROM t WHERE id = ?2"
READ_THEN_WRITE = f"BEGIN; {SELECT}; {UPDATE}; COMMIT"
READ_WORK_WRITE = f"BEGIN; {SELECT}; %d WORK; {UPDATE}; COMMIT"
THOUSAND_INSERTS = f"BEGIN; 1000 {INSERT}; COMMIT"
ONE_INSERT_OF_A_THOUSAND = ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1000)"
                            " INSERT INTO t(body) SELECT randomblob(length(?1)) FROM n")
FILL = (f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {ROWS})"
        " INSERT INTO t(body) SELECT randomblob(100) FROM n")


class Figures(typing.NamedTuple):
    """The results of one group of threads: see load.h. Times are in microseconds."""
    rate: float
    done: float
    refused: float
    at_once: float
    p50: float
    p99: float
    slowest: float

    @property
    def share_at_once(self):
        return self.at_once / max(1, self.done)

    @property
    def refused_for_each(self):
        return self.refused / max(1, self.done)


class Subject:
    """A system. `driver` is the process that gets the loads, and `nodes` are all processes that hold data."""
    name = durability = None

    def __init__(self, driver, nodes):
        self.driver = driver
        self.nodes = nodes

    def load(self, seconds, *groups):
        """Runs groups of (threads, statements, bytes) at the same time, and returns the Figures of each."""
        self.begin_load(seconds, *groups)
        return self.figures(seconds)

    def begin_load(self, seconds, *groups):
        line = " | ".join(f"{threads} {size} {statements}" for threads, statements, size in groups)
        self.driver.tell(f"load {seconds * 1000:.0f} | {line}")

    def figures(self, seconds):
        numbers = [float(word) for word in self.driver.read().split()]
        return [Figures(numbers[i] / seconds, *numbers[i:i + 6]) for i in range(0, len(numbers), 6)]

    def processes(self):
        return {self.driver, *self.nodes}

    def syncs(self):
        """Returns how often the leader has synced its log, or None if it does not say."""
        return None

    def end(self):
        for process in self.processes():
            process.kill()


class Stock(Subject):
    name = "SQLite"
    durability = "WAL, synchronous=FULL: each commit synced on one disk; there is no other copy"

    def __init__(self, root):
        self.uri = f"file:{root}/stock.db"
        driver = start_measure(self.uri, stock=True)
        for text in ("PRAGMA journal_mode = WAL", TABLE, FILL):
            driver.ask("sql " + text)
        assert driver.ask("sql PRAGMA synchronous") == "2"
        super().__init__(driver, [driver])


class Extension(Subject):
    """Three nodes of this project. The leader is also the driver, since the application runs in the node."""
    name = "extension"
    durability = "each commit synced by a majority of three nodes"

    def __init__(self, root, fill=FILL, far=None, parameters="", library=EXTENSION, forward=None):
        root.mkdir(exist_ok=True)
        self.uri = f"file:{root}/n1/app.db?vfs=dqlite"
        nodes = start_cluster(root, ["n1", "n2", "n3"], far, parameters, library=library, forward=forward, keeps_leader=True)
        if fill:
            nodes[0].ask("sql " + fill)
        super().__init__(nodes[0], nodes)

    def status(self, name):
        return int(self.driver.ask(f"sql SELECT value FROM dqlite_status WHERE name = '{name}'"))

    def syncs(self):
        return self.status("syncs")

    def log_bytes(self):
        """Returns all bytes that were ever written to the log."""
        return self.status("log_bytes") + self.status("log_bytes_dropped")

    def on_follower(self):
        """Returns the same cluster with a follower as its driver."""
        return Subject(self.nodes[1], self.nodes)


class Clients(Subject):
    """Nodes of this project, used from outside through the Go driver of Canonical's dqlite."""
    name = "clients"

    def __init__(self, root):
        nodes = start_cluster(root, ["n1", "n2", "n3"])
        driver = Process(PEERS, "client", nodes[0].ask("sql SELECT dqlite_leader()"))
        for text in (TABLE, FILL):
            driver.ask("sql " + text)
        super().__init__(driver, nodes)


class WithoutOne(Subject):
    """A cluster with one follower that is stopped during each load."""

    def load(self, seconds, *groups):
        self.nodes[-1].signal(signal.SIGSTOP)
        try:
            return super().load(seconds, *groups)
        finally:
            self.nodes[-1].signal(signal.SIGCONT)


def start_dqlite(address, directory, *leader):
    """Starts a node of Canonical's dqlite, with its best settings. `leader` is the address of a node to join."""
    directory.mkdir(parents=True, exist_ok=True)
    return Process(PEERS, "dqlite-node", address, directory, *leader, environment={"LD_PRELOAD": str(NODELAY)})


class Dqlite(Subject):
    name = "dqlite"
    durability = "each commit synced by a majority of three nodes; TCP_NODELAY; its clients write in turns (see peers/dqlite.go)"

    def __init__(self, root, fill=FILL):
        self.directories = [root / f"dqlite{number}" for number in range(3)]
        addresses = [f"127.0.0.1:{free_port()}" for _ in self.directories]
        nodes = []
        for address, directory in zip(addresses, self.directories):
            nodes.append(start_dqlite(address, directory, *addresses[:bool(nodes)]))
        driver = Process(PEERS, "dqlite", addresses[0])
        for text in (TABLE, fill):
            driver.ask("sql " + text)
        super().__init__(driver, nodes)

    def log_bytes(self):
        """Returns the bytes in the log segments of one node. A segment ends in zeros while it is written."""
        def segments():
            return {path for path in self.directories[0].iterdir() if path.name.startswith("open-") or path.name[0].isdigit()}

        while True:
            names = segments()
            with contextlib.suppress(FileNotFoundError):  # a segment was renamed meanwhile
                size = sum(len(path.read_bytes().rstrip(b"\0")) for path in names)
                if segments() == names:
                    return size


def start_etcd(root: pathlib.Path, program: pathlib.Path | str = "etcd",
               forward: Callable[[int], int] = lambda port: port) -> tuple[list[Process], list[str]]:
    """Starts three members, and returns them and their URLs for clients. `forward` is that of start_cluster."""
    clients = [f"http://127.0.0.1:{free_port()}" for _ in range(3)]
    ports = [free_port() for _ in clients]
    peers = [f"http://127.0.0.1:{forward(port)}" for port in ports]
    cluster = ",".join(f"e{number}={peer}" for number, peer in enumerate(peers))
    nodes = [Process(program, "--name", f"e{number}", "--data-dir", root / f"e{number}", "--listen-client-urls", client,
                     "--advertise-client-urls", client, "--listen-peer-urls", f"http://127.0.0.1:{port}", "--initial-advertise-peer-urls", peer,
                     "--initial-cluster", cluster, "--quota-backend-bytes", 8 << 30, log=open(root / f"e{number}.log", "w"))
             for number, (client, port, peer) in enumerate(zip(clients, ports, peers))]
    return nodes, clients


class Etcd(Subject):
    name = "etcd"
    durability = "each put synced by a majority of three nodes"

    def __init__(self, root):
        nodes, clients = start_etcd(root)
        self._leader = wait_until(lambda: next((url for url in clients if metric(url, "etcd_server_is_leader") == 1), None),
                                  "a leader of etcd")
        super().__init__(Process(PEERS, "etcd", self._leader), nodes)

    def syncs(self):
        return metric(self._leader, "etcd_disk_wal_fsync_duration_seconds_count")


def metric(url, name):
    """Returns a metric of an etcd member; None if it does not answer yet."""
    try:
        text = urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url + "/metrics", timeout=5).read().decode()
    except OSError:
        return None
    return next((float(line.split()[1]) for line in text.splitlines() if line.startswith(name + " ")), None)
