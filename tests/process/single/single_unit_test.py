"""dqlite-run --unit without systemd: the tests restart a launcher that asks for it, and run the commands of a reload."""

import os
import shlex
import signal
import subprocess
import sys

from launching import RUN
from nodes import NODES, TIMEOUT_S
from replicated_files import FilesTest, write
from single import CTL
from supervising import CLEAN, until

RESTART = 251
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


class MoveTest(UnitTest):
    """The nodes outlast the launchers, as after a setup."""

    def start_units(self, launch):
        for name in NODES:
            self.sidecar(name)
        self.wait_for_voters("n1")
        launch("n1")
        until(lambda: self.runs() or self.ctl("n1", "files", "choose", "--yes").returncode == 0, "the choice of the first files")
        self.run_number(1)
        launch("n2")

    def move(self, target):
        count = len(self.runs())
        until(lambda: self.ctl(target, "switchover", self.addresses[target]).returncode == 0, f"a move to {target}")
        self.assertEqual(target, self.run_number(count + 1).launcher)

    def launch_with_inputs(self, name):
        top = self.directory / name
        inputs = [f"{top}/env", f"-{top}/optional/*.env", f"{self.directory}/{name}.link", f"{top}/credentials", f"{self.directory}/local"]
        return self.launch_unit(name, f"Files={top}", *(f"Input={path}" for path in inputs), files=True)

    def write_inputs(self):
        write(self.directory / "local", "old")
        for name in ("n1", "n2"):
            for path in ("env", "target", "credentials/key"):
                write(self.directory / name / path, "old")
            (self.directory / f"{name}.link").symlink_to(f"{name}/target")

    def expect_restart(self, name, path):
        self.assertEqual(RESTART, self.launchers[name].process.wait(TIMEOUT_S))
        self.assertRegex(self.errors(name), f"{path} has changed[^\n]*\n[^\n]*$")

    def test_a_launcher_exits_for_a_restart_if_an_input_has_changed(self):
        self.write_inputs()
        self.start_units(self.launch_with_inputs)
        changes = [("n2/optional/a.env", lambda: write(self.directory / "n1/optional/a.env", "new")),
                   ("n2/optional/a.env", lambda: os.remove(self.directory / "n1/optional/a.env")),
                   ("n2.link", lambda: write(self.directory / "n1/target", "new")),
                   ("n2/credentials/key", lambda: write(self.directory / "n1/credentials/key", "new"))]
        for path, change in changes:
            self.wait_for_waiters("n1", 1)
            change()
            self.expect_restart("n2", path)
            self.launch_with_inputs("n2")

        # The machine that has run the program has old values too. The file outside --files does not count.
        self.wait_for_waiters("n1", 1)
        write(self.directory / "local", "new")
        self.move("n2")
        self.expect_restart("n1", "n1.link")
        self.launch_with_inputs("n1")
        self.expect_status("n2", "failover: yes")

        # Without a required file, the unit could not start again.
        os.remove(self.directory / "n2/env")
        self.move("n1")
        self.assertIn("cannot start without", self.errors("n1"))

    def test_the_active_machine_checks_its_inputs_before_it_restarts_the_program(self):
        self.write_inputs()
        self.sidecar("n1", alone=True)
        top = self.directory / "n1"
        settings = [f"Files={top}", f"Input={top}/env"]
        self.launch_unit("n1", *settings, files=True, alone=True)
        self.run_number(1)

        write(top / "dqlite-node/files-aside/20270101T000000Z/env", "new")
        choice = self.spawn_ctl("n1", "files", "choose", top / "dqlite-node/files-aside/20270101T000000Z/env", "--yes", "--force")
        self.expect_restart("n1", "n1/env")
        self.assertEqual((1, "new"), (len(self.runs()), self.content("n1/env")))

        self.launch_unit("n1", *settings, files=True, alone=True)
        self.assertEqual(0, choice.wait(TIMEOUT_S))
        self.assertNotIn("failed", self.ctl("n1", "status").stdout)

    def spawn_ctl(self, name, *words):
        process = subprocess.Popen([CTL, *words, "--database", f"{name}/app.db", "--timeout", "60s"], cwd=self.directory, stdin=subprocess.DEVNULL)
        self.addCleanup(lambda: (process.kill(), process.wait()))
        return process

    def test_an_input_that_each_start_overwrites_causes_only_one_restart(self):
        self.write_inputs()
        write(self.directory / "n2/env", "of the first start")
        self.start_units(self.launch_with_inputs)
        self.expect_restart("n2", "n2/env")

        write(self.directory / "n2/env", "of the second start")
        self.launch_with_inputs("n2")
        self.move("n2")
        self.assertIn("overwrites that file", self.errors("n2"))

    def test_outputs_stay_on_their_machine_and_the_runtime_directory_is_reset(self):
        def launch(name):
            runtime = self.directory / f"{name}.run"
            write(runtime / "prepared/kept", "")
            script = f"echo out {name}; echo error {name} >&2; cd {runtime}; find . -mindepth 1 >../listed; mkdir added; touch added/a prepared/socket"
            self.launch_unit(name, "RuntimeDirectoryPreserve=no", script=f"{script}; echo {name} >../ready; exec sleep 600", files=True,
                             prefix=["env", f"RUNTIME_DIRECTORY={runtime}"], redirection=f">{name}/out 2>>{name}/{name}.log")
            self.start_unit(f"{name}-worker", ["--database", f"{name}/app.db", "--while-active=default"], [], f"echo worker {name}; exec sleep 600",
                            redirection=f">>{name}/worker.log 2>/dev/null")

        self.start_units(launch)
        for name, other, count in (("n1", "n2", 1), ("n2", "n1", 1), ("n1", None, 2)):
            self.expect_content("ready", f"{name}\n")
            self.assertEqual(["./prepared", "./prepared/kept"], self.content("listed").split())
            self.assertEqual(f"out {name}\n" * count, self.content(f"{name}/out"))
            self.assertEqual(count, self.content(f"{name}/{name}.log").count(f"error {name}"))
            self.expect_content(f"{name}/worker.log", f"worker {name}\n" * count)
            if other:
                self.move(other)
        self.assertEqual([None, [], []], [self.content("n2/n1.log"), self.contents_aside("n1"), self.contents_aside("n2")])
