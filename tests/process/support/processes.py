"""Helpers for the tests of real processes: worker processes, scratch directories, and Python programs like a user's."""

import atexit
import collections
import functools
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

SUPPORT = pathlib.Path(__file__).resolve().parent
C_SOURCES = SUPPORT / "c"  # programs, and libraries to preload, that tests compile
sys.path.insert(0, str(SUPPORT.parents[1] / "lib"))
import child  # noqa: E402
from calls import PYTHON, python_command  # noqa: E402, F401
from cluster import EXTENSION, REPOSITORY, free_port, scratch_directories, status_of_nodes, wait_until  # noqa: E402, F401
from nodes import Node, NodeCluster  # noqa: E402
from scratch import memory_directory  # noqa: E402
from worker import Worker  # noqa: E402

IS_LONG = bool(os.environ.get("DQLITE_LONG"))
TIMER_PAUSE_S = 0.002 if IS_LONG else 0.02  # between the writes of a test that waits for a timer of the product
NOBODY = 65534
AS_NOBODY = ["setpriv", "--reuid", str(NOBODY), "--regid", str(NOBODY), "--clear-groups"]  # command prefix


def confined(**rules):
    """Returns a prefix that runs a command under the rules of confine.py."""
    return [PYTHON, "-c", (SUPPORT / "confine.py").read_text(), json.dumps(rules)]


def remove_while_running(directory):
    """Removes the directory of a running node, which may create a file in it meanwhile."""
    wait_until(lambda: shutil.rmtree(directory, ignore_errors=True) or not directory.exists(), "the directory to be removed")


@functools.cache
def compiled_once(*arguments) -> str:
    """Runs the C compiler, and returns the path of its output, which lasts as long as this process."""
    directory = tempfile.mkdtemp(prefix="process-test-")
    atexit.register(shutil.rmtree, directory)
    subprocess.run(["cc", "-o", "output", *arguments], cwd=directory, check=True, capture_output=True)
    return f"{directory}/output"


def create_tables(uri):
    """Opens a node and creates the tables to which worker.py writes."""
    child.enter(uri, busy_s=5)
    child.sql("ATTACH ? AS second", uri.replace("app.db", "second.db"))
    child.sql("CREATE TABLE main.t(row TEXT, body TEXT)")
    child.sql("CREATE TABLE second.t(row TEXT)")


def on_disk(reason: str):
    """Decorates a test or a class whose directory must be on a disk."""
    def mark(test):
        test.reason_for_disk = reason
        return test
    return mark


