"""Helpers for tests of disks: a program that runs SQL, and file systems that are unmounted after the test."""

import pathlib
import subprocess

from processes import ScratchTest

# Prints one line for each line of input: the result code of every INSERT, or the answer.
WRITER = """
node = connect(sys.argv[1])
for line in sys.stdin:
    word, _, rest = line.strip().partition(" ")
    try:
        if word == "rows":  # of 20 kB each, FIRST to LAST; stops at the first that is refused
            first, last = map(int, rest.split())
            result = "done"
            for row in range(first, last + 1):
                try: node.execute("INSERT OR REPLACE INTO t VALUES(?, randomblob(20000))", (row,))
                except sqlite3.Error as error:
                    result = error.sqlite_errorname if error.sqlite_errorcode < 256 else str(error.sqlite_errorcode)
                    result += f" at {row}"
                    break
            print(result, flush=True)
        else:
            print(*[value for row in node.execute(line) for value in row], flush=True)
    except sqlite3.Error as error:
        print("error", error.sqlite_errorcode, error, flush=True)
"""


class Program:
    def __init__(self, test, uri):
        self.process = test.start(WRITER, uri, prefix=test.inside)

    def ask(self, line):
        self.process.stdin.write(line + "\n")
        self.process.stdin.flush()
        return self.process.stdout.readline().strip()

    def kill(self):
        self.process.kill()
        self.process.wait()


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
