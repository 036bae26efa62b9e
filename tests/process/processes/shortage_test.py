"""A process briefly runs out of file descriptors, threads or memory: its node waits, refuses or goes
on, and never stops."""

import os
import resource
import socket
import sqlite3
import threading

import child
from child import connect
from processes import AS_NOBODY, ScratchTest, free_port, wait_until


taken = []  # descriptors of the child process


def take_all():
    while True:
        try:
            taken.append(os.open("/dev/null", os.O_RDONLY))
        except OSError:
            return


def give_back():
    while taken:
        os.close(taken.pop())


def sql(text):
    try:
        return [list(row) for row in child.query(text)]
    except sqlite3.Error as error:
        return f"{error} ({error.sqlite_errorcode})"


def take_all_but(count):
    take_all()
    for _ in range(count):
        os.close(taken.pop())


def begin_taking():
    def take():
        while child.kept.is_taking:
            take_all()
    child.kept.is_taking = True
    child.kept.taker = threading.Thread(target=take)
    child.kept.taker.start()


def end_taking():
    child.kept.is_taking = False
    child.kept.taker.join()


def open_error(uri):
    try:
        sqlite3.connect(uri, uri=True)
    except sqlite3.Error as error:
        return str(error)


def limit_memory():
    size = int(open("/proc/self/statm").read().split()[0]) * resource.getpagesize()
    resource.setrlimit(resource.RLIMIT_AS, (size + 100000, resource.RLIM_INFINITY))


