"""The real `sqlite3` shell as a child process, one input and one answer at a time.

Used by sql-tests, the tests of real processes and the example. Standard output and standard error of a shell share a
raw pseudo-terminal, so their lines arrive in the order in which they were written, each as soon as it is complete.

After each input the shell prints a marker, and everything before the marker is the answer. Every wait has a
deadline. A shell that exits, or is silent for too long, raises ShellError with its output so far. Only one thread at
a time may use a shell. `end_all` ends all shells; it also runs at exit.
"""

import atexit
import os
import pty
import re
import select
import signal
import subprocess
import time
import tty

# The prefix of an error depends on the shell's version and on the line of the input, so it is replaced by "Error:".
ERROR_PREFIX = re.compile(r"^(?:Parse error|Runtime error|Error:?) near line \d+:", re.M)
# Only newer shells add this line to the error of a failed .open.
SUBSTITUTE_NOTICE = re.compile(r"^Notice: using substitute in-memory database .*\n", re.M)

_living = set()


class ShellError(Exception):
    """A shell has exited, or did not answer in time."""


class Shell:
    def __init__(self, name, directory, timeout=30.0, program="sqlite3", environment=None):
        self.name = name
        self.timeout = timeout
        self._markers = 0
        self._unread = b""
        master, slave = pty.openpty()
        tty.setraw(slave)
        variables = dict(os.environ, HOME=str(directory), **(environment or {}))  # without the user's ~/.sqliterc
        self._process = subprocess.Popen([program, "-batch"], cwd=directory, stdin=subprocess.PIPE, stdout=slave,
                                         stderr=slave, env=variables)
        os.close(slave)
        self._output = master
        _living.add(self)

    @property
    def pid(self):
        return self._process.pid

    @property
    def is_alive(self):
        return self._process.poll() is None

    def run(self, text, timeout=None):
        """Gives `text` (SQL or dot commands) to the shell, and returns its answer as a list of lines."""
        self.send(text)
        return self.answer(timeout)

    def send(self, text):
        """Gives `text` to the shell without waiting. A call of `answer` must follow."""
        self._markers += 1
        try:
            self._process.stdin.write(f"{text}\n.print {self._marker()}\n".encode())
            self._process.stdin.flush()
        except BrokenPipeError:
            raise ShellError(f"{self.name}: the shell has ended ({self._ending()})") from None

    def answer(self, timeout=None):
        end = (self._marker() + "\n").encode()
        deadline = time.monotonic() + (timeout or self.timeout)
        while True:
            start = self._unread.find(end)
            if start >= 0:
                text, self._unread = self._unread[:start], self._unread[start + len(end):]
                return _lines(text)
            if not self._read(deadline - time.monotonic()):
                said = "\n".join(_lines(self._unread))
                if self.is_alive:
                    raise ShellError(f"{self.name}: no answer within {timeout or self.timeout:.0f} s; so far: {said}")
                raise ShellError(f"{self.name}: the shell ended without an answer ({self._ending()}); it said: {said}")

    def quit(self, timeout=10.0):
        """Makes the shell exit cleanly, and returns the rest of its output. Raises ShellError if it does not exit
        by itself in time.

        The exit code is 1 if the shell has ever refused an input.
        """
        try:
            self._process.stdin.write(b".quit\n")
            self._process.stdin.close()
        except BrokenPipeError:
            pass
        deadline = time.monotonic() + timeout
        while self._read(deadline - time.monotonic()):
            pass
        try:
            code = self._process.wait(max(0.0, deadline - time.monotonic()))
        except subprocess.TimeoutExpired:
            self.kill()
            raise ShellError(f"{self.name}: still there {timeout:.0f} s after .quit") from None
        said = _lines(self._unread)
        self._forget()
        if code not in (0, 1):
            raise ShellError(f"{self.name}: ended with code {code} after .quit; it said: {said}")
        return said

    def kill(self, number=signal.SIGKILL):
        """Kills the process and waits until it is gone."""
        if self.is_alive:
            self._process.send_signal(number)
        self._process.wait()
        self._forget()

    def hold(self):
        """Stops the shell, and returns when all its threads are stopped. After the signal they run, and may commit,
        for some milliseconds."""
        self._process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.pid, os.WSTOPPED)

    def resume(self):
        self._process.send_signal(signal.SIGCONT)

    def _marker(self):
        return f"--end-of-answer-{self._markers}--"

    def _read(self, seconds):
        """Reads output of the shell. Returns False if there is none within `seconds`, or the shell has exited."""
        ready, _, _ = select.select([self._output], [], [], max(0.0, seconds))
        if not ready:
            return False
        try:
            part = os.read(self._output, 65536)
        except OSError:  # the shell has closed the pseudo-terminal
            return False
        self._unread += part
        return bool(part)

    def _ending(self):
        try:
            return f"code {self._process.wait(1.0)}"
        except subprocess.TimeoutExpired:
            return "still running"

    def _forget(self):
        if self in _living:
            _living.discard(self)
            os.close(self._output)
            if not self._process.stdin.closed:
                try:
                    self._process.stdin.close()
                except BrokenPipeError:
                    pass


def end_all():
    for shell in list(_living):
        shell.kill()


def exit_on_signals():
    """Makes SIGTERM and SIGHUP end the program through its `finally` blocks, so that no child process is left."""
    def leave(number, _frame):
        raise SystemExit(128 + number)
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, leave)


def _lines(text):
    output = SUBSTITUTE_NOTICE.sub("", text.decode(errors="replace"))
    return ERROR_PREFIX.sub("Error:", output).splitlines()


atexit.register(end_all)
