"""Unauthenticated peers at the port of an encrypted leader. They come from another loopback address than the members."""

import contextlib
import os
import resource
import select
import socket
import ssl
import statistics
import sys
import time
import unittest

import child
from clusters import TLS, ClusterTest
from encrypted import make_folder
from processes import IS_LONG, wait_until


def show_wrong_certificates(port):
    """Shows a wrong certificate as fast as it can, until its input ends or a minute is over. It does so at the lowest
    priority, because a real peer would run on another machine."""
    os.nice(19)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain("wrong/tls.crt", "wrong/tls.key")
    end, refused = time.monotonic() + 60, 0
    while time.monotonic() < end and not select.select([sys.stdin], [], [], 0)[0]:
        try:
            with context.wrap_socket(socket.create_connection(("127.0.0.1", port), 10, ("127.0.0.2", 0))) as connection:
                connection.recv(1)
        except OSError:
            refused += 1
            if refused == 5:
                print("refused")


def time_commits(count):
    durations = []
    for _ in range(count):
        began = time.perf_counter()
        child.sql("INSERT INTO t VALUES(1)")
        durations.append(time.perf_counter() - began)
    return durations


class UnauthenticatedPeersTest(ClusterTest):
    PARAMETERS = TLS

    def setUp(self):
        super().setUp()
        # A busy machine causes elections, too. Only the long run has it to itself.
        self.leader, _, _ = self.form(voters=3 if IS_LONG else 1)
        self.port = int(self.addresses["n1"].partition(":")[2])

    def count(self, what):
        return len(os.listdir(f"/proc/{self.leader.pid}/{what}"))

    def connect(self):
        return socket.create_connection(("127.0.0.1", self.port), 60, ("127.0.0.2", 0))

    @contextlib.contextmanager
    def silent_connections(self):
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
        descriptors, threads = self.count("fd"), self.count("task")
        with contextlib.ExitStack() as stack:
            connections = [stack.enter_context(self.connect()) for _ in range(1000 if IS_LONG else 300)]
            self.assertLessEqual(self.count("fd"), descriptors + 128 + 16)
            self.assertLessEqual(self.count("task"), threads + 8)  # members' links come and go
            yield
            self.assertEqual(b"", connections[-1].recv(1))
            wait_until(lambda: self.count("fd") <= descriptors + 16, "the descriptors to be free")

    @contextlib.contextmanager
    def wrong_certificates(self):
        make_folder(self.directory / "wrong")
        processes = [self.start(show_wrong_certificates, self.port) for _ in range(2)]
        for process in processes:
            self.assertEqual("refused\n", process.stdout.readline())
        yield
        for process in processes:
            process.stdin.close()
            self.assertEqual(0, process.wait())

    def check_member_reconnects(self):
        self.nodes["n3"].kill()
        self.open("n3").insert(2)
        self.assertIn(2, self.leader.rows())

    def p99(self):
        return statistics.quantiles(self.leader.run(time_commits, 2000), n=100)[98]

    def check_latency(self, peers):
        """Compares COMMITs with and without these peers, alternately. A member connects meanwhile."""
        term, ratios = self.leader.status("term"), []
        for _ in range(5):
            alone = self.p99()
            with peers():
                ratios.append(self.p99() / alone)
                self.check_member_reconnects()
        print(f"(p99 {statistics.median(ratios):.2f} times, {min(ratios):.2f} to {max(ratios):.2f}) ", end="", flush=True)
        self.assertLessEqual(statistics.median(ratios), 2)
        self.assertEqual(term, self.leader.status("term"))

    def test_k17_k18_silent_connections_get_few_descriptors_no_thread_and_little_time(self):
        with self.silent_connections():
            self.check_member_reconnects()

    def test_k19_wrong_certificates_do_not_lock_a_member_out(self):
        with self.wrong_certificates():
            self.check_member_reconnects()

    def test_k19_unauthenticated_handshakes_are_rate_limited(self):
        """A handshake from a member's address overtakes those that have used up their time. Otherwise, it would be the last."""
        hello = ssl.MemoryBIO()
        with self.assertRaises(ssl.SSLWantReadError):
            ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), hello, server_hostname="node").do_handshake()
        hello = hello.read()

        answers = self.enterContext(select.epoll())  # reports sockets in the order in which they became readable
        self.leader.stop()
        unknown = [self.enterContext(self.connect()) for _ in range(120)]
        member = self.enterContext(socket.create_connection(("127.0.0.1", self.port), 60))
        for connection in (*unknown, member):
            connection.sendall(hello)
            answers.register(connection, select.EPOLLIN | select.EPOLLONESHOT)
        self.leader.resume()

        self.assertNotEqual(b"", member.recv(1, socket.MSG_PEEK))
        order = [descriptor for descriptor, _ in answers.poll()]
        self.assertLess(order.index(member.fileno()), len(unknown) - 10)

    @unittest.skipUnless(IS_LONG, "measures latency, which needs an idle machine and DQLITE_LONG=1")
    def test_k17_silent_connections_do_not_delay_commits(self):
        self.check_latency(self.silent_connections)

    @unittest.skipUnless(IS_LONG, "measures latency, which needs an idle machine and DQLITE_LONG=1")
    def test_k19_wrong_certificates_do_not_delay_commits(self):
        self.check_latency(self.wrong_certificates)
