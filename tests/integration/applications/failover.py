"""Three machines that run an application's recipe, and the failover that every application must survive."""

import collections
import concurrent.futures
import contextlib
import http.client
import itertools
import json
import os
import socket
import subprocess
import threading

from cluster import EXTENSION, REPOSITORY, wait_until
from encrypted import new_key, put
from processes import ScratchTest
from web import fetch

DEBIAN = REPOSITORY / "build" / "applications" / "debian"  # filled by run
CONDA = DEBIAN.with_name("gitea")
PATH = ":".join(map(str, [EXTENSION.parent, DEBIAN / "usr" / "sbin", DEBIAN / "usr" / "bin", os.environ["PATH"], CONDA / "bin"]))
# Killing unshare sends SIGKILL to all processes of the command, even to those in other sessions.
CONTAINER = "unshare --map-current-user --pid --mount-proc --fork --kill-child"
TIMEOUT_S = 120
KEY = new_key()
NODE_HTTP = 8008
WRITES = 5  # on each running machine, in each phase

VARIABLES = "export DQLITE_LISTEN=10.0.0.1:9001 DQLITE_JOIN=10.0.0.1:9001,10.0.0.2:9001,10.0.0.3:9001 DQLITE_TLS=/etc/app/cluster.key\n"
STOP_TIMEOUT = "--stop-timeout 20s"  # setup takes it from the unit


class Failed(Exception):
    """The application has returned an error, or no response."""


class Machine:
    """A directory and a loopback address, which replace the paths and the address of the recipe's first machine."""

    def __init__(self, root, number):
        self.directory = root / f"n{number}"
        self.host = f"127.0.0.{number}"
        self.processes = []
        (self.directory / "data").mkdir(parents=True)
        put(self.directory / "cluster.key", KEY)

    def localize(self, text):
        replacements = {"LISTEN=10.0.0.1": f"LISTEN={self.host}", "10.0.0.": "127.0.0.", "/usr/share": DEBIAN / "usr" / "share",
                        "/etc/app": self.directory, "/var/lib/app": self.directory / "data", "/var/cache/app": self.directory / "cache",
                        "/var/lib/dqlite/app": self.directory / "node",
                        "/srv/shared": self.directory.with_name("shared")}
        for old, new in replacements.items():
            text = text.replace(old, str(new))
        return text

    def write_file(self, name, text):
        (self.directory / name).write_text(self.localize(text))

    def _shell(self, script):
        return {"args": ["sh", "-ec", self.localize(script)], "cwd": self.directory, "stdin": subprocess.DEVNULL,
                "env": {"PATH": PATH, "HOME": self.directory, "USER": "www-data"}}

    def run(self, script):
        """Returns the output of a shell script."""
        done = subprocess.run(**self._shell(script), capture_output=True, text=True, timeout=TIMEOUT_S)
        if done.returncode != 0:
            raise Failed(f"{script}: {done.stdout}{done.stderr}")
        return done.stdout

    def start(self, command, variables=VARIABLES):
        """Returns the process whose only child runs the command."""
        if "DQLITE_TLS" in variables:
            variables += f"export DQLITE_HTTP={self.host}:{NODE_HTTP}\n"
        with open(self.directory / "log", "a") as log:
            self.processes.append(subprocess.Popen(**self._shell(f"{variables}DQLITE_LOG=stderr exec {CONTAINER} {command}"), stdout=log, stderr=log))
        return self.processes[-1]

    def kill(self):
        while self.processes:
            process = self.processes.pop()
            process.kill()
            process.wait()
        wait_until(lambda: self.node_status("/health") == 0, f"the node on {self.host} to exit")

    def logs(self):
        """Returns the paths of the commands' output, and of the log files in their directories."""
        return [*self.directory.glob("log"), *self.directory.glob("*/*.log")]

    def is_listening(self, port):
        with socket.socket() as probe:
            return probe.connect_ex((self.host, port)) == 0

    def node_status(self, path):
        return fetch(f"{self.host}:{NODE_HTTP}", path)[0]

    def request(self, method, path, body=None, headers={}, port=8000):
        """Sends a request to the application. Returns the text and the headers of the response."""
        with contextlib.closing(http.client.HTTPConnection(self.host, port, timeout=TIMEOUT_S)) as connection:
            try:
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                text = response.read().decode()
            except (OSError, http.client.HTTPException) as error:
                raise Failed(type(error).__name__) from None
        if response.status >= 400:
            raise Failed(f"status {response.status}")
        return text, response.headers


