"""How a process exits: cleanly, inside a statement, while COMMIT waits, and by a signal."""

import ctypes
import os
import selectors
import signal
import sys
import threading
import time

import child
from child import connect
from processes import ScratchTest, free_port
from sharing import open_paths, thread_names

TIMEOUT_S = 20  # seconds; the promise is 2, but a loaded machine may need more


def write_as_leader():
    while not child.sql("SELECT 1 FROM dqlite_cluster WHERE is_self AND is_leader"):
        time.sleep(0.01)
    child.sql("INSERT INTO t VALUES('by the next leader')")
    return "leader"


class ExitTest(ScratchTest):
    def setUp(self):
        super().setUp()
        for name in ("n1", "n2", "n3"):
            (self.directory / name).mkdir()

    def member(self, name, port, join):
        """Starts a process whose node becomes a voter."""
        node = self.idle().enter(f"file:{name}/app.db?vfs=dqlite&listen=127.0.0.1:{port}&join=127.0.0.1:{join}", busy_s=5)
        self.assertEqual(["voter"], node.sql("SELECT dqlite_role(id, 'voter') FROM dqlite_cluster WHERE is_self"))
        return node

    def test_a_clean_exit_leaves_every_row_in_the_file(self):
        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            for x in range(100):
                node.execute("INSERT INTO t VALUES(?)", (x,))

        self.program(program)
        self.assertEqual(["100", "delete"], self.stock("n1/app.db", "SELECT count(*) FROM t; PRAGMA journal_mode"))

    def test_a_node_that_was_stopped_keeps_neither_threads_nor_the_files_of_its_log(self):
        def program():
            node = connect("file:n1/app.db?vfs=dqlite&read=local")
            node.execute("CREATE TABLE t(x)")

            def kept():
                return [name for name in thread_names() + open_paths() if name.startswith("dqlite-") or "/log-" in name or "/spare-" in name]
            assert len(kept()) >= 5, kept()
            node.execute("SELECT dqlite_stop()").fetchall()
            deadline = time.monotonic() + 30
            while kept() and time.monotonic() < deadline:
                time.sleep(0.01)
            print(*kept() or ["ended"])
            assert node.execute("SELECT count(*) FROM t").fetchall() == [(0,)]

        self.assertEqual("ended\n", self.program(program))

    def test_exit_from_inside_a_statement_does_not_block(self):
        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            node.execute("INSERT INTO t VALUES(1)")
            node.create_function("leave", 0, lambda: ctypes.CDLL(None).exit(3))
            node.execute("INSERT INTO t SELECT leave() FROM t")

        self.program(program, code=3, timeout=TIMEOUT_S)
        self.assertEqual(["1", "ok"], self.stock("n1/app.db", "SELECT count(*) FROM t; PRAGMA integrity_check"))

    def test_exit_in_one_thread_while_others_write_loses_no_acknowledged_row(self):
        def program():
            uri = "file:n1/app.db?vfs=dqlite"
            connect(uri).execute("CREATE TABLE t(x)")

            def write(number):
                node = connect(uri)
                for x in range(10**9):
                    node.execute("INSERT INTO t VALUES(?)", (f"{number}-{x}",))
                    os.write(1, f"{number}-{x}\n".encode())
            for number in range(4):
                threading.Thread(target=write, args=(number,), daemon=True).start()
            time.sleep(0.5)
            ctypes.CDLL(None).exit(0)

        said = self.program(program, timeout=TIMEOUT_S)
        rows = set(self.stock("n1/app.db", "SELECT x FROM t"))
        self.assertGreater(len(rows), 0)
        self.assertEqual(set(), set(said.split()) - rows)

    def test_exit_does_not_hang_while_a_commit_waits_for_a_majority(self):
        ports = [free_port() for _ in range(2)]

        def program(uri):
            node = connect(uri)
            node.execute("CREATE TABLE t(x)")
            print("up")
            sys.stdin.readline()

            def write():
                os.write(1, b"writing\n")
                node.execute("INSERT INTO t VALUES(1)")
            threading.Thread(target=write, daemon=True).start()
            sys.stdin.readline()
            ctypes.CDLL(None).exit(0)

        first = self.start(program, f"file:n1/app.db?vfs=dqlite&listen=127.0.0.1:{ports[0]}&timeout=60000")
        self.assertEqual("up\n", first.stdout.readline())
        second = self.member("n2", ports[1], ports[0])
        second.kill()
        first.stdin.write("now\n")
        first.stdin.flush()
        self.assertEqual("writing\n", first.stdout.readline())
        first.stdin.write("leave\n")
        first.stdin.flush()
        self.assertEqual(0, first.wait(TIMEOUT_S))

    def test_a_leader_that_exits_cleanly_hands_over_to_a_node_that_can_write(self):
        ports = [free_port() for _ in range(3)]

        def program(uri):
            node = connect(uri)
            node.execute("CREATE TABLE t(x)")
            print("up")
            sys.stdin.readline()

        first = self.start(program, f"file:n1/app.db?vfs=dqlite&listen=127.0.0.1:{ports[0]}")
        self.assertEqual("up\n", first.stdout.readline())
        second = self.member("n2", ports[1], ports[0])
        third = self.member("n3", ports[2], ports[0])
        first.stdin.write("leave\n")
        first.stdin.flush()
        self.assertEqual(0, first.wait(TIMEOUT_S))
        # One of the two leads and says so, and can write.
        with selectors.DefaultSelector() as selector:
            for node in (second, third):
                node.send(write_as_leader)
                selector.register(node.process.stdout, selectors.EVENT_READ, node)
            ready = selector.select(TIMEOUT_S)
            self.assertTrue(ready, "nobody leads after the leader exited cleanly")
            self.assertEqual("leader", ready[0][0].data.answer())

    def test_ctrl_c_reaches_the_program_and_not_the_node(self):
        # A background job of a shell inherits SIGINT as ignored, and Python then installs no handler.
        def program():
            signal.signal(signal.SIGINT, signal.default_int_handler)
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            try:
                print("up")
                time.sleep(600)
            except KeyboardInterrupt:
                node.execute("INSERT INTO t VALUES('after the signal')")
                print("interrupted")

        process = self.start(program)
        self.assertEqual("up\n", process.stdout.readline())
        process.send_signal(signal.SIGINT)
        self.assertEqual("interrupted\n", process.stdout.readline())
        self.assertEqual(0, process.wait(TIMEOUT_S))
        self.assertEqual(["after the signal"], self.stock("n1/app.db", "SELECT * FROM t"))

    def test_the_next_process_waits_for_its_predecessor_to_exit(self):
        uri = f"file:n1/app.db?vfs=dqlite&listen=127.0.0.1:{free_port()}&timeout=60000"

        def predecessor(uri):
            node = connect(uri)
            node.execute("CREATE TABLE t(x)")
            print("up")
            sys.stdin.readline()

        old = self.start(predecessor, uri)
        self.assertEqual("up\n", old.stdout.readline())

        def successor(uri):
            print("opens")
            node = connect(uri)
            print(node.execute("SELECT count(*) FROM t").fetchall())

        new = self.start(successor, uri)
        self.assertEqual("opens\n", new.stdout.readline())
        old.stdin.write("\n")
        old.stdin.flush()
        self.assertEqual("[(0,)]\n", new.stdout.readline())
        self.assertEqual(0, old.wait(TIMEOUT_S))
