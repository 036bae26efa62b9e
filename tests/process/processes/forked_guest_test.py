"""A forked child is a guest of its parent's host, also with the connections that it has inherited."""

import glob
import multiprocessing
import os
import signal
import sqlite3
import sys
import threading
import time
import traceback

import child
from child import connect, refusal
from processes import ScratchTest, free_port

IS_THE_PARENTS = "10 this transaction was started before fork() and belongs to the parent process; run ROLLBACK and begin a new transaction"


def value(sql, connection=None):
    return (connection or child.db).execute(sql).fetchall()[0][0]


def add(x, connection=None):
    (connection or child.db).execute("INSERT INTO t VALUES(?)", (x,))


def rows():
    return value("SELECT group_concat(x) FROM t")


def fork(function):
    pid = os.fork()
    if pid != 0:
        return pid
    signal.alarm(200)
    try:
        function()
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    os._exit(0)


def join(pid):
    assert os.waitpid(pid, 0)[1] == 0


def outlive(parent):
    while os.getppid() == parent:
        time.sleep(0.01)


def open_with_table(uri):
    child.enter(uri)
    child.sql("CREATE TABLE IF NOT EXISTS t(x)")


def run_parent(parent, uri):
    open_with_table(uri)
    parent(uri)


class ChildOfHostTest(ScratchTest):
    def setUp(self):
        super().setUp()
        (self.directory / "n1").mkdir()
        self.uri = f"file:n1/app.db?vfs=dqlite&timeout=60s&listen=127.0.0.1:{free_port()}"

    def parent(self, function, code=0):
        """Returns the lines that a program and its children print."""
        return self.program(run_parent, function, self.uri, timeout=250, code=code).splitlines()

    def test_G18_a_child_that_closes_a_cursor_of_dqlite_query_leaves_it_to_the_parent(self):
        def program(uri):
            many = "WITH n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT 2000) SELECT hex(zeroblob(5000)) FROM n"
            cursor = connect(":memory:").execute("SELECT * FROM dqlite_query(?, ?)", (value("SELECT dqlite_leader()") + "/app.db", many))
            join(fork(cursor.close))
            print(len(cursor.fetchall()))

        self.assertEqual(["2000"], self.parent(program))

    def test_a_child_and_its_child_use_inherited_connections_and_their_own(self):
        def program(uri):
            add(1)

            def in_child():
                os.chdir("n1")
                add(2)
                os.chdir("..")
                add(3, connect(uri, timeout=60))
                join(fork(lambda: add(4)))
                add(5)
                print(child.status("process"))
            join(fork(in_child))
            add(6)
            print(rows())

        self.assertEqual(["guest", "1,2,3,4,5,6"], self.parent(program))

    def test_any_call_may_be_the_first_in_the_child(self):
        def program(uri):
            unused = connect(uri, timeout=60)
            plain = connect(":memory:")
            plain.execute("ATTACH ? AS replicated", (uri,))
            join(fork(lambda: add(1, unused)))
            join(fork(lambda: print(rows())))
            join(fork(lambda: print(child.status("process"))))
            join(fork(lambda: print(value("SELECT dqlite_leader() IS NOT NULL", plain))))
            join(fork(lambda: print(value("PRAGMA wal_checkpoint"))))
            join(fork(lambda: child.db.executescript("ATTACH 'plain.db' AS plain; CREATE TABLE plain.p(x)")))
            child.db.execute("BEGIN")
            join(fork(lambda: (add(2), child.db.execute("COMMIT"))))
            print(rows())

        self.assertEqual(["1", "guest", "1", "0", "1,2"], self.parent(program))
        self.assertFalse((self.directory / "dqlite-node").exists())

    def test_an_open_transaction_stays_the_parents_and_the_child_continues_after_rollback(self):
        for begin, refused in (("BEGIN; SELECT * FROM t", "INSERT INTO t VALUES(0)"),
                               ("BEGIN IMMEDIATE", "COMMIT"),
                               ("BEGIN; INSERT INTO u VALUES(1)", "COMMIT"),
                               ("PRAGMA wal_checkpoint; BEGIN; INSERT INTO u VALUES(1)", "COMMIT"),
                               ("PRAGMA cache_size = 5; BEGIN; INSERT INTO u VALUES(zeroblob(200000))", "SELECT hex(x) FROM u")):
            with self.subTest(begin):
                def program(uri):
                    child.db.executescript(f"CREATE TABLE IF NOT EXISTS u(x); DELETE FROM u; DELETE FROM t; {begin}")
                    has_read, tell = os.pipe()

                    def in_child():
                        print(refusal(child.db, refused)[0] & 0xff, value("SELECT dqlite_last_error()"))
                        print(value("SELECT count(*) FROM u"))
                        os.close(tell)
                        add("child")
                    pid = fork(in_child)
                    os.close(tell)
                    os.read(has_read, 1)
                    child.db.execute("COMMIT")
                    join(pid)
                    print(rows(), value("SELECT count(*) FROM u"), value("PRAGMA integrity_check"))

                self.assertEqual([IS_THE_PARENTS, "0", f"child {begin.count('INSERT')} ok"], self.parent(program))

    def test_an_open_cursor_has_to_be_closed_in_the_child(self):
        def program(uri):
            for x in range(3):
                add(x)
            cursor = child.db.execute("SELECT x FROM t")

            def in_child():
                refusal(child.db, "INSERT INTO t VALUES(9)")
                print(value("SELECT dqlite_last_error()"))
                cursor.close()
                add(3)
            join(fork(in_child))
            print(len(cursor.fetchall()), rows())

        said = self.parent(program)
        self.assertIn("close its cursor", said[0])
        self.assertEqual(["3 0,1,2,3"], said[1:])

    def test_a_daemon_keeps_using_the_connection_of_its_parent(self):
        for leave in (sys.exit, os._exit):
            with self.subTest(leave.__name__):
                def program(uri):
                    child.db.execute("DELETE FROM t")
                    add(1)
                    parent = os.getpid()

                    def daemon():
                        outlive(parent)
                        os.chdir("/")
                        add(2)
                        join(fork(lambda: add(3)))
                        print(rows())
                    fork(daemon)
                    leave(0)

                self.assertEqual(["1,2,3"], self.parent(program))

    def test_a_child_takes_over_from_a_killed_host_and_forks_again(self):
        def program(uri):
            parent = os.getpid()

            def in_child():
                add(1)
                for pid in [parent, *{int(child.status("host_process"))} - {parent}]:
                    os.kill(pid, signal.SIGKILL)
                while open("n1/dqlite-node/lock").read().split()[:1] != [str(os.getpid())]:
                    time.sleep(0.01)
                add(2)
                join(fork(lambda: add(3)))
                print(rows())
            join(fork(in_child))

        self.assertEqual(["1,2,3"], self.parent(program, code=-9))

    def test_G17_a_child_keeps_nothing_of_a_killed_parent_alive(self):
        def program(uri):
            child.db.executescript("BEGIN; INSERT INTO t VALUES('parent')")
            parent = os.getpid()

            def in_child():
                held = [os.path.realpath(name) for name in glob.glob("/proc/self/fd/*")] + open("/proc/self/maps").readlines()
                print([name for name in held if "socket:" in name or "memfd:dqlite" in name or name.endswith(("/app.db", "/lock"))])
                outlive(parent)
                own = connect(uri, timeout=60)
                add("child", own)
                print(value("SELECT group_concat(x) FROM t", own))
            fork(in_child)
            os.kill(parent, signal.SIGKILL)

        self.assertEqual(["[]", "child"], self.parent(program, code=-9))

    def test_G18_a_child_that_closes_a_connection_leaves_the_parent_its_snapshot(self):
        def program(uri):
            other = connect(uri, timeout=60)
            other.executescript("BEGIN;" + "INSERT INTO t VALUES(zeroblob(3000));" * 20 + "COMMIT")
            child.db.executescript("BEGIN; SELECT * FROM sqlite_schema")

            def in_child():
                child.db.close()
                for _ in range(3):
                    other.executescript("UPDATE t SET x = randomblob(3000); PRAGMA wal_checkpoint")
            join(fork(in_child))
            print(value("SELECT count(*) FROM t WHERE x = zeroblob(3000)"))

        self.assertEqual(["20"], self.parent(program))

    def test_G19_children_work_whatever_other_threads_did_at_the_fork(self):
        def program(uri):
            is_over = threading.Event()

            def work(sql):
                while not is_over.is_set():
                    own = sqlite3.connect(uri, uri=True, isolation_level=None, timeout=60)
                    try:
                        own.execute(sql).fetchall()
                    except sqlite3.Error:
                        pass
                    own.close()
            threads = [threading.Thread(target=work, args=(sql,), daemon=True) for sql in (
                "INSERT INTO t VALUES('thread')", "SELECT count(*) FROM t", "SELECT * FROM dqlite_status", "SELECT dqlite_remove('nobody')")]
            for thread in threads:
                thread.start()

            def in_child():
                refusal(child.db, "SELECT dqlite_remove('nobody')")
                add("child")
                assert value("SELECT count(*) FROM t", sqlite3.connect(uri, uri=True)) > 0
            for _ in range(10):
                for pid in [fork(in_child) for _ in range(4)]:
                    join(pid)
            is_over.set()
            for thread in threads:
                thread.join()
            print(value("SELECT count(*) FROM t WHERE x = 'child'"), value("PRAGMA integrity_check"))

        self.assertEqual(["40 ok"], self.parent(program))

    def test_G20_temporary_tables_in_memory_are_copied_for_the_child(self):
        def program(uri):
            child.db.executescript("PRAGMA temp_store = MEMORY; CREATE TEMP TABLE own AS SELECT 1")
            join(fork(lambda: child.db.executescript("INSERT INTO own VALUES(2); INSERT INTO t SELECT * FROM own")))
            child.db.execute("INSERT INTO t SELECT * FROM own")
            print(rows())

        self.assertEqual(["1,2,1"], self.parent(program))

    def test_the_workers_of_multiprocessing_write_to_two_databases(self):
        def program(uri):
            child.db.executescript("ATTACH 'file:n1/second.db?vfs=dqlite&timeout=60s' AS second; CREATE TABLE second.u(x)")
            scripts = [f"BEGIN IMMEDIATE; INSERT INTO t VALUES({x}); INSERT INTO u VALUES({x}); COMMIT" for x in range(40)]
            with multiprocessing.get_context("fork").Pool(4, maxtasksperchild=3) as pool:
                pool.map(child.script, scripts, 1)
            print(value("SELECT sum(x) FROM t"), value("SELECT sum(x) FROM u"))

        self.assertEqual(["780 780"], self.parent(program))


class ChildOfGuestTest(ChildOfHostTest):
    def setUp(self):
        super().setUp()
        self.idle().run(open_with_table, self.uri)
