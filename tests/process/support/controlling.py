"""Helpers for the tests of dqlite-ctl and of the manual's commands for operators."""

import json
import os
import pty
import re
import signal
import subprocess

from clusters import TLS, ClusterTest
from processes import EXTENSION

CTL = EXTENSION.with_name("dqlite-ctl")


class Terminal:
    """dqlite-ctl on a pseudo-terminal."""

    def __init__(self, directory, *arguments, **variables):
        self.seen = ""
        self.pid, self.descriptor = pty.fork()
        if self.pid == 0:
            signal.signal(signal.SIGINT, signal.SIG_DFL)  # a shell ignores it for a command in the background
            os.chdir(directory)
            os.execve(CTL, [CTL, *map(str, arguments)], {**os.environ, **variables})

    def __enter__(self):
        return self

    def __exit__(self, *_):
        if self.pid:
            os.kill(self.pid, signal.SIGKILL)
            os.waitpid(self.pid, 0)
        os.close(self.descriptor)

    def expect(self, text):
        while text not in self.seen:
            try:
                self.seen += os.read(self.descriptor, 4096).decode()
            except OSError:
                raise AssertionError(f"the command exited without {text!r}, after {self.seen!r}") from None

    def type(self, text):
        os.write(self.descriptor, text.encode())

    def exit_status(self):
        status = os.waitpid(self.pid, 0)[1]
        self.pid = 0
        return os.waitstatus_to_exitcode(status)


class ControllingTest(ClusterTest):
    PARAMETERS = TLS

    def here(self, name):
        return "--database", f"{name}/app.db"

    def there(self, name, database=""):
        return "--node", self.addresses[name] + database, "--tls", f"{name}.key"

    def run_ctl(self, *arguments, code=0, input="", **variables):
        """The exit status must be `code`, unless that is None."""
        done = subprocess.run([CTL, *map(str, arguments)], cwd=self.directory, input=input, capture_output=True, encoding="utf-8",
                              env={**os.environ, **variables})
        self.assertIn(done.returncode, (0, 1) if code is None else (code,), (arguments, done.stdout, done.stderr))
        return done

    def ctl(self, *arguments, **options):
        """Returns the standard output and then the standard error."""
        done = self.run_ctl(*arguments, **options)
        return done.stdout + done.stderr

    def ctl_json(self, *arguments, code=0):
        return json.loads(self.run_ctl(*arguments, "--json", code=code).stdout)

    def members(self, *where):
        """Returns the members of `status` by the names of their nodes."""
        names = {address: name for name, address in self.addresses.items()}
        return {names[member["address"]]: member for member in self.ctl_json("status", *where, code=None)["members"]}

    def shell(self, commands):
        """Runs commands of the manual on the machine n1. Each address and path in them becomes one of this test."""
        commands = re.sub(r"(?:10\.0\.0|127\.0\.0)\.(\d):9001", lambda found: self.addresses.get(f"n{found[1]}", self.addresses["n3"]), commands)
        commands = commands.replace("/tmp/", "./").replace("/var/backups/", "./").replace("/backup/", "./").replace("/var/lib/app", "n1")
        commands = re.sub(r"/etc/\w+/\w+\.key", "n1.key", commands)
        variables = {"PATH": f"{CTL.parent}:{os.environ['PATH']}", "LD_LIBRARY_PATH": str(CTL.parent)}
        return subprocess.run(["sh", "-ec", commands], cwd=self.directory, input="", capture_output=True, text=True, env={**os.environ, **variables})
