"""A process that runs only a node raises its soft limit of descriptors, and the program keeps its own."""

import re
import signal
import subprocess

from launching import RUN
from supervising import SupervisingTest

LIMITED = ["prlimit", "--nofile=256:1024", RUN, "--database", "n1/app.db"]
HOST_LIMITS = """cat /proc/$(sqlite3 n1/app.db "SELECT value FROM dqlite_status WHERE name = 'host_process'")/limits"""


class DescriptorLimitTest(SupervisingTest):
    def soft_limits(self, *options):
        """Returns the limits of a program and of its node."""
        done = self.execute(*LIMITED, *options, "--", "sh", "-c", f"cat /proc/self/limits; {HOST_LIMITS}")
        self.assertEqual(0, done.returncode, done.stderr)
        return re.findall(r"Max open files +(\d+)", done.stdout)

    def test_beside_a_program(self):
        self.assertEqual(["256", "1024"], self.soft_limits("--serve"))
        self.assertEqual(["256", "1024"], self.soft_limits("--single", "--files=off"))

    def test_without_a_program(self):
        node = self.enterContext(subprocess.Popen(LIMITED, cwd=self.directory, text=True, stderr=subprocess.PIPE))
        self.addCleanup(node.send_signal, signal.SIGKILL)
        self.assertTrue(any("is running" in line for line in node.stderr))
        self.assertEqual(["256", "1024"], self.soft_limits())
