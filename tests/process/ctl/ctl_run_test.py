"""`dqlite-ctl run`, and the refusal of a launcher with another command. tests/integration/setup has the cases with systemd."""

import os
import shutil
import signal
import subprocess
import unittest

from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import EXTENSION, NOBODY, PYTHON, SUPPORT, free_port
from replicated_files import TOO_LARGE_BYTES, FilesTest
from single import CTL
from site_machines import SiteTest
from static_machines import StaticMachinesTest
from static_program import static_server
from supervising import CLEAN, stop_process, until
from terminals import CTRL_C, CTRL_Z, TerminalTest
from web import fetch

IDLE = ("sleep", "1000")
WITHOUT_PTRACE = ("setpriv", "--bounding-set=-sys_ptrace")
# Runs until the file `end` exists, and exits with 0 also after SIGTERM.
SLOW_TOOL = ("sh", "-c", "trap 'exit 0' TERM; echo slow >n1/slow; until test -e end; do sleep 0.05; done")


class ToolTest(FilesTest):
    def tool_line(self, name, *words, options=()):
        return [CTL, "run", "--database", f"{name}/app.db", *options, "--", *words]

    def run_tool(self, name, *words, options=(), code=0):
        """Returns the output, or the errors if the command is to fail."""
        done = self.execute(*self.tool_line(name, *words, options=options))
        self.assertEqual(code, done.returncode, done.stderr)
        self.assertFalse(code == 0 and done.stderr, done.stderr)
        return done.stderr if code else done.stdout

    def start_tool(self, name, *words):
        process = subprocess.Popen([*CLEAN, *self.tool_line(name, *words)], cwd=self.directory, text=True, start_new_session=True,
                                   stdin=subprocess.DEVNULL, stderr=subprocess.PIPE)
        self.addCleanup(lambda: (process.kill(), process.communicate()))
        return process

    def expect_failure(self, process, text):
        errors = process.communicate(timeout=TIMEOUT_S)[1]
        self.assertEqual(1, process.returncode, errors)
        self.assertIn(text, errors)

    def stored_names(self, name="n1"):
        return self.ctl(name, "files").stdout


class LibraryTest(ToolTest):
    def test_an_application_that_loads_the_library_needs_only_its_database(self):
        self.assertIn("there is no node in", self.run_tool("n1", "true", code=1))
        self.sidecar("n1", alone=True)
        self.assertEqual(0, self.ctl("n1", "wait").returncode)

        done = subprocess.run(self.tool_line("n1", "sqlite3", "n1/app.db"), cwd=self.directory, text=True, capture_output=True,
                              input="CREATE TABLE t AS SELECT count(*) AS x FROM dqlite_cluster;\n.exit 7\n")
        self.assertEqual((7, ""), (done.returncode, done.stderr))
        self.assertEqual("1\n", self.output(CTL, "run", "sqlite3", "n1/app.db", "SELECT x FROM t", DQLITE_DATABASE="n1/app.db"))

        refusal = self.execute(*self.tool_line("n1", static_server(), "n1/app.db", "DELETE FROM t"), DQLITE_ALLOW_UNREPLICATED="1")
        self.assertEqual((1, ""), (refusal.returncode, refusal.stdout))
        self.assertIn("its changes would not be replicated", refusal.stderr)
        self.assertIn("cannot run missing", self.run_tool("n1", "missing", code=127))
        self.assertIn("requires a service under --single", self.run_tool("n1", "true", options=["--if-active"], code=2))

    def test_wrong_usage(self):
        for words, message in ((["run"], "no tool was specified"),
                               (["run", "--service", "none", "true"], "'none' is not set up"),
                               (["run", "--node", "db1:9001", "true"], "unknown option --node"),
                               (["--yes", "run", "true"], "'run' must be the first word")):
            done = self.execute(CTL, *words)
            self.assertEqual(2, done.returncode, words)
            self.assertIn(message, done.stderr)

    def test_without_stored_files_a_tool_runs_on_a_waiting_machine_and_a_job_does_not(self):
        active = self.launch_all(program=IDLE)
        waiter = min(set(NODES) - {active})
        self.run_tool(waiter, "sqlite3", f"{waiter}/app.db", "CREATE TABLE t AS SELECT 'tool' AS x")
        self.assertEqual("", self.run_tool(waiter, "echo", "job", options=["--if-active"]))
        self.assertEqual("tool\n", self.run_tool(active, "sqlite3", f"{active}/app.db", "SELECT x FROM t", options=["--if-active"]))


