"""Reads are fresh in a cluster with members of the previous release, also in a guest whose host has the other version."""

import concurrent.futures
import contextlib
import itertools
import threading
from collections.abc import Iterator, Sequence

from application_database import create_application
from nodes import NODES, Node
from processes import EXTENSION, ScratchTest, wait_until
from releases import PREVIOUS, released

READ_UNCONFIRMED = 11530
READ = "SELECT x FROM t"
COMMITS_PER_PHASE = 30


class MixedReadsTest(ScratchTest):
    """n1 has the previous release, and n2 the present version. Each machine has a guest of the other version than its host."""

    def form(self, is_n3_old: bool) -> None:
        old = released(PREVIOUS)
        self.guest_libraries = {}
        for name, is_old in zip(NODES, (True, False, is_n3_old)):
            self.extension, self.guest_libraries[name] = (old, EXTENSION) if is_old else (EXTENSION, old)
            self.cluster.node(name).insist("CREATE TABLE IF NOT EXISTS t AS SELECT 0 AS x")
        self.cluster.wait_for_voters(len(NODES))
        self.cluster.node("n1").insist(create_application)

        self.guests = {name: self.guest(name) for name in NODES}
        self.acknowledged = 0

    def guest(self, name: str, timeout: str = "60s") -> Node:
        self.extension = self.guest_libraries[name]
        return self.idle().enter(self.cluster.uri(name, "may_host=0", timeout))

    def lead(self, name: str) -> None:
        def has_moved() -> bool:
            self.cluster.node(name).insist("SELECT dqlite_transfer(?)", self.cluster.addresses[name])
            return self.cluster.node(name).status("state") == "leader"
        wait_until(has_moved, f"{name} to lead")

    def write(self, writer: Node) -> None:
        """The statement may be retried after an unknown outcome, because it never lowers the value."""
        value = self.acknowledged + 1
        writer.insist("UPDATE t SET x = max(x, ?)", value)
        self.acknowledged = value

    @contextlib.contextmanager
    def writing(self) -> Iterator[None]:
        """Meanwhile, guests on n1 and n2 take turns to raise the value."""
        writers = itertools.cycle([self.guest("n1"), self.guest("n2")])
        is_over = threading.Event()

        def run() -> None:
            while not is_over.is_set():
                self.write(next(writers))

        pool = concurrent.futures.ThreadPoolExecutor(1)
        self.addCleanup(pool.shutdown, wait=False)
        self.addCleanup(is_over.set)
        self.writer = pool.submit(run)
        yield
        is_over.set()
        self.writer.result()

    def check_reads(self, names: Sequence[str]) -> None:
        """No read may fail, or miss a COMMIT that has returned before it began."""
        readers = {f"the host of {name}": self.cluster.node(name) for name in names} | {f"the guest of {name}": self.guests[name] for name in names}
        end = self.acknowledged + COMMITS_PER_PHASE
        while self.acknowledged < end and not self.writer.done():
            for description, reader in readers.items():
                acknowledged = self.acknowledged
                value, = reader.sql(READ)
                self.assertGreaterEqual(value, acknowledged, description)

    def check_changes_of_the_leader(self, is_n3_old: bool) -> None:
        self.form(is_n3_old)
        with self.writing():
            for leader in ("n2", "n1", "n3"):
                self.lead(leader)
                self.check_reads(NODES)

            self.cluster.node("n3").kill()
            self.check_reads(("n1", "n2"))

    def test_reads_are_fresh_under_writes_and_after_the_kill_of_an_old_leader(self) -> None:
        self.check_changes_of_the_leader(is_n3_old=True)

    def test_reads_are_fresh_under_writes_and_after_the_kill_of_a_new_leader(self) -> None:
        self.check_changes_of_the_leader(is_n3_old=False)

    def test_a_guest_does_not_read_the_old_state_of_a_suspended_follower(self) -> None:
        self.form(is_n3_old=False)
        for leader, follower in (("n1", "n2"), ("n2", "n1")):
            self.lead(leader)
            host = self.cluster.node(follower)
            impatient = self.guest(follower, timeout="1s")
            wait_until(lambda: impatient.attempt(READ)[0] == 0 and host.status("read_lease") == 1, f"a read lease for {follower}")

            host.stop()
            self.write(self.cluster.node(leader))
            self.assertEqual(READ_UNCONFIRMED, impatient.fails(READ)[0], follower)

            self.guests[follower].send(READ)
            host.resume()
            outcome = self.guests[follower].outcome()
            # The previous release may refuse the read if the host resumes while the schema is being loaded.
            if self.guest_libraries[follower] != EXTENSION and "read snapshot lost" in str(outcome):
                outcome = self.guests[follower].attempt(READ)
            self.assertEqual((0, [self.acknowledged]), tuple(outcome), follower)
