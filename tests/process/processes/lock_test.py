"""What happens to the lock of dqlite_lock() when processes and machines come and go. tests/process/cluster/lock_campaign_test.py has random faults."""

import ctypes
import sqlite3
import threading

import child
from locking import (EXCLUSIVE, LOCK, NO_QUORUM, NOT_LEADER, TRY_LOCK, UNLOCK, check_fenced, check_held, continue_in_child, ctl, lose_lock,
                     press_ctrl_c_in)
from nodes import NODES
from processes import ScratchTest, wait_until
from proxy import Proxy
from sharing import URI, SharingTest, thread_names

LOST = "has lost its lock"
LARGE_INSERT = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3000) INSERT INTO t SELECT randomblob(1000) FROM n"
# Less than the period of a lock, so a wait that succeeds has not merely outlasted the holder.
SHORT_WAIT = "SELECT dqlite_lock(?, '7s')"


def exit_without_close():
    ctypes.CDLL(None).exit(0)


def take_locks(uri, count):
    child.kept.holders = [child.connect(uri) for _ in range(count)]
    for number, holder in enumerate(child.kept.holders):
        holder.execute(TRY_LOCK, [f"tenant-{number}"])


def count_under_lock(uri, threads, times):
    """Increments a counter without a transaction, so only the lock keeps increments from being lost."""
    def count():
        db = child.connect(uri, timeout=60)
        for _ in range(times):
            db.execute(LOCK, ["counter"])
            value, = db.execute("SELECT max(x) FROM t").fetchone()
            db.execute("INSERT INTO t VALUES(?)", [(value or 0) + 1])
            db.execute(UNLOCK)

    counters = [threading.Thread(target=count) for _ in range(threads)]
    for counter in counters:
        counter.start()
    for counter in counters:
        counter.join()


class LockOnOneMachineTest(SharingTest):
    def setUp(self):
        super().setUp()
        self.host = self.found()

    def holder(self, name="jobs"):
        guest = self.enter()
        guest.sql(LOCK, name)
        return guest

    def test_an_exit_without_a_close_releases_the_lock(self):
        holder = self.holder()
        holder.send(exit_without_close)
        self.assertEqual(0, holder.process.wait())
        self.assertEqual([1], self.host.sql(TRY_LOCK, "jobs"))

    def test_a_restart_after_a_kill_gets_the_lock_without_a_wait(self):
        self.holder().kill()
        self.assertEqual([1], self.host.sql(TRY_LOCK, "jobs"))
        self.host.kill()
        self.assertEqual([1], self.enter().sql(TRY_LOCK, "jobs"))

    def test_a_change_of_the_host_keeps_the_locks_of_the_guests(self):
        holders = [self.holder("first"), self.holder("second")]
        self.host.kill()
        self.host_among(*holders)

        rival = self.enter()
        for holder, name in zip(holders, ("first", "second")):
            check_held(self, rival, name, "this machine")
            holder.insist("INSERT INTO t VALUES(1)")
            self.assertEqual([1], holder.sql(UNLOCK))

    def test_a_forked_child_keeps_the_fence_and_does_not_release_the_lock(self):
        holder = self.holder()
        holder.run(continue_in_child)
        holder.insert("'child'")
        self.assertEqual([1], holder.sql(LOCK, "jobs"))
        self.assertNotIn("dqlite-locks\n", holder.run(thread_names))

        self.assertEqual([1], holder.sql(UNLOCK))
        holder.run(child.close)
        check_held(self, self.host, "jobs", "this machine")

    def test_a_forked_child_does_not_keep_the_lock_of_its_killed_parent(self):
        holder = self.holder()
        holder.run(continue_in_child)
        holder.kill()
        self.assertEqual([1], self.host.sql(TRY_LOCK, "jobs"))
        check_fenced(self, holder, LOST, "INSERT INTO t VALUES('orphan')")

    def test_a_forked_child_can_take_a_lock_of_its_own(self):
        holder = self.holder()
        lose_lock(holder)
        self.assertEqual([0], holder.sql(UNLOCK))
        self.assertEqual([1], holder.sql(TRY_LOCK, "jobs"))
        holder.insert("'child'")
        check_held(self, self.host, "jobs", "this machine")

    def test_an_interrupt_ends_the_wait_and_leaves_no_claim(self):
        holder = self.holder()
        for waiter in (self.host, self.enter()):
            self.assertEqual(sqlite3.SQLITE_INTERRUPT, waiter.run(child.interrupted, URI, 0, "SELECT dqlite_lock('jobs')"))

        holder.sql(UNLOCK)
        self.assertEqual([1], holder.sql(TRY_LOCK, "jobs"))

    def test_ctrl_c_ends_the_wait_of_python(self):
        self.host.sql(LOCK, "jobs")
        self.assertIn("KeyboardInterrupt", press_ctrl_c_in(self.enter(), LOCK, "jobs"))

    def test_connections_get_48_names(self):
        self.host.run(take_locks, URI, 48)
        code, message = self.host.fails(TRY_LOCK, "one more")
        self.assertEqual(sqlite3.SQLITE_BUSY, code)
        self.assertIn("too many locks", message)

        self.host.run(lambda: child.kept.holders.pop().close())
        for number in range(100):
            self.assertEqual([(1, 1)], self.host.query("SELECT dqlite_lock(?, 0), dqlite_unlock()", f"name-{number}"))

    def test_an_exclusive_connection_continues_without_a_free_name(self):
        def program():
            db = child.connect(URI)
            db.execute(EXCLUSIVE)
            db.execute("INSERT INTO t VALUES(1)")

        self.host.run(take_locks, URI, 48)
        output, _ = self.start(program).communicate()
        self.assertIn("PRAGMA locking_mode=EXCLUSIVE has no effect on app.db: too many locks", output)
        self.assertEqual([1], self.host.rows())


