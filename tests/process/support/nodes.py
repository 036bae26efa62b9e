"""The node driver: Python processes that open a replicated database and run a test's commands.

    class ExampleTest(ScratchTest):
        def test_follower_writes(self):
            self.cluster.node("n1").sql("CREATE TABLE t(x)")
            self.cluster.node("n2").sql("INSERT INTO t VALUES(?)", 7)
            self.assertEqual([7], self.cluster.node("n1").sql("SELECT x FROM t"))

A command is an SQL statement with its values, or a function with its arguments. A function runs in the process, where
`child.db` is the connection (see calls.py), and must return a literal:

    node.run(os.umask, 0o077)
    node.run(lambda: child.db.in_transaction)
    code, message = node.fails(child.enter, "file:missing/app.db?vfs=dqlite")
"""

import ast
import collections
import os
import re
import signal
import time

import calls
import child
from application_database import create_application
from cluster import free_port, wait_until
from retries import REFUSED_READ, check_retry

NODES = ("n1", "n2", "n3")
TIMEOUT_S = 100
MOVED_ASIDE = re.compile(r"\S+ error dqlite: .*\.aside-\d.*\n")


class ProcessExited(AssertionError):
    """The process exited instead of answering."""


class Node:
    """A host or a guest of a node. `process` runs `child.serve`, with text pipes."""

    def __init__(self, process):
        self.process, self.pid = process, process.pid
        self.moved_aside = []  # what the process has printed about such files
        self.refused_reads = []  # the line that it has printed at the first one

    # Commands

    def send(self, command, *arguments):
        """Starts a command. `outcome` or `answer` waits for it."""
        if isinstance(command, str):
            command, arguments = child.sql, (command, *arguments)
        self.process.stdin.write(calls.encode(command, arguments) + "\n")
        self.process.stdin.flush()

    def outcome(self):
        """Returns 0 and the result, or the extended error code and the message followed by dqlite_last_error()."""
        code, result = self._receive()
        if code == 0:
            return code, result

        error, cause = result
        return code, f"{error}: {cause}"

    def _receive(self):
        while MOVED_ASIDE.match(line := self.process.stdout.readline()) or REFUSED_READ.match(line):
            (self.moved_aside if MOVED_ASIDE.match(line) else self.refused_reads).append(line)
        if not line:
            raise ProcessExited(f"process {self.pid} exited with status {self.process.wait()}")

        try:
            code, result = ast.literal_eval(line)
        except (SyntaxError, TypeError, ValueError):
            self.process.stdin.close()
            output = line + self.process.stdout.read()
            raise AssertionError(f"unexpected output of process {self.pid} (exit status {self.process.wait()}): {output}") from None
        return code, result

    def answer(self):
        code, result = self.outcome()
        assert code == 0, (code, result)
        return result

    def run(self, command, *arguments):
        """Returns the result of a command that must succeed."""
        self.send(command, *arguments)
        return self.answer()

    def attempt(self, command, *arguments):
        """Returns the outcome of a command that may fail."""
        self.send(command, *arguments)
        return self.outcome()

    def fails(self, command, *arguments):
        """Returns the outcome of a command that must fail."""
        code, result = self.attempt(command, *arguments)
        assert code != 0, f"{command} returned {result}"
        return code, result

    def insist(self, command, *arguments, also=""):
        """Like `run`, but retries after the errors of a failover, and after those that match the regular expression `also`."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            self.send(command, *arguments)
            code, result = self._receive()
            if code == 0:
                return result

            check_retry(*result, also)
            assert time.monotonic() < deadline, (command, code, result)
            time.sleep(0.02)

    # SQL

    def enter(self, uri, busy_s=60):
        """Opens the connection that later statements use. Returns this process."""
        self.run(child.enter, uri, busy_s)
        return self

    def sql(self, text, *values):
        """Returns the first value of each row."""
        return self.run(child.sql, text, *values)

    def query(self, text, *values):
        """Returns the rows as tuples."""
        return self.run(child.query, text, *values)

    def status(self, name):
        return self.run(child.status, name)

    def insert(self, expression):
        self.sql(f"INSERT INTO t VALUES({expression})")

    def rows(self):
        return self.sql("SELECT x FROM t")

    # The process

    def is_alive(self):
        """True until the test has waited for the exit, so that a crash fails the next command and causes no restart."""
        return self.process.returncode is None

    def exit(self):
        """Lets the process exit, which must succeed. Returns what it printed meanwhile."""
        self.process.stdin.close()
        output = self.process.stdout.read()
        assert self.process.wait(TIMEOUT_S) == 0, (self.process.returncode, output)
        return output

    def end(self):
        """Like `exit`, but the process must print nothing."""
        output = self.exit()
        assert output == "", output

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self):
        self.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.pid, os.WSTOPPED)

    def resume(self):
        self.process.send_signal(signal.SIGCONT)


class NodeCluster:
    """Nodes by name. Each has the database NAME/app.db, and a loopback address that it keeps across restarts."""

    def __init__(self, directory, new_process):
        self.directory = directory
        self.addresses = collections.defaultdict(lambda: f"127.0.0.1:{free_port()}")
        self.nodes = {}  # by name: the process that was started last
        self._new_process = new_process
        self._shared_parameters = ""  # set by `form`

    def uri(self, name, parameters="", timeout="60s"):
        parts = f"file:{name}/app.db?vfs=dqlite&timeout={timeout}&listen={self.addresses[name]}", self._shared_parameters, parameters
        return "&".join(filter(None, parts))

    def node(self, name, parameters="", prefix=()):
        """Returns the process of a node, and starts it unless it is running. Without `form`, n1 founds the cluster
        with its first write, and the other nodes join n1. `prefix` is put before the command."""
        if name not in self.running():
            self.start(name, parameters=parameters, prefix=prefix)
        return self.nodes[name]

    def start(self, *names, parameters="", prefix=()):
        """Starts nodes at the same time, because each may wait for the others."""
        for name in names:
            uri = self.uri(name, parameters)
            if name != "n1" and "&join=" not in uri:
                uri += f"&join={self.addresses['n1']}"
            (self.directory / name).mkdir(exist_ok=True)
            self.nodes[name] = self._new_process(prefix)
            self.nodes[name].send(child.enter, uri)

        for name in names:
            self.nodes[name].answer()

    def form(self, *parameters):
        """Starts three voters with one list of addresses, and creates the table t."""
        join = ",".join(self.addresses[name] for name in NODES)
        self._shared_parameters = "&".join([f"join={join}", *parameters])
        self.start(*NODES)
        self.wait_for_voters(len(NODES))
        for node in self.nodes.values():
            node.insist("CREATE TABLE IF NOT EXISTS t(x)")

    def form_application(self, *parameters):
        """Like `form`, and adds the tables of application_database.py."""
        self.form(*parameters)
        self.nodes["n1"].insist(create_application)

    def guest(self, name, prefix=()):
        """Returns another process of a running node."""
        return self._new_process(prefix).enter(self.uri(name))

    def running(self):
        return {name: node for name, node in self.nodes.items() if node.is_alive()}

    def leader(self):
        """Waits until a node reports that it is the leader, and returns its name."""
        return wait_until(lambda: [name for name, node in self.running().items() if node.status("state") == "leader"], "a leader", TIMEOUT_S)[0]

    def roles(self):
        """Returns the name of the leader, and a list of the other names."""
        leader = self.leader()
        return leader, [name for name in self.nodes if name != leader]

    def wait_for_voters(self, count):
        voters = "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'"
        wait_until(lambda: all(node.sql(voters) == [count] for node in self.running().values()), f"{count} voters", TIMEOUT_S)