class StaticProgramTest(ToolTest, StaticMachinesTest):
    def test_a_tool_needs_the_active_machine_and_its_success_survives_that_machine(self):
        self.start_servers(takeover="4s")
        refusal = self.run_tool("n2", static_server(), "n2/app.db", "INSERT INTO t VALUES('waiter')", code=1)
        self.assertIn(f"the active machine is {self.addresses['n1']}", refusal)

        holder = self.files_process("n1")
        stop_process(holder)
        tool = self.start_tool("n1", static_server(), "n1/app.db", "INSERT INTO t VALUES('tool')")
        until(lambda: self.tool("n1", "SELECT x FROM t") == ["tool"] and not self.children_of(tool.pid), "the end of the tool")
        self.assertIsNone(tool.poll())
        os.kill(holder, signal.SIGCONT)
        self.assertEqual(0, tool.wait(TIMEOUT_S))

        _, client = self.fail_over("n1")
        self.assertEqual(["tool"], client.ask("SELECT group_concat(x) FROM t"))

    def test_a_tool_takes_the_lock_of_a_stopped_program_and_runs_its_node(self):
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        self.launch_server("n1", "--node-directory", "node", alone=True)
        self.connect("n1")
        self.run_tool("n1", static_server(), "n1/app.db", "INSERT INTO t VALUES('running')")
        self.stop_machines("n1")

        self.assertIn("there is no node", self.run_tool("n1", "true", code=1))
        self.run_tool("n1", static_server(), "n1/app.db", "INSERT INTO t VALUES('stopped')", options=["--node-directory", "node"])
        shutil.rmtree(self.directory / "n1")
        os.mkdir(self.directory / "n1")
        self.launch_server("n1", "--node-directory", "node", alone=True)
        self.assertEqual(["running,stopped"], self.connect("n1").ask("SELECT group_concat(x) FROM t"))


class StoredFilesTest(ToolTest, SiteTest):
    def start_site(self):
        self.sidecar("n1", alone=True)
        self.assertEqual(0, self.ctl("n1", "wait").returncode)
        self.launch_site("n1", "--files", "n1", "--files-exclude", "*.log", alone=True)
        self.wait_for_service("n1", "serving")

    def test_a_stopped_service_stays_stopped_and_a_started_one_waits_for_the_tool(self):
        self.start_site()
        self.stop_machines("n1")
        self.run_tool("n1", "sh", "-c", "echo new >n1/setting; echo private >n1/tool.log; exit 3", code=3)
        self.assertRegex(self.stored_names(), "setting")
        self.assertNotRegex(self.stored_names(), "tool.log")
        self.assertEqual("stopped", self.lock("n1")["service"])

        tool = self.start_tool("n1", *SLOW_TOOL)
        until(lambda: self.content("n1/slow") and self.lock("n1")["state"] == "tool", "the tool")
        self.assertEqual("stopped", self.lock("n1")["service"])
        self.assertEqual(503, fetch(self.addresses["n1"], "/active")[0])
        self.assertIn(f"{self.addresses['n1']} (tool)", self.ctl("n1", "status").stdout)
        self.assertEqual("", self.run_tool("n1", "echo", "job", options=["--if-active"]))

        self.launch_site("n1", "--files", "n1", "--files-exclude", "*.log", alone=True)
        self.wait_for_service("n1", "starting")
        self.assertEqual(1, len(self.runs()))
        (self.directory / "end").touch()
        self.assertEqual(0, tool.wait(TIMEOUT_S))
        self.wait_for_service("n1", "serving")

    def test_a_change_that_cannot_be_stored_is_a_failure(self):
        self.start_site()
        self.run_tool("n1", *self.tool_line("n1", "touch", "n1/nested"))
        self.assertIn("nested", self.stored_names())
        self.assertIn("cannot be stored", self.run_tool("n1", "truncate", "-s", str(TOO_LARGE_BYTES), "n1/large", code=1))
        self.run_tool("n1", "rm", "n1/large")

        self.stop_machines("n1")
        self.assertIn("cannot be stored", self.run_tool("n1", "truncate", "-s", str(TOO_LARGE_BYTES), "n1/large", code=1))

    def test_the_end_of_a_background_process_is_reported(self):
        self.start_site()
        for _ in ("beside the program", "with its own lock"):
            done = self.execute(*self.tool_line("n1", "sh", "-c", "sleep 1000 &"))
            self.assertEqual((0, 1), (done.returncode, done.stderr.count("the tool has left running")), done.stderr)
            self.stop_machines("n1")

    def test_a_move_and_a_lost_lock_are_failures_although_the_tool_succeeds(self):
        nodes = {name: self.sidecar(name) for name in NODES}
        (self.directory / "n1/first").touch()
        self.assertEqual([0] * 3, [self.ctl(name, "wait").returncode for name in NODES])
        for name in NODES:
            self.launch_with_files(name, program=IDLE, takeover="4s")
        self.assertEqual("n1", self.run_number(1).launcher)
        self.wait_for_waiters("n1", 2)
        self.wait_for_voters("n1")

        tool = self.start_tool("n1", *SLOW_TOOL)
        self.expect_content("n1/slow", "slow\n")
        self.assertEqual(0, self.ctl("n1", "switchover").returncode)
        self.expect_failure(tool, "the program has moved or stopped")

        active = self.run_number(2).launcher
        self.stop_machines(*(set(NODES) - {active}))
        self.stop_machines(active)
        tool = self.start_tool("n1", "sh", "-c", f"touch started; {SLOW_TOOL[2]}")
        until((self.directory / "started").exists, "the tool")
        for name in ("n2", "n3"):
            nodes[name].kill()
        self.expect_failure(tool, "the lock was lost")


