"""Processes with a limit of their address space."""

import mmap
import os
import pathlib
import re

from build_settings import require_static
from child import connect
from encrypted import make_key
from processes import free_port, wait_until
from sharing import URI, SharingTest

MB = 1 << 20


def limited(megabytes):
    require_static("libstdc++")  # the shared library starts threads with the default stack size
    return ["prlimit", f"--as={megabytes * MB}"]


def size_of(program):
    return int(re.search(r"VmSize:\s*(\d+)", pathlib.Path(f"/proc/{program.pid}/status").read_text())[1]) << 10


class AddressSpaceTest(SharingTest):
    def take_over_under(self, megabytes):
        """Returns the new host of a follower, whose two guests were limited to `megabytes`."""
        make_key(self.directory / "key")
        (self.directory / "n2").mkdir()
        common, port = f"vfs=dqlite&timeout=60000&tls={self.directory}/key", free_port()
        leader = self.found(f"file:n2/app.db?{common}&listen=127.0.0.1:{port}")
        uri = f"file:n1/app.db?{common}&listen=127.0.0.1:{free_port()}&join=127.0.0.1:{port}"
        first = self.enter(uri)
        guests = [self.enter(uri, prefix=limited(megabytes)) for _ in range(2)]
        first.kill()
        host = self.host_among(*guests)
        for program in (*guests, leader, self.enter(uri)):
            program.insert("randomblob(300000)")
            program.sql("PRAGMA wal_checkpoint")
        for guest in guests:
            wait_until(lambda: guest.sql("SELECT sum(length(x)) FROM t") == [1200000], "all rows")
        self.assertEqual("host", host.status("process"))
        return host

    def test_a_guest_takes_over_and_serves_guests_within_150_mb(self):
        self.take_over_under(150)

    def test_a_host_leaves_the_rest_of_a_larger_limit_to_the_application(self):
        host = self.take_over_under(1000)
        # Python and the library take up to 40 MB. A second arena of malloc would add 64 MB.
        wait_until(lambda: size_of(host) <= 170 * MB, "the host to free the last host's memory")
        self.assertEqual(800 * MB, host.run(lambda: len(mmap.mmap(-1, 800 * MB))))

    def test_processes_without_room_for_the_shared_memory_exchange_pages_by_message(self):
        for host_prefix, guest_prefix in ((limited(60), ()), ((), limited(60))):
            host = self.enter(prefix=host_prefix)
            guest = self.enter(prefix=guest_prefix)
            host.sql("CREATE TABLE t(x)")
            for writer in (host, guest):
                writer.insert("zeroblob(50000)")
                self.assertEqual(["ok"], guest.sql("PRAGMA integrity_check"))
                writer.sql("PRAGMA wal_checkpoint")
            self.assertEqual([100000], guest.sql("SELECT sum(length(x)) FROM t"))
            self.assertEqual("guest", guest.status("process"))
            guest.sql("DROP TABLE t")
            guest.end()
            host.end()

    def test_a_forked_child_of_a_limited_host_starts_threads_of_its_own(self):
        host = self.found(prefix=limited(200))

        def write_and_exit():
            connect(URI).execute("INSERT INTO t VALUES(1)")
            os._exit(0)
        self.assertEqual(0, host.run(lambda: os.waitpid(os.fork() or write_and_exit(), 0)[1]))
        self.assertEqual([1], host.rows())
