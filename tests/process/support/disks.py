"""Helpers for tests of disks: a program that runs SQL, and file systems that are unmounted after the test."""

import pathlib
import sqlite3
import subprocess

import child
from nodes import Node
from processes import ScratchTest


def insert_rows(first, last):
    for row in range(first, last + 1):
        try:
            child.sql("INSERT OR REPLACE INTO t VALUES(?, randomblob(20000))", row)
        except sqlite3.Error as error:
            code = error.sqlite_errorname if error.sqlite_errorcode < 256 else error.sqlite_errorcode
            return f"{code} at {row}"
    return "done"


class DiskNode(Node):
    """A node that sees the file systems of a test."""

    def __init__(self, test, uri):
        super().__init__(test.start(child.serve, prefix=test.inside))
        self.enter(uri, busy_s=5)

    def write_rows(self, first, last):
        """Writes rows of 20 kB. Returns "done", or the error code and the number of the first row that is refused."""
        return self.run(insert_rows, first, last)

    def ask(self, text):
        """Returns all values as one line, or the error code."""
        code, rows = self.attempt(child.query, text)
        if code != 0:
            return f"error {code}"
        return " ".join(str(value) for row in rows for value in row)


class DiskTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.inside = []  # command prefix that runs a program where the test's file systems are mounted

    def mount_all(self, commands, why_not, as_user=False):
        """Runs mount commands in a mount namespace of their own. `as_user` adds a user namespace, so that root is
        not needed. If this is impossible, the test is skipped with the reason `why_not`."""
        options = ["-U", "-m"] if as_user else ["-m"]
        script = " && ".join([*commands, "echo up", "exec cat"])
        self.holder = subprocess.Popen(["unshare", *options, *(["-r"] if as_user else []), "sh", "-c", script],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.addCleanup(self.unmount, self.holder)
        if self.holder.stdout.readline() != "up\n":
            self.skipTest(f"{why_not}: {self.holder.stderr.read().strip()}")
        self.inside = ["nsenter", "-t", str(self.holder.pid), *options, *(["--preserve-credentials"] if as_user else [])]

    def unmount(self, holder=None):
        """Unmounts all file systems. Programs that use them must have ended."""
        holder = holder or self.holder
        holder.kill()
        holder.communicate()

    def path(self, name):
        """Returns the path of a file in the namespace, as seen from outside."""
        return pathlib.Path(f"/proc/{self.holder.pid}/root{self.directory}/{name}")