class SignalsTest(ToolTest, TerminalTest):
    def test_a_tool_without_a_lock_gets_the_terminal_and_each_signal_once(self):
        self.sidecar("n1", alone=True)
        self.assertEqual(0, self.ctl("n1", "wait").returncode)
        tool = self.open_terminal("setsid", "--ctty", *self.tool_line("n1", PYTHON, "-S", SUPPORT / "terminal_program.py", "read"))
        self.type("", "runs in the foreground")
        self.type(CTRL_Z + "one\n", "ONE in the foreground")
        self.type(CTRL_C)
        self.assertEqual(-signal.SIGINT, tool.wait(TIMEOUT_S))

        # Real-time signals are queued, so none is merged with another.
        count = "import signal; signal.pthread_sigmask(0, (40, 41)); open('began', 'w'); n = 0\nwhile signal.sigwait((40, 41)) == 40: n += 1\nexit(n)"
        tool = self.start_tool("n1", PYTHON, "-S", "-c", count)
        until((self.directory / "began").exists, "the tool")
        os.killpg(tool.pid, 40)
        os.kill(tool.pid, 41)
        self.assertEqual(1, tool.wait(TIMEOUT_S))

    def test_sigkill_for_the_group_ends_the_commands_of_a_tool_without_a_lock(self):
        self.sidecar("n1", alone=True)
        self.assertEqual(0, self.ctl("n1", "wait").returncode)
        tool = self.start_tool("n1", "sh", "-c", "sleep 1000 & touch began; wait")
        until((self.directory / "began").exists, "the tool")
        os.killpg(tool.pid, signal.SIGKILL)
        self.assertEqual("", tool.communicate(timeout=TIMEOUT_S)[1])  # ends when no process has the pipe

    def test_the_terminal_and_signals_reach_a_tool_beside_the_program_and_with_its_own_lock(self):
        self.sidecar("n1", alone=True)
        self.assertEqual(0, self.ctl("n1", "wait").returncode)
        self.launch_with_files("n1", program=IDLE, alone=True)
        self.run_number(1)
        for name in ("beside", "alone"):
            tool = self.open_terminal("setsid", "--ctty", *self.tool_line("n1", PYTHON, "-S", SUPPORT / "terminal_program.py", "read"))
            self.type("", "runs in the foreground")
            self.type(CTRL_Z + "one\n", "ONE in the foreground")
            self.type(CTRL_C)
            self.assertEqual(-signal.SIGINT, tool.wait(TIMEOUT_S))

            tool = self.start_tool("n1", "sh", "-c", f"trap 'exit 5' TERM; touch {name}; while :; do sleep 0.05; done")
            until((self.directory / name).exists, "the tool")
            tool.terminate()
            self.assertEqual(5, tool.wait(TIMEOUT_S))
            self.stop_machines("n1")


