"""A program that closes all descriptors without a fork, as some daemons do, or that needs low numbers for select()."""

import ctypes
import os
import pathlib
import resource
import select
import socket
import subprocess

import child
from processes import wait_until
from sharing import URI, SharingTest, open_paths, thread_names

FIRST = 3  # the test's commands and answers need the standard streams
FD_SETSIZE = 1024
LIMITS = 128, 1024, 2048
LOST = "the program has closed the node's file descriptors"


def limited(count):
    return ["prlimit", f"--nofile={count}"]


def soft_limit():
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def close_each(numbers):
    for number in numbers:
        try:
            os.close(number)
        except OSError:
            pass


def close_upward():
    close_each(range(FIRST, soft_limit()))


def close_downward():
    close_each(reversed(range(FIRST, soft_limit())))


def close_at_once():
    """Python calls close_range() or closefrom() for this, if the system has one."""
    os.closerange(FIRST, 2**31 - 1)


def close_from():
    ctypes.CDLL(None).closefrom(FIRST)


def open_own_files(count):
    """Each file contains its number."""
    names = [os.path.realpath(f"own-{os.getpid()}-{index}") for index in range(count)]
    child.kept.files = {name: os.open(name, os.O_CREAT | os.O_TRUNC | os.O_RDWR) for name in names}
    for number in child.kept.files.values():
        os.pwrite(number, b"%d" % number, 0)


def disturbed_files():
    """Returns the numbers of the files that somebody else has closed, replaced, read or written."""
    def is_intact(name, number):
        return (os.path.realpath(f"/proc/self/fd/{number}") == name
                and os.lseek(number, 0, os.SEEK_CUR) == 0 and os.pread(number, 100, 0) == b"%d" % number)
    return [number for name, number in child.kept.files.items() if not is_intact(name, number)]


def become_daemon(close_all, files=40):
    close_all()
    open_own_files(files)


def use_directories(count):
    for number in range(count):
        os.mkdir(f"d{number}")
        connection = child.connect(f"file:d{number}/app.db?vfs=dqlite&timeout=60s")
        connection.execute("CREATE TABLE t(x)")
        connection.close()


def select_among(count):
    """Returns how many of `count` new sockets select() finds writable."""
    sockets = [socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) for _ in range(count)]
    return len(select.select([], sockets, [], 0)[1])


class DescriptorsTest(SharingTest):
    def setUp(self):
        super().setUp()
        if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 4096:
            self.skipTest("needs a hard limit of 4096 descriptors")


