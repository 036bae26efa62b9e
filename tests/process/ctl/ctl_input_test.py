"""dqlite-ctl never misses a signal while it waits for input, and runs a script only if it has read all of it."""

import fcntl
import os
import socket
import struct
import subprocess
import termios

from archiving import compiled
from controlling import CTL, ControllingTest, Terminal
from processes import C_SOURCES, wait_until
from sharing import TIMEOUT_S
from sql_shell import SqlShell


def unread_bytes(descriptor):
    return struct.unpack("i", fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4)))[0]


class InputTest(ControllingTest):
    def setUp(self):
        super().setUp()
        self.host = self.open("n1", "tls=n1.key")
        self.host.sql("CREATE TABLE t(x)")
        self.host.sql("INSERT INTO t VALUES(1), (2)")

    def ctrl_c_before_read(self):
        return {"LD_PRELOAD": compiled(C_SOURCES / "interrupted_read.c")}

    def start_script(self, source, **variables):
        command = subprocess.Popen(["env", "--default-signal", CTL, "sql", *self.here("n1")], cwd=self.directory, stdin=source,
                                   stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, env={**os.environ, **variables})
        self.addCleanup(command.kill)
        return command

    def connected_sockets(self):
        return tuple(map(self.enterContext, socket.socketpair()))

    def test_an_endless_statement_is_refused_at_its_limit(self):
        for beginning, line in (("SELECT 1", "+ 1"), ("SELECT '", "a; b;"), ("/*", ";")):
            script = 'ulimit -v 2000000; { echo "DELETE FROM t; $1"; yes "$2"; } | "$0" sql --database n1/app.db'
            done = subprocess.run(["sh", "-c", script, CTL, beginning, line], cwd=self.directory, capture_output=True, text=True)
            self.assertEqual(2, done.returncode, done.stderr)
            self.assertIn("a statement exceeds the limit of 100 MB", done.stderr)
        self.assertEqual([1, 2], self.host.rows())

    def test_a_script_may_be_longer_than_a_statement(self):
        script = f"SELECT 1 WHERE 'x' = '{';' * (1 << 20)}';\n" * 110 + "DELETE FROM t"
        self.ctl("sql", *self.here("n1"), input=script)
        self.assertEqual([], self.host.rows())

    def test_ctrl_c_just_before_the_read_ends_a_question(self):
        with Terminal(self.directory, "drop", "app.db", *self.here("n1"), **self.ctrl_c_before_read()) as terminal:
            terminal.type("y\n")
            terminal.expect("not confirmed")
            self.assertEqual(130, terminal.exit_status())
        self.assertEqual([1, 2], self.host.rows())

    def test_ctrl_c_just_before_the_read_cancels_a_line_of_the_shell(self):
        shell = SqlShell(self.directory, *self.here("n1"), **self.ctrl_c_before_read())
        self.addCleanup(shell.close)
        shell.type("D")
        shell.answer()
        self.assertEqual("n\n2\n", shell.enter("SELECT count(*) AS n FROM t;"))

    def test_ctrl_c_just_before_the_read_ends_the_wait_for_a_script(self):
        ours, theirs = self.connected_sockets()
        ours.sendall(b"DELETE FROM t;")
        command = self.start_script(theirs, **self.ctrl_c_before_read())
        self.assertEqual("dqlite-ctl: interrupted; nothing was run\n", command.communicate(timeout=TIMEOUT_S)[1])
        self.assertEqual((130, [1, 2]), (command.returncode, self.host.rows()))

    def test_a_pause_in_nonblocking_input_does_not_end_the_script(self):
        ours, theirs = self.connected_sockets()
        theirs.setblocking(False)
        command = self.start_script(theirs)
        for part in (b"DELETE FROM t", b" WHERE", b" x = 1"):
            ours.sendall(part)
            wait_until(lambda: unread_bytes(theirs) == 0 or command.poll() is not None, "the read")

        ours.close()
        command.communicate(timeout=TIMEOUT_S)
        self.assertEqual((0, [2]), (command.returncode, self.host.rows()))

    def test_a_read_error_does_not_end_the_script(self):
        ours, theirs = self.connected_sockets()
        ours.sendall(b"DELETE FROM t")
        theirs.sendall(b"x")
        ours.close()  # resets the connection, because a byte is unread

        command = self.start_script(theirs)
        self.assertIn("cannot read standard input: Connection reset", command.communicate(timeout=TIMEOUT_S)[1])
        self.assertEqual((2, [1, 2]), (command.returncode, self.host.rows()))
