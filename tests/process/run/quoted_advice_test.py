"""A command that a message advises can be pasted into a shell, whatever the user's text contains."""

import os
import re
import unittest

from controlling import CTL
from launching import RUN, LaunchingTest

NAME = "it's $(echo a) b"
WORD = "it's$(true)*"
LAUNCHER = (RUN, "--database", "n1/app.db")


class QuotedAdviceTest(LaunchingTest):
    def assert_advised(self, expected, pattern, *command):
        """A shell must read the group of `pattern` in the command's standard error as the one word `expected`."""
        errors = self.execute(*command).stderr
        advice = re.search(pattern, errors, re.MULTILINE)
        self.assertTrue(advice, errors)
        self.assertEqual(f"{expected}\n", self.output("sh", "-c", f"printf '%s\\n' {advice[1]}"))

    def test_missing_directory(self):
        name = "it's a;b"  # --database refuses $()
        for command in ((RUN, "--database", f"{name}/app.db", "true"), (*LAUNCHER, "sqlite3", f"file:{name}/app.db?vfs=dqlite", "SELECT 1")):
            self.assert_advised(self.directory / name, r"\(mkdir -p (.*)\)$", *command)

    def test_missing_or_readable_key(self):
        key = self.directory / NAME
        self.assert_advised(key, "dqlite-ctl key (.*)", *LAUNCHER, "--tls", key, "true")
        self.output(CTL, "key", key)
        key.chmod(0o644)
        self.assert_advised(key, "chmod 640 (.*')", *LAUNCHER, "--tls", key, "sqlite3", "n1/app.db", "SELECT 1")

    @unittest.skipUnless(os.geteuid() == 0, "only root can mount")
    def test_a_readable_key_on_a_read_only_mount_gets_no_advice_that_would_fail(self):
        self.output(CTL, "key", "secret")
        (self.directory / "secret").chmod(0o444)
        errors = self.execute("unshare", "-m", "sh", "-c", 'mount --bind -o ro secret secret && exec "$@"', "sh", *LAUNCHER, "--tls", "secret").stderr
        self.assertRegex(errors, "insecure permissions.*mounted read-only.*0440.*defaultMode.*private copy")
        self.assertNotIn("chmod", errors)

    def test_command_line_of_the_launcher(self):
        self.assert_advised(NAME, "sh -c (.*)", *LAUNCHER, "--", NAME)
        self.assert_advised(WORD, "write --tls (.*) before", *LAUNCHER, f"tls={WORD}")
        self.assert_advised(WORD, r"did you mean --join (.*)\?", *LAUNCHER, "--join", f"tcp://{WORD}", "true")

    def test_command_line_of_ctl(self):
        self.launched("sqlite3", "n1/app.db", "CREATE TABLE t(x)")
        (self.directory / NAME).mkdir()
        self.assert_advised(f"{WORD}.sql", r"sql < (.*)\?", CTL, "sql", f"{WORD}.sql", "--database", "n1")
        self.assert_advised(f"./{NAME}", r"did you mean --archive (.*)\?", CTL, "archive", f"./{NAME}", "--database", "n1")
        self.assert_advised(WORD, "'role (.*) voter", CTL, "role", "voter", WORD, "--database", "n1")
        self.assert_advised(self.directory / NAME / "cluster.key", "such as (.*)", CTL, "key", self.directory / NAME)
