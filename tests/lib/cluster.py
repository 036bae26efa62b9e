"""Nodes of a cluster on this machine, each of them a `sqlite3` shell with the extension loaded.

Used by sql-tests, the tests of real processes and the example. The database of a node is `<root>/<name>/app.db`. Its
address is a free port on the loopback, which it keeps over restarts.
"""

import fcntl
import functools
import os
import pathlib
import random
import re
import resource
import socket
import subprocess
import time

from retries import LAG, check_retry
from sqlite_shell import Shell, ShellError

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
EXTENSION = REPOSITORY / "build" / "dqlite.so"

PORTS = range(10000, 30000)

_given_ports = set()
scratch_directories: list[pathlib.Path] = []  # of the running test; a timeout reports the nodes below them

# The last error has a line of its own: it needs no schema, which a node in trouble may be unable to read.
_EXPLANATION = """SELECT 'last error: ' || ifnull(dqlite_last_error(), 'none');
SELECT name || ': ' || value FROM dqlite_status WHERE value IS NOT NULL AND (name LIKE '%index' OR name LIKE '%waits_for'
  OR name IN ('state', 'term', 'warning', 'fault'));"""


@functools.cache
def _port_locks():
    """Returns a descriptor on which a lock of byte N reserves port N. All users and all of the tests' root directories share this device."""
    return os.open("/dev/full", os.O_WRONLY)


