"""Unauthenticated peers at the port of an encrypted leader. They come from another loopback address than the members."""

import contextlib
import os
import resource
import socket
import statistics

from encrypted import EncryptedTest, make_folder
from processes import IS_LONG, wait_until

# Shows a wrong certificate as fast as it can, until its input ends or a minute is over. It does so at the lowest
# priority, because a real peer would run on another machine.
WRONG_CERTIFICATES = """
import select, socket, ssl
os.nice(19)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
context.load_cert_chain("wrong/tls.crt", "wrong/tls.key")
end, refused = time.monotonic() + 60, 0
while time.monotonic() < end and not select.select([sys.stdin], [], [], 0)[0]:
    try:
        with context.wrap_socket(socket.create_connection(("127.0.0.1", int(sys.argv[1])), 10, ("127.0.0.2", 0))) as connection:
            connection.recv(1)
    except OSError:
        refused += 1
        if refused == 5: print("refused")
"""
TIMED_COMMITS = "[(began := time.perf_counter(), sql('INSERT INTO t VALUES(1)'), time.perf_counter() - began)[2] for _ in range({})]"


class UnauthenticatedPeersTest(EncryptedTest):
    def setUp(self):
        super().setUp()
        # A busy machine causes elections, too. Only the long run has it to itself.
        self.leader, _, _ = self.form(voters=3 if IS_LONG else 1)
        self.port = int(self.addresses["n1"].partition(":")[2])

    def count(self, what):
        return len(os.listdir(f"/proc/{self.leader.pid}/{what}"))

    def p99(self):
        return statistics.quantiles(self.leader.do(TIMED_COMMITS.format(2000 if IS_LONG else 100)), n=100)[98]

    def check(self, peers):
        """Compares COMMITs with and without these peers, alternately. A member connects meanwhile."""
        term, ratios = self.leader.status("term"), []
        for _ in range(5 if IS_LONG else 1):
            alone = self.p99()
            with peers():
                ratios.append(self.p99() / alone)
                self.nodes["n3"].kill()
                self.open("n3").insert(2)
        if IS_LONG:
            print(f"(p99 {statistics.median(ratios):.2f} times, {min(ratios):.2f} to {max(ratios):.2f}) ", end="", flush=True)
            self.assertLessEqual(statistics.median(ratios), 2)
            self.assertEqual(term, self.leader.status("term"))

    def test_k17_k18_silent_connections_get_few_descriptors_no_thread_and_little_time(self):
        resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)

        @contextlib.contextmanager
        def silent():
            descriptors, threads = self.count("fd"), self.count("task")
            with contextlib.ExitStack() as stack:
                connections = [stack.enter_context(socket.create_connection(("127.0.0.1", self.port), 60, ("127.0.0.2", 0)))
                               for _ in range(1000 if IS_LONG else 300)]
                self.assertLessEqual(self.count("fd"), descriptors + 128 + 16)
                self.assertLessEqual(self.count("task"), threads + 8)  # members' links come and go
                yield
                self.assertEqual(b"", connections[-1].recv(1))
                wait_until(lambda: self.count("fd") <= descriptors + 16, "the descriptors to be free")
        self.check(silent)

    def test_k19_wrong_certificates_as_fast_as_two_processes_can(self):
        make_folder(self.directory / "wrong")

        @contextlib.contextmanager
        def wrong():
            processes = [self.start(WRONG_CERTIFICATES, self.port) for _ in range(2)]
            for process in processes:
                self.assertEqual("refused\n", process.stdout.readline())
            yield
            for process in processes:
                process.stdin.close()
                self.assertEqual(0, process.wait())
        self.check(wrong)
