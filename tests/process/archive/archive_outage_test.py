"""The archive while nodes are killed, and while its store fails or is away."""

import errno
import os
import select
import threading
import unittest

import child
from archiving import AFTER_RENAME, ANY_CALL, CREATE, DAY, HANG, HOUR, MINUTE, NODES, RENAME, ArchiveTest, end_unarchived
from processes import IS_LONG

LARGE = "INSERT INTO t SELECT randomblob(100000) FROM (WITH s(i) AS (SELECT 1 UNION SELECT i + 1 FROM s WHERE i < 120) SELECT i FROM s)"
REPLACE = "REPLACE INTO t(rowid, x) VALUES(100, randomblob(2000000))"


class KillTest(ArchiveTest):
    def kill_within(self, call, folder):
        """Kills the first node that makes this call, and starts it again."""
        for name in self.nodes:
            self.faults(name).fail(call, HANG, f"*/{folder}/*")
        self.write()
        if folder != "log":
            self.advance(DAY + MINUTE)
        victim = self.wait(lambda: next((name for name in self.nodes if self.faults(name).hits), None), f"a request for {folder}")
        self.write(self.nodes[victim])
        self.restart(victim)

    def restart(self, victim):
        self.kill(victim)
        for faults in self.machines.values():
            faults.heal()
        self.open(victim)
        self.wait_archived(self.write(self.nodes[victim]))

    def kill_within_base(self, call, folder):
        bases = set(self.objects("base"))
        self.kill_within(call, folder)
        self.wait_with_clock(lambda: set(self.objects("base")) - bases, "the base", 10 * MINUTE, 2 * HOUR)
        self.settle()

    def kill_within_large_transaction(self):
        victim = self.leader()
        watcher = self.open(victim)
        begin = watcher.status("commit_index")
        self.nodes[victim].send(LARGE)
        while watcher.status("commit_index") < begin + 3 and not select.select([self.nodes[victim].process.stdout], [], [], 0.001)[0]:
            pass
        self.nodes[victim].kill()
        watcher.kill()
        self.restart(victim)

    def test_leaders_are_killed_within_a_piece_a_base_and_a_large_transaction(self):
        self.configure(keep="forever")
        self.form()
        self.wait_archived(self.write())
        self.kill_within(RENAME, "log")
        self.kill_within_base(RENAME, "base")
        self.kill_within_large_transaction()
        self.check_whole()

    def test_a_host_is_killed_at_each_step_of_a_piece_and_a_base(self):
        self.configure(keep="forever")
        self.alone()
        for call in (CREATE, RENAME, AFTER_RENAME) if IS_LONG else (AFTER_RENAME,):
            self.kill_within(call, "log")
            self.kill_within_base(call, "pages")
            if IS_LONG:
                self.kill_within_base(call, "base")
                self.kill_within_large_transaction()
        self.check_whole()
        self.assertEqual("", self.nodes["n1"].warning())