def free_port():
    """Returns a port on which nobody listens, and keeps other tests from choosing it until this process exits. It is below the
    range from which the system takes ports for outgoing connections, so it is still free when a node is restarted."""
    locks = _port_locks()
    while True:
        port = random.choice(PORTS)
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                fcntl.lockf(locks, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        if port not in _given_ports:
            _given_ports.add(port)
            return port


def _processor_time() -> float:
    """Returns the seconds that this thread and the finished child processes have used."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.thread_time() + children.ru_utime + children.ru_stime


def status_of_nodes(most_nodes=6):
    """Returns what `dqlite-ctl status` says in the directory of each node of the running test, with its warnings."""
    sockets = sorted(path for directory in scratch_directories for path in directory.glob("**/dqlite-node/door"))
    text = ""
    for directory in (path.parents[1] for path in sockets[:most_nodes]):
        command = ["timeout", "-s", "KILL", "5", EXTENSION.with_name("dqlite-ctl"), "status", "--database", directory]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        text += f"\n--- status of {directory}\n{done.stdout or 'no answer'}"
    return text


def wait_until(condition, what, timeout=60.0, longest_pause_s=0.2):
    """Waits until `condition()` is true, and returns its value. A TimeoutError says what was waited for.
    The pause is 20 ms. It grows in a long wait, and for an expensive condition, such as one that starts a process."""
    begin = time.monotonic()
    while True:
        used_before = _processor_time()
        value = condition()
        if value:
            return value

        waited_s = time.monotonic() - begin
        if waited_s > timeout:
            raise TimeoutError(f"waited {timeout:.0f} s for {what}{status_of_nodes()}")
        cost_s = _processor_time() - used_before
        time.sleep(min(max(0.02, waited_s / 20, 10 * cost_s), longest_pause_s))


class Cluster:
    def __init__(self, root, extension=EXTENSION, timeout=30.0, environment=None):
        self.root = pathlib.Path(root)
        self.environment = environment  # variables that only the shells have
        self.extension = pathlib.Path(extension).resolve()
        self.extensions = {}  # by name, for nodes with an extension of their own
        self.timeout = timeout
        self.shells = {}      # by name: the shells that run
        self.addresses = {}   # by name: host:port
        self._openings = {}   # by name: the parameters of the last open()
        self._timeouts = {}   # by name: the last `timeout=` that open() was given

    def address(self, name):
        if name not in self.addresses:
            self.addresses[name] = f"127.0.0.1:{free_port()}"
        return self.addresses[name]

    def start_shell(self, name, with_extension=True):
        """Starts a shell in the root directory, without a database. Returns its output, which is
        empty if all is well."""
        if name in self.shells:
            raise ShellError(f"{name} is still up")
        shell = Shell(name, self.root, timeout=self.timeout, environment=self.environment)
        self.shells[name] = shell
        extension = self.extensions.get(name, self.extension)
        return shell.run(f".load '{extension.with_suffix('')}'") if with_extension else []

    def open(self, name, parameters=""):
        """Creates the directory if necessary, starts a shell and opens the node. Returns the shell's output.
        A node keeps its `timeout` until it is given another."""
        self._openings[name] = parameters
        if given := re.search(r"(?:^|&)(timeout=\d+[a-z]*)(?:&|$)", parameters):
            self._timeouts[name] = given[1]
        elif "timeout=" not in parameters and name in self._timeouts:
            parameters = "&".join(filter(None, (parameters, self._timeouts[name])))

        (self.root / name).mkdir(exist_ok=True)
        said = self.start_shell(name)
        return said + self.shells[name].run(f".open 'file:{name}/app.db?vfs=dqlite{parameters and '&' + parameters}'")

    def reopen(self, name):
        """Starts a node again, with the same parameters as before."""
        return self.open(name, self._openings[name])

    def run(self, name, text, timeout=None):
        return self.shells[name].run(text, timeout)

    def set_up(self, name, sql):
        """Runs SQL without a result on a second connection with a long timeout, for tests whose nodes have a short timeout."""
        output = self.run(name, f".connection 1\n.open 'file:{name}/app.db?vfs=dqlite&timeout=25s'\n{sql}\n.connection 0\n.connection close 1")
        assert not output, output

    def quit(self, name, timeout=30.0):
        return self.shells.pop(name).quit(timeout)

    def kill(self, name):
        self.shells.pop(name).kill()

    def status(self, name, row):
        """Returns a value of dqlite_status as the shell prints it."""
        return "".join(self.run(name, f"SELECT value FROM dqlite_status WHERE name = '{row}';"))

    def leads(self, name):
        return self.run(name, "SELECT count(*) FROM dqlite_cluster WHERE is_self AND is_leader;") == ["1"]

    def explain(self, names):
        """Returns what these nodes say about themselves, a line for each, for the message of a failure."""
        lines = []
        for name in names:
            try:
                said = self.run(name, _EXPLANATION, timeout=5.0)
            except ShellError as error:
                said = [str(error)]
            lines.append(f"\n  {name}: {'; '.join(said)}")
        return "".join(lines)

    def wait_leader(self, names, timeout=60.0):
        """Waits until one of `names` is the leader by its own account, and returns it."""
        try:
            return wait_until(lambda: next((name for name in names if self.leads(name)), None),
                              f"a leader among {', '.join(names)}", timeout)
        except TimeoutError as error:
            raise TimeoutError(f"{error}{self.explain(names)}") from None

    def check_retry(self, name, answer, *also):
        """Fails the test if the first error in a shell's answer may not be retried; see retries.py."""
        error = next((line for line in answer if line.startswith("Error:")), None)
        if error:
            check_retry(error, " ".join(self.run(name, "SELECT dqlite_last_error();")), *also)

    def write(self, names, text, also=""):
        """Runs SQL without a result on whichever of `names` leads, and returns that name. The SQL must be idempotent, because
        it is retried after the errors of a failover, and after those that match `also`."""
        last = []

        def writer():
            leader = self.wait_leader(names)
            last[:] = self.run(leader, text)
            self.check_retry(leader, last, also)
            return None if last else leader
        try:
            return wait_until(writer, text)
        except TimeoutError as error:
            raise TimeoutError(f"{error}, the last answer was {last}{self.explain(names)}") from None

    def wait_answer(self, name, text, expected, timeout=60.0, also=""):
        """Waits until the answer is `expected`, a list of lines. Until then, the only errors allowed are those of a failover,
        a table that has not arrived yet, and those that match `also`."""
        last = []

        def asked():
            last[:] = self.run(name, text)
            if last != expected:
                self.check_retry(name, last, LAG, also)
            return last == expected
        try:
            wait_until(asked, text, timeout)
        except TimeoutError:
            raise TimeoutError(f"{name}> {text}: waited {timeout:.0f} s for {expected}, "
                               f"the last answer was {last}{self.explain(self.shells)}") from None

    def end(self):
        """Kills every shell."""
        while self.shells:
            self.kill(next(iter(self.shells)))


__all__ = ["Cluster", "ShellError", "EXTENSION", "REPOSITORY", "free_port", "wait_until"]
