"""The supervisor in a pseudo-terminal, below an interactive bash."""

import os
import shlex
import signal
import termios

from nodes import TIMEOUT_S
from processes import PYTHON, SUPPORT
from supervising import ARCHIVE, CONTAINER, SERVE, TINI, stat_of, until
from terminals import CTRL_BACKSLASH, CTRL_C, CTRL_Z, TerminalTest

PROGRAM = [PYTHON, "-S", SUPPORT / "terminal_program.py"]


def line(prefix, mode):
    return shlex.join(map(str, [*prefix, *PROGRAM, mode]))


class WithoutShellTest(TerminalTest):
    """As under `ssh -t` and `docker run -it`, where nothing could continue a stopped program."""

    def check_keys(self, prefix, status):
        process = self.open_terminal(*prefix, "setsid", "--ctty", *SERVE, *PROGRAM, "read")
        self.type("", "runs in the foreground")
        self.type(CTRL_Z + "one\n", "ONE in the foreground")
        self.type(CTRL_C)
        self.assertEqual(status, process.wait(TIMEOUT_S))

    def test_session_leader(self):
        self.check_keys([], -signal.SIGINT)

    def test_process_1(self):
        if self.execute(*CONTAINER, "true").returncode != 0:
            self.skipTest("process namespaces are not available")
        self.check_keys(CONTAINER, 128 + signal.SIGINT)


