"""What the tests of dqlite-run's supervisor share."""

import contextlib
import os
import pathlib
import signal

from launching import RUN, LaunchingTest
from nodes import TIMEOUT_S
from processes import wait_until

# Command prefixes
SERVE = [RUN, "--database", "n1/app.db", "--timeout", "60s", "--serve", "--"]
ARCHIVE = [RUN, "--database", "n1/app.db", "--timeout", "60s", "--archive", "settings", "--"]
BOTH = [*ARCHIVE[:-1], "--serve", "--"]
TINI = ["tini", "-s", "--"]
SERVICE = ["sh", "-c", 'SYSTEMD_EXEC_PID=$$ exec "$@"', "sh"]
SCRIPT = ["sh", "-c", '"$@"; exit', "sh"]
CONTAINER = ["unshare", *([] if os.getuid() == 0 else ["--user", "--map-root-user"]), "--pid", "--fork", "--kill-child"]
# The tests may run in the background, or under a service manager.
CLEAN = ["prlimit", "--core=0", "env", "--default-signal", "-u", "NOTIFY_SOCKET"]


def stat_of(pid):
    """Returns the state, the parent and the group of a process. The state is X if it does not exist."""
    try:
        state, parent, group = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[:3]
    except OSError:
        return "X", None, None
    return state, int(parent), int(group)


def until(condition, what):
    return wait_until(condition, what, TIMEOUT_S)


def stop_process(pid):
    """Sends SIGSTOP, and waits until no thread runs. Until one of them has taken the signal, the others can still commit."""
    os.kill(pid, signal.SIGSTOP)
    until(lambda: all(stat_of(thread)[0] in "TXZ" for thread in os.listdir(f"/proc/{pid}/task")), f"process {pid} to stop")


class SupervisingTest(LaunchingTest):
    """The archive `settings` gets a transaction only at a start or an exit."""

    def setUp(self):
        super().setUp()
        (self.directory / "store").mkdir()
        (self.directory / "settings").write_text(f"store={self.directory}/store\nevery=1h\n")
        self.addCleanup(self.signal_all, signal.SIGKILL)

    def supervised(self, *prefix):
        """Returns the running program of a command that has its own session. Its `pid` is that of the command."""
        program = self.idle(prefix=[*CLEAN, "setsid", "sh", "-c", 'exec "$@" 2>errors', "sh", *prefix])
        program.run(os.getpid)
        return program

    def errors(self):
        return (self.directory / "errors").read_text()

    def processes(self):
        """Returns the running processes of this test, which all keep its directory."""
        found = []
        for entry in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (entry / "cwd").readlink() == self.directory.resolve():
                    found.append(int(entry.name))
        return found

    def children_of(self, parent):
        return [pid for pid in self.processes() if stat_of(pid)[1] == parent]

    def kill_at_once(self, *launchers):
        """Kills the launchers and their children. All stop before any dies, so that none releases a lock or takes over a node."""
        pids = [pid for launcher in launchers for pid in (launcher.pid, *self.children_of(launcher.pid))]
        for number in (signal.SIGSTOP, signal.SIGKILL):
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):  # a child dies with its launcher
                    os.kill(pid, number)
        for launcher in launchers:
            launcher.wait()

    def signal_all(self, number):
        for pid in self.processes():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def wait_for_all(self):
        until(lambda: not self.processes(), "all processes to exit")
