"""The files of examples/deploy on one machine: each of their addresses becomes a free port of the loopback."""

import collections
import contextlib
import http.client
import json
import os
import re
import shlex
import signal
import subprocess

from cluster import EXTENSION, REPOSITORY, free_port, wait_until
from encrypted import new_key, put
from manual import blocks
from nodes import TIMEOUT_S
from processes import ScratchTest
from web import fetch

EXAMPLES = REPOSITORY / "examples" / "deploy"
APPLICATION = REPOSITORY / "examples" / "web"
UNPACKED = REPOSITORY / "build" / "deploy" / "usr"  # filled by run
MACHINES = (1, 2, 3)
WEB, STATUS = 8000, 8008  # the ports of the application and of the node's HTTP, in the examples
# Killing unshare also kills the node's process, which is in a session of its own.
CONTAINER = ["unshare", *([] if os.getuid() == 0 else ["--map-current-user"]), "--pid", "--fork", "--kill-child"]


def post(address, text):
    """Returns the status of the answer; 0 if there is none."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=TIMEOUT_S)) as connection:
        try:
            connection.request("POST", "/", text)
            return connection.getresponse().status
        except (OSError, http.client.HTTPException):
            return 0


class MachinesTest(ScratchTest):
    """Machine N is the directory N, and 10.0.0.N in the examples."""

    def setUp(self):
        super().setUp()
        self.ports = collections.defaultdict(free_port)  # by machine and port of the examples
        self.servers = {}  # by machine: those that run
        self.key = new_key()

    def address(self, machine, port):
        return f"127.0.0.1:{self.ports[machine, port]}"

    def on_loopback(self, text):
        return re.sub(r"10\.0\.0\.(\d):(\d+)", lambda found: self.address(int(found[1]), int(found[2])), text)

    def on_machine(self, machine, text):
        """Replaces the addresses and paths in a setting of this machine."""
        text = re.sub(r"(?:0\.0\.0\.0|^):(\d+)", rf"10.0.0.{machine}:\1", text)
        text = text.replace("/mnt/backup/app", f"{self.directory}/archive").replace("/usr/bin/dqlite-run", "dqlite-run")
        return re.sub(r"/(var/lib/app|etc/dqlite)\b", rf"{self.directory}/{machine}/\1", self.on_loopback(text))

    def launch(self, name, command, **options):
        """Starts a process group, which is killed at the end of the test. Its output is shown if a wait fails."""
        with open(self.directory / f"{name}.log", "a") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True, **options)
        self.addCleanup(self.kill_group, process)
        return process

    @staticmethod
    def kill_group(process):
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def wait_for(self, condition, what):
        try:
            return wait_until(condition, what, TIMEOUT_S)
        except TimeoutError as error:
            logs = (f"\n{log.name}:\n{log.read_text(errors='replace')[-2000:]}" for log in sorted(self.directory.glob("*.log")))
            raise TimeoutError(f"{error}{''.join(logs)}") from None

    def put_key(self, machine, path):
        file = self.directory / str(machine) / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        put(file, self.key)
        file.chmod(0o600)

    def start_server(self, machine, command, variables):
        (self.directory / str(machine) / "var/lib/app").mkdir(parents=True, exist_ok=True)
        environment = dict(os.environ, PATH=f"{EXTENSION.parent}:{os.environ['PATH']}", PYTHONDONTWRITEBYTECODE="1")
        environment.update((name, self.on_machine(machine, value)) for name, value in variables.items())
        command = [*CONTAINER, *(self.on_machine(machine, word) for word in command)]
        self.servers[machine] = self.launch(machine, command, cwd=APPLICATION, env=environment)

    def start_units(self):
        """Starts on each machine what notes.service says, with the variables of the README beside it."""
        unit, steps = (EXAMPLES / "notes.service").read_text(), "".join(blocks("without-setup.md", "A unit of your own"))
        (self.directory / "archive").mkdir()
        variables = dict(re.findall(r"^(DQLITE_\w+)=(.*)", steps, re.MULTILINE))
        for machine in MACHINES:
            self.put_key(machine, "/etc/dqlite/notes.key")
            self.start_server(machine, shlex.split(re.search(r"^ExecStart=(.*)", unit, re.MULTILINE)[1]), variables)
        self.wait_for_cluster()

    def ask_node(self, machine, path):
        return fetch(self.address(machine, STATUS), path)[:2]

    def members(self, machine):
        status, text = self.ask_node(machine, "/status")
        return json.loads(text)["cluster"] if status == 200 else []

    def wait_for_cluster(self):
        """Waits until any machine may be lost."""
        for machine in MACHINES:
            self.wait_for(lambda: [member["role"] for member in self.members(machine)] == ["voter"] * 3, f"three voters on {machine}")

    def leader(self):
        return self.wait_for(lambda: [machine for machine in self.servers if self.ask_node(machine, "/leader")[0] == 200], "a leader")[0]

    def kill(self, machine):
        self.kill_group(self.servers.pop(machine))

    def notes_up_to(self, machine, last):
        """Waits until the machine shows the note `last`, and returns all its notes."""
        def notes():
            status, text, _ = fetch(self.address(machine, WEB), "/")
            found = [line.partition(" ")[2] for line in text.splitlines()]
            return status == 200 and last in found and found
        return self.wait_for(notes, f"the note '{last}' on {machine}")