class ShellTest(TerminalTest):
    def setUp(self):
        super().setUp()
        self.open_terminal("env", "PS1=status $? > ", "HISTFILE=", "LC_ALL=C", "setsid", "--ctty", "bash", "--norc", "--noediting", "-ib")
        self.prompt_after("", 0)

    def prompt_after(self, keys, status):
        match = self.type(keys, r"(.*?)status (\d+) > ")
        self.assertEqual(status, int(match[2]), match[1])

    def launch(self, command, place="foreground"):
        match = self.type(command + "\n", r"process (\d+) .*?runs in the (\w+)")
        self.assertEqual(place, match[2], command)
        return int(match[1])

    def script(self, text, shell="bash"):
        (self.directory / "script").write_text(text)
        return f"{shell} script"

    def suspend_and_resume(self, program):
        self.prompt_after(CTRL_Z, 128 + signal.SIGTSTP)
        until(lambda: stat_of(program)[0] == "T", "the program to stop")
        self.type("fg\n")
        until(lambda: stat_of(program)[0] != "T", "the program to continue")

    def test_each_key_arrives_once(self):
        commands = [(line(prefix, "count"), "foreground") for prefix in (TINI, SERVE, ARCHIVE, TINI + SERVE)]
        for columns, (command, place) in enumerate([*commands, ("true | " + line(ARCHIVE, "count"), "background")], 80):
            self.launch(command, place)
            self.type(CTRL_C, "SIGINT")
            termios.tcsetwinsize(self.terminal, (24, columns))
            self.type("", "SIGWINCH")
            self.assertEqual("2", self.type(CTRL_BACKSLASH, r"(\d+) signals")[1], command)
            self.prompt_after("", 0)

    def test_ctrl_c_ends_a_program_that_tries_to_detach(self):
        for prefix in (TINI, SERVE):
            self.launch(line(prefix, "detach"))
            self.prompt_after(CTRL_C, 130)

    def test_ctrl_z_and_fg(self):
        for command in (line(SERVE, "read"), self.script(line(ARCHIVE, "read") + "; exit")):
            program = self.launch(command)
            for _ in range(2):
                self.suspend_and_resume(program)
                self.type("one\n", "ONE in the foreground")
            self.prompt_after("quit\n", 0)

    def test_node_serves_while_the_job_is_stopped(self):
        self.launch(line(SERVE, "wait"))
        self.prompt_after(CTRL_Z, 128 + signal.SIGTSTP)
        self.assertEqual("7\n", self.launched("sqlite3", "n1/app.db", "CREATE TABLE t AS SELECT 7; SELECT * FROM t"))
        self.type("kill %1\n", "Terminated")

    def test_background_job_stops_at_its_read(self):
        program = self.launch(line(SERVE, "read") + " &", "background")
        self.type("", "Stopped")
        self.type("bg\n", "Stopped")
        self.type("fg\n")
        until(lambda: os.tcgetpgrp(self.terminal.fileno()) == program, "the program to get the terminal")
        self.type("one\n", "ONE in the foreground")
        self.prompt_after("quit\n", 0)

    def test_running_background_job_comes_to_the_foreground(self):
        program = self.launch(line(SERVE, "wait") + " &", "background")
        shell = os.tcgetpgrp(self.terminal.fileno())
        self.type("fg\n", "terminal_program")
        until(lambda: os.tcgetpgrp(self.terminal.fileno()) != shell, "the job to get the terminal")
        self.suspend_and_resume(program)
        self.prompt_after(CTRL_C, 130)

    def test_pager_keeps_the_terminal(self):
        program = self.launch(line(SERVE, "wait") + " | sed -u s/^/paged-/ /dev/tty", "background")
        self.type("one\n", "paged-one")
        self.suspend_and_resume(program)
        self.type("two\n", "paged-two")
        self.prompt_after(CTRL_C, 130)

    def test_program_in_a_pipeline_can_read_the_terminal(self):
        # The child of the shell reads, and the shell itself does not stop.
        for prefix in (SERVE, [*ARCHIVE, "sh", "-c", 'trap : TTIN; "$@"; exit', "sh"]):
            program = self.launch(line(prefix, "read") + " | sleep 300", "background")
            self.type("one\n", "ONE in the foreground")
            self.suspend_and_resume(program)
            self.type("two\n", "TWO in the foreground")
            self.prompt_after(CTRL_C, 130)

    def test_sqlite_shell_prompts_in_a_pipeline(self):
        self.type(shlex.join(map(str, ["env", "SQLITE_HISTORY=history", *SERVE, "sqlite3", "n1/app.db"])) + " | cat\n", "sqlite> ")
        self.type("SELECT 6 * 7;\n", "42.*sqlite> ")
        self.prompt_after(".quit\n", 0)

    def test_program_that_stops_itself_for_the_terminal_continues(self):
        self.launch(line([*ARCHIVE, "sh", "-c", 'kill -TTOU $$; kill -TTOU $$; exec "$@"', "sh"], "read") + " | cat")
        self.prompt_after("quit\n", 0)

    def test_inherited_notify_socket_does_not_tie_the_node_to_a_pipeline(self):
        self.prompt_after(shlex.join(map(str, ["env", "NOTIFY_SOCKET=", *ARCHIVE, "true"])) + " 2>&1 | timeout --foreground 50 cat\n", 0)

    def test_pager_gets_the_terminal_back_after_a_prompt(self):
        prompting = [*ARCHIVE, "sh", "-c", 'echo password >&2; read _; echo; exec "$@"', "sh"]
        self.type(line(prompting, "wait") + " | (read _; exec sed -u s/^/paged-/ /dev/tty)\n", "password")
        self.type("secret\n", "runs")
        self.type("one\n", "paged-one")
        self.prompt_after(CTRL_C, 130)

    def test_script_gets_the_terminal_back(self):
        self.launch(self.script(line(SERVE, "read") + "; echo asking; read status; exit $status"))
        self.type("quit\n", "asking")
        self.prompt_after("7\n", 7)

    def test_script_keeps_the_terminal_beside_a_background_server(self):
        self.launch(self.script(line(SERVE, "wait") + " & read status; kill $!; wait; exit $status"), "background")
        self.prompt_after("7\n", 7)

    def test_ctrl_c_ends_the_calling_script(self):
        for shell in ("bash", "sh"):
            self.launch(self.script(line(ARCHIVE, "wait") + "; exit 9", shell))
            self.prompt_after(CTRL_C, 130)

    def test_hangup_ends_all_processes(self):
        self.launch(line(SERVE, "wait"))
        self.terminal.close()
        self.wait_for_all()
