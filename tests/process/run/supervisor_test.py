"""The supervisor of --serve and --archive: signals beside tini, restarts of the node, and the end of a container or a service."""

import contextlib
import os
import signal
import sqlite3
import subprocess

from controlling import CTL
from launching import RUN
from nodes import TIMEOUT_S
from processes import IS_LONG, free_port
from supervising import ARCHIVE, BOTH, CLEAN, CONTAINER, SCRIPT, SERVE, SERVICE, TINI, SupervisingTest, stat_of, stop_process, until

CATCHABLE = sorted(set(map(int, signal.valid_signals())) - {signal.SIGKILL, signal.SIGSTOP})
CRASHES = {signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV}
KEPT_BY_TINI = CRASHES | {signal.SIGTRAP, signal.SIGSYS, signal.SIGTTIN, signal.SIGTTOU, signal.SIGCHLD}


def block_signals():
    signal.pthread_sigmask(signal.SIG_BLOCK, CATCHABLE)


def next_signal(timeout=TIMEOUT_S):
    """Returns the number of the next signal if the parent has sent it, and otherwise its negative."""
    info = signal.sigtimedwait(CATCHABLE, timeout)
    return info and (info.si_signo if info.si_pid == os.getppid() else -info.si_signo)


def exit_cleanly_on_sigterm():
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))


def start_worker():
    return os.posix_spawnp("sleep", ["sleep", "300"], os.environ)


def commit(row):
    with sqlite3.connect("n1/app.db", timeout=60) as db:
        db.execute("CREATE TABLE IF NOT EXISTS t(x)")
        db.execute("INSERT INTO t VALUES(?)", (row,))


class SupervisorTest(SupervisingTest):
    def node_process(self):
        """Returns the process of dqlite-run whose parent is one, too."""
        launchers = []
        for pid in self.processes():
            with contextlib.suppress(OSError):
                if RUN.samefile(f"/proc/{pid}/exe"):
                    launchers.append(pid)
        node, = (pid for pid in launchers if stat_of(pid)[1] in launchers)
        return node

    def wait_for_starts(self, count):
        until(lambda: self.errors().count("is running") == count, f"start {count} of the node")

    def archived(self):
        (self.directory / "old.db").unlink(missing_ok=True)
        self.execute(CTL, "restore", "--at", "latest", "--to", "old.db", "--archive", "settings")
        return self.stock("old.db", "SELECT x FROM t")

    def server(self, *prefix):
        """Returns a program that has committed, and takes its signals only with `next_signal`."""
        program = self.supervised(*prefix)
        program.run(block_signals)
        program.run(commit, "first")
        return program

    def check_last_commit(self, server):
        """The server commits, and exits without its exit handlers."""
        row = os.urandom(4).hex()
        server.run(commit, row)
        self.assertIsNone(server.run(next_signal, 0))
        server.send(os._exit, 0)
        self.wait_for_all()
        self.assertIn(row, self.archived(), self.errors())


