"""The rows of everyday.sh that time a fixed task instead of counting requests. Each measurement has a new cluster."""

import abc
import contextlib
import json
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from typing import NamedTuple

from cluster_cases import MACHINES
from cluster_machines import Network
from process import Process, start_cluster, start_measure, wait_until
from sick_member import WORKER

LEADER, FOLLOWER = 0, 1
PLACES = {LEADER: "the leader", FOLLOWER: "a follower"}

# If shorter, a follower is not yet a candidate for leadership when its burst begins.
CANDIDATE_WAIT_S = 4.5
WARM_UP_S = 0.5
SELECT = "SELECT count(*) FROM t"


class Sizes(NamedTuple):
    migrations: int = 300
    inserts: int = 500
    site_writes: float = 4  # each second, on two machines together
    pause_s: float = 30
    queries: int = 100
    scripts: int = 9


class Site(NamedTuple):
    """What happened to the requests beside a burst."""
    writes_ms: list[float]
    errors: list[str]


class Timing(NamedTuple):
    times_ms: dict[str, float]  # by what was timed
    leader_changed: bool = False
    site: Site | None = None


def time_ms(guest: Process, sql: str) -> float:
    return float(guest.ask(f"time {sql}")) / 1000


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


class Task(abc.ABC):
    """One measurement of one build. The tasks of all builds are created before the first of them runs, so that their waits overlap."""

    def __init__(self, parent: pathlib.Path, network: Network, build: pathlib.Path, sizes: Sizes, running: contextlib.ExitStack) -> None:
        self._build, self._library, self._sizes, self._running = build, build / "dqlite.so", sizes, running
        root = pathlib.Path(tempfile.mkdtemp(dir=parent))
        running.callback(shutil.rmtree, root)

        names = [f"n{machine}" for machine in MACHINES]
        self._files = [root / name / "app.db" for name in names]
        self._hosts = [self._own(host) for host in start_cluster(root, names, library=self._library, forward=network.forward)]
        self._started_at = time.monotonic()
        self._prepare()

    @abc.abstractmethod
    def run(self) -> Timing:
        ...

    def _prepare(self) -> None:
        """Called when the cluster has started."""

    def _own(self, process: Process) -> Process:
        self._running.callback(process.kill)
        return process

    def _uri(self, machine: int) -> str:
        return f"{self._files[machine].as_uri()}?vfs=dqlite"

    def _start_guest(self, machine: int) -> Process:
        return self._own(start_measure(self._uri(machine), library=self._library))


class Burst(Task):
    """One machine commits without a pause. Meanwhile all machines read, and the other two machines write."""
    MACHINE = FOLLOWER

    @abc.abstractmethod
    def _transactions(self) -> list[str]:
        """Returns the burst. Each transaction inserts one row into the table `burst`."""

    def _prepare(self) -> None:
        self._hosts[LEADER].ask("sql CREATE TABLE burst(id INTEGER PRIMARY KEY, body TEXT)")

    def run(self) -> Timing:
        sleep_until(self._started_at + CANDIDATE_WAIT_S - WARM_UP_S)
        guest = self._start_guest(self.MACHINE)
        workers = [self._start_worker(machine) for machine in MACHINES]
        time.sleep(WARM_UP_S)
        warm_up = self._ask_site(workers, "results")

        transactions = self._transactions()
        burst_ms = time_ms(guest, "; ".join(transactions))
        site = self._ask_site(workers, "stop")
        leader_changed = self._hosts[LEADER].ask("sql SELECT value FROM dqlite_status WHERE name = 'state'") != "leader"

        # A failed write may have been committed.
        acknowledged = len(warm_up.writes_ms) + len(site.writes_ms)
        self._check_rows("t", acknowledged, acknowledged + len(warm_up.errors) + len(site.errors))
        self._check_rows("burst", len(transactions), len(transactions))
        return Timing({f"{len(transactions)} transactions": burst_ms}, leader_changed, site)

    def _start_worker(self, machine: int) -> Process:
        role = ("reader",) if machine == self.MACHINE else ("inserter", self._sizes.site_writes / (len(MACHINES) - 1))
        return self._own(Process(sys.executable, WORKER, self._library, self._uri(machine), *role))

    @staticmethod
    def _ask_site(workers: list[Process], line: str) -> Site:
        for worker in workers:
            worker.tell(line)
        answers = [Site(*json.loads(worker.read())) for worker in workers]
        return Site([each for answer in answers for each in answer.writes_ms], [each for answer in answers for each in answer.errors])

    def _check_rows(self, table: str, fewest: int, most: int) -> None:
        wait_until(lambda: all(fewest <= int(host.ask(f"sql SELECT count(*) FROM {table}")) <= most for host in self._hosts),
                   f"{fewest} to {most} rows in the table {table} on every machine of {self._build}")


class Migrations(Burst):
    def _transactions(self) -> list[str]:
        return [f"BEGIN IMMEDIATE; CREATE TABLE model{number}(id INTEGER PRIMARY KEY, name TEXT); INSERT INTO burst(body) VALUES('model{number}'); COMMIT"
                for number in range(self._sizes.migrations)]


class LeaderMigrations(Migrations):
    MACHINE = LEADER


class Inserts(Burst):
    def _transactions(self) -> list[str]:
        return ["INSERT INTO burst(body) VALUES(randomblob(100))"] * self._sizes.inserts


class FirstRead(Task):
    """A request of five SELECTs, after a pause in which no machine has read."""
    REQUEST = "; ".join([SELECT] * 5)

    def _prepare(self) -> None:
        self._guests = {place: self._start_guest(machine) for machine, place in PLACES.items()}
        warm_at = time.monotonic() + WARM_UP_S
        while time.monotonic() < warm_at:
            time.sleep(0.01)
            self._request()
        self._read_at = time.monotonic()

    def run(self) -> Timing:
        sleep_until(self._read_at + self._sizes.pause_s)
        return Timing(self._request())

    def _request(self) -> dict[str, float]:
        # The requests begin together, because otherwise the first would renew the read lease for the second.
        for guest in self._guests.values():
            guest.tell(f"time {self.REQUEST}")
        return {f"a request on {place}": float(guest.read()) / 1000 for place, guest in self._guests.items()}


class RemoteQuery(Task):
    """A process without a node calls dqlite_query()."""

    def run(self) -> Timing:
        client = self._own(start_measure(":memory:", library=self._library))
        times_ms = {}
        for machine, place in PLACES.items():
            address = self._hosts[machine].ask("sql SELECT address FROM dqlite_cluster WHERE is_self")
            query = f"SELECT row FROM dqlite_query('{address}/app.db', '{SELECT}')"
            times_ms[f"a call to {place}"] = statistics.median(time_ms(client, query) for _ in range(self._sizes.queries))
        return Timing(times_ms)


class NodeScript(Task):
    """dqlite-run starts a Node.js script that reads one row, as a guest of a follower."""
    # The query would fail on a database that is not replicated.
    SCRIPT = "new (require('node:sqlite').DatabaseSync)(process.argv[1]).prepare('SELECT count(*) FROM dqlite_cluster').get()"

    def run(self) -> Timing:
        self._start_ms()  # fills the caches
        return Timing({"a script": statistics.median(self._start_ms() for _ in range(self._sizes.scripts))})

    def _start_ms(self) -> float:
        file = str(self._files[FOLLOWER])
        begin = time.monotonic()
        subprocess.run([str(self._build / "dqlite-run"), "--database", file, "--", "node", "--eval", self.SCRIPT, file], check=True)
        return 1000 * (time.monotonic() - begin)
