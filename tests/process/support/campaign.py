"""Helpers for tests that run processes of pipeline_node on three machines, and replay their histories in the end."""

import os
import random
import sqlite3
import subprocess
import time

from history import NOT_COMMITTED, READ_ONLY, SNAPSHOT_LOST, End, Histories, Judge, witnesses
from processes import EXTENSION, ScratchTest, free_port, on_disk, wait_until
from proxy import Proxy

NAMES = ("n1", "n2", "n3")
BUILD = EXTENSION.parent
BALANCES = {key: 1000 for key in range(50)}
SCHEMA = """
CREATE TABLE journal(position INTEGER PRIMARY KEY, id INTEGER, kind INTEGER, a INTEGER, b INTEGER, amount INTEGER, body);
CREATE INDEX journal_id ON journal(id);
CREATE TABLE account(key INTEGER PRIMARY KEY, balance INTEGER);
CREATE TABLE part(id INTEGER, part INTEGER, PRIMARY KEY(id, part));
CREATE TABLE counter(value INTEGER);
INSERT INTO counter VALUES(0);
CREATE TABLE second.journal(position INTEGER PRIMARY KEY, id INTEGER);
""" + "".join(f"INSERT INTO account VALUES({key}, {balance});" for key, balance in BALANCES.items())


class Node:
    """A process of pipeline_node, or of another PROGRAM with the same arguments and commands."""

    PROGRAM = [str(BUILD / "tests" / "pipeline_node")]

    @staticmethod
    def build():
        if "DQLITE_IS_BUILT" not in os.environ:  # tests/run.sh has built it, and may be compiling other targets now
            subprocess.run(["flock", BUILD, "cmake", "--build", BUILD, "--target", "pipeline_node"], check=True, stdout=subprocess.DEVNULL)

    def __init__(self, directory, name, generation, parameters, load, extension):
        (directory / name).mkdir(exist_ok=True)
        self.name = name
        self.extension = extension
        self.history = directory / "histories" / f"{name}-{generation}"
        self._errors = open(directory / f"errors-{name}-{generation}", "w+")
        self._process = subprocess.Popen(
            [*self.PROGRAM, extension.with_suffix(""),
             f"file:{directory}/{name}/app.db?vfs=dqlite&{parameters}", self.history, *map(str, (generation, *load))],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, text=True)
        self.pid = self._process.pid
        self._answer("up")

    def tell(self, line):
        self._process.stdin.write(line + "\n")
        self._process.stdin.flush()
        return self._answer(line.partition(" ")[0])

    def ask(self, sql):
        return self.tell("ask " + " ".join(sql.split())).split("\x1f")

    def signal(self, number):
        self._process.send_signal(number)

    def end(self, with_force=True):
        if with_force:
            self._process.kill()
        self._process.stdin.close()
        self._process.wait()
        self._process.stdout.close()
        self._errors.close()
        return self._process.returncode

    def is_alive(self):
        return self._process.returncode is None

    def has_committed_since(self, time_ns):
        """Returns true if one of the last transactions of a thread began after that time, and committed a row."""
        for path in self.history.parent.glob(f"{self.history.name}-w[0-9]*"):
            with open(path) as file:
                file.seek(max(0, path.stat().st_size - 4096))
                lines = file.read().split("\n")[1:-1]
            ends = (End(*map(int, line.split()[1:])) for line in lines if line.startswith("end "))
            if any(witnesses(end) and end.kind != READ_ONLY and end.begin > time_ns for end in ends):
                return True
        return False

    def _answer(self, word):
        said, _, rest = self._process.stdout.readline().rstrip("\n").partition(" ")
        if said == word:
            return rest
        self._process.wait()
        self._errors.seek(0)
        raise AssertionError(f"{self.name} ended with {self._process.returncode}: {self._errors.read()}")