class SignalTest(SupervisorTest):
    SUPERVISORS = (TINI, SERVE, ARCHIVE, TINI + SERVE)

    def test_each_signal_arrives_once(self):
        for prefix in self.SUPERVISORS:
            program = self.supervised(*prefix)
            program.run(block_signals)
            for number in set(CATCHABLE) - (KEPT_BY_TINI if "tini" in prefix else set()):
                for send in (os.kill, os.killpg):
                    send(program.pid, number)
                    self.assertEqual(number, program.run(next_signal), (prefix, send))
            self.assertIsNone(program.run(next_signal, 0))
            program.end()

    def test_program_has_its_own_group_and_inherits_nothing_else(self):
        def inheritance():
            masks = [line for line in open("/proc/self/status") if line.startswith(("SigBlk", "SigIgn"))]
            return os.getpgrp() == os.getpid(), masks, os.listdir("/proc/self/fd")

        unusual = ["env", "--ignore-signal=HUP", "--block-signal=USR1"]
        expected = self.supervised(*unusual).run(inheritance)
        for prefix in (*(unusual + supervisor for supervisor in self.SUPERVISORS), SERVICE + unusual + SERVE):
            program = self.supervised(*prefix)
            self.assertEqual(expected, program.run(inheritance), prefix)
            program.end()

    def test_orphans_are_reaped_and_the_exit_status_is_kept(self):
        for prefix in self.SUPERVISORS:
            program = self.supervised(*prefix)
            orphan = int(program.run(lambda: subprocess.check_output("sleep 300 >&- & echo $!", shell=True)))
            self.assertEqual(program.run(os.getppid), stat_of(orphan)[1])
            os.kill(orphan, signal.SIGKILL)
            until(lambda: stat_of(orphan)[0] == "X", "the orphan to be reaped")
            program.send(os._exit, 42)
            self.assertEqual(42, program.process.wait(TIMEOUT_S))

    def test_stop_without_a_terminal_affects_only_the_program(self):
        for prefix in (TINI, SERVE):
            program = self.supervised(*prefix)
            pid = program.run(os.getpid)
            for target, number in ((pid, signal.SIGSTOP), (program.pid, signal.SIGTSTP)):
                os.kill(target, number)
                until(lambda: stat_of(pid)[0] == "T", "the program to stop")
                os.kill(target, signal.SIGCONT)
                program.run(os.getpid)
            program.end()

    def test_fatal_signal_to_the_group_ends_the_workers_and_loses_nothing(self):
        for prefix, number in ((BOTH, signal.SIGKILL), (ARCHIVE, signal.SIGKILL), (ARCHIVE, signal.SIGTERM), (ARCHIVE, signal.SIGHUP)):
            program, row = self.supervised(*prefix), os.urandom(4).hex()
            program.run(start_worker)
            program.run(commit, "first")
            program.run(commit, row)
            os.killpg(program.pid, number)
            self.wait_for_all()
            self.assertEqual(-number, program.process.wait())
            self.assertIn(row, self.archived())

    def test_daemon_survives_outside_a_container(self):
        program = self.supervised(*SERVE)
        daemon = program.run(start_worker)
        program.send(os._exit, 0)
        self.assertEqual(0, program.process.wait(TIMEOUT_S))
        self.assertEqual([daemon], self.processes())

    def test_node_alone_stops_cleanly_on_sigquit(self):
        node = self.enterContext(subprocess.Popen([*CLEAN, RUN, "--database", "n1/app.db"], cwd=self.directory, stderr=subprocess.PIPE, text=True))
        self.addCleanup(node.kill)
        self.assertIn("is running", node.stderr.readline())
        node.send_signal(signal.SIGQUIT)
        self.assertEqual(0, node.wait(TIMEOUT_S))


class ScriptTest(SupervisorTest):
    TRAPPING = ["-c", 'trap "echo cleaned >&2" TERM INT QUIT HUP USR1; "$@"; exit', "sh"]

    def assert_no_signal(self, server):
        """The supervisor and the server take signals in the order of their numbers, and a shell ignores SIGWINCH."""
        os.killpg(server.pid, signal.SIGWINCH)
        self.assertEqual(signal.SIGWINCH, abs(server.run(next_signal)))

    def test_group_signal_reaches_the_foreground_server_once_and_not_its_worker(self):
        script = self.directory / "start"
        script.write_text(f"#!/usr/bin/env bash\n{self.TRAPPING[1]}\n")
        script.chmod(0o755)
        single = [*SERVE[:-2], "--single", "--files=off", "--takeover", "60s", "--"]
        for prefix in ([*SERVE, script], [*single, "env", "A=1", script], [*ARCHIVE, "sh", *self.TRAPPING, script]):
            server = self.supervised(*prefix)
            worker = server.run(start_worker)
            server.run(block_signals)
            for number in (signal.SIGHUP, signal.SIGUSR1, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM):
                os.killpg(server.pid, number)
                self.assertEqual(-number, server.run(next_signal), prefix)
                os.kill(server.pid, number)
                self.assert_no_signal(server)

            self.assertIn(worker, self.processes())
            os.kill(worker, signal.SIGKILL)
            server.send(os._exit, 7)
            self.assertEqual(7, server.process.wait(TIMEOUT_S))
            self.assertIn("cleaned", self.errors())
            self.wait_for_all()

    def test_server_of_a_script_that_dies_gets_the_group_signal_once(self):
        for script in (SCRIPT, [*SCRIPT, "bash", *self.TRAPPING]):
            server = self.server(*ARCHIVE, *script)
            os.killpg(server.pid, signal.SIGTERM)
            self.assertEqual(signal.SIGTERM, abs(server.run(next_signal)))
            self.check_last_commit(server)

    def test_background_server_is_left_to_the_trap_unless_it_keeps_running(self):
        server = self.server(*SERVE, "sh", "-c", 'trap \'kill -HUP $!\' HUP; trap : TERM; exec 3<&0; "$@" <&3 & until wait; do :; done', "sh")
        os.killpg(server.pid, signal.SIGHUP)
        self.assertEqual(signal.SIGHUP, server.run(next_signal))
        self.assert_no_signal(server)
        os.killpg(server.pid, signal.SIGTERM)
        self.assertEqual(-signal.SIGTERM, server.run(next_signal))