class OutageTest(ArchiveTest):
    def check_outage(self, calls, error, successor):
        for name in NODES:
            self.faults(name).fail(calls, error)
        self.write()
        self.transfer(successor)
        for node in self.nodes.values():
            state = self.write(node)
        self.wait(lambda: all(node.status("archive_lag_ms") for node in self.nodes.values()), "all nodes to lag")
        self.advance(4 * MINUTE)
        self.wait(lambda: all(self.faults(name).hits for name in NODES), "all nodes to try the store")
        self.advance(MINUTE + 1)
        for name, node in self.nodes.items():
            self.wait(lambda: node.warning() and (error == HANG or os.strerror(error) in node.warning()), f"the warning of {name}")
            self.assertGreater(node.status("archive_lag_ms"), 5 * MINUTE * 1000)
        self.refusal(state.position)
        for name in NODES:
            self.faults(name).heal()
        self.wait_with_clock(lambda: not any(node.warning() or node.status("archive_problem") or node.status("archive_lag_ms")
                                             for node in self.nodes.values()), "all nodes to recover")

    def test_commits_continue_and_all_nodes_warn_while_the_store_refuses_is_full_or_hangs(self):
        self.form()
        for node in self.nodes.values():
            self.write(node)
            node.archive_now()
        self.check_outage(ANY_CALL, errno.EACCES, "n2")
        self.check_outage(CREATE, errno.ENOSPC, "n3")
        self.check_outage(ANY_CALL, HANG, "n1")
        self.check_whole()

    def test_a_lost_answer_leaves_no_gap(self):
        node = self.alone()
        for folder in ("log", "pages", "base"):
            self.faults("n1").fail(AFTER_RENAME, errno.EIO, f"*/{folder}/*")
            self.write(node)
            self.advance(MINUTE if folder == "log" else DAY + MINUTE)
            self.wait(lambda: self.faults("n1").hits, "the lost answer")
            self.faults("n1").heal()
            state = self.write(node)
            self.wait_with_clock(lambda: node.status("archive_index") >= state.index and not node.status("archive_problem"), "the node to recover")
            self.settle()
        self.check_whole()

    def test_a_store_that_hangs_prevents_no_exit_no_start_and_no_change_of_host(self):
        self.configure(exit_wait="200ms")
        node = self.alone()
        self.faults("n1").fail(ANY_CALL, HANG)
        self.write(node)
        self.wait(lambda: self.faults("n1").hits, "the request to hang")
        node.run(lambda: child.db.create_function("interrupt_soon", 0, lambda: threading.Timer(0.05, child.db.interrupt).start()))
        self.assertIn("interrupt", node.attempt("SELECT interrupt_soon(), dqlite_archive_now()")[1])
        end_unarchived(self.nodes.pop("n1"))
        node = self.open("n1")
        self.write(node)
        guest = self.open("n1")
        node.send("SELECT dqlite_stop()")
        end_unarchived(node)
        self.write(self.host_among(guest))
        self.faults("n1").heal()
        guest.archive_now()
        self.check_whole()

    def test_a_base_that_hangs_delays_no_checkpoint_and_no_drop(self):
        node = self.alone()
        node.attach("tenant.db", "tenant")
        node.sql("CREATE TABLE tenant.t AS SELECT randomblob(5000000) AS x")
        node.sql("DETACH tenant")
        node.sql("INSERT INTO t VALUES(zeroblob(9000000))")
        node.sql("SELECT dqlite_checkpoint()")
        self.faults("n1").fail(CREATE, HANG, "*/pages/*")
        self.advance(DAY + MINUTE)
        self.wait(lambda: self.faults("n1").hits, "the first part to hang")
        for statement in ("UPDATE t SET x = randomblob(9000000)", "SELECT dqlite_drop('tenant.db')", "DELETE FROM t", "VACUUM"):
            node.sql(statement)
            node.sql("SELECT dqlite_checkpoint()")
        self.write(node)
        self.faults("n1").heal()
        self.wait_with_clock(lambda: len(self.objects("base")) == 2, "the base")
        node.archive_now()
        self.check_whole()
        self.objects("base")[0].unlink()
        self.check_whole()

    def test_an_emptied_store_gets_a_new_base(self):
        node = self.alone()
        self.wait(lambda: self.objects("drill"), "the drill")
        self.wait_archived(self.write(node))
        next(self.store.iterdir()).rename(self.directory / "removed")
        self.write(node)
        self.advance(HOUR + MINUTE)
        state = self.write(node)
        self.wait_with_clock(lambda: self.try_restore(state.position)[0], "a new base")
        self.check_restore(state, "latest")
        self.check_right_or_refused()

    def test_a_store_that_was_unmounted_is_continued(self):
        node = self.alone()
        before = self.write(node)
        node.archive_now()
        self.settle()
        # The mount point is an empty directory, to which the node can write.
        self.store.rename(self.directory / "unmounted")
        self.store.mkdir()
        for _ in range(2):
            self.write(node)
            node.archive_now()
            node.sql("SELECT dqlite_checkpoint()")
        self.settle()
        self.store.rename(self.directory / "mount-point")
        (self.directory / "unmounted").rename(self.store)
        self.write(node)
        self.advance(HOUR + MINUTE)
        after = self.write(node)
        self.wait_with_clock(lambda: self.try_restore(after.position)[0], "the newest state")
        self.check_restores([before, after])
        self.check_restore(after, "latest")
        self.check_right_or_refused()
        self.check_right_or_refused(by="time")