class OtherCommandTest(ToolTest):
    def test_another_command_is_refused_with_one_that_works_and_a_new_release_starts(self):
        self.launch_with_files("n1", program=IDLE, alone=True)
        self.run_number(1)
        launcher = [RUN, "--single", "--files", "n1", "--forward", "off", *self.node_options("n1")[:4], "--"]
        refused = self.execute(*launcher, "touch", "n1/once")
        self.assertEqual((2, None), (refused.returncode, self.content("n1/once")), refused.stderr)

        self.output("sh", "-c", refused.stderr.split("use: ")[1], PATH=f"{CTL.parent}:{os.environ['PATH']}")
        self.output(*launcher, "entry-point", CTL, "run", "--", "touch", "n1/twice")
        self.assertRegex(self.stored_names(), "(?s)once.*twice")

        self.stop_machines("n1")
        self.assertEqual("new\n", self.execute(*launcher, "echo", "new").stdout)

    def test_a_launcher_that_still_waits_for_its_cluster_is_the_service(self):
        self.launch_with_files("n1", program=IDLE)
        until((self.directory / "n1/dqlite-node/service-default").exists, "the launcher's record")
        refused = self.execute(RUN, "--single", "--files", "n1", "--forward", "off", *self.node_options("n1"), "--", "true")
        self.assertIn("has another command", refused.stderr)

        (self.directory / "n1/dqlite-node/service-default").unlink()  # version 0.30.0 writes none
        self.assertIn("its options are unknown", self.run_tool("n1", "touch", "n1/early", code=1))