class LockInClusterTest(ScratchTest):
    def around_one_voter(self):
        """Returns a leader and two standbys, so that no pause of a busy machine can change who leads."""
        self.cluster.node("n1", "voters=1").sql("CREATE TABLE t(x)")
        nodes = [self.cluster.node(name, "voters=1&read=fresh") for name in NODES]
        for node in nodes:
            node.insist("SELECT x FROM t", also="no such table")
        return nodes

    def test_new_machines_that_start_together_run_a_migration_once(self):
        def migrate(uri):
            child.enter(uri)
            child.sql(LOCK, "migrations")
            if child.sql("PRAGMA user_version") == [0]:
                child.script("CREATE TABLE t(x); INSERT INTO t VALUES(1); PRAGMA user_version = 1")
            return child.sql(UNLOCK) + child.sql("SELECT x FROM t")

        join = "join=" + ",".join(self.cluster.addresses[name] for name in NODES)
        machines = {name: self.idle() for name in NODES}
        for name, machine in machines.items():
            (self.directory / name).mkdir()
            machine.send(migrate, self.cluster.uri(name, join))
        self.assertEqual([[1, 1]] * 3, [machine.answer() for machine in machines.values()])

    def test_threads_of_three_machines_take_turns(self):
        nodes = self.around_one_voter()
        for name, node in zip(NODES, nodes):
            node.send(count_under_lock, self.cluster.uri(name, "read=local"), 2, 10)
        for node in nodes:
            node.answer()
        self.assertEqual(list(range(1, 61)), nodes[0].rows())

    def test_the_next_holder_sees_all_commits_on_a_lagging_machine(self):
        leader = self.cluster.node("n1", "voters=1")
        leader.sql("CREATE TABLE t(x)")
        proxy = Proxy(int(self.cluster.addresses["n2"].partition(":")[2]), round_trip_ms=200)
        self.addCleanup(proxy.end)
        distant = self.cluster.node("n2", f"voters=1&read=local&advertise=127.0.0.1:{proxy.port}")

        for count in range(1, 4):
            leader.sql(LOCK, "jobs")
            distant.send(child.script, "SELECT dqlite_lock('jobs'); CREATE TEMP TABLE seen AS SELECT * FROM t")
            leader.insert(count)
            leader.sql(UNLOCK)
            distant.answer()
            self.assertEqual([count], distant.sql("SELECT count(*) FROM seen"))
            distant.run(child.script, f"DROP TABLE seen; {UNLOCK}")

    def test_the_machine_of_a_killed_holder_releases_its_lock(self):
        leader, _, _ = self.around_one_voter()
        holder = self.cluster.guest("n2")
        holder.sql(LOCK, "jobs")
        check_held(self, leader, "jobs", self.cluster.addresses["n2"])

        holder.kill()
        self.assertEqual([1], leader.sql(SHORT_WAIT, "jobs"))

    def test_the_exit_of_a_follower_releases_its_lock(self):
        leader, follower, _ = self.around_one_voter()
        follower.sql(LOCK, "jobs")
        follower.send(exit_without_close)
        self.assertEqual(0, follower.process.wait())
        self.assertEqual([1], leader.sql(TRY_LOCK, "jobs"))

    def test_a_lock_outlasts_an_outage_of_the_whole_cluster(self):
        self.cluster.form()
        holder = self.idle().enter(self.cluster.uri("n1", "may_host=0"))
        holder.sql(LOCK, "jobs")
        for node in self.cluster.nodes.values():
            node.kill()

        self.cluster.start(*NODES)
        self.cluster.nodes["n2"].insist("SELECT x FROM t")
        check_held(self, self.cluster.nodes["n2"], "jobs", self.cluster.addresses["n1"])
        holder.insist("INSERT INTO t VALUES(1)")
        self.assertEqual([1], holder.sql(UNLOCK))

    def test_without_a_majority_nobody_gets_a_lock(self):
        leader, follower, _ = self.around_one_voter()
        follower.sql(TRY_LOCK, "first")
        follower.sql(UNLOCK)
        leader.kill()
        self.assertEqual(NO_QUORUM, follower.fails(TRY_LOCK, "jobs")[0])

    def test_a_spare_refuses(self):
        leader, spare, _ = self.around_one_voter()
        leader.sql("SELECT dqlite_role(?, 'spare')", self.cluster.addresses["n2"])
        wait_until(lambda: spare.sql("SELECT role FROM dqlite_cluster WHERE is_self") == ["spare"], "the new role")
        code, message = spare.fails(LOCK, "jobs")
        self.assertEqual(NOT_LEADER, code, message)
        self.assertIn("spare", message)

    def test_a_lock_is_no_service(self):
        leader, follower, _ = self.around_one_voter()
        follower.sql(LOCK, "jobs-of-sql")
        leader.run(child.script, f"{EXCLUSIVE}; SELECT x FROM t")

        for name in ("n1", "n2"):
            self.assertEqual([], self.cluster.guest(name).sql("SELECT name FROM dqlite_single"))
            self.assertNotRegex(self.healthy_status(name), r"sql\.|a tool|failover: no|--single|warning")
            self.assertIn("no program runs under dqlite-run --single", ctl(self, name, "switchover")[1])
            self.assertNotIn(b"jobs-of-sql", (self.directory / name / "dqlite-node" / "parameters").read_bytes())

        follower.sql(UNLOCK)
        self.healthy_status("n2")

    def healthy_status(self, name):
        return wait_until(lambda: (done := ctl(self, name, "status"))[0] == 0 and done[1], f"status to succeed on {name}")

    def test_suspended_holders_lose_their_locks_and_change_nothing(self):
        """All cases share one period of the lock."""
        leader, follower, _ = self.around_one_voter()
        self.stock("backup.db", "CREATE TABLE t(x)")
        leader.run(child.script, "ATTACH 'file:n1/second.db?vfs=dqlite' AS second; CREATE TABLE second.u(x)")
        holders = {"n1": self.cluster.guest("n1"), "n2": follower, "n3": self.cluster.guest("n3")}
        for name, holder in holders.items():
            holder.sql(LOCK, name)
            holder.sql("ATTACH ? AS second", f"file:{name}/second.db?vfs=dqlite&timeout=60s&read=fresh")
            holder.insist("INSERT INTO t VALUES('held')")
            holder.insist("INSERT INTO u VALUES('held')")
            holder.sql("SELECT dqlite_exec('UPDATE t SET x = x')")

        # This holder's child keeps running, but does not renew.
        forked = self.cluster.guest("n1")
        forked.sql(LOCK, "forked")
        forked.run(continue_in_child)
        steady = self.cluster.guest("n3")
        steady.sql(LOCK, "steady")
        exclusive = {name: self.exclusive_holder(name) for name in ("unchanged", "changed")}

        suspended = [*holders.values(), forked, *exclusive.values()]
        for holder in suspended:
            holder.stop()
        for name in [*holders, "forked"]:
            self.assertEqual([(1, 1)], leader.query("SELECT dqlite_lock(?), dqlite_unlock()", name))
        self.exclusive_holder("unchanged").end()
        successor = self.exclusive_holder("changed")
        successor.insert("'successor'")
        for holder in suspended:
            holder.resume()

        self.assertEqual([1], steady.sql(UNLOCK))
        check_fenced(self, forked, LOST, "INSERT INTO t VALUES('lost')")
        for name, holder in holders.items():
            self.check_former_holder(holder, name)
        self.assertEqual(["held"] * 3 + ["free"] * 3, leader.rows())
        self.assertEqual(["held"] * 3, leader.sql("SELECT x FROM u"))

        exclusive["unchanged"].insist("INSERT INTO t VALUES('retaken')")
        self.check_overtaken(exclusive["changed"], successor)

    def exclusive_holder(self, name):
        holder = self.idle().enter(f"file:n1/{name}.db?vfs=dqlite&timeout=60s")
        holder.run(child.script, f"{EXCLUSIVE}; CREATE TABLE IF NOT EXISTS t(x)")
        return holder

    def check_former_holder(self, holder, name):
        wait_until(lambda: holder.attempt("SELECT x FROM t")[0] == 0, "the holder's node to find the leader")
        for command in [("INSERT INTO t VALUES('lost')",), (LARGE_INSERT,), ("INSERT INTO u VALUES('lost')",), ("PRAGMA user_version = 1",),
                        (child.script, "BEGIN IMMEDIATE; INSERT INTO t VALUES('lost'); INSERT INTO u VALUES('lost'); COMMIT"),
                        ("SELECT dqlite_exec('DELETE FROM t')",), ("SELECT dqlite_replace('backup.db')",), ("SELECT dqlite_drop('second.db')",)]:
            check_fenced(self, holder, f"{LOST} '{name}'", *command)

        holder.run(child.script, "BEGIN IMMEDIATE; SELECT x FROM t; COMMIT")
        self.assertIn(LOST, holder.fails(LOCK, name)[1])
        self.assertEqual([0], holder.sql(UNLOCK))
        holder.insist("INSERT INTO t VALUES('free')")

    def check_overtaken(self, holder, successor):
        holder.sql("PRAGMA busy_timeout = 0")
        self.assertEqual(sqlite3.SQLITE_BUSY, holder.fails("DELETE FROM t")[0] & 0xff)
        self.assertEqual(sqlite3.SQLITE_BUSY, holder.fails("SELECT dqlite_exec('DELETE FROM t')")[0] & 0xff)

        successor.end()
        for change in ("DELETE FROM t", "SELECT dqlite_exec('DELETE FROM t')", "SELECT dqlite_replace('backup.db')"):
            code, message = holder.fails(change)
            self.assertEqual(sqlite3.SQLITE_READONLY, code, (change, message))
            self.assertIn("reopen the connection", message, change)
        check_fenced(self, holder, "has lost its exclusive lock", "SELECT dqlite_drop('changed.db')")
        self.assertEqual(["successor"], holder.rows())