class ClosedDescriptorsTest(DescriptorsTest):
    def setUp(self):
        super().setUp()
        if "libuv.so" in subprocess.run(["ldd", self.extension], capture_output=True, text=True).stdout:
            self.skipTest("a shared libuv aborts if its descriptors are closed")

    def end_undisturbed(self, daemon):
        self.assertEqual([], daemon.run(disturbed_files))
        files = daemon.run(lambda: child.kept.files)
        daemon.end()
        self.assertEqual({name: str(number) for name, number in files.items()}, {name: pathlib.Path(name).read_text() for name in files})

    def test_G43_the_next_open_restarts_the_node(self):
        ways = close_upward, close_downward, close_at_once, *([close_from] if hasattr(ctypes.CDLL(None), "closefrom") else [])
        self.found().end()
        rows = []
        for limit in LIMITS:
            daemon = self.enter(prefix=limited(limit))
            for close_all in ways:
                daemon.run(child.close)
                daemon.run(become_daemon, close_all)
                rows.append(len(rows))
                daemon.enter(URI).insert(rows[-1])
                self.assertEqual(rows, daemon.rows())
                self.assertEqual([], daemon.run(disturbed_files))
            self.end_undisturbed(daemon)

        self.assertEqual([str(row) for row in rows], self.stock("n1/app.db", "SELECT x FROM t"))

    def test_G43_files_that_get_the_very_numbers_of_the_node_are_left_alone(self):
        daemon = self.found(prefix=limited(256))
        daemon.run(child.close)
        daemon.run(become_daemon, close_at_once, 200)

        daemon.enter(URI).insert(1)
        self.end_undisturbed(daemon)
        self.assertEqual([1], self.enter().rows())

    def test_G43_a_connection_that_stayed_open_says_why_it_fails(self):
        for count, limit in enumerate(LIMITS):
            daemon = self.enter(prefix=limited(limit))
            daemon.sql("CREATE TABLE IF NOT EXISTS t(x)")
            daemon.run(become_daemon, close_at_once)
            self.assertIn(LOST, daemon.fails("INSERT INTO t VALUES('refused')")[1])

            daemon.enter(URI).insert(count)
            self.assertEqual(list(range(count + 1)), daemon.rows())
            self.end_undisturbed(daemon)

    def test_G43_the_program_can_fork_and_exit_without_another_open(self):
        def status_of_child():
            return os.waitpid(os.fork() or os._exit(len(disturbed_files())), 0)[1]

        daemon = self.found()
        daemon.insert(1)
        daemon.run(become_daemon, close_at_once)
        self.assertEqual(0, daemon.run(status_of_child))
        self.end_undisturbed(daemon)
        self.assertEqual([1], self.enter().rows())

    def test_G43_a_forked_daemon_uses_the_inherited_connection(self):
        def status_of_daemon():
            if pid := os.fork():
                return os.waitpid(pid, 0)[1]
            become_daemon(close_at_once)
            child.sql("INSERT INTO t VALUES(1)")
            os._exit(len(disturbed_files()))

        host = self.found()
        self.assertEqual(0, host.run(status_of_daemon))
        self.assertEqual([1], host.rows())

    def test_G43_a_guest_attaches_again(self):
        host = self.found()
        for count, limit in enumerate(LIMITS):
            guest = self.enter(prefix=limited(limit))
            guest.insert(2 * count)
            guest.run(child.close)
            guest.run(become_daemon, close_at_once)

            guest.enter(URI).insert(2 * count + 1)
            self.assertEqual("guest", guest.status("process"))
            self.assertEqual(list(range(2 * count + 2)), host.rows())
            self.end_undisturbed(guest)

    def test_G43_the_connection_of_a_guest_says_why_it_fails(self):
        host, guest = self.found(), self.enter()
        guest.insert(1)
        guest.run(become_daemon, close_at_once)
        wait_until(lambda: LOST in str(guest.attempt("UPDATE t SET x = 1")), "the guest to leave")

        host.insert(2)
        self.assertEqual([1, 2], guest.enter(URI).rows())
        self.end_undisturbed(guest)

    def test_G43_a_guest_takes_over_from_a_host_that_has_closed_its_descriptors(self):
        daemon, guest = self.found(), self.enter()
        guest.insert(1)
        daemon.run(child.close)
        daemon.run(become_daemon, close_at_once)

        self.host_among(guest).insert(2)
        wait_until(lambda: "dqlite-loop\n" not in daemon.run(thread_names), "the former node to end")
        daemon.enter(URI).insert(3)
        self.assertEqual("guest", daemon.status("process"))
        self.assertEqual([1, 2, 3], guest.rows())
        self.end_undisturbed(daemon)

    def test_G43_a_member_returns_to_its_cluster(self):
        self.cluster.form()
        leader, followers = self.cluster.roles()
        for row, name in enumerate([followers[0], leader]):
            daemon, writer = self.cluster.nodes[name], self.cluster.nodes[followers[1]]
            daemon.run(child.close)
            daemon.run(become_daemon, close_at_once)
            writer.insist("INSERT INTO t SELECT ?1 WHERE ?1 NOT IN t", row)

            daemon.enter(self.cluster.uri(name))
            wait_until(lambda: daemon.insist("SELECT x FROM t") == list(range(row + 1)), "the member to catch up")
            self.assertEqual([], daemon.run(disturbed_files))


class LowNumbersTest(DescriptorsTest):
    def test_select_works_after_many_directories_were_used(self):
        server = self.idle(prefix=limited(4096))
        server.run(use_directories, 80)
        self.assertGreater(len(server.run(open_paths)), 4 * 80)
        self.assertEqual(FD_SETSIZE // 2 + 1, server.run(select_among, FD_SETSIZE // 2 + 1))

    def test_unused_nodes_leave_most_of_the_usual_limit_free(self):
        server = self.idle(prefix=limited(FD_SETSIZE))
        server.run(use_directories, 60)
        wait_until(lambda: len(server.run(open_paths)) < FD_SETSIZE // 2 - 1, "the older nodes to end")
        self.assertEqual(FD_SETSIZE // 2 + 1, server.run(select_among, FD_SETSIZE // 2 + 1))
