"""fork(): the parent keeps running, and the child neither stops its node nor holds its locks [B6]."""

import multiprocessing
import os
import resource
import signal
import socket
import sqlite3
import subprocess
import sys
import time

from child import connect
from processes import ScratchTest, free_port


class ForkTest(ScratchTest):
    def test_a_child_that_exits_cleanly_leaves_the_parents_node_alone(self):
        (self.directory / "n1").mkdir()

        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            for _ in range(5):
                child = os.fork()
                if child == 0:
                    sys.exit(0)  # closes the handle, runs atexit handlers
                print(os.waitpid(child, 0)[1])
                node.execute("INSERT INTO t VALUES(1)")
            print(node.execute("SELECT count(*) FROM t").fetchall())

        said = self.program(program)
        self.assertEqual("0\n" * 5 + "[(5,)]\n", said)
        self.assertEqual(["5", "ok"], self.stock("n1/app.db", "SELECT count(*) FROM t; PRAGMA integrity_check"))

    def test_a_child_that_outlives_a_killed_parent_does_not_hold_the_node(self):
        (self.directory / "n1").mkdir()

        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            child = os.fork()
            if child == 0:
                time.sleep(600)
                os._exit(0)
            print(child)
            time.sleep(600)

        parent = self.start(program)
        child = int(parent.stdout.readline())
        try:
            parent.kill()
            parent.wait()

            def successor():
                node = connect("file:n1/app.db?vfs=dqlite")
                node.execute("INSERT INTO t VALUES(1)")
                print("open")

            said = self.program(successor)
            self.assertEqual("open\n", said)
        finally:
            os.kill(child, signal.SIGKILL)

    def test_a_program_that_was_started_by_the_process_does_not_hold_the_node(self):
        (self.directory / "n1").mkdir()

        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            inherited = subprocess.run(["ls", "-l", "/proc/self/fd"], close_fds=False, capture_output=True, text=True).stdout
            child = subprocess.Popen(["sleep", "600"], close_fds=False)
            print(child.pid, [line for line in inherited.splitlines() if "/n1/" in line or "event" in line])
            time.sleep(600)

        parent = self.start(program)
        child, _, inherited = parent.stdout.readline().partition(" ")
        try:
            self.assertEqual("[]\n", inherited)
            parent.kill()
            parent.wait()

            def successor():
                connect("file:n1/app.db?vfs=dqlite").execute("SELECT * FROM t")
                print("open")

            self.assertEqual("open\n", self.program(successor))
        finally:
            os.kill(int(child), signal.SIGKILL)

    def test_a_server_may_load_first_and_fork_later(self):
        (self.directory / "n1").mkdir()

        def program():
            connect(":memory:")  # loads the extension
            child = os.fork()
            if child == 0:
                node = connect("file:n1/app.db?vfs=dqlite")
                node.execute("CREATE TABLE t(x)")
                sys.exit(0)
            print(os.waitpid(child, 0)[1])
            node = connect("file:n1/app.db?vfs=dqlite")
            print(node.execute("SELECT name FROM sqlite_schema").fetchall())

        said = self.program(program)
        self.assertEqual("0\n[('t',)]\n", said)

    def test_a_child_of_a_process_whose_open_failed_has_nodes_of_its_own(self):
        (self.directory / "n1").mkdir()
        self.program(lambda: connect("file:n1/app.db?vfs=dqlite").execute("CREATE TABLE before(x)"))

        def program():
            taken = socket.create_server(("127.0.0.1", 0))
            try:
                connect("file:n1/app.db?vfs=dqlite&listen=127.0.0.1:%d" % taken.getsockname()[1])
            except sqlite3.OperationalError as error:
                print(error)
            taken.close()
            child = os.fork()
            if child == 0:
                node = connect("file:n1/app.db?vfs=dqlite")
                node.execute("CREATE TABLE t(x)")
                sys.exit(0)  # in order: what is committed goes into the file
            print(os.waitpid(child, 0)[1])

        said = self.program(program)
        self.assertEqual("unable to open database file\n0\n", said)
        self.assertEqual(["before", "t"], self.stock("n1/app.db", "SELECT name FROM sqlite_schema"))

    def test_a_child_that_forks_again_does_not_hang(self):
        (self.directory / "n1").mkdir()

        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            child = os.fork()
            if child == 0:
                grandchild = os.fork()
                if grandchild == 0:
                    os._exit(0)
                os._exit(os.waitpid(grandchild, 0)[1])
            print(os.waitpid(child, 0)[1])

        said = self.program(program)
        self.assertEqual("0\n", said)

    def test_a_child_continues_without_a_free_descriptor(self):
        (self.directory / "n1").mkdir()
        port = free_port()

        def program():
            node = connect(f"file:n1/app.db?vfs=dqlite&listen=127.0.0.1:{port}")
            node.execute("CREATE TABLE t(x)")
            limits = resource.getrlimit(resource.RLIMIT_NOFILE)
            resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
            child = os.fork()
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
            if child == 0:
                node.execute("INSERT INTO t VALUES(1)")
                sys.exit(0)
            print(os.waitpid(child, 0)[1], node.execute("SELECT count(*) FROM t").fetchall())

        self.assertEqual("0 [(1,)]\n", self.program(program))

    def test_multiprocessing_works_beside_a_node(self):
        (self.directory / "n1").mkdir()

        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            with multiprocessing.get_context("fork").Pool(2) as pool:
                for x in pool.starmap(pow, [(x, 2) for x in range(4)]):
                    node.execute("INSERT INTO t VALUES(?)", (x,))
            print(node.execute("SELECT sum(x) FROM t").fetchall())

        said = self.program(program)
        self.assertEqual("[(14,)]\n", said)
