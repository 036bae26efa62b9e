"""Lines for systemd's journal begin with their priority. A socket stands in for the journal here, and tests/vm has the real one."""

import os
import re
import socket
import subprocess

from processes import ScratchTest

# The start is an event of the level "info", the misspelt parameter a warning, and the missing directory an error.
PROGRAM = ("sqlite3", "app.db", "CREATE TABLE IF NOT EXISTS t(x)", ".open file:app.db?vfs=dqlite&wieght=1", ".open file:missing/app.db?vfs=dqlite")


class JournalPriorityTest(ScratchTest):
    def output_of(self, *arguments, is_redirected=False):
        """Runs dqlite-run as systemd does, and returns both of its streams."""
        journal, stream = socket.socketpair()
        with journal, stream, journal.makefile() as lines:
            found = os.fstat((journal if is_redirected else stream).fileno())
            subprocess.run([self.extension.with_name("dqlite-run"), *arguments], cwd=self.directory, stdout=stream, stderr=stream,
                           env={**os.environ, "JOURNAL_STREAM": f"{found.st_dev}:{found.st_ino}"}, timeout=100)
            stream.close()
            return lines.read()

    def prefixes_of(self, events):
        return set(re.findall(r"^(<\d>|)[\dT:.-]+Z (\w+) ", events, re.MULTILINE))

    def test_events_have_the_priority_of_their_level(self):
        for log in ("stderr", "stdout"):
            events = self.output_of("--database", "app.db", "--log", log, "--", *PROGRAM)
            self.assertEqual({("<6>", "info"), ("<4>", "warning"), ("<3>", "error")}, self.prefixes_of(events), events)

    def test_errors_and_warnings_of_the_launcher_have_priorities(self):
        self.assertRegex(self.output_of("--database", "app.db", "--", "./missing"), "(?m)^<3>dqlite-run: cannot run")
        self.assertRegex(self.output_of("--database", "app.db", "--archive", "missing", "--serve", "--", "true"), r"\A(<3>dqlite-run: .*\n){2}")
        self.assertIn("<3>dqlite-run: cannot open a database", self.output_of("--database", "app.db", "--", *PROGRAM))
        self.assertIn("<4>dqlite-run: warning", self.output_of("--database", "app.db", "--", "sqlite3", "other.db", "CREATE TABLE t(x)"))

    def test_a_file_or_a_redirected_stream_gets_no_priority(self):
        redirected = self.output_of("--database", "app.db", "--log", "stderr", "--", *PROGRAM, is_redirected=True)
        self.assertNotRegex(redirected, r"<\d>")
        self.output_of("--database", "app.db", "--log", "events.log", "--", *PROGRAM)
        for events in (redirected, (self.directory / "events.log").read_text()):
            self.assertEqual({("", "info"), ("", "warning"), ("", "error")}, self.prefixes_of(events), events)
