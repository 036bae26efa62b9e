"""The sqlite3 shell on a terminal is told why an open has failed. No other program is."""

import os
import pty
import socket
import subprocess

import child
from processes import ScratchTest

MISSING = "file:missing/app.db?vfs=dqlite"


class ShellMessagesTest(ScratchTest):
    def shell(self, *uris):
        return ["sqlite3", "-cmd", f".load {self.extension}", ":memory:", *(f".open '{uri}'" for uri in uris)]

    def on_terminal(self, command, stdin=None):
        """Returns what the command prints on standard error."""
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        self.addCleanup(os.close, theirs)
        subprocess.run(command, cwd=self.directory, stdin=stdin or theirs, stderr=theirs, timeout=60)
        os.write(theirs, b"<end>")
        output = b""
        while not output.endswith(b"<end>"):
            output += os.read(ours, 65536)
        return output.decode()

    def test_a_failed_open_names_its_cause_and_remedy(self):
        self.assertEqual(1, self.on_terminal(self.shell(MISSING)).count("create it first (mkdir -p"))
        self.assertIn("'listen'", self.on_terminal(self.shell("file:app.db?vfs=dqlite&lisen=127.0.0.1")))
        with socket.create_server(("127.0.0.1", 0)) as taken:
            uri = f"file:app.db?vfs=dqlite&listen=127.0.0.1:{taken.getsockname()[1]}"
            self.assertIn("already in use; choose another", self.on_terminal(self.shell(uri)))

    def test_a_mistake_that_fails_no_open_is_named(self):
        self.assertIn("'timeout'", self.on_terminal(self.shell("file:app.db?vfs=dqlite&timout=5s")))

    def test_scripts_and_other_programs_get_no_output(self):
        self.assertNotIn("mkdir", subprocess.run(self.shell(MISSING), cwd=self.directory, capture_output=True, text=True, timeout=60).stderr)
        self.assertNotIn("mkdir", self.on_terminal(self.shell(MISSING), subprocess.DEVNULL))

        output = self.on_terminal(self.command(child.connect, MISSING))
        self.assertIn("unable to open database file", output)
        self.assertNotIn("mkdir", output)