class ScratchTest(unittest.TestCase):
    """A test with a directory of its own, `self.directory`. The test fails after LONGEST_S seconds."""

    LONGEST_S = 300
    IN_MEMORY = False  # True if the directory is in memory where possible; tests/process/conftest.py sets it
    extension = EXTENSION  # the library that its programs load
    inside = ()  # command prefix that runs a program where the test's file systems are mounted

    def setUp(self):
        def give_up(*_):
            raise TimeoutError(f"the test has not ended after {self.LONGEST_S} seconds{status_of_nodes()}")
        signal.signal(signal.SIGALRM, give_up)
        signal.alarm(self.LONGEST_S)
        self.addCleanup(signal.alarm, 0)

        needs_disk = any(hasattr(each, "reason_for_disk") for each in (self, getattr(self, self._testMethodName, None)))
        parent = memory_directory() if self.IN_MEMORY and not needs_disk else None
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="process-test-", dir=parent))
        self.addCleanup(shutil.rmtree, self.directory, ignore_errors=True)
        scratch_directories.append(self.directory)
        self.addCleanup(scratch_directories.remove, self.directory)

    def give_to_nobody(self):
        """Lets another user than root work in the directory and load the extension. The home of root is
        closed to others."""
        self.extension = shutil.copy(self.extension, self.directory / "dqlite.so")
        os.chown(self.directory, NOBODY, NOBODY)

    def command(self, function, *arguments):
        return python_command(function, *arguments, extension=self.extension)

    def program(self, function, *arguments, timeout=60, code=0):
        """Runs `function(*arguments)` as a program (see calls.py), and returns its output. It must exit with `code`."""
        try:
            done = subprocess.run(self.command(function, *arguments), cwd=self.directory, timeout=timeout,
                                  capture_output=True, text=True, stdin=subprocess.DEVNULL)
        except subprocess.TimeoutExpired as error:  # its message would quote the whole encoded program
            raise TimeoutError(f"the program timed out after {timeout} s: {error.stdout}, {error.stderr}") from None
        self.assertEqual(code, done.returncode, f"{done.stdout}\n{done.stderr}")
        return done.stdout

    def start(self, function, *arguments, prefix=()):
        """Starts such a program, and returns its Popen. It is killed at the end of the test. `prefix` is put
        before the command."""
        process = subprocess.Popen([*prefix, *self.command(function, *arguments)], cwd=self.directory, text=True,
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

        def end():
            process.kill()
            process.wait()
            process.stdin.close()
            process.stdout.close()
        self.addCleanup(end)
        return process

    def idle(self, prefix=(), before=None):
        """Returns a process that has run the function `before`, and has not loaded the extension yet."""
        node = Node(self.start(child.serve, prefix=prefix))
        if before:
            node.run(before)
        return node

    @functools.cached_property
    def cluster(self):
        return NodeCluster(self.directory, self.idle)

    def stock(self, path, sql):
        """Runs SQL in stock sqlite3, and returns the lines of its output."""
        done = subprocess.run(["sqlite3", self.directory / path, sql], capture_output=True, text=True, timeout=60)
        return (done.stdout + done.stderr).splitlines()

    # File systems

    def mount_all(self, commands, why_not, as_user=False):
        """Runs mount commands in a mount namespace of their own. `as_user` adds a user namespace, so that root is
        not needed. If this is impossible, the test is skipped with the reason `why_not`."""
        options = ["-U", "-m"] if as_user else ["-m"]
        script = " && ".join([*commands, "echo up", "exec cat"])
        self.holder = subprocess.Popen(["unshare", *options, *(["-r"] if as_user else []), "sh", "-c", script],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.addCleanup(self.unmount, self.holder)
        if self.holder.stdout.readline() != "up\n":
            self.skipTest(f"{why_not}: {self.holder.stderr.read().strip()}")
        self.inside = ["nsenter", "-t", str(self.holder.pid), *options, *(["--preserve-credentials"] if as_user else [])]

    def unmount(self, holder=None):
        """Unmounts all file systems. Programs that use them must have ended."""
        holder = holder or self.holder
        holder.kill()
        holder.communicate()

    def path(self, name):
        """Returns the path of a file in the namespace, as seen from outside."""
        return pathlib.Path(f"/proc/{self.holder.pid}/root{self.directory}/{name}")


class WritersTest(ScratchTest):
    """Nodes that write continuously, and are killed and restarted. `check` compares their content with what
    each writer was told."""

    PAUSE_S = 0  # of a writer, between two rows
    network = ()  # command prefix that runs a worker in another network

    def setUp(self):
        super().setUp()
        self.ports = collections.defaultdict(free_port)  # by the name of the node
        self.workers = {}  # by the name of the node: the worker that runs
        self.all_workers = []
        self.addCleanup(lambda: [worker.kill() for worker in self.all_workers if worker.is_alive()])

    def host(self, name):
        return "127.0.0.1"

    def address(self, name):
        return f"{self.host(name)}:{self.ports[name]}"

    def found(self, name):
        """Founds a cluster with the tables of worker.py. Its node then ends."""
        (self.directory / name).mkdir()
        self.program(create_tables, f"file:{name}/app.db?vfs=dqlite&listen={self.address(name)}")

    def begin(self, name, parameters=None):
        """Starts a worker. Without `parameters`, n1 opens its node and all others join n1."""
        self.begin_together([name], parameters)

    def begin_together(self, names, parameters=None):
        """Starts workers at the same time, because the ATTACH of each waits for a majority."""
        for worker in [self._start_worker(name, parameters) for name in names]:
            worker.answer()
            worker.go()

    def _start_worker(self, name, parameters):
        if parameters is None:
            parameters = "" if name == "n1" else f"&join={self.address('n1')}"
        worker = Worker(self.directory, name, self.ports[name], parameters, self.extension, self.PAUSE_S, self.host(name), self.network)
        self.workers[name] = worker
        self.all_workers.append(worker)
        return worker

    def wait_until_all_vote(self):
        """Members get their votes some time after they have joined. Before, the cluster stops with its founder."""
        wait_until(lambda: all(worker.voters() == len(self.workers) for worker in self.workers.values()), "all to vote")

    def acknowledged(self):
        return sum(len(worker.acknowledged) for worker in self.all_workers)

    def wait_for_progress(self, rows=10):
        """Waits until `rows` more rows are acknowledged, so that there is a leader with a majority."""
        before = self.acknowledged()
        wait_until(lambda: self.acknowledged() >= before + rows, f"{rows} more acknowledged rows")

    def check(self):
        """Stops the writers, compares all running nodes, and returns the number of rows."""
        reports = {}

        def all_equal():
            reports.update({name: worker.report() for name, worker in self.workers.items()})
            return len({report["digest"] for report in reports.values()}) == 1
        wait_until(all_equal, "equal content on all nodes")
        for name, report in reports.items():
            self.assertEqual([], report["problems"], name)
            self.assertTrue(report["same_in_both"], f"{name}: a transaction is in one of its two databases only")
        rows = collections.Counter(next(iter(reports.values()))["rows"])
        tried = set().union(*(worker.tried for worker in self.all_workers))
        acknowledged = set().union(*(worker.acknowledged for worker in self.all_workers))
        refused = set().union(*(worker.refused for worker in self.all_workers)) - acknowledged
        self.assertEqual([], [row for row, count in rows.items() if count > 1], "rows doubled")
        self.assertEqual(set(), acknowledged - set(rows), "acknowledged rows lost")
        self.assertEqual(set(), set(rows) - tried, "rows nobody wrote")
        self.assertEqual(set(), refused & set(rows), "rows that were said to be without effect")
        return len(rows)
