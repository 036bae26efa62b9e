"""dqlite_verify reads all copies while others write."""

import os
import signal
import sqlite3
import sys
import threading
import time

from child import connect
from processes import ScratchTest, free_port
from supervising import stop_process


def update_rows(uri):
    node = connect(uri)
    node.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
    node.executemany("INSERT INTO t(x) VALUES(randomblob(?))", [(1500,)] * 300)
    print("up")
    sys.stdin.readline()
    for i in range(10**9):
        node.execute("UPDATE t SET x = randomblob(1500) WHERE id = ?", (i * 37 % 300 + 1,))
        if i % 50 == 0:
            node.execute("SELECT dqlite_checkpoint()").fetchall()


class VerifyTest(ScratchTest):
    def begin(self):
        self.uris = {}
        for name in ("n1", "n2"):
            (self.directory / name).mkdir()
            self.uris[name] = f"file:{name}/app.db?vfs=dqlite&timeout=30000&listen=127.0.0.1:{free_port()}"
        self.writer = self.start(update_rows, self.uris["n1"])
        self.assertEqual("up\n", self.writer.stdout.readline())

    def other(self, function, *arguments):
        """Returns the output of a process that joins, and then calls the function with its connection."""
        def program(uri, leader):
            node = connect(uri)
            node.execute("SELECT dqlite_join(?)", (leader,)).fetchall()
            function(node, *arguments)

        return self.program(program, self.uris["n2"], self.uris["n1"].rpartition("=")[2], timeout=120)

    def test_every_verification_during_writes_agrees_and_the_state_advances(self):
        self.begin()
        self.writer.stdin.write("go\n")
        self.writer.stdin.flush()

        def program(node):
            indexes = []
            for i in range(10):
                rows = node.execute("SELECT result, problem, log_index FROM dqlite_verify").fetchall()
                if [row[:2] for row in rows] != [("ok", None)] * 2:
                    print(rows)
                indexes.append(rows[0][2])
            print(indexes == sorted(indexes), indexes[0] < indexes[-1])

        said = self.other(program)
        self.assertEqual("True True\n", said)
        self.assertIsNone(self.writer.poll(), "the writer is still running")

    def test_it_can_be_interrupted_while_a_member_is_silent(self):
        self.begin()
        self.addCleanup(lambda: self.writer.send_signal(signal.SIGCONT))

        def program(node, writer_pid):
            stop_process(writer_pid)
            ended = threading.Event()

            def interrupt():  # again and again: before the statement has begun it has no effect
                while not ended.wait(0.3):
                    node.interrupt()
            threading.Thread(target=interrupt).start()
            begin = time.monotonic()
            try:
                node.execute("SELECT * FROM dqlite_verify").fetchall()
            except sqlite3.OperationalError as error:
                print(error.sqlite_errorname)
            ended.set()
            print(time.monotonic() - begin < 25)
            os.kill(writer_pid, signal.SIGCONT)

        said = self.other(program, self.writer.pid)
        self.assertEqual("SQLITE_INTERRUPT\nTrue\n", said)
