"""What the tests of dqlite-run --single share: the machines n1, n2 and n3, each with a loopback address of its own."""

import collections
import contextlib
import json
import os
import shlex
import sqlite3
import subprocess

import child
from launching import RUN
from nodes import NODES
from processes import EXTENSION, free_port
from supervising import CLEAN, SupervisingTest, until

CTL = EXTENSION.with_name("dqlite-ctl")
Run = collections.namedtuple("Run", "launcher pid")
NOT_COMMITTED = sqlite3.SQLITE_IOERR | 42 << 8


def open_plainly(path, busy_s=60):
    child.db = sqlite3.connect(path, timeout=busy_s, isolation_level=None)


def session_of(pid):
    with contextlib.suppress(ProcessLookupError):
        return os.getsid(pid)


class SingleTest(SupervisingTest):
    """A launcher's standard error is in the file TAG.err. Each start of a program adds a line to the file `runs`."""

    # A busy machine must not cost a program its lock. Tests of the expiry give a shorter time.
    TAKEOVER = "60s"

    def setUp(self):
        super().setUp()
        self.hosts = {name: f"127.0.0.{11 + number}" for number, name in enumerate(NODES)}
        self.addresses = {name: f"{host}:{free_port()}" for name, host in self.hosts.items()}
        self.launchers = {}  # by tag
        (self.directory / "runs").touch()
        for name in NODES:
            (self.directory / name).mkdir(exist_ok=True)

    def node_options(self, name, database="app.db"):
        return ["--database", f"{name}/{database}", "--listen", self.addresses[name], "--join", ",".join(self.addresses.values())]

    def declined_choices(self, single, options):
        """Returns `off` for the choice that the launcher requires, unless the options make it."""
        given = {str(word).split("=")[0] for word in options}
        if "--files" in given:
            return ["--forward", "off"] * ("--forward" not in given and "off" not in options)
        return ["--files", "off"] * (single == "--single")

    def launch(self, name, *options, program=(), tag=None, single="--single", takeover=None, alone=False, database="app.db", prefix=()):
        """Starts a launcher, and returns it as a Node whose commands its program runs, unless `program` replaces that.
        `tag` names the launcher, by default after its machine. With `alone`, the machine is a cluster of its own."""
        tag = tag or name
        node = self.node_options(name, database)[:4 if alone else None]
        record = f"echo {tag} $$ >>runs; exec " + (shlex.join(map(str, program)) if program else '"$@"')
        # The script is in a variable, because the launchers of one machine must have the same command.
        self.launchers[tag] = self.idle(prefix=[*CLEAN, f"SCRIPT={record}", *prefix, "setsid", "sh", "-c", f'exec "$@" 2>>{tag}.err', "sh", RUN,
                                                single, "--takeover", takeover or self.TAKEOVER, *node, *options,
                                                *self.declined_choices(single, options), "--", "sh", "-c", 'eval "$SCRIPT"', "sh"])
        return self.launchers[tag]

    def launch_all(self, *options, **settings):
        """Starts three launchers, and waits until one runs its program and two wait. Returns the name of the active machine."""
        for name in NODES:
            self.launch(name, *options, **settings)
        active = self.run_number(1).launcher
        self.wait_for_waiters(active, 2)
        self.wait_for_voters(active)
        return active

    def sidecar(self, name, *options, database="", alone=False):
        """Starts a node in a process of its own."""
        with open(self.directory / f"{name}-node.err", "a") as errors:
            node = self.node_options(name, database)[:4 if alone else None]
            process = subprocess.Popen([RUN, *node, *options], cwd=self.directory, stdin=subprocess.DEVNULL, stderr=errors)
        self.addCleanup(lambda: (process.kill(), process.wait()))
        return process

    def runs(self):
        lines = (self.directory / "runs").read_text().splitlines()
        return [Run(tag, int(pid)) for tag, pid in map(str.split, lines)]

    def run_number(self, number):
        """Waits for a start of the program. The first one has the number 1."""
        return until(lambda: self.runs()[number - 1:], f"start number {number} of the program")[0]

    def errors(self, tag="n1"):
        path = self.directory / f"{tag}.err"
        return path.read_text() if path.exists() else ""

    def expect_error_output(self, tag, text):
        until(lambda: text in self.errors(tag), f"{tag} to print {text}")

    def ctl(self, name, *words):
        """Runs dqlite-ctl on a machine, and returns the completed process."""
        return self.execute(CTL, *words, "--database", f"{name}/app.db", "--timeout", "60s")

    def rows(self, name, sql):
        """Returns the rows of a query on a machine as dictionaries, or None if it fails. This creates no database."""
        done = self.execute("sqlite3", "-json", ":memory:", f".load {EXTENSION}",
                            f".open 'file:{name}/observer.db?vfs=dqlite&may_host=0&timeout=5s'", sql)
        return json.loads(done.stdout or "[]") if done.returncode == 0 and not done.stderr else None

    def lock(self, name, lock="default"):
        """Returns the row of dqlite_single on a machine, or an empty dictionary."""
        return next(iter(self.rows(name, f"SELECT * FROM dqlite_single WHERE name = '{lock}'") or []), {})

    def wait_for_waiters(self, name, count, lock="default"):
        until(lambda: self.lock(name, lock).get("waiting") == count, f"{count} launchers to wait")

    def wait_for_voters(self, name):
        until(lambda: len(self.rows(name, "SELECT id FROM dqlite_cluster WHERE role = 'voter'") or []) == len(NODES), "three voters")

    def node_process(self, tag):
        """Returns the child of a launcher that runs its node, or None. Only that child leads a session."""
        return next((pid for pid in self.children_of(self.launchers[tag].pid) if session_of(pid) == pid), None)