class RestartTest(SupervisorTest):
    def test_dead_node_is_reported_and_restarted(self):
        for prefix in (SERVE, SERVICE + SERVE):
            program = self.supervised(*prefix)
            for starts, number in enumerate((signal.SIGKILL, signal.SIGSEGV), 1):
                self.wait_for_starts(starts)
                node = self.node_process()
                os.kill(node, number)
                self.wait_for_starts(starts + 1)
                self.assertIn(f"node process {node} was killed by signal {number.value}", self.errors())
            self.assertEqual(self.node_process(), program.enter("n1/app.db").status("host_process"))
            program.end()
            self.wait_for_all()

    def check_failing_node_ends_the_program(self, prefix, status):
        self.output(CTL, "key", "key")
        program = self.supervised("env", "DQLITE_TLS=key", f"DQLITE_LISTEN=127.0.0.1:{free_port()}", *prefix)
        program.run(exit_cleanly_on_sigterm)
        self.wait_for_starts(1)
        (self.directory / "key").unlink()
        os.kill(self.node_process(), signal.SIGKILL)
        self.assertEqual(status, program.process.wait(TIMEOUT_S))
        self.assertRegex(self.errors(), "key.*\n.*after 5 restarts\n.*ending the program")
        self.wait_for_all()

    def test_failing_node_ends_the_program(self):
        self.check_failing_node_ends_the_program(SERVE, 1)

    def test_failing_node_fails_the_service(self):
        self.check_failing_node_ends_the_program(SERVICE + SERVE, -signal.SIGKILL)

    def test_last_upload_follows_a_killed_node(self):
        for prefix in (BOTH, ARCHIVE):
            server = self.server(*prefix)
            os.kill(self.node_process(), signal.SIGKILL)
            until(lambda: "restarting" in self.errors(), "the report")
            self.check_last_commit(server)

    def test_last_upload_follows_a_node_that_dies_after_the_program(self):
        server = self.server(*BOTH)
        server.run(commit, "last")
        pid, node = server.run(os.getpid), self.node_process()
        stop_process(node)
        server.send(os._exit, 3)
        until(lambda: stat_of(pid)[0] == "X", "the program to be reaped")
        os.kill(node, signal.SIGKILL)
        self.assertEqual(3, server.process.wait(TIMEOUT_S))
        self.assertEqual(["first", "last"], self.archived())


