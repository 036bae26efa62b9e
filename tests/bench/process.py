"""The processes of a benchmark, and the directory in which they work."""

import contextlib
import functools
import os
import pathlib
import select
import shutil
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))
import cluster  # noqa: E402
from cluster import EXTENSION, REPOSITORY, free_port  # noqa: E402
from sqlite_shell import exit_on_signals  # noqa: E402

MEASURE = REPOSITORY / "build" / "tests" / "measure"
TABLE = "CREATE TABLE t(id INTEGER PRIMARY KEY, body TEXT)"

wait_until = functools.partial(cluster.wait_until, longest_pause_s=0.02)  # some benchmarks measure the time of a wait


class Process:
    """A process that answers each line of input with one line. `first` is what it printed when it was ready. With
    `log` it has no input, and its output goes to that file."""

    living = []

    def __init__(self, *arguments, environment=None, log=None):
        self._process = subprocess.Popen([str(argument) for argument in arguments], text=True, stdin=subprocess.PIPE,
                                         stdout=log or subprocess.PIPE, stderr=log, env=dict(os.environ, **(environment or {})))
        self.living.append(self)
        self.first = None if log else self.read()

    def ask(self, command):
        self.tell(command)
        return self.read()

    def tell(self, command):
        """Sends a command without waiting for the answer."""
        self._process.stdin.write(command + "\n")
        self._process.stdin.flush()

    def read(self):
        line = self._process.stdout.readline()
        if not line:
            raise SystemExit("a process of the benchmark has ended: see its message above")
        return line.rstrip("\n")

    def has_answer(self):
        """Waits a moment for an answer. Returns true if there is one."""
        return bool(select.select([self._process.stdout], [], [], 0.001)[0])

    def pid(self):
        return self._process.pid

    def signal(self, number):
        self._process.send_signal(number)

    def close(self):
        """Asks the process to end in an orderly way, and does not wait."""
        self._process.stdin.close()

    def strike(self):
        """Sends SIGKILL, and does not wait."""
        self._process.kill()

    def forget(self):
        """Waits until the process has ended, after it was told to."""
        self._process.wait()
        self.living.remove(self)

    def end(self):
        self.close()
        self.forget()

    def kill(self):
        self.strike()
        self.forget()


@contextlib.contextmanager
def scratch(prefix, directory):
    """Creates a directory in `directory` or in build/. At the end it is removed, and every process is killed.

    The directory is not in /tmp, which may be in memory: syncs would cost nothing there.
    """
    exit_on_signals()
    root = pathlib.Path(tempfile.mkdtemp(prefix=prefix, dir=directory or REPOSITORY / "build"))
    try:
        yield root
    finally:
        for process in list(Process.living):
            process.kill()
        shutil.rmtree(root, ignore_errors=True)


def start_measure(uri, stock=False, before=(), library=EXTENSION):
    """Starts `measure`. `before` is a command prefix, such as one that enters a network namespace."""
    return Process(*before, MEASURE, "-" if stock else library.with_suffix(""), uri)


def start_node(root, name, parameters="", before=(), library=EXTENSION):
    (root / name).mkdir(exist_ok=True)
    return start_measure(f"file:{root}/{name}/app.db?vfs=dqlite{parameters}", before=before, library=library)


def key_parameter(folder):
    key = folder / "cluster.key"
    if not key.exists():
        subprocess.run(["openssl", "genpkey", "-algorithm", "ed25519", "-out", key], check=True)
    return f"&tls={key}"


def start_cluster(root, names, far=None, parameters="", library=EXTENSION, forward=None, before=(), before_last=(), keeps_leader=False):
    """Starts a cluster with a table `t`; the first node is the leader. `far` is the network (far.py) in which
    the last node runs, which needs a key. `forward` returns the port of a proxy for a port; the nodes advertise that one.
    `before` is a command prefix for the nodes that are not far away, and `before_last` a further one for the last node.
    With `keeps_leader`, the other nodes have a higher weight, so that leadership does not follow their writes."""
    if far:
        parameters += key_parameter(root)

    nodes = []
    first = None
    for name in names:
        is_far = far and name == names[-1]
        host, port = (far.there if is_far else far.here) if far else "127.0.0.1", free_port()
        address = f"{host}:{forward(port) if forward else port}"
        advertise = f"&advertise={address}" if forward else ""
        join = f"&join={first}" if nodes else ""
        weight = "&weight=1" if nodes and keeps_leader else ""
        prefix = (*(far.enter if is_far else before), *(before_last if name == names[-1] else ()))
        nodes.append(start_node(root, name, f"&listen={host}:{port}{advertise}{join}{weight}{parameters}", prefix, library))
        if len(nodes) == 1:
            first = address
            if nodes[0].ask("sql SELECT count(*) FROM sqlite_schema WHERE name = 't'") == "0":
                nodes[0].ask("sql " + TABLE)
    voters = "sql SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'"
    wait_until(lambda: nodes[0].ask(voters) == str(len(names)), "all members to vote", 120)
    return nodes