@on_disk("a fault must be able to come during a sync")
class CampaignTest(ScratchTest):
    """One process on each machine. `nodes` has it by the name of the machine."""

    NODE = Node
    SCHEMA = SCHEMA
    LONGEST_S = 3600  # with 200 rounds
    LOAD = (32, 16)  # writers in a process, and how many of them attach the second database
    SHORT_TIMEOUT_MS = 300
    parameters = ""  # of the node {name}

    def setUp(self):
        super().setUp()
        self.NODE.build()
        self.seed = int(os.environ.get("DQLITE_SEED", time.time_ns() % 2**32))
        self.dice = random.Random(self.seed)
        (self.directory / "histories").mkdir()
        self.ports = {name: free_port() for name in NAMES}
        self.generation = 0
        self.nodes = {}
        self.all_processes = []
        self.timeouts_ns = {}  # by process
        self.addCleanup(lambda: [process.end() for process in self.all_processes if process.is_alive()])

    def address(self, name):
        return f"127.0.0.1:{self.ports[name]}"

    def begin(self, name, extension=EXTENSION):
        self.generation += 1
        join = "" if name == "n1" else f"&join={self.address('n1')}"
        advertise = "" if self.address(name) == f"127.0.0.1:{self.ports[name]}" else f"&advertise={self.address(name)}"
        # With a short time-out of COMMIT some outcomes remain unknown. n1 keeps a long one for the final questions.
        timeout = 5000 if name == "n1" or self.generation <= len(NAMES) else self.dice.choice((self.SHORT_TIMEOUT_MS, 5000))
        self.timeouts_ns[f"{name}-{self.generation}"] = timeout * 10**6
        parameters = f"listen=127.0.0.1:{self.ports[name]}{advertise}&timeout={timeout}ms{join}{self.parameters.format(name=name)}"
        self.nodes[name] = self.NODE(self.directory, name, self.generation, parameters, self.LOAD, extension)
        self.all_processes.append(self.nodes[name])
        return self.nodes[name]

    def processes(self, names=NAMES):
        """Returns the running processes of these machines."""
        return [process for process in self.all_processes if process.name in names and process.is_alive()]

    def create_tables(self, node):
        self.assertEqual([""], node.ask(self.SCHEMA))

    def form(self, extension=EXTENSION):
        """Starts one process on each machine, and lets it write."""
        self.create_tables(self.begin("n1", extension))
        for name in NAMES[1:]:
            self.begin(name, extension)
        for name in NAMES:
            wait_until(lambda: self.nodes[name].ask("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == ["3"], "all to vote")
            self.nodes[name].tell("go")

    def leads(self, name):
        """Returns true if the node considers itself the leader."""
        return self.nodes[name].ask("SELECT count(*) FROM dqlite_cluster WHERE is_self AND is_leader") == ["1"]

    def leader(self):
        return wait_until(lambda: next(filter(self.leads, NAMES), None), "a leader")

    def wait_for_progress(self, names=NAMES):
        """Waits until these nodes see fifty more transactions."""
        def newest(name):
            return int(self.nodes[name].ask("SELECT max(position) FROM journal")[0] or 0)
        before = max(map(newest, names))
        wait_until(lambda: min(map(newest, names)) >= before + 50, f"more transactions on {names}, behind {before}", 60)

    def wait_for_commits(self, processes):
        """Waits until each of these processes has committed a new transaction."""
        now = time.monotonic_ns()
        for process in processes:
            wait_until(lambda: process.has_committed_since(now), f"a commit of {process.history.name}")

    def signal(self, names, number):
        for name in names:
            self.nodes[name].signal(number)

    def histories(self):
        return Histories(self.directory / "histories")

    def check(self):
        for process in self.processes():
            process.tell("rest")
        for name in NAMES:
            self.assertEqual(["ok", "ok"], self.nodes[name].ask("PRAGMA main.integrity_check; PRAGMA second.integrity_check"))
        self.leader()
        self.assertEqual(["ok|6"], self.nodes["n1"].ask("SELECT result, count(*) FROM dqlite_verify GROUP BY result"))
        paths = [self.directory / f"{schema}-{self.generation}.db" for schema in ("main", "second")]
        for path in paths:
            index = self.nodes["n1"].ask(f"SELECT dqlite_backup('{path}', '{path.name.partition('-')[0]}')")
            self.assertTrue(index[0].isdigit(), index)
        database = sqlite3.connect(paths[0])
        self.addCleanup(database.close)
        database.execute("ATTACH ? AS second", (str(paths[1]),))
        judge = Judge(self.histories(), database, BALANCES, self.timeouts_ns)
        self.assertEqual([], judge.problems[:10], f"{len(judge.problems)} problems in {self.directory}")
        return judge


class GuestCampaignTest(CampaignTest):
    """A host and its guests on each machine, and a delay between the machines."""

    LOAD = (4, 1)
    SHORT_TIMEOUT_MS = 2000  # an open fails if a takeover takes longer
    ROUND_TRIP_MS = 2

    def setUp(self):
        super().setUp()
        self.proxies = {name: Proxy(self.ports[name], self.ROUND_TRIP_MS) for name in NAMES}
        for proxy in self.proxies.values():
            self.addCleanup(proxy.end)

    def address(self, name):
        return f"127.0.0.1:{self.proxies[name].port}" if self.proxies else super().address(name)

    def host(self, name):
        def find():
            processes = self.processes([name])
            said = processes[0].ask("SELECT value FROM dqlite_status WHERE name = 'host_process'")
            return next((process for process in processes if said == [str(process.pid)]), None)
        return wait_until(find, f"a host on {name}")

    def histories(self):
        histories = super().histories()
        # A guest may lose its snapshot with its host. A writer's transaction must have no effect then.
        histories.unread = [(process, numbers) for process, numbers in histories.unread if numbers[2] != SNAPSHOT_LOST]
        histories.ends.update({end.id: end._replace(code=NOT_COMMITTED) for end in histories.ends.values() if end.code == SNAPSHOT_LOST})
        # A host logs for its guests that a committed transaction is not applied.
        for process in self.all_processes:
            histories.warned_at[process.history.name] = max(
                histories.warned_at.get(other.history.name, 0) for other in self.all_processes if other.name == process.name)
        return histories