class GapTest(ArchiveTest):
    """The node has a small disk, of which the held log may take only a part."""

    def setUp(self):
        super().setUp()
        self.mount_all([f"mount -t tmpfs -o size=64m none '{self.directory}/n1'"], "no user namespace with a file system of its own", as_user=True)
        self.inside.append(f"--wd={self.directory}")
        self.node = self.alone(prefix=self.inside)
        self.before = self.write(self.node)
        self.node.archive_now()
        self.faults("n1").fail(ANY_CALL, errno.EIO)
        self.advance(MINUTE)
        self.write(self.node)
        self.lost = self.write(self.node)

    def uri(self, name, archive=True, parameters=""):
        return super().uri(self.directory / name, archive, parameters)

    def replace_rows(self):
        self.node.sql(REPLACE)
        self.node.sql("SELECT dqlite_checkpoint()")

    def check_gap(self):
        self.advance(MINUTE)
        self.faults("n1").heal()
        self.wait_with_clock(lambda: len(self.objects("base")) > 1, "a new base")
        after = self.write(self.node)
        self.node.archive_now()
        self.configure(keep="8d")  # new settings end no warning
        self.node.archive_now()
        self.assertIn("gap", self.node.warning())
        self.assertEqual(2, len(self.spans()))
        for at in (self.lost.position, self.lost.time):
            self.refusal(at)
        self.check_restores([self.before, after])
        self.check_restore(after, after.time)
        self.check_restore(after, "latest")

    def test_a_store_that_stays_away_costs_a_gap_and_no_commit(self):
        while self.node.status("log_start") <= self.lost.index:
            self.replace_rows()
        self.check_gap()

    @unittest.skipUnless(IS_LONG, "belongs to the long run")
    def test_a_disk_that_fills_ends_the_hold(self):
        for _ in range(5):
            self.replace_rows()
        self.assertLess(self.node.status("log_start"), self.lost.index)
        with open(self.path("n1/filler"), "wb", buffering=0) as filler, self.assertRaises(OSError):
            while True:
                filler.write(bytes(1 << 20))
        self.wait(lambda: self.node.attempt(REPLACE) and self.node.status("log_start") > self.lost.index, "the end of the hold")
        self.node.insist(REPLACE, also="disk is full")
        self.path("n1/filler").unlink()
        self.check_gap()


class WriterTest(ArchiveTest):
    def check_followers_write(self, *names):
        for _ in range(2):
            for node in self.nodes.values():
                state = self.write(node)
            self.wait_with_clock(lambda: all((self.nodes[name].status("archive_index") or 0) >= state.index for name in names),
                                 "the followers to write", most_s=4 * MINUTE)
        self.assertEqual([""] * len(names), [self.nodes[name].warning() for name in names])

    def test_only_one_follower_has_an_archive(self):
        self.form({"n1": None, "n2": None})
        self.nodes["n3"].archive_now()
        self.check_followers_write("n3")
        self.check_whole()
        # There are no time marks, so a time means the pieces that were written before it.
        for number, state in enumerate(self.states):
            content, _ = self.try_restore(state.time)
            self.assertNotIn(content, [later.content for later in self.states[number + 1:]])

    def test_a_follower_writes_the_daily_base_although_its_settings_are_renewed_often(self):
        self.form({"n1": None, "n2": None})
        self.write()
        self.write(self.nodes["n3"])
        self.nodes["n3"].archive_now()
        self.write(self.nodes["n3"])
        self.advance(DAY)

        def has_second_base():
            self.configure(keep=f"{8 + next(self.numbers)}d")
            return len(self.objects("base")) == 2
        self.wait_with_clock(has_second_base, "the base", 20 * MINUTE, 3 * HOUR)
        self.check_restore(self.states[-1], "latest")

    def test_each_machine_has_a_directory_of_its_own(self):
        stores = {name: self.directory / f"store-{name}" for name in NODES}
        for store in stores.values():
            store.mkdir()
        self.form(stores)
        self.wait_with_clock(lambda: all(self.objects("base", store) for store in stores.values()), "a base on each machine")
        self.check_followers_write(*NODES)
        for store in stores.values():
            self.check_whole(store)
