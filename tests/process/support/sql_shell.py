"""Types into the shell of `dqlite-ctl sql` on a pseudo-terminal."""

import os
import re
import signal
import subprocess
import termios

from controlling import CTL

ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"
PROMPT = r"(?:app\.db|   \.\.\.)[*!]?> "


class SqlShell:
    """The terminal outlives the process, so that its settings can be examined afterwards."""

    def __init__(self, directory, *arguments, parent=(), typed="", **variables):
        """`parent` is a command that starts the shell, and `typed` waits in the terminal before that."""
        self.keyboard, self.terminal = os.openpty()
        termios.tcsetwinsize(self.terminal, (24, 200))
        self.first_settings = self.settings()
        self.unread = b""
        self.prompt = ""
        self.type(typed)

        command = ["env", "--default-signal", "setsid", "--ctty", *parent, CTL, "sql", *map(str, arguments)]
        self.process = subprocess.Popen(command, cwd=directory, stdin=self.terminal, stdout=self.terminal, stderr=self.terminal,
                                        env={**os.environ, "TERM": "xterm", "LC_ALL": "C", **variables})
        self.answer()

    def close(self):
        self.process.kill()
        self.process.wait()
        os.close(self.keyboard)
        os.close(self.terminal)

    def settings(self):
        return termios.tcgetattr(self.terminal)

    def type(self, text):
        data = text.encode(errors="surrogateescape")
        while data:
            data = data[os.write(self.keyboard, data):]

    def expect(self, pattern):
        """Returns the output up to the end of the pattern."""
        while not (found := re.search(pattern.encode(), self.unread)):
            try:
                self.unread += os.read(self.keyboard, 65536)
            except TimeoutError:
                raise AssertionError(f"no {pattern!r} in {self.unread[-2000:]!r}") from None

        output, self.unread = self.unread[:found.end()], self.unread[found.end():]
        return output.decode(errors="replace").replace("\r\n", "\n")

    def answer(self):
        """Returns the output before the next prompt, without the progress line."""
        output, self.prompt = re.split(f"({PROMPT})$", self.expect(PROMPT))[:2]
        return re.sub(r"\r\x1b\[K(?:[^\r\n]*\(\d+ s\)[^\r\n]*)?", "", output)

    def enter(self, line):
        """Returns the answer to one line, without its echo."""
        self.type(line + "\n")
        return self.answer().partition("\n")[2]

    def paste(self, *lines):
        self.type("".join(line + "\n" for line in lines))
        return "".join(self.answer() for _ in lines)

    def cancel(self, statement):
        """Presses Ctrl-C when the statement is running, and returns the answer."""
        self.type(statement + "\n")
        self.expect(r"running \(")
        self.type("\x03")
        return self.answer()

    def end_by(self, number: signal.Signals):
        self.process.send_signal(number)
        return self.process.wait()
