"""Three machines that run an application whose SQLite the library cannot reach, so that its database is stored page by page."""

import contextlib
import pathlib
import shutil
import sqlite3
import tempfile

from failover import VARIABLES
from with_files import PORT, FilesTest

NODE_DIRECTORY = "--node-directory /var/lib/dqlite/app"  # setup chooses it for such a program
LARGE_BYTES = 8 << 20  # an open database above this size is stored page by page


class PagesTest(FilesTest):
    """A subclass also defines SETTINGS, which precede each command, check_writes(machine), and prepare(machine), which waits for the plain server."""

    port = 8000  # until the server has moved to the cluster

    def start(self, machine):
        machine.start(self.command_line, VARIABLES + self.SETTINGS)

    def check(self, machine):
        self.check_writes(machine)
        with tempfile.TemporaryDirectory(dir=self.directory) as target:
            machine.run(f"dqlite-ctl files extract {target}/files --database /var/lib/app/{self.DATABASE} {NODE_DIRECTORY}")
            stored, = pathlib.Path(target).rglob(self.DATABASE)
            self.check_integrity(stored)

    def check_integrity(self, file):
        with contextlib.closing(sqlite3.connect(file)) as database:
            self.assertEqual([("ok",)], database.execute("PRAGMA integrity_check").fetchall())
        self.assertGreater(file.stat().st_size, LARGE_BYTES)

    def check_copies(self, machine, database):
        super().check_copies(machine, "dqlite-files")

    def kill(self, machine):
        """Kills the machine, and waits until the application has exited."""
        machine.kill()
        self.wait_for(lambda: not self.machines[0].is_listening(8000), "the application to exit")

    def check_own_file(self, machine):
        """Checks the file of a killed machine. It uses a copy, because SQLite would recover the file that the launcher must find as it is."""
        with tempfile.TemporaryDirectory(dir=self.directory) as target:
            for file in (machine.directory / "data").glob(f"{self.DATABASE}*"):
                shutil.copy(file, target)
            self.check_integrity(pathlib.Path(target) / self.DATABASE)

    def run_plain_server(self, server, command, writes):
        """Leaves the large database of an application that has run without dqlite-run, and was killed."""
        server.start(command, self.SETTINGS)
        local = self.machines[0]  # has the address 127.0.0.1, on which the application listens
        self.prepare(local)
        for write in writes:
            self.write_item(write, local)
        while (server.directory / "data" / self.DATABASE).stat().st_size <= LARGE_BYTES:
            self.write_item(writes[0], local)
        self.kill(server)
        self.port = PORT

    def check_failovers(self, command_line, plain_command, *writes):
        """The first of `writes` must enlarge the database."""
        self.command_line = command_line
        server = self.machines[-1]
        self.assertIn("cannot be reached", server.run(f"{self.SETTINGS}dqlite-run --check -- {plain_command.strip()} 2>&1 || true"))
        self.run_plain_server(server, plain_command, writes)
        self.check_handovers(server, *writes)

        # The machine dies right after a response. The second successor may be the machine that has just returned.
        for _ in range(2):
            for write in writes:
                self.write_item(write, server)
            self.kill(server)
            self.check_own_file(server)
            killed, server = server, self.active_machine()
            self.check(server)
            self.start(killed)
            self.assertIs(server, self.active_machine())
