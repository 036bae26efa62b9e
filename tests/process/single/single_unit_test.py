"""dqlite-run --unit without systemd: the tests restart a launcher that asks for it, and run the commands of a reload."""

import os
import shlex
import signal
import sys

from launching import RUN
from nodes import TIMEOUT_S
from replicated_files import FilesTest, write
from supervising import CLEAN, until

# Notes its steps in the file `events`. SIGUSR2 makes it fork a successor, which it names as its first argument says.
SERVER = """
import os, signal, socket, sys, time
def note(text):
    with open("events", "a") as events:
        print(text, file=events)
def announce():
    if sys.argv[1] == "notify":
        assert os.environ["NOTIFY_SOCKET"].startswith("/")
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"MAINPID=%d\\nREADY=1" % os.getpid(), os.environ["NOTIFY_SOCKET"])
    with open("pid", "w") as file:
        print(os.getpid(), file=file)
    note(f"serving {os.getpid()}")
def replace(*_):
    reading, writing = os.pipe()
    if os.fork():
        os.read(reading, 1)
        os._exit(3)
    announce()
    os.write(writing, b"x")
def stop(*_):
    note("stopping")
    while os.path.exists("busy"):
        time.sleep(0.05)
    note("stopped")
    os._exit(0)
signal.signal(signal.SIGUSR2, replace)
signal.signal(signal.SIGTERM, stop)
signal.signal(signal.SIGHUP, lambda *_: note(f"reloaded {os.getpid()}"))
announce()
while True:
    time.sleep(0.05)
"""


class UnitTest(FilesTest):
    def setUp(self):
        super().setUp()
        write(self.directory / "server.py", SERVER)
        self.server = f"{shlex.quote(sys.executable)} -S server.py"

    def start_unit(self, tag, options, settings, script, prefix=(), redirection=None):
        shell = f'exec "$@" {redirection or f"2>>{tag}.err"}'
        self.launchers[tag] = self.idle(prefix=[*CLEAN, *prefix, "setsid", "sh", "-c", shell, "sh", RUN, *options, "--unit", "--", *settings,
                                                "ExecStart=", "sh", "-c", script, "sh"])
        return self.launchers[tag].process

    def launch_unit(self, name, *settings, script="exec sleep 600", alone=False, files=False, **further):
        options = ["--single", "--takeover", self.TAKEOVER, *self.node_options(name)[:4 if alone else None]]
        options += ["--files", name, "--forward", "off"] if files else ["--files", "off"]
        return self.start_unit(name, options, settings, f"echo {name} $$ >>runs; {script}", **further)

    def events(self):
        return (self.content("events") or "").splitlines()

    def server_number(self, number):
        return int(until(lambda: [line for line in self.events() if line.startswith("serving")][number - 1:], f"server {number}")[0].split()[1])

    def expect_event(self, text):
        until(lambda: text in self.events(), f"the event '{text}'")

    def reload(self, launcher, script):
        """Retries, because a reload is skipped until the run is announced."""
        def attempt():
            done = self.execute("sh", "-c", 'exec "$@" >reload.out 2>&1', "sh", "env", f"MAINPID={launcher.pid}", RUN, "--database", "n1/app.db",
                                "--if-active=default", "--", "sh", "-ec", script)
            self.assertEqual(0, done.returncode, self.content("reload.out"))
            return "skipped" not in self.content("reload.out")
        until(attempt, "a reload")

    def expect_main_process(self, launcher, pid):
        until(lambda: launcher.send_signal(signal.SIGHUP) or f"reloaded {pid}" in self.events(), "a signal to reach the successor")


class SuccessorTest(UnitTest):
    def follow_two_successors(self, mode, setting):
        launcher = self.launch_unit("n1", setting, "KillMode=mixed", script=f"exec {self.server} {mode}", alone=True)
        for number in (1, 2):
            self.server_number(number)
            launcher.send_signal(signal.SIGUSR2)
            self.expect_main_process(launcher, self.server_number(number + 1))

        os.kill(self.server_number(3), signal.SIGKILL)
        self.assertEqual(-signal.SIGKILL, launcher.wait(TIMEOUT_S))

    def test_a_successor_that_mainpid_names_is_followed(self):
        self.follow_two_successors("notify", "Type=notify")

    def test_a_successor_that_the_pid_file_names_is_followed(self):
        self.follow_two_successors("file", f"PIDFile={self.directory}/pid")

    def test_a_process_of_another_service_is_no_successor(self):
        launcher = self.launch_unit("n1", f"PIDFile={self.directory}/pid", script=f"echo {os.getpid()} >pid; exit 3", alone=True)
        self.assertEqual(3, launcher.wait(TIMEOUT_S))

    def test_a_successor_that_the_reload_itself_starts_is_followed_and_stopped(self):
        launcher = self.launch_unit("n1", f"PIDFile={self.directory}/pid", script=f"exec {self.server} file", alone=True)
        for number in (1, 2):
            old = self.server_number(number)
            self.reload(launcher, f"kill -KILL {old}; while kill -0 {old}; do sleep 0.05; done; setsid {self.server} file & "
                                  "until grep -qx $! pid; do sleep 0.05; done")
            self.expect_main_process(launcher, self.server_number(number + 1))

        launcher.terminate()
        self.assertEqual((0, "stopped"), (launcher.wait(TIMEOUT_S), self.events()[-1]))


class StopTest(UnitTest):
    def test_a_requested_stop_awaits_a_server_that_a_script_has_started(self):
        write(self.directory / "busy", "")
        launcher = self.launch_unit("n1", "TimeoutStopSec=600", script=f"setsid {self.server} file; true", alone=True)
        server = self.server_number(1)
        launcher.terminate()
        self.expect_event("stopping")

        # The supervisor would kill a server that it has inherited after a few seconds.
        until(lambda: not os.path.exists(f"/proc/{self.run_number(1).pid}"), "the script to exit")
        self.assertNotIn(server, self.children_of(launcher.pid))
        os.remove(self.directory / "busy")
        launcher.wait(TIMEOUT_S)
        self.assertEqual("stopped", self.events()[-1])

    def test_a_crash_leaves_the_other_processes_to_the_supervisor(self):
        write(self.directory / "busy", "")
        launcher = self.launch_unit("n1", "TimeoutStopSec=600", script=f"{self.server} file; true", alone=True)
        server = self.server_number(1)
        os.kill(self.run_number(1).pid, signal.SIGKILL)
        until(lambda: server in self.children_of(launcher.pid), "the supervisor to inherit the server")


class NotifyTest(UnitTest):
    def test_the_socket_has_a_path_even_if_the_nodes_directory_is_too_long_for_one(self):
        directory = self.directory / ("long" * 30)
        directory.mkdir()
        launcher = self.start_unit("n1", ["--single", "--files=off", "--database", directory / "app.db"], ["Type=notify"],
                                   f"echo $NOTIFY_SOCKET >address; exec {self.server} notify")
        until((directory / "dqlite-node/run-default").exists, "the end of the start")

        launcher.terminate()
        self.assertEqual(0, launcher.wait(TIMEOUT_S))
        self.assertFalse(os.path.exists(self.content("address").strip()))
