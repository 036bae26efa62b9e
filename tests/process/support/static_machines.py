"""What the tests of a static program under dqlite-run --single --files --forward share."""

import collections
import contextlib
import json
import subprocess

from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import free_port
from replicated_files import FilesTest
from static_program import WAL, Client, insert_rows, static_server
from supervising import CLEAN, until

Launcher = collections.namedtuple("Launcher", "process pid")
LARGE_ROWS = 2500
MAKE_LARGE = insert_rows(LARGE_ROWS, 4000)  # more than 8 MiB


class StaticMachinesTest(FilesTest):
    """Each machine runs c/sql_server.c on NAME/app.db. No shell stands between, because the launcher must see the program."""

    def setUp(self):
        super().setUp()
        self.port = free_port()

    def launch_server(self, name, *options, setup=WAL, takeover=None, alone=False, server=None, wrapper=(), launcher=RUN, database="app.db",
                      opened="app.db"):
        """`wrapper` is a command prefix for the server, which opens `opened` whichever `database` the launcher is given.
        Unless the options name another place, the node is beside the database."""
        program_port = free_port()
        command = [launcher, "--single", "--takeover", takeover or self.TAKEOVER, *self.node_options(name, database)[:4 if alone else None],
                   "--files", name, "--forward", f"{self.port}:{program_port}", *options,
                   "--", *wrapper, server or static_server(), f"{name}/{opened}", setup, str(program_port)]
        with open(self.directory / f"{name}.err", "a") as errors:
            process = subprocess.Popen([*CLEAN, f"DQLITE_NODE_DIRECTORY={name}", *command], cwd=self.directory, stdin=subprocess.DEVNULL,
                                       stderr=errors, start_new_session=True)
        self.addCleanup(lambda: (process.kill(), process.wait()))
        self.launchers[name] = Launcher(process, process.pid)

    def start_servers(self, first="n1", **settings):
        """Starts three machines, of which `first` has the table t, and returns a client when the others can take over."""
        self.stock(f"{first}/app.db", "CREATE TABLE IF NOT EXISTS t(x)")
        for name in NODES:
            self.launch_server(name, **settings)
        client = self.connect(first)
        self.wait_until_ready(first)
        return client

    def connect(self, name):
        """Returns a client that has had an answer through the forwarder of this machine."""
        def attempt():
            self.assertIsNone(self.launchers[name].process.poll(), self.errors(name))
            with contextlib.suppress(OSError):
                client = Client(self.hosts[name], self.port, TIMEOUT_S)
                self.addCleanup(client.close)
                client.ask("SELECT 1")
                return client
        return until(attempt, f"an answer through {name}")

    def status(self, name):
        return json.loads(self.ctl(name, "status", "--json").stdout or "{}")

    def holder(self, name):
        """Returns the machine that has the lock, according to `name`."""
        address = self.status(name)["single"][0]["address"]
        return next(machine for machine in NODES if self.addresses[machine] == address)

    def wait_until_ready(self, name):
        def is_ready():
            status = self.status(name)
            current = [each for each in status.get("members", []) if each["role"] == "voter" and ", current" in (each["files"] or "")]
            return len(current) == len(NODES) and [lock["waiting"] for lock in status["single"]] == [len(NODES) - 1]
        until(is_ready, "three current voters, of which two wait")

    def warnings(self, name):
        """Returns the texts of all members' advice."""
        return [advice["text"] for member in self.status(name)["members"] for advice in json.loads(member["advice"] or "[]")]

    def names_aside(self, name):
        return sorted(path.name for path in (self.directory / name).glob("dqlite-node/files-aside/**/*") if path.is_file())

    def bytes_of(self, path):
        with contextlib.suppress(FileNotFoundError):  # a waiter renames a file while it patches it
            return (self.directory / path).read_bytes()

    def fail_over(self, holder):
        """Kills the holder's machine, and returns its successor and a client."""
        self.kill_machine(holder)
        survivor = min(set(NODES) - {holder})
        client = self.connect(survivor)
        return self.holder(survivor), client

    def switch_over(self, name):
        """Moves the program to this machine, which must leave no data behind, and returns a client."""
        done = self.ctl(name, "switchover", self.addresses[name])
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertNotIn("left behind", done.stderr)
        return self.connect(name)

    def tool(self, name, sql):
        """Runs the program as a command-line tool, without a launcher, and returns the columns of its answer."""
        return self.output(static_server(), f"{name}/app.db", sql).split()[1:]

    def assert_intact(self, client, row_count):
        self.assertEqual(["ok", str(row_count)], client.ask("SELECT group_concat(integrity_check), (SELECT count(*) FROM t) FROM pragma_integrity_check"))
