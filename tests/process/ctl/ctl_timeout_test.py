"""Each subcommand of dqlite-ctl ends in each phase of a forming cluster, and gives the cause if it fails.

The nodes have a timeout of an hour, so a command that waits for that one, or for none, never ends.
"""

import contextlib
import itertools
import os
import re
import shlex
import signal
import subprocess
import threading

import pytest

from controlling import CTL
from existing_data import ExistingDataTest
from launching import RUN
from nodes import NODES
from processes import wait_until
from s3_servers import MockServer

# NEW stands for the name of a new file.
ON_DATA = ["backup NEW", "sql 'SELECT count(*) FROM t'", "sql 'INSERT INTO t VALUES(1)'"]
ON_CLUSTER = ["status", "wait", "transfer 99", "switchover", "remove 99 --yes", "role 99 spare", "databases", "checkpoint", "drop none.db --yes", "verify",
              "files", "forget"]
ON_ARCHIVE = ["restore --at latest --to NEW", "history", "archive check", "archive list", "archive base", "archive prune", "archive choose"]
RESTORE = "restore backup.db --yes"
ONLY_LOCAL = [RESTORE, "recover", "found", "import", "backup --all NEW", "key NEW --client report", *ON_ARCHIVE]
ALL = ON_DATA + ON_CLUSTER + ONLY_LOCAL
# These two are not confirmed, because they would end the phase.
OWN_CAUSES = {"recover": "recover|confirmation required", "found": "confirmation required"}


def kill_group(process):
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


