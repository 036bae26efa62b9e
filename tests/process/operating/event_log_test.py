"""The log for operators: where it goes, what it says, and that it stays small."""

import ctypes
import os
import re
import socket
import sqlite3
import subprocess

from child import connect
from clusters import ClusterTest
from nodes import TIMEOUT_S
from processes import IS_LONG, on_disk, wait_until
from sharing import thread_names

LINE = re.compile(r'\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z (info|warning|error) "([^"\\]|\\.)*"( \w+=("([^"\\]|\\.)*"|[^ "]+))*')


def refused_opens(uri, count):
    for number in range(count):
        try:
            connect(uri.format(number))
        except sqlite3.OperationalError:
            pass


class EventLogTest(ClusterTest):
    def lines(self, name):
        path = self.directory / name
        lines = path.read_text().split("\n")[:-1] if path.exists() else []
        self.assertEqual([], [line for line in lines if not LINE.fullmatch(line)])
        return lines

    def wait_for_line(self, name, pattern):
        wait_until(lambda: any(re.search(pattern, line) for line in self.lines(name)), f"{pattern} in {name}", TIMEOUT_S)

    def test_without_a_log_nothing_is_written_and_no_thread_runs(self):
        node = self.open("n1")
        node.sql("CREATE TABLE t(x)")
        node.fails("SELECT dqlite_remove(77)")
        self.assertNotIn("dqlite-events\n", node.run(thread_names))
        node.end()

    def test_a_refused_open_says_why_on_standard_error_although_the_program_dies(self):
        program = self.start(lambda: connect("file:missing/app.db?vfs=dqlite"), prefix=("env", "DQLITE_LOG=stderr"))
        self.assertRegex(program.stdout.read(), r'Z error "cannot open database" why=".*missing does not exist')

    def test_a_stream_that_is_close_on_exec_or_a_socket_gets_the_log(self):
        """Node.js sets the flag on its streams, and gives its children sockets."""
        for log, stream in (("stderr", 2), ("stdout", 1)):
            ours, theirs = socket.socketpair()
            with ours, theirs:
                def program(uri):
                    os.set_inheritable(stream, False)
                    refused_opens(uri, 1)

                command = self.command(program, f"file:n1/app.db?vfs=dqlite&log={log}&voters=x")
                subprocess.run(command, cwd=self.directory, check=True, **{log: theirs})
                theirs.close()
                self.assertIn(b"cannot open database", ours.recv(4096), log)

    def test_a_file_that_got_the_number_of_standard_error_gets_no_log(self):
        def program(uri):
            connect(":memory:")
            os.close(2)
            assert os.open("data", os.O_CREAT | os.O_WRONLY) == 2
            refused_opens(uri, 1)

        self.program(program, "file:n1/app.db?vfs=dqlite&log=stderr&voters=x")
        self.assertEqual("", (self.directory / "data").read_text())

    def test_a_line_that_is_repeated_is_counted_and_text_stays_text(self):
        def program(uri):
            refused_opens(uri, 100)
            connect("file:n1/app.db?vfs=dqlite")

        self.program(program, 'file:n1/app.db?vfs=dqlite&log=a.log&voters=x%0A"%1B[2J')
        first, last = (line for line in self.lines("a.log") if "cannot open database" in line)
        self.assertIn(r'voters=x\n\"' + "\ufffd[2J", first)
        self.assertIn(" repeated=99", last)

    def test_a_full_file_is_rotated(self):
        for round_ in range(3):
            with open(self.directory / "a.log", "a") as log:
                log.truncate(10 << 20)
            self.program(refused_opens, f"file:n1/app.db?vfs=dqlite&log=a.log&voters=round{round_}", 1)
        self.program(refused_opens, "file:n1/app.db?vfs=dqlite&log=a.log&voters=last", 1)
        logs = {path.name: re.findall(r"voters=(\w+)", path.read_text()) for path in self.directory.glob("a.log*")}
        self.assertEqual({"a.log": ["last"], "a.log.1": ["round2"], "a.log.2": ["round1"]}, logs)

    def test_a_log_that_cannot_be_written_is_a_warning_and_no_failure(self):
        node = self.open("n1", "log=missing/a.log")
        node.sql("CREATE TABLE t(x)")
        wait_until(lambda: "cannot write the event log to" in (node.status("warning") or ""), "the warning", TIMEOUT_S)

    def test_nothing_that_is_printed_reaches_a_file_of_a_daemons_node(self):
        def program():
            node = connect("file:n1/app.db?vfs=dqlite&timeout=60s&log=stderr")
            os.closerange(0, 3)
            node.execute("CREATE TABLE t(x)")
            for row in range(20):
                node.execute("INSERT INTO t VALUES(?)", (row,))
                for stream in (1, 2):
                    ctypes.CDLL(None).write(stream, b"a stray line", 12)
            os._exit(0)

        self.program(program)
        self.assertEqual([], [path for path in self.node_directory.rglob("*") if path.is_file() and re.search(b"stray|info", path.read_bytes())])
        self.assertEqual(list(range(20)), self.enter().rows())

    def test_a_database_and_a_pipe_without_a_reader_are_no_log(self):
        self.stock("plain.db", "CREATE TABLE t(x)")
        os.mkfifo(self.directory / "pipe")
        for log, words in (("plain.db", "is a database or is in a node directory"), ("n1/dqlite-node/lock", "is a database or is in a node directory"),
                           ("pipe", "cannot write the event log")):
            node = self.open("n1", f"log={log}")
            wait_until(lambda: words in (node.status("warning") or ""), "the warning", TIMEOUT_S)
            node.end()
        self.assertEqual(8192, (self.directory / "plain.db").stat().st_size)

    @on_disk("it hides /dev")
    def test_syslog_gets_the_level_and_the_line(self):
        own_devices = ["unshare", "-U", "-r", "-m", "sh", "-c", 'mount -t tmpfs none /dev && exec "$@"', "sh"]
        if subprocess.run([*own_devices, "true"], capture_output=True).returncode != 0:
            self.skipTest("no mount namespace can be made here")

        def program(uri):
            system = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
            system.bind("/dev/log")
            refused_opens(uri, 1)
            print(system.recv(1000).decode())

        program = self.start(program, "file:n1/app.db?vfs=dqlite&log=syslog&voters=x", prefix=own_devices)
        self.assertRegex(program.stdout.read(), r'^<27>dqlite: "cannot open database" why="voters=x')

    def test_joins_elections_and_losses_are_told_with_their_reasons(self):
        self.form("log={}.log")
        self.wait_for_line("n1.log", rf'info "node started" .*listen={self.addresses["n1"]}')
        self.wait_for_line("n1.log", rf'info "a member has joined" member={self.addresses["n2"]}')
        old, *others = self.roles()
        self.nodes[old].kill()
        self.wait_for_line(f"{others[0]}.log", r'"a leader was elected" .*why=".*(could not be reached|lost its quorum)')
        wait_until(lambda: any(f'"a member is not responding" member={self.addresses[old]}' in line for name in others
                               for line in self.lines(f"{name}.log")), "the loss", TIMEOUT_S)

    def test_wait_for_founders_is_first_logged_without_a_warning(self):
        self.enter(f"file:n1/app.db?vfs=dqlite&timeout=2s&log=n1.log&listen={self.addresses['n1']}&join={','.join(self.addresses.values())}")
        self.wait_for_line("n1.log", 'info "waiting for')
        self.assertIn(" info ", next(line for line in self.lines("n1.log") if "waiting for" in line))
        if IS_LONG:
            self.wait_for_line("n1.log", "warning .*dqlite-ctl found")

    def test_who_keeps_writers_and_checkpoints_waiting_is_named(self):
        host = self.open("n1", "log=n1.log")
        host.sql("CREATE TABLE t(x)")
        guest = self.enter()
        guest.sql("BEGIN IMMEDIATE")
        self.wait_for_line("n1.log", rf'warning "write lock held for a long time" by="app.db: process {guest.pid}')
        guest.sql("COMMIT")
        host.sql("SELECT dqlite_checkpoint()")
        plain = self.enter("file:n1/app.db")
        plain.sql("BEGIN")
        plain.rows()
        host.insert(1)
        host.send("SELECT dqlite_checkpoint()")
        self.wait_for_line("n1.log", f'warning ".*app.db is locked by process {plain.pid}.*the checkpoint waits')
        plain.end()
        host.answer()
