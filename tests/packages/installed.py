"""Helpers for the tests of this folder: installers as users call them, and the job that each package has to do."""

import json
import os
import pathlib
import platform
import re
import shutil
import subprocess
import unittest

from build_settings import runs_on_old_glibc
from cluster import REPOSITORY
from processes import PYTHON, ScratchTest, free_port, wait_until
from retries import LAG, check_retry

HERE = pathlib.Path(__file__).resolve().parent
PACKAGES = REPOSITORY / "build" / "test-packages"
TOOLS = REPOSITORY / "build" / "package-tools" / "node_modules"
NODE = REPOSITORY / "build" / "javascript" / "node" / "bin" / "node"
VERSION = re.search(r"project\(dqlite VERSION ([0-9.]+)", (REPOSITORY / "CMakeLists.txt").read_text())[1]
NPM_PACKAGE = PACKAGES / f"sqlite-quorum-{VERSION}.tgz"
PORTABLE_WHEEL = PACKAGES / f"sqlite_quorum-{VERSION}-py3-none-macosx_10_9_universal2.win32.win_amd64.win_arm64.whl"
TIMEOUT_S = 100

long_run = unittest.skipUnless(os.environ.get("DQLITE_LONG") == "1", "belongs to tests/run.sh --long")
release_run = unittest.skipUnless(os.environ.get("DQLITE_RELEASE") or os.environ.get("DQLITE_LONG"), "belongs to tests/run.sh --release")


def python_package():
    glibc_minor = 31 if runs_on_old_glibc() else "*"
    package, = PACKAGES.glob(f"sqlite_quorum-{VERSION}-py3-none-manylinux_2_{glibc_minor}_{platform.machine()}.whl")
    return package


def debian_package():
    package, = PACKAGES.glob(f"sqlite-quorum_{VERSION}_*.deb")
    return package


def with_module(*program):
    """Returns the command of a machine whose program loads the library."""
    return lambda database, listen, join: [*program, database, listen, join]


def unchanged(*launcher):
    """Returns the command of a machine whose program is started by dqlite-run."""
    return lambda database, listen, join: [*launcher, "--database", database, "--listen", listen, "--join", join,
                                           "--timeout", "60s", "--", PYTHON, "node.py", database]


class Machine:
    """A process that runs SQL: see node.py."""

    def __init__(self, command, **options):
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, **options)

    def try_write(self, sql):
        """Returns false after the error of a failover. Any other error fails the test."""
        error = self.run(sql)
        if error:
            check_retry(error, str(self.run("SELECT dqlite_last_error()")), LAG)
        return not error

    def run(self, sql):
        """Returns the rows, or the text of an error."""
        print(sql, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        if not answer:
            raise AssertionError(f"{self.process.args} has ended with {self.process.wait()}")
        return json.loads(answer)

    def kill(self):
        if self.process.returncode is None:
            self.process.kill()
            self.process.communicate()


class InstalledTest(ScratchTest):
    """Commands run in `self.directory`, with `self.environment`."""

    def setUp(self):
        super().setUp()
        self.environment = dict(os.environ)

    def output(self, *command, code=0):
        """Returns what the command prints: on standard error too, if it is to fail."""
        done = subprocess.run(command, cwd=self.directory, env=self.environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        self.assertEqual(code, done.returncode, f"{command}\n{done.stdout}\n{done.stderr}")
        return done.stdout + (done.stderr if code else "")

    def pip_install(self, *what, code=0):
        self.environment["PYTHONPATH"] = str(self.directory / "site")
        return self.output(PYTHON, "-m", "pip", "install", "--no-index", "--no-cache-dir", "--target", "site", *what, code=code)

    def npm_install(self, what, npm=("npm",)):
        (self.directory / "package.json").write_text('{"private": true}')
        self.output(*npm, "install", "--no-audit", "--no-fund", "--no-update-notifier", what)

    def start_machines(self, command_of):
        for program in ("node.py", "node.mjs"):
            shutil.copy(HERE / program, self.directory)
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        machines = []
        for number, address in enumerate(addresses):
            (self.directory / f"n{number}").mkdir()
            machines.append(Machine(command_of(f"n{number}/app.db", address, ",".join(addresses)), cwd=self.directory, env=self.environment))
            self.addCleanup(machines[-1].kill)
        return machines

    def check_main_job(self, command_of):
        """A row that is written on one of three machines is read on the others, which keep running when the writer is killed."""
        machines = self.start_machines(command_of)

        def write(sql):
            """Returns the machine that took it. Any may lead at any moment, so the statement must bear a repetition."""
            return wait_until(lambda: next((machine for machine in machines if machine.try_write(sql)), None), sql, TIMEOUT_S)

        def read_on_all(sql, rows):
            wait_until(lambda: all(machine.run(sql) == rows for machine in machines), f"{rows} from {sql}", TIMEOUT_S)

        def all_have_the_table():
            for machine in machines:
                machine.run("CREATE TABLE t(x PRIMARY KEY)")
            return all(machine.run("SELECT x FROM t") == [] for machine in machines)

        wait_until(all_have_the_table, "the table", TIMEOUT_S)
        read_on_all("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'", [[3]])
        writer = write("REPLACE INTO t VALUES(1)")
        writer.kill()
        machines.remove(writer)
        read_on_all("SELECT x FROM t", [[1]])
        write("REPLACE INTO t VALUES(2)")
        read_on_all("SELECT x FROM t ORDER BY x", [[1], [2]])

    def check_completion(self, script, ctl):
        """The package's script completes a subcommand of the package's dqlite-ctl."""
        program = 'source "$0"; COMP_WORDS=("$1" stat); COMP_CWORD=1; _dqlite_ctl; echo "${COMPREPLY[@]}"; complete -p dqlite-run >/dev/null'
        self.assertEqual("status\n", self.output("bash", "-ec", program, script, ctl))

    def check_ctl(self, ctl):
        """A package's dqlite-ctl finds the package's library."""
        self.assertEqual(f"dqlite-ctl {VERSION}\n", self.output(ctl, "--version"))
        self.assertIn("fingerprint", self.output(ctl, "key", "ctl.key", "--json"))

    def check_launcher(self, launcher):
        """A package's dqlite-run becomes the program, so that signals reach that, and leaves none ignored."""
        self.assertEqual(f"dqlite-run {VERSION}\n", self.output(launcher, "--version"))
        probe = ["grep", "-E", "^(PPid|SigIgn)", "/proc/self/status"]
        self.assertEqual(self.output(*probe), self.output(launcher, "--database", "app.db", "--", *probe))
