"""What the tests of a supervisor in a pseudo-terminal share."""

import os
import re
import select
import subprocess
import termios

from nodes import TIMEOUT_S
from supervising import CLEAN, SupervisingTest

CTRL_C, CTRL_Z, CTRL_BACKSLASH = "\x03", "\x1a", "\x1c"


class TerminalTest(SupervisingTest):
    def open_terminal(self, *command):
        master, slave = os.openpty()
        self.terminal, self.unread = self.enterContext(open(master, "r+b", buffering=0)), ""
        modes = termios.tcgetattr(slave)
        modes[3] = modes[3] & ~termios.ECHO | termios.NOFLSH
        termios.tcsetattr(slave, termios.TCSANOW, modes)

        process = self.enterContext(subprocess.Popen([*CLEAN, *command], cwd=self.directory, stdin=slave, stdout=slave, stderr=slave))
        self.addCleanup(process.kill)
        os.close(slave)
        return process

    def type(self, keys, expected=""):
        """Returns the match of the expected output."""
        self.terminal.write(keys.encode())
        while not (match := re.search(expected, self.unread, re.DOTALL)):
            self.assertTrue(select.select([self.terminal], [], [], TIMEOUT_S)[0], f"expected {expected!r}, got {self.unread!r}")
            self.unread += self.terminal.read(4096).decode()
        self.unread = self.unread[match.end():]
        return match
