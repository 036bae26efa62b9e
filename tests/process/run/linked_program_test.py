"""dqlite-run with a static program that links libsqlite-quorum.a."""

import signal
import subprocess

import pytest

from build_settings import require_static
from cluster import REPOSITORY
from launching import RUN
from processes import EXTENSION
from single import SingleTest
from supervising import stop_process

ARCHIVE = EXTENSION.with_name("libsqlite-quorum.a")
OPEN = "open n1/app.db"
WRITE = "CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1); SELECT count(*) FROM t"
REFUSAL = "would not be replicated: dqlite_register() has not been called"


@pytest.mark.xdist_group("linked")  # one worker links the program once
class LinkedProgramTest(SingleTest):
    def setUp(self):
        require_static()
        if not ARCHIVE.exists():
            self.skipTest("this build has no libsqlite-quorum.a")
        super().setUp()

    def link(self, *flags):
        return self.compile("linking", *(flags or ["-static"]), f"-I{REPOSITORY}/packaging/link", ARCHIVE, "-lsqlite3", "-lm", source="linking.c")

    def attempt(self, *steps, options=()):
        return self.execute(RUN, "--database", "n1/app.db", *options, "--", "./linking", *steps)

    def test_it_is_recognized_and_replicates_the_plain_path(self):
        variants = (["-static"], ["-static-pie", "-s", "-Wl,--gc-sections"], ["-static", "-s", "-Wl,--gc-sections", "-DENTRY_POINT_ONLY"])
        for rows, flags in enumerate(variants, 1):
            program = self.link(*flags)
            self.assertIn("can be reached: it links libsqlite-quorum.a", self.output(RUN, "--check", "--", program))
            self.assertEqual(f"{rows}\n", self.launched(program, "configure", "register", OPEN, WRITE))
        self.assertTrue(self.has_node("n1"))
        self.assertEqual("4\n", self.launched("sh", "-c", '"$@"; exit', "sh", program, "register", OPEN, WRITE))

    def test_only_the_named_database_is_refused_before_the_registration(self):
        self.link()
        for steps in ([OPEN], ["open file:n1/app.db?vfs=unix-excl"], ["open :memory:", "ATTACH 'n1/app.db' AS a"], ["clearenv", OPEN],
                      ["register", "shutdown", OPEN]):
            done = self.attempt(*steps)
            self.assertEqual("error\n", done.stdout, steps)
            self.assertIn(REFUSAL, done.stderr, steps)
            self.assertFalse(self.database.exists(), steps)
        self.assertEqual("1\n1\n", self.attempt("open other.db", WRITE, "register", OPEN, WRITE).stdout)

    def test_a_plain_file_that_was_allowed_is_adopted_later(self):
        self.link()
        done = self.attempt(OPEN, "PRAGMA journal_mode = WAL", WRITE, options=["--allow-unreplicated"])
        self.assertEqual("wal\n1\n", done.stdout)
        self.assertIn("is not replicated", done.stderr)
        self.assertEqual("2\n", self.attempt("register", OPEN, WRITE).stdout)
        self.assertTrue(self.has_node("n1"))

    def test_a_replaced_program_cannot_commit_although_it_has_cleared_its_environment(self):
        program = self.link()

        def start(takeover, *steps):
            command = [RUN, "--single=job", "--takeover", takeover, "--database", "n1/app.db", "--timeout", "60s", "--may-host", "0", "--", program,
                       "clearenv", "register", "open file:n1/app.db?vfs=dqlite", *steps]
            launcher = self.enterContext(subprocess.Popen(command, cwd=self.directory, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
            self.addCleanup(self.signal_all, signal.SIGKILL)
            return launcher

        for name in self.addresses:
            self.sidecar(name)
        self.assertEqual(0, self.ctl("n1", "wait").returncode)
        replaced = start("8s", WRITE, "read", WRITE, "SELECT dqlite_last_error()")
        self.assertEqual("1\n", replaced.stdout.readline())
        stop_process(replaced.pid)
        self.assertEqual("2\n", start(self.TAKEOVER, WRITE, "read").stdout.readline())

        print(file=replaced.stdin, flush=True)
        self.assertEqual("error\n", replaced.stdout.readline())
        self.assertIn("has lost its --single lock", replaced.stdout.readline())