class ShortageTest(ScratchTest):
    def node(self, name, parameters="", prefix=("prlimit", "--nofile=128")):
        (self.directory / name).mkdir(exist_ok=True)
        os.chmod(self.directory / name, 0o777)
        process = self.idle(prefix)
        process.uri = f"file:{self.directory}/{name}/app.db?vfs=dqlite&timeout=20000{parameters}"
        return process

    def open(self, process):
        process.enter(process.uri, busy_s=5)

    def sql(self, process, text):
        return process.run(sql, text)

    def test_a_node_keeps_running_when_its_process_has_no_descriptor_left(self):
        node = self.node("n1")
        self.open(node)
        self.assertEqual([], self.sql(node, "CREATE TABLE t(x)"))
        node.run(take_all)
        # The rows fill more than one log segment, and cause a checkpoint.
        said = node.run(lambda: [sql("INSERT INTO t VALUES(randomblob(1000000))") for _ in range(20)])
        self.assertLessEqual({str(each) for each in said}, {"[]", "database or disk is full (13)"})
        self.assertEqual(said.count([]), self.sql(node, "SELECT count(*) FROM t")[0][0])
        node.run(give_back)
        wait_until(lambda: self.sql(node, "INSERT INTO t VALUES('after')") == [], "the node to recover")
        self.assertEqual("leader", node.status("state"))

    def test_a_listener_for_which_no_descriptor_is_left_does_not_hold_up_the_node(self):
        node = self.node("n1", f"&listen=127.0.0.1:{(port := free_port())}")
        self.open(node)
        self.assertEqual([], self.sql(node, "CREATE TABLE t(x)"))
        # Another thread takes each descriptor that the node frees, before the node itself can use it.
        node.run(begin_taking)
        waiting = [socket.create_connection(("127.0.0.1", port)) for _ in range(20)]
        node.run(end_taking)
        self.assertEqual([], self.sql(node, "INSERT INTO t VALUES(1)"))
        node.run(give_back)
        for each in waiting:
            each.close()

    def test_an_open_with_few_descriptors_left_says_so_and_works_later(self):
        node = self.node("n1", f"&listen=127.0.0.1:{free_port()}")
        node.run(lambda: connect(":memory:").close())  # loads the extension
        for left in (0, 3, 8):
            node.run(take_all_but, left)
            said = node.run(open_error, node.uri)
            self.assertEqual("unable to open database file", said)
        node.run(give_back)
        self.open(node)
        self.assertEqual([], self.sql(node, "CREATE TABLE t(x)"))

    def attach(self, node, name):
        """Attaches another database of the node under this name."""
        return self.sql(node, f"ATTACH '{node.uri.replace('app.db', name + '.db')}' AS {name}")

    def test_members_without_descriptors_get_a_new_database_when_they_have_some(self):
        ports = [free_port() for _ in range(3)]
        nodes = [self.node(f"n{i + 1}", f"&listen=127.0.0.1:{port}" + (f"&join=127.0.0.1:{ports[0]}" if i else ""))
                 for i, port in enumerate(ports)]
        leader, *followers = nodes
        self.open(leader)
        self.assertEqual([], self.sql(leader, "CREATE TABLE t(x)"))
        for node in followers:
            self.open(node)
        wait_until(lambda: self.sql(leader, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == [[3]], "voters")
        for node in followers:
            node.run(take_all)
        self.assertEqual([], self.attach(leader, "second"))
        self.assertEqual([], self.sql(leader, "CREATE TABLE second.t(x)"))
        self.assertEqual([], self.sql(leader, "INSERT INTO second.t VALUES(1)"))
        for node in followers:
            node.run(give_back)
            self.assertEqual([], self.attach(node, "second"))
            wait_until(lambda: self.sql(node, "SELECT count(*) FROM second.t") == [[1]], "what was written meanwhile")
            self.assertEqual("follower", node.status("state"))
        # A leader without descriptors does not ask the others to create the database.
        leader.run(take_all)
        self.assertEqual([], self.attach(leader, "third"))
        self.assertEqual("database or disk is full (13)", self.sql(leader, "CREATE TABLE third.t(x)"))
        self.assertIn("too many open files", self.sql(leader, "SELECT dqlite_last_error()")[0][0])
        leader.run(give_back)
        self.assertEqual([], self.sql(leader, "CREATE TABLE third.t(x)"))

    def test_a_member_without_memory_for_a_moment_follows_again(self):
        port = free_port()
        leader = self.node("n1", f"&listen=127.0.0.1:{port}", prefix=())
        follower = self.node("n2", f"&listen=127.0.0.1:{free_port()}&join=127.0.0.1:{port}", prefix=())
        self.open(leader)
        self.assertEqual([], self.sql(leader, "CREATE TABLE t(x)"))
        self.open(follower)
        follower.run(limit_memory)
        for _ in range(5):
            self.assertEqual([], self.sql(leader, "INSERT INTO t VALUES(randomblob(900000))"))
        follower.run(resource.setrlimit, resource.RLIMIT_AS, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))
        wait_until(lambda: self.sql(follower, "SELECT count(*) FROM t") == [[5]], "what was written meanwhile")
        self.assertEqual("follower", follower.status("state"))

    def test_a_name_that_cannot_be_looked_up_for_want_of_a_thread(self):
        if os.geteuid() != 0:
            self.skipTest("the limit is one for all processes of a user: this needs another one")
        self.give_to_nobody()
        first, second = [self.node(name, f"&listen=localhost:{free_port()}", AS_NOBODY) for name in ("n1", "n2")]
        for node in (first, second):
            self.open(node)
        self.assertEqual([], self.sql(first, "CREATE TABLE t(x)"))
        address = first.uri.partition("listen=")[2]
        second.enter(second.uri.replace("timeout=20000", "timeout=2000"), busy_s=5)
        limit = second.run(resource.getrlimit, resource.RLIMIT_NPROC)
        second.run(resource.setrlimit, resource.RLIMIT_NPROC, (1, limit[1]))
        self.assertIn("(", self.sql(second, "SELECT dqlite_join('localhost:1')"))
        second.run(resource.setrlimit, resource.RLIMIT_NPROC, limit)
        self.open(second)
        self.assertEqual([[address]], self.sql(second, f"SELECT dqlite_join('{address}')"))