@unittest.skipUnless(os.geteuid() == 0, "only root can enter a container, and become another user")
class ContainerTest(ToolTest):
    """A container is a PID namespace, whose root lacks CAP_SYS_PTRACE as in Docker."""

    CONTAINER = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc", *WITHOUT_PTRACE]
    AS_NOBODY = ["setpriv", f"--reuid={NOBODY}", f"--regid={NOBODY}", "--groups=4242"]
    OPTIONS = ["--single", "--database", "n1/app.db", "--files", "n1", "--forward", "off", "--"]

    def setUp(self):
        super().setUp()
        if self.execute(*self.CONTAINER, "true").returncode != 0:
            self.skipTest("no PID namespace can be created")
        self.directory.chmod(0o755)
        os.chown(self.directory / "n1", NOBODY, NOBODY)
        for file in (RUN, CTL, EXTENSION, EXTENSION.with_name("dqlite-preload.so")):
            shutil.copy(file, self.directory)

    def start_container(self, *command):
        (self.directory / "n1/ready").unlink(missing_ok=True)
        with open(self.directory / "n1.err", "a") as errors:
            self.container = subprocess.Popen([*CLEAN, *self.CONTAINER, *command, "sh", "-c", "touch n1/ready; exec sleep 1000"], cwd=self.directory,
                                              stdin=subprocess.DEVNULL, stderr=errors)
        self.addCleanup(self.container.wait)
        self.addCleanup(self.container.kill)
        until((self.directory / "n1/ready").exists, "the program")
        self.init, = self.children_of(self.container.pid)

    def stop_container(self):
        os.kill(self.init, signal.SIGKILL)
        self.container.wait(TIMEOUT_S)

    def exec(self, *words):
        return self.output("nsenter", f"--target={self.init}", "--pid", "--mount", "--wd=/", *WITHOUT_PTRACE, self.directory / "dqlite-ctl", "run", *words)

    def test_exec_finds_the_options_and_the_user_of_any_entry_point(self):
        script = f"id -u; id -G; sqlite3 {self.database} 'CREATE TABLE IF NOT EXISTS t(x); SELECT count(*) FROM dqlite_cluster'; touch {self.directory}/n1/$$"
        expected = f"{NOBODY}\n{NOBODY} 4242\n1\n"
        for entry_point in ([*self.AS_NOBODY, "env", "DQLITE_DATABASE=n1/app.db", "./dqlite-run", "--serve", "--"],
                            [*self.AS_NOBODY, "./dqlite-run", "--database", "n1/app.db", "--"],
                            ["./dqlite-run", "--takeover", "2s", *self.OPTIONS, *self.AS_NOBODY],
                            [*self.AS_NOBODY, "./dqlite-run", "--takeover", "2s", *self.OPTIONS]):
            self.start_container(*entry_point)
            self.assertEqual(expected, self.exec("--", "sh", "-c", script), entry_point)
            self.assertEqual("0\n", self.exec("--as-root", "id", "-u"))
            self.stop_container()

    def test_exec_reaches_a_separate_node_that_only_root_may_use(self):
        self.start_container("./dqlite-run", "--paged", "--node-directory", "node", "--single", "--database", "n1/app.db", "--files", "n1",
                             "--forward", f"127.0.0.1:{free_port()}:{free_port()}", "--", *self.AS_NOBODY)
        self.assertEqual(f"{NOBODY}\n", self.exec("--", "id", "-u"))

    def test_the_record_of_a_launcher_that_is_root_keeps_its_owner_and_mode(self):
        (self.directory / "n1/secret").touch(0o600)
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        os.chown(self.directory / "n1/app.db", NOBODY, NOBODY)
        for _ in range(2):
            self.assertEqual(0, self.execute("./dqlite-run", *self.OPTIONS, *self.AS_NOBODY, "true").returncode)
        done = self.execute("./dqlite-ctl", "run", "--database", "n1/app.db", "id", "-u")
        self.assertEqual((f"{NOBODY}\n", ""), (done.stdout, done.stderr))

        self.output("chown", "-R", "0", "n1")
        self.output("chmod", "-R", "g+w", "n1")
        self.assertIn("other users can change the service's options", self.run_tool("n1", "true", code=1))

    def test_root_is_told_if_it_leaves_a_file_that_cannot_be_stored(self):
        def run_as_root(script):
            return self.execute("./dqlite-ctl", "run", "--database", "n1/app.db", "--as-root", "sh", "-c", f"umask 077; {script}")

        def check(name):
            self.assertEqual(0, run_as_root(f"echo a >n1/given; sleep 0.2; chown {NOBODY} n1/given").returncode)
            done = run_as_root(f"echo a >n1/{name}")
            self.assertEqual(1, done.returncode)
            self.assertIn("that the service's user cannot read", done.stderr)
            until(lambda: run_as_root("true").returncode == 0, "a tool that changes nothing")
            self.assertEqual(1, run_as_root(f"echo b >>n1/{name}").returncode)
            self.assertEqual(0, run_as_root(f"chown {NOBODY} n1/{name}").returncode)

        self.start_container(*self.AS_NOBODY, "./dqlite-run", *self.OPTIONS)
        check("beside-the-program")
        os.kill(self.init, signal.SIGTERM)
        self.container.wait(TIMEOUT_S)
        check("with-the-lock")

    def test_a_process_with_another_effective_user_is_no_launcher(self):
        self.start_container("./dqlite-run", *self.OPTIONS, *self.AS_NOBODY)
        other = subprocess.Popen(["nsenter", f"--target={self.init}", "--pid", "setpriv", "--ruid=4242", "env", "DQLITE_EXTENSION=none",
                                  f"DQLITE_DATABASE={self.directory}/n2/app.db", "sh", "-pc", "echo; exec cat"],
                                 stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.addCleanup(other.communicate)
        other.stdout.readline()
        self.assertEqual(f"{NOBODY}\n", self.output("nsenter", f"--target={self.init}", "--pid", "--mount", "--wd=/", CTL, "run",
                                                    "--as-root", "stat", "-c%u", self.directory / "n1"))

    def test_root_takes_the_launcher_of_another_login_only_by_name(self):
        log_in = ["sh", "-c", 'printf 4242 >/proc/self/loginuid && exec "$@"', "sh"]
        if self.execute(*log_in, "true").returncode != 0:
            self.skipTest("no login ID can be set")
        self.start_container(*log_in, *self.AS_NOBODY, "./dqlite-run", *self.OPTIONS)

        done = self.execute("nsenter", f"--target={self.init}", "--pid", "--mount", "--wd=/", CTL, "run", "id", "-u")
        self.assertEqual((2, ""), (done.returncode, done.stdout))
        self.assertIn(f"another user's login, and runs as nobody; to use it, give --database {self.directory}/n1/app.db", done.stderr)
        self.assertEqual(f"{NOBODY}\n", self.exec("--database", self.directory / "n1/app.db", "id", "-u"))

    def test_another_user_is_told_to_use_sudo(self):
        self.start_container(*self.AS_NOBODY, "./dqlite-run", *self.OPTIONS)
        for options in ([], ["--database", "n1/app.db"]):
            done = self.execute("setpriv", "--reuid=4343", "--regid=4343", "--clear-groups", "./dqlite-ctl", "run", *options, "true")
            self.assertIn("; use sudo", done.stderr)

    def test_an_interactive_container_does_not_take_the_place_of_a_stopped_one(self):
        self.start_container("./dqlite-run", *self.OPTIONS, *self.AS_NOBODY)
        os.kill(self.init, signal.SIGTERM)
        self.container.wait(TIMEOUT_S)

        def compose_run(*command):
            return subprocess.run([*self.CONTAINER, "./dqlite-run", *self.OPTIONS, *command], cwd=self.directory, input="", text=True, capture_output=True)
        refused = compose_run("id", "-u")
        self.assertEqual((2, ""), (refused.returncode, refused.stdout))
        self.assertIn(": dqlite-ctl run -- id -u\n", refused.stderr)
        done = compose_run("./dqlite-ctl", "run", "--", "id", "-u")
        self.assertEqual((0, f"{NOBODY}\n"), (done.returncode, done.stdout), done.stderr)
        self.assertEqual("release\n", self.execute(*self.CONTAINER, "./dqlite-run", *self.OPTIONS, "echo", "release").stdout)
