"""Many writers on a cluster whose leader is killed, paused and deposed. In the end their histories are replayed."""

import collections
import os
import random
import signal
import sqlite3
import subprocess
import time

from encrypted import changing_keys
from history import Histories, Judge
from processes import EXTENSION, ScratchTest, free_port, wait_until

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
    """A process of pipeline_node."""

    def __init__(self, directory, name, generation, parameters):
        (directory / name).mkdir(exist_ok=True)
        self.name = name
        self._errors = open(directory / f"errors-{name}-{generation}", "w+")
        self._process = subprocess.Popen(
            [BUILD / "tests" / "pipeline_node", EXTENSION.with_suffix(""),
             f"file:{directory}/{name}/app.db?vfs=dqlite&{parameters}", directory / "histories" / f"{name}-{generation}", str(generation)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._errors, text=True)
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

    def _answer(self, word):
        said, _, rest = self._process.stdout.readline().rstrip("\n").partition(" ")
        if said == word:
            return rest
        self._process.wait()
        self._errors.seek(0)
        raise AssertionError(f"{self.name} ended with {self._process.returncode}: {self._errors.read()}")


class PipelineTest(ScratchTest):
    LONGEST_S = 3600  # with 200 rounds
    parameters = ""  # of the node {name}

    def setUp(self):
        super().setUp()
        subprocess.run(["cmake", "--build", BUILD, "--target", "pipeline_node"], check=True, stdout=subprocess.DEVNULL)
        self.seed = int(os.environ.get("DQLITE_SEED", time.time_ns() % 2**32))
        self.dice = random.Random(self.seed)
        (self.directory / "histories").mkdir()
        self.ports = {name: free_port() for name in NAMES}
        self.generation = 0
        self.nodes = {}
        self.timeouts_ns = {}  # by process
        self.addCleanup(lambda: [node.end() for node in self.nodes.values() if node.is_alive()])

    def begin(self, name):
        self.generation += 1
        join = "" if name == "n1" else f"&join=127.0.0.1:{self.ports['n1']}"
        # With a short time-out of COMMIT some outcomes remain unknown. n1 keeps a long one for the final questions.
        timeout = 5000 if name == "n1" or self.generation <= len(NAMES) else self.dice.choice((300, 5000))
        self.timeouts_ns[f"{name}-{self.generation}"] = timeout * 10**6
        self.nodes[name] = Node(self.directory, name, self.generation,
                                f"listen=127.0.0.1:{self.ports[name]}&timeout={timeout}{join}{self.parameters.format(name=name)}")
        return self.nodes[name]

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

    def signal(self, names, number):
        for name in names:
            self.nodes[name].signal(number)

    def kill(self, leader, others):
        self.nodes[leader].end()
        if self.dice.random() < 0.5:
            self.wait_for_progress(others)
        self.begin(leader).tell("go")

    def pause(self, leader, others):
        self.signal([leader], signal.SIGSTOP)
        self.wait_for_progress(others)  # another node leads then, and the paused one does not know it
        self.signal([leader], signal.SIGCONT)

    def depose(self, leader, _):
        self.nodes[leader].ask("SELECT dqlite_transfer()")

    def offer(self, leader, others):
        """Makes the leader hand over to a node that does not answer. It refuses writes meanwhile, and stays leader
        in the same term."""
        self.signal(others[:1], signal.SIGSTOP)
        self.nodes[leader].ask(f"SELECT dqlite_transfer('127.0.0.1:{self.ports[others[0]]}')")
        self.signal(others[:1], signal.SIGCONT)

    def silence(self, leader, others):
        """Takes the leader's majority away. It steps down, and may be elected again with all its
        uncommitted entries."""
        self.signal(others, signal.SIGSTOP)
        wait_until(lambda: not self.leads(leader), f"{leader} to see that it is alone")
        self.signal(others, signal.SIGCONT)

    def forget(self, leader, others):
        """Makes the leader's uncommitted entries vanish: the others never get them, and it comes back to another
        leader and other transactions."""
        self.signal(others, signal.SIGSTOP)
        time.sleep(self.dice.uniform(0.0, 0.2))  # some writers form a queue
        self.signal([leader], signal.SIGSTOP)
        for name in others:
            self.nodes[name].end()
        for name in others:
            self.begin(name).tell("go")
        self.wait_for_progress(others)
        self.signal([leader], signal.SIGCONT)

    def check(self):
        for name in NAMES:
            self.nodes[name].tell("rest")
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
        judge = Judge(Histories(self.directory / "histories"), database, BALANCES, self.timeouts_ns)
        self.assertEqual([], judge.problems[:10], f"{len(judge.problems)} problems in {self.directory}")
        return judge

    def test_every_reported_outcome_is_true_whatever_happens_to_the_leader(self):
        self.campaign()

    def test_the_same_with_tls_while_the_keys_are_replaced(self):
        self.parameters = f"&tls={self.directory}/{{name}}.key"
        with changing_keys([self.directory / f"{name}.key" for name in NAMES], self.seed):
            self.campaign()

    def campaign(self):
        print(f"(DQLITE_SEED={self.seed}", end="", flush=True)
        self.assertEqual([""], self.begin("n1").ask(SCHEMA))
        for name in NAMES[1:]:
            self.begin(name)
        for name in NAMES:
            wait_until(lambda: self.nodes[name].ask("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == ["3"], "all to vote")
            self.nodes[name].tell("go")
        troubles = []
        for _ in range(max(1, int(os.environ.get("DQLITE_CRASH_ROUNDS", "20")) // 10)):
            troubles += self.dice.sample(
                (self.kill, self.pause, self.depose, self.offer, self.silence, self.forget), 6)
        for trouble in troubles:
            self.wait_for_progress()
            time.sleep(self.dice.uniform(0.0, 0.5))  # the fault comes at a random moment
            if self.dice.random() < 0.3:
                self.nodes[self.dice.choice(NAMES)].ask("SELECT dqlite_checkpoint()")
            leader = self.leader()
            trouble(leader, [name for name in NAMES if name != leader])
        self.wait_for_progress()
        judge = self.check()
        codes = collections.Counter(end.code for end in judge.histories.ends.values())
        print(f", {len(judge.journal)} transactions, ends {dict(codes)}) ", end="", flush=True)
        for name in reversed(NAMES):
            self.assertEqual(0, self.nodes[name].end(with_force=False), name)
