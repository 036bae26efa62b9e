"""A poller of dqlite_databases.last_index misses no commit, and can then read it on its machine."""

import contextlib
import time

import child
from nodes import NODES
from processes import ScratchTest, wait_until

POLL = "SELECT name, last_index FROM dqlite_databases WHERE last_index > ?"
TENANTS = [f"tenant-{number}.db" for number in range(12)]


def write(machine, tenants, value):
    for tenant in tenants:
        with contextlib.closing(child.connect(f"file:{machine}/{tenant}?vfs=dqlite&timeout=60s")) as connection:
            connection.execute(f"PRAGMA user_version = {value}")


def follow(machine, seen, tenants, value):
    """Polls until each tenant has had this value when it was reported. Returns the highest index. A local read waits for nothing."""
    missing = set(tenants)
    deadline = time.monotonic() + 60
    while missing:
        assert time.monotonic() < deadline, f"no commit of {sorted(missing)} was reported, up to index {seen}"
        for name, index in child.query(POLL, seen):
            seen = max(seen, index)
            with contextlib.closing(child.connect(f"file:{machine}/{name}?vfs=dqlite&read=local")) as connection:
                if connection.execute("PRAGMA user_version").fetchone() == (value,):
                    missing.discard(name)
    return seen


class LastIndexTest(ScratchTest):
    def test_pollers_miss_no_commit_of_concurrent_writers(self):
        """Each round changes each database once, so that no later commit makes up for a missed one."""
        self.cluster.form()
        leader, followers = self.cluster.roles()
        pollers = {name: self.cluster.guest(name) for name in (leader, followers[0])}
        seen = dict.fromkeys(pollers, 0)

        for value in range(1, 9):
            for name, poller in pollers.items():
                poller.send(follow, name, seen[name], TENANTS, value)
            for number, name in enumerate(NODES):
                self.cluster.node(name).send(write, name, TENANTS[number::len(NODES)], value)
            for name in NODES:
                self.cluster.node(name).answer()
            seen = {name: poller.answer() for name, poller in pollers.items()}

        indexes = self.cluster.node(leader).query(POLL, 0)
        for name in followers:
            self.assertEqual(indexes, self.cluster.node(name).query(POLL, 0))

    def test_an_index_stays_valid_after_a_change_of_the_host_and_after_a_crash(self):
        host = self.cluster.node("n1")
        host.sql("CREATE TABLE t(x)")
        guest = self.cluster.guest("n1")
        host.run(write, "n1", TENANTS, 1)
        seen = guest.run(follow, "n1", 0, TENANTS, 1)

        host.run(write, "n1", TENANTS[:2], 2)
        host.kill()
        guest.insist("SELECT count(*) FROM t")
        self.assertEqual(TENANTS[:2], guest.sql(POLL, seen))
        seen = guest.run(follow, "n1", seen, TENANTS[:2], 2)

        guest.run(write, "n1", TENANTS[2:4], 3)
        guest.kill()
        self.assertEqual(TENANTS[2:4], self.cluster.node("n1").sql(POLL, seen))

    def test_a_member_that_begins_with_a_snapshot_has_the_same_indexes(self):
        first = self.cluster.node("n1")
        first.sql("CREATE TABLE t(x)")
        first.run(write, "n1", TENANTS, 1)
        seen = first.run(follow, "n1", 0, TENANTS, 1)
        first.run(write, "n1", TENANTS[2:5], 2)
        first.sql("SELECT dqlite_checkpoint()")
        wait_until(lambda: first.status("log_start") > seen, "the compaction of the Raft log")

        second = self.cluster.node("n2")
        second.run(follow, "n2", seen, TENANTS[2:5], 2)
        wait_until(lambda: second.query(POLL, 0) == first.query(POLL, 0), "the same indexes")
