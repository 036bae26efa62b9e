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

    def test_an_endless_script_is_refused_within_the_memory_limit_of_its_cgroup(self):
        limits = "mkdir memory && echo 60000000 | tee memory.max >memory/memory.limit_in_bytes"
        self.mount_all(["mount -t tmpfs none /sys/fs/cgroup", f"(cd /sys/fs/cgroup && {limits})"], "no mount namespace", as_user=True)
        script = 'ulimit -v 2000000; yes "DELETE FROM t;" | "$0" sql --database "$1"'
        done = subprocess.run([*self.inside, "sh", "-c", script, CTL, self.directory / "n1/app.db"], capture_output=True, text=True)
        self.assertRegex(done.stderr, "exceeds the limit of (19|20).* MB, which is a third of the memory")
        self.assertEqual([1, 2], self.host.rows())

    def run_bytes(self, script, *arguments):
        return subprocess.run([CTL, "sql", *arguments], cwd=self.directory, input=script, capture_output=True)

    def test_a_script_that_is_not_utf_8_is_refused(self):
        script = "DELETE FROM t;\nINSERT INTO t VALUES('café €');"
        for place in self.here("n1"), self.there("n1"):
            for done in self.run_bytes(script.encode("cp1252"), *place), self.run_bytes(b"", script.encode("cp1252"), *place):
                self.assertEqual(2, done.returncode)
                self.assertRegex(done.stderr.decode(), "line 2 is not valid UTF-8.*iconv -f WINDOWS-1252")
        self.assertEqual([1, 2], self.host.rows())

        self.assertEqual(b"", self.run_bytes(script.encode(), *self.here("n1")).stderr)
        self.assertEqual(["café €"], self.host.rows())

    def test_a_dump_keeps_texts_that_are_not_utf_8(self):
        self.stock("old.db", "CREATE TABLE u(x); INSERT INTO u VALUES(CAST(x'636166e9' AS TEXT))")
        dump = subprocess.run(["sqlite3", self.directory / "old.db", ".dump"], capture_output=True, check=True).stdout
        for place in self.here("n1"), self.there("n1"):
            done = self.run_bytes(dump, *place)
            self.assertEqual(0, done.returncode, done.stderr)
            self.assertRegex(done.stderr.decode(), "warning: .*line 4 is not valid UTF-8")
            self.assertEqual(["636166E9"], self.host.sql("SELECT hex(x) FROM u"))
            self.host.sql("DROP TABLE u")

    def test_a_long_trigger_reaches_the_leader_as_one_statement(self):
        self.ctl("sql", *self.there("n1"), input=f"CREATE TRIGGER a AFTER DELETE ON t BEGIN {'SELECT 1; ' * 20000} END; INSERT INTO t VALUES(3)")
        self.assertEqual([1, 2, 3], self.host.rows())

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