class ServiceTest(SupervisorTest):
    """A service manager signals every process. tests/vm has the real systemd."""

    def test_node_ignores_signals(self):
        for prefix in (SERVE, ARCHIVE):
            server = self.server(*SERVICE, *prefix)
            before = self.processes()
            for number in set(CATCHABLE) - CRASHES:
                self.signal_all(number)
                self.assertEqual(number, server.run(next_signal))
            server.run(commit, "second")
            self.assertEqual(before, self.processes())
            server.end()
            self.wait_for_all()
            self.assertNotIn("node process", self.errors())

    def test_node_outlives_the_server_of_a_script(self):
        for prefix, number in ((BOTH, signal.SIGQUIT), (ARCHIVE, signal.SIGTERM)):
            server = self.server(*SERVICE, *prefix, *SCRIPT)
            self.signal_all(number)
            self.assertEqual(-number, server.process.wait(TIMEOUT_S))
            self.assertEqual(-number, server.run(next_signal))
            self.assertIsNone(server.run(next_signal, 0.5))  # a graceful shutdown takes time
            self.check_last_commit(server)

    def test_node_outlives_a_killed_supervisor(self):
        server = self.server(*SERVICE, *BOTH)
        supervisor, = set(self.processes()) - {server.pid, self.node_process()}
        os.kill(supervisor, signal.SIGKILL)
        until(lambda: "no longer supervised" in self.errors(), "the warning")
        self.check_last_commit(server)


class ContainerTest(SupervisorTest):
    def setUp(self):
        super().setUp()
        if self.execute(*CONTAINER, "--mount-proc", "true").returncode != 0:
            self.skipTest("process namespaces are not available")

    def stop(self, container, number=signal.SIGTERM):
        first, = self.children_of(container.pid)
        os.kill(first, number)

    def test_server_of_a_script_shuts_down_before_the_node(self):
        without_proc = ["--mount", "sh", "-c", 'mount -t tmpfs none /proc && exec "$@"', "sh"]
        for prefix, number in ((["--mount-proc", *ARCHIVE, *SCRIPT], signal.SIGTERM),
                               (["--mount-proc", *BOTH, *SCRIPT, *SCRIPT], signal.SIGQUIT),
                               ([*TINI, *ARCHIVE, *SCRIPT, "setsid"], signal.SIGTERM),
                               ([*without_proc, *ARCHIVE, *SCRIPT], signal.SIGTERM)):
            server = self.server(*CONTAINER, *prefix)
            self.stop(server, number)
            self.assertEqual(number, server.run(next_signal), prefix)
            self.assertIsNone(server.run(next_signal, 0.3))
            self.check_last_commit(server)
            self.assertEqual(128 + number, server.process.wait())
            self.assertNotIn("warning", self.errors())

    def test_server_is_stopped_if_its_script_exits_and_a_sidecar_is_not(self):
        os.mkfifo(self.directory / "leave")
        with_sidecar = ["sh", "-c", 'sleep 300 & export SIDECAR=$!; exec "$@"', "sh"]
        server = self.server(*CONTAINER, *with_sidecar, *ARCHIVE, "sh", "-c", 'exec 3<&0; "$@" <&3 & read _ <leave; exit 4', "sh")
        (self.directory / "leave").write_text("\n")
        self.assertEqual(signal.SIGTERM, server.run(next_signal))
        server.run(commit, "second")
        server.run(lambda: os.kill(int(os.environ["SIDECAR"]), 0))
        self.check_last_commit(server)
        self.assertEqual(4, server.process.wait())

    def test_server_that_keeps_running_is_killed_before_the_last_upload(self):
        server = self.server(*CONTAINER, *ARCHIVE, *SCRIPT)
        self.stop(server)
        server.run(commit, "last")
        self.assertEqual(128 + signal.SIGTERM, server.process.wait(TIMEOUT_S))
        self.assertIn("it is killed", self.errors())
        self.assertEqual(["first", "last"], self.archived())

    def test_shell_that_hides_sigterm_gets_a_warning(self):
        forwarding = ["sh", "-c", "trap 'kill $!' TERM; \"$@\" & wait", "sh"]
        for above, warns in ((SCRIPT, True), (SCRIPT + SCRIPT, True), (TINI + SCRIPT, True), ([], False), (TINI, False), (forwarding, False)):
            for prefix in (ARCHIVE, SERVE) if IS_LONG or above == SCRIPT else (ARCHIVE,):
                done = self.execute(*CLEAN, *CONTAINER, "--mount-proc", *above, *prefix, "true")
                self.assertEqual((0, warns), (done.returncode, "exec dqlite-run" in done.stderr), above)