class ApplicationTest(ScratchTest):
    """Three machines. A subclass defines start(machine)."""

    LONGEST_S = 900
    TIMEOUT_S = TIMEOUT_S
    MACHINE = Machine

    def setUp(self):
        super().setUp()
        self.machines = [self.MACHINE(self.directory, number) for number in (1, 2, 3)]
        self.errors = collections.Counter()
        for machine in self.machines:
            self.addCleanup(machine.kill)

    def logged_machines(self):
        return self.machines

    def wait_for(self, condition, what):
        """Waits until the condition is true and does not fail. Shows the applications' output if it times out."""
        def attempt():
            try:
                return condition()
            except Failed as error:
                last_error[:] = [error]
        last_error = []
        try:
            return wait_until(attempt, what, self.TIMEOUT_S)
        except TimeoutError as error:
            paths = [path for machine in self.logged_machines() for path in machine.logs()]
            logs = [f"\n{path}:\n{path.read_text()[-2000:]}" for path in paths]
            raise AssertionError(f"{error}; {last_error} {self.errors}{''.join(logs)}") from None

    def start_all(self):
        for machine in self.machines:
            self.start(machine)
        for machine in self.machines:
            self.wait_for(lambda: machine.node_status("/ready") == 200, f"the node on {machine.host}")

    def check_copies(self, machine, database):
        # The variable counts only if no node is beside the database, as for a static program.
        copies = json.loads(machine.run(f"DQLITE_NODE_DIRECTORY=/var/lib/dqlite/app dqlite-ctl verify --json --database /var/lib/app/{database}"))
        self.assertEqual({"ok"}, {copy["result"] for copy in copies})
        self.assertEqual(3, sum(copy["database"] == database for copy in copies))


class SingleLockTest(ApplicationTest):
    """Three machines under --single. A subclass also defines is_serving(machine)."""

    def running_machines(self):
        return [machine for machine in self.machines if machine.processes]

    def active_machine(self):
        """Waits until one machine serves requests and all other running machines wait. Returns that machine."""
        def find():
            running = self.running_machines()
            active = [machine for machine in running if machine.node_status("/active") == 200]
            if len(active) != 1 or not self.is_serving(active[0]):
                return None
            lock, = json.loads(active[0].request("GET", "/status", port=NODE_HTTP)[0])["single"]
            return lock["waiting"] == len(running) - 1 and active[0]
        return self.wait_for(find, "one active machine")


class FailoverTest(ApplicationTest):
    """A subclass also defines write(machine, name), and read(machine), which returns the names of all items."""

    def setUp(self):
        super().setUp()
        self.acknowledged = {machine: [] for machine in self.machines}
        self._numbers = itertools.count(1)

    def keep_writing(self, machine, is_over):
        while not is_over.wait(0.05):
            name = f"Item{next(self._numbers)}"
            try:
                self.write(machine, name)
                self.acknowledged[machine].append(name)
            except Failed as error:
                if machine.processes:
                    self.errors[str(error)] += 1

    def wait_for_writes(self, machines):
        wanted = {machine: len(self.acknowledged[machine]) + WRITES for machine in machines}
        self.wait_for(lambda: all(len(self.acknowledged[machine]) >= count for machine, count in wanted.items()), "writes on each machine")

    def check_failover(self, database):
        """Writes on all machines at once, while the leader is killed and restarted."""
        is_over = threading.Event()
        with concurrent.futures.ThreadPoolExecutor(len(self.machines)) as pool:
            writers = [pool.submit(self.keep_writing, machine, is_over) for machine in self.machines]
            try:
                self.wait_for_writes(self.machines)
                leader, *_ = self.wait_for(lambda: [machine for machine in self.machines if machine.node_status("/leader") == 200], "a leader")
                leader.kill()
                self.wait_for_writes(set(self.machines) - {leader})
                self.start(leader)
                self.wait_for_writes(self.machines)
            finally:
                is_over.set()
                for writer in writers:
                    writer.result()
        acknowledged = set().union(*self.acknowledged.values())
        print(f"{len(acknowledged)} writes; errors: {dict(self.errors)}", flush=True)
        for machine in self.machines:
            self.wait_for(lambda: acknowledged <= set(self.read(machine)), f"all acknowledged writes on {machine.host}")
        self.check_copies(leader, database)
