"""What the tests of dqlite-run and of the environment share."""

import os
import shutil
import subprocess

from processes import C_SOURCES, EXTENSION, ScratchTest, compiled_once

RUN = EXTENSION.with_name("dqlite-run")
STATE = "SELECT value FROM dqlite_status WHERE name = 'state'"


class LaunchingTest(ScratchTest):
    """Commands run in the test's directory, which has the empty directory n1."""

    def setUp(self):
        super().setUp()
        self.database = self.directory / "n1" / "app.db"
        self.database.parent.mkdir()

    def execute(self, *command, **variables):
        return subprocess.run(command, cwd=self.directory, capture_output=True, text=True, stdin=subprocess.DEVNULL,
                              env={**os.environ, "DQLITE_TIMEOUT": "60s", **variables})

    def output(self, *command, **variables):
        """Returns the output of a command, which must succeed without a word on standard error."""
        done = self.execute(*command, **variables)
        self.assertEqual((0, ""), (done.returncode, done.stderr))
        return done.stdout

    def launched(self, *program, database="n1/app.db", options=(), **variables):
        """Returns the output of a program under dqlite-run."""
        return self.output(RUN, "--database", database, *options, "--", *program, **variables)

    def compile(self, name, *flags, source="unchanged.c"):
        has_own_input = any(str(flag).startswith("-L") or not (str(flag).startswith("-") or os.path.isabs(flag)) for flag in flags)
        if has_own_input:
            subprocess.run(["cc", "-o", name, C_SOURCES / source, *flags], cwd=self.directory, check=True, capture_output=True)
        else:
            (self.directory / name).unlink(missing_ok=True)  # a program of that name may be running
            shutil.copy(compiled_once(C_SOURCES / source, *flags), self.directory / name)
        return f"./{name}"

    def checkpoint(self, database):
        """Brings the file of a node that has ended up to date, for plain SQLite: exit() does not wait for a slow disk."""
        self.launched("sqlite3", database, "PRAGMA wal_checkpoint(TRUNCATE)", database=database)

    def has_node(self, directory):
        return (self.directory / directory / "dqlite-node").is_dir()
