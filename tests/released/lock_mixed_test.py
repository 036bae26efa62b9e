"""The locks of connections with a leader and a host of the previous release."""

import sqlite3

import child
from locking import EXCLUSIVE, LOCK, TRY_LOCK, UNLOCK, check_fenced, check_held, lose_lock
from processes import EXTENSION, ScratchTest
from releases import PREVIOUS, released


class MixedLockTest(ScratchTest):
    def test_an_old_leader_and_an_old_host_grant_and_fence(self):
        self.extension = released(PREVIOUS)
        leader = self.cluster.node("n1", "voters=1")
        leader.sql("CREATE TABLE t(x)")
        self.extension = EXTENSION
        self.cluster.node("n2", "voters=1")
        guests = {name: self.cluster.guest(name) for name in ("n1", "n2")}

        for name, other in (("n1", "n2"), ("n2", "n1")):
            holder, rival = guests[name], guests[other]
            holder.sql(LOCK, "jobs")
            holder.insert("'held'")
            check_held(self, rival, "jobs", self.cluster.addresses[name])

            lose_lock(holder)
            self.assertEqual([1], rival.sql(TRY_LOCK, "jobs"))
            check_fenced(self, holder, "has lost its lock 'jobs'", "INSERT INTO t VALUES('lost')")
            self.assertEqual(([0], [1]), (holder.sql(UNLOCK), rival.sql(UNLOCK)))

        guests["n1"].run(child.script, f"{EXCLUSIVE}; INSERT INTO t VALUES('exclusive')")
        code, message = guests["n2"].fails(child.script, f"PRAGMA busy_timeout = 0; {EXCLUSIVE}; INSERT INTO t VALUES('second')")
        self.assertEqual(sqlite3.SQLITE_BUSY, code & 0xff, message)
        self.assertEqual(["held", "held", "exclusive"], leader.rows())

        # The next host of n1 must not take the lock's holder for dead.
        guests["n2"].sql("PRAGMA locking_mode = NORMAL")
        holder = self.idle().enter(self.cluster.uri("n1", "may_host=0"))
        holder.sql(LOCK, "jobs")
        guests["n1"].kill()
        leader.kill()
        check_held(self, self.cluster.node("n1", "voters=1"), "jobs", "this machine")
