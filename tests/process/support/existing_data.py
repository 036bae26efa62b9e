"""What the tests share that give the README's command to machines with existing databases."""

import contextlib
import shutil
import signal
import sqlite3
import subprocess

import child
from launching import RUN
from nodes import NODES
from processes import C_SOURCES, EXTENSION, ScratchTest, wait_until


def application(path):
    """Opens a database by its plain path, creates its table if that is missing, and returns its rows."""
    child.db = sqlite3.connect(path, timeout=100, isolation_level=None)
    child.sql("CREATE TABLE IF NOT EXISTS t(x)")
    return child.sql("SELECT x FROM t")


class ExistingDataTest(ScratchTest):
    """The machines n1, n2 and n3. The standard error of each is in the file NAME.err."""

    def setUp(self):
        super().setUp()
        self.programs = {}
        self.addresses = self.cluster.addresses
        self.addCleanup(self.reset)
        self.reset()

    def reset(self):
        """Ends all programs, and gives the machines empty directories and new addresses."""
        signal.alarm(self.LONGEST_S)  # the limit applies to each round
        for program in self.programs.values():
            program.kill()
        self.programs.clear()
        self.addresses.clear()

        for name in NODES:
            shutil.rmtree(self.directory / name, ignore_errors=True)
            (self.directory / name).mkdir(exist_ok=True)
            (self.directory / f"{name}.err").write_text("")

    def make(self, path, text, in_wal=False):
        """Makes a plain database with one row, and returns its inode. With `in_wal`, the table is only in its -wal."""
        source = self.directory / "source.db"
        with contextlib.closing(sqlite3.connect(source)) as plain:
            plain.executescript(f"PRAGMA journal_mode = {'wal' if in_wal else 'delete'}; CREATE TABLE t AS SELECT '{text}' AS x")
            for suffix in ("", "-wal") if in_wal else ("",):
                shutil.copyfile(f"{source}{suffix}", self.directory / (path + suffix))
        source.unlink()
        return self.inode(path)

    def inode(self, path):
        return (self.directory / path).stat().st_ino

    def join(self):
        return ",".join(self.addresses[name] for name in NODES)

    def killed_at(self, sync):
        """Returns the prefix of a command that is killed at one of its syncs."""
        library = self.directory / "killing.so"
        if not library.exists():
            subprocess.run(["cc", "-shared", "-fPIC", "-o", library, C_SOURCES / "killing.c"], check=True)
        return ["env", f"LD_PRELOAD={library}", "SIGNAL=9", f"SIGNAL_AT_SYNC={sync}"]

    def launch(self, name, *options, database="app.db", opens="app.db", prefix=(), runs=application, timeout="2s"):
        """Starts the function `runs`, whose rows are the next answer. The short timeout makes every delay a long one."""
        command = ["sh", "-c", f'exec "$@" 2>>{name}.err', "sh", *prefix, RUN, "--database", f"{name}/{database}",
                   "--listen", self.addresses[name], "--join", self.join(), "--timeout", timeout, *options, "--"]
        program = self.programs[name] = self.idle(command)
        program.send(runs, f"{name}/{opens}")
        return program

    def expect_rows(self, rows, names=NODES):
        for name in names:
            self.assertEqual((0, rows), self.programs[name].outcome(), name + ": " + self.errors(name))

    def errors(self, name):
        return (self.directory / f"{name}.err").read_text()

    def expect_error_output(self, name, text):
        wait_until(lambda: text in self.errors(name), f"{name} to print {text}")

    def ctl(self, name, *arguments, database="app.db"):
        """Returns the exit status and all output of dqlite-ctl."""
        done = subprocess.run([EXTENSION.with_name("dqlite-ctl"), *arguments, "--database", f"{name}/{database}"], cwd=self.directory,
                              text=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.returncode, done.stdout

    def expect_status(self, name, text):
        return wait_until(lambda: text in (output := self.ctl(name, "status")[1]) and output, f"{name} to report {text}")

    def files_aside(self):
        return sorted(str(path.relative_to(self.directory)) for path in self.directory.glob("n?/*.aside-*"))
