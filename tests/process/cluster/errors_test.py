"""Error codes of docs/reference.md as an application gets them, and waiting as in SQLite."""

import sqlite3
import sys
import threading
import time

import child
from child import connect, refusal
from processes import ScratchTest, free_port

NO_QUORUM = 5 | 40 << 8
LEADERSHIP_LOST = 10 | 41 << 8


class ErrorsTest(ScratchTest):
    def setUp(self):
        super().setUp()
        for name in ("n1", "n2"):
            (self.directory / name).mkdir()

    def second_voter(self, port, join):
        def program(uri):
            node = connect(uri)
            print(node.execute("SELECT dqlite_role(id, 'voter') FROM dqlite_cluster WHERE is_self").fetchone()[0])
            node.execute("INSERT INTO t VALUES('on the follower')")
            print("written")
            sys.stdin.readline()

        process = self.start(program, f"file:n2/app.db?vfs=dqlite&listen=127.0.0.1:{port}&join=127.0.0.1:{join}&timeout=30s")
        self.assertEqual("voter\n", process.stdout.readline())
        return process

    def test_the_codes_of_a_leader_without_a_majority(self):
        ports = [free_port(), free_port()]

        def program(uri):
            connect(uri + "&timeout=60s").execute("CREATE TABLE t(x)")
            node = connect(uri + "&timeout=300ms&read=local")
            print("up")
            sys.stdin.readline()
            node.execute("PRAGMA busy_timeout = 100")
            print(*refusal(node, "INSERT INTO t VALUES('unknown')"))
            while node.execute("SELECT count(*) FROM dqlite_cluster WHERE is_leader").fetchone()[0]:
                time.sleep(0.01)
            # A write that comes before the node has discarded all proposals is accepted, and not committed.
            while (refused := refusal(node, "INSERT INTO t VALUES('refused')"))[0] == 10 | 42 << 8:
                pass
            print(*refused)
            print(node.execute("SELECT dqlite_last_error()").fetchone()[0])
            print(node.execute("SELECT count(*) FROM t").fetchone())

        first = self.start(program, f"file:n1/app.db?vfs=dqlite&listen=127.0.0.1:{ports[0]}")
        self.assertEqual("up\n", first.stdout.readline())
        second = self.second_voter(ports[1], ports[0])
        self.assertEqual("written\n", second.stdout.readline())
        second.kill()
        second.wait()
        first.stdin.write("now\n")
        first.stdin.flush()
        code, _, _ = first.stdout.readline().partition(" ")
        self.assertEqual(LEADERSHIP_LOST, int(code))
        code, _, _ = first.stdout.readline().partition(" ")
        self.assertEqual(NO_QUORUM, int(code))
        self.assertGreater(len(first.stdout.readline()), 20)
        self.assertEqual("(1,)\n", first.stdout.readline())

    def test_a_second_writer_waits_as_long_as_its_busy_timeout_says(self):
        def program():
            uri = "file:n1/app.db?vfs=dqlite"
            one, two = connect(uri), connect(uri)
            one.execute("CREATE TABLE t(x)")
            print(two.execute("PRAGMA busy_timeout").fetchone()[0])
            two.execute("PRAGMA busy_timeout = 0")
            one.execute("BEGIN IMMEDIATE")
            print(refusal(two, "INSERT INTO t VALUES(1)")[0])
            two.execute("PRAGMA busy_timeout = 30000")
            threading.Timer(0.3, lambda: one.execute("COMMIT")).start()
            two.execute("INSERT INTO t VALUES(2)")
            print(two.execute("SELECT x FROM t").fetchall())

        said = self.program(program)
        self.assertEqual("5000\n5\n[(2,)]\n", said)

    def test_deferred_transactions_that_read_and_then_write_do_not_starve(self):
        def program():
            uri = "file:n1/app.db?vfs=dqlite"
            connect(uri).execute("CREATE TABLE t(id INTEGER PRIMARY KEY, n INT)").execute("INSERT INTO t VALUES(1, 0)")
            done = threading.Event()

            def background():
                node = connect(uri)
                while not done.is_set():
                    node.execute("INSERT INTO t(n) VALUES(1)")
            threads = [threading.Thread(target=background) for _ in range(3)]
            for thread in threads:
                thread.start()
            node, count, tries = connect(uri), 0, 0
            while count < 50:
                tries += 1
                try:
                    node.execute("BEGIN")
                    before = node.execute("SELECT n FROM t WHERE id = 1").fetchone()[0]
                    node.execute("UPDATE t SET n = ? WHERE id = 1", (before + 1,))
                    node.execute("COMMIT")
                    count += 1
                except sqlite3.OperationalError as error:
                    if node.in_transaction:
                        node.execute("ROLLBACK")
                    if error.sqlite_errorcode & 255 != 5:
                        raise
            done.set()
            for thread in threads:
                thread.join()
            print(node.execute("SELECT n FROM t WHERE id = 1").fetchone()[0], tries <= 500)

        said = self.program(program)
        self.assertEqual("50 True\n", said)

    def test_threads_of_one_process_increment_without_a_lost_update(self):
        def program():
            uri = "file:n1/app.db?vfs=dqlite"
            connect(uri).execute("CREATE TABLE t(n INT)").execute("INSERT INTO t VALUES(0)")

            def add():
                node = connect(uri)
                for _ in range(100):
                    node.execute("UPDATE t SET n = n + 1")
            threads = [threading.Thread(target=add) for _ in range(6)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
            print(connect(uri).execute("SELECT n FROM t").fetchone()[0])

        said = self.program(program)
        self.assertEqual("600\n", said)


class StockBesideTest(ScratchTest):
    """Stock connections in the process of a node."""

    def test_a_stock_connection_that_closes_takes_no_lock_away(self):
        (self.directory / "n1").mkdir()

        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE t(x)")
            node.execute("SELECT dqlite_checkpoint()").fetchall()
            for _ in range(3):
                stock = sqlite3.connect("n1/app.db")
                stock.execute("SELECT count(*) FROM t").fetchall()
                stock.close()
            print("closed")
            sys.stdin.readline()
            node.execute("INSERT INTO t VALUES('by the node')")

        node = self.start(program)
        self.assertEqual("closed\n", node.stdout.readline())
        self.assertIn("database is locked", self.stock("n1/app.db", "INSERT INTO t VALUES('by stock')")[-1])
        node.stdin.write("end\n")
        node.stdin.flush()
        self.assertEqual(0, node.wait(20))
        self.assertEqual(["by the node"], self.stock("n1/app.db", "SELECT * FROM t"))

    def test_other_databases_of_the_process_are_left_as_they_are(self):
        (self.directory / "n1").mkdir()

        def program():
            plain = sqlite3.connect("plain.db", timeout=0)
            child.enter("file:n1/app.db?vfs=dqlite")
            later = sqlite3.connect("later.db", timeout=0)
            for database in (plain, later):
                database.execute("CREATE TABLE t(x)")
                print(database.execute("PRAGMA journal_mode").fetchone(), database.execute("PRAGMA busy_timeout").fetchone(),
                      database.execute("PRAGMA wal_autocheckpoint").fetchone())
            print(later.execute("SELECT count(*) FROM pragma_function_list WHERE name = 'dqlite_version'").fetchone())

        said = self.program(program)
        self.assertEqual("('delete',) (0,) (1000,)\n" * 2 + "(1,)\n", said)