class CtlTimeoutTest(ExistingDataTest):
    def setUp(self):
        super().setUp()
        self.make("backup.db", "backup")
        self.prefix = []
        self.numbers = itertools.count()

    def spawn(self, *command):
        process = subprocess.Popen([*self.prefix, *command], cwd=self.directory, text=True, start_new_session=True,
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(kill_group, process)
        return process

    def start_program(self, name, *options, database="app.db", timeout="1h"):
        return self.spawn(RUN, "--database", f"{name}/{database}", "--listen", self.addresses[name], "--timeout", timeout, *options,
                          "--", "sqlite3", "-cmd", "SELECT * FROM t", f"{name}/app.db")

    def start_ctl(self, command, *options):
        return self.spawn(CTL, *shlex.split(command.replace("NEW", f"new-{next(self.numbers)}")), *options)

    def await_status(self, name, cause):
        wait_until(lambda: re.search(cause, self.start_ctl("status", "--database", name).communicate()[0]), cause)

    def check(self, name, cause, commands=ALL, database="app.db", remote=True, must_fail=ON_DATA[-1:] + [RESTORE], timeout=("--timeout", "1s")):
        rows = [(command, "--database", f"{name}/{database}") for command in commands]
        if remote:
            rows += [(command, "--node", f"{self.addresses[name]}/{database}") for command in commands if command not in ONLY_LOCAL]

        # An overloaded node may miss the short timeout, so a row is repeated before it counts as wrong.
        wrong = dict.fromkeys(rows)
        for _ in range(5):
            for row, process in [(row, self.start_ctl(*row, *timeout)) for row in wrong]:
                wrong[row] = process.communicate(timeout=100)[0]
                is_explained = process.returncode > 0 and re.search(OWN_CAUSES.get(row[0], cause), wrong[row])
                if is_explained or (process.returncode == 0 and row[0] not in must_fail):
                    del wrong[row]
        self.assertFalse(wrong, cause)

    def check_as_host(self, program, name, cause, commands=("recover", RESTORE), **options):
        kill_group(program)
        self.await_status(name, "the node is not running")
        for command in commands:
            self.check(name, cause, [command], remote=False, **options)

    def start_store(self):
        store = MockServer()
        self.addCleanup(store.end)
        (self.directory / "archive.conf").write_text(store.settings())
        return store

    def start_archiving(self):
        store = self.start_store()
        self.make("n1/app.db", "old")
        self.start_program("n1", "--archive", "archive.conf")
        wait_until(lambda: self.ctl("n1", "archive")[0] == 0, "the first base")
        return store

    def test_the_table_has_every_subcommand_that_is_given_a_node(self):
        listed = re.findall(r"^  ([a-z]+)  ", self.start_ctl("--help").communicate()[0], re.MULTILINE)
        # These two have no --timeout.
        self.assertEqual(set(listed) - {"setup", "run"}, {command.split()[0] for command in ALL})

    def test_waiting_for_the_machines_of_the_list(self):
        self.make("n1/app.db", "old")
        program = self.start_program("n1", "--join", self.join())
        cause = f"waiting for .*{self.addresses['n2']}"
        self.await_status("n1", cause)
        with_default = self.start_ctl("backup NEW", "--database", "n1/app.db")
        self.check("n1", cause)
        self.assertRegex(with_default.communicate()[0], cause)
        self.check_as_host(program, "n1", self.addresses["n2"])

    @pytest.mark.release
    def test_waiting_for_voters_and_copying(self):
        self.stock("n1/app.db", "CREATE TABLE t AS SELECT randomblob(4000) FROM generate_series(1, 8000)")
        self.mount_all([f"mount -t tmpfs -o size=30m none '{self.directory}/n2'"], "no tmpfs can be mounted", as_user=True)
        self.prefix = [*self.inside, "env", "-C", self.directory]
        programs = {name: self.start_program(name, "--join", self.join()) for name in NODES}
        self.await_status("n2", "not enough disk space")

        causes = {"n2": "not enough disk space|copying|catching up", "n1": "waiting for voters"}
        for name, cause in causes.items():
            self.check(name, cause)
        for name, cause in causes.items():
            self.check_as_host(programs[name], name, cause)

    def test_a_reserved_name(self):
        for file in ("n1/app.db", "n1/users.db", "n2/users.db"):
            self.make(file, file)
        programs = {name: self.start_program(name, "--join", self.join(), database="") for name in NODES}
        self.await_status("n3", "not replicated: users.db")
        wait_until(lambda: self.ctl("n3", "sql", "DELETE FROM t")[0] == 0, "the first commit")

        cause = "not replicated.*users.db"
        for name in ("n1", "n3"):
            self.check(name, cause, [*ON_DATA, RESTORE, "import"], database="users.db")
        self.check("n1", ".", database="users.db")
        self.check_as_host(programs["n1"], "n1", cause, database="users.db", timeout=("--timeout", "3s"))

    def test_another_cluster(self):
        self.cluster.node("n1").sql("CREATE TABLE t(x)")
        alone = self.idle().enter("file:n2/app.db?vfs=dqlite")
        alone.sql("CREATE TABLE t(x)")
        alone.end()
        self.start_program("n2", "--join", self.addresses["n1"])
        self.await_status("n2", "another cluster")
        self.check("n2", "another cluster")

    def test_a_new_node_whose_archive_does_not_answer(self):
        store = self.start_store()
        store.fault = "hang"
        program = self.start_program("n1", "--archive", "archive.conf", timeout="2s")  # it also limits the flush after the kill
        cause = "archive.*(to answer|timed out)"
        self.await_status("n1", cause)
        self.check("n1", cause)
        self.check_as_host(program, "n1", cause)

    def test_a_member_whose_archive_does_not_answer(self):
        store = self.start_archiving()
        store.fault = "hang"
        self.check("n1", f"{store.url}.* not responding", ON_ARCHIVE, must_fail=ON_ARCHIVE)

    def test_a_store_that_does_not_answer_is_not_asked_again_after_the_timeout(self):
        store = self.start_store()
        store.fault = "hang"
        self.assertIn("timed out", self.start_ctl("archive list --archive archive.conf --timeout 1s").communicate()[0])
        self.assertLessEqual(len(store.requests), 1)

    def test_restoring_from_the_archive(self):
        store = self.start_archiving()
        ended = threading.Event()
        self.addCleanup(ended.set)
        store.intercept = lambda request: None if "?" in request.path else ended.wait() and None  # answers only listings
        program = self.start_program("n2", "--archive", "archive.conf", "--restore", "latest")
        self.await_status("n2", "restoring its databases")
        self.check("n2", "restoring its databases", remote=False)  # the node does not listen yet
        self.make("n2/other.db", "other")
        orders = ["found --yes", "import"]
        self.check("n2", "restoring its databases", orders, database="other.db", remote=False, must_fail=orders)
        self.check_as_host(program, "n2", f"{store.url}.* timed out", [RESTORE])

    def test_a_node_does_not_remember_the_timeout_of_the_command(self):
        self.cluster.node("n1").sql("CREATE TABLE t(x)")
        self.cluster.node("n1").end()
        self.assertEqual(0, self.ctl("n1", *RESTORE.split(), "--timeout", "99s")[0])
        self.assertEqual(5000, self.idle().enter("file:n1/app.db?vfs=dqlite").status("timeout_ms"))
