"""The archive while nothing fails: what is written and when, and what a restore gives."""

import errno
import os
import subprocess
import sys

from archiving import ANY_CALL, DAY, HANG, HOUR, MINUTE, NODES, ArchiveTest, end_unarchived, last_index, time_text
from child import connect
from processes import C_SOURCES, IS_LONG


class WritingTest(ArchiveTest):
    def test_the_parameter_is_remembered_until_it_is_off(self):
        self.write(self.alone(self.store))
        self.end("n1")
        self.write(self.open("n1", None))
        self.end("n1")
        self.check_whole(self.store)
        objects = self.objects()
        for archive in ("off", None):
            node = self.open("n1", archive)
            unarchived = self.write(node)
            self.assertIsNone(node.status("archive_index"))
            self.assertIn("archive", node.attempt("SELECT dqlite_archive_now()")[1])
            node.sql("SELECT dqlite_checkpoint()")
            self.end("n1")
        self.assertEqual(objects, self.objects())
        self.refusal(unarchived.position)
        node = self.open("n1")
        resumed = self.write(node)
        node.archive_now()
        self.check_restores([*self.states[:2], resumed])
        self.check_restore(resumed, "latest")
        self.check_right_or_refused()

    def test_the_last_piece_is_written_when_the_node_ends(self):
        self.configure(every="1h")

        def is_archived_by(stop):
            node = self.alone()
            self.write(node)
            node.archive_now()
            state = self.write(node)
            self.refusal(state.position)
            stop(node)
            self.end("n1")
            return self.try_restore(state.position)[0]

        for stop in (lambda node: None, lambda node: node.sql("SELECT dqlite_stop()")):
            self.assertTrue(is_archived_by(stop))
            self.check_whole()

    def test_a_request_waits_for_the_first_entry_after_a_restart(self):
        self.write(self.alone())
        self.PRELOADED = (C_SOURCES / "slow_disk.c",)
        for _ in range(3):
            self.end("n1")
            self.open("n1").archive_now()

    def test_a_restore_on_a_node_has_what_was_just_committed(self):
        self.configure(every="1h")
        self.alone()
        for name, node in (("host", self.nodes["n1"]), ("guest", self.open("n1"))):
            state = self.write(node)
            node.query("SELECT dqlite_restore(?, 'latest')", f"{name}.db")
            self.assertTrue(state.content == (self.directory / f"{name}.db").read_bytes(), name)

    def test_a_node_that_is_alone_holds_its_log_until_it_is_archived(self):
        node = self.alone()
        self.faults("n1").fail(ANY_CALL, errno.EACCES)
        for _ in range(2):  # the second host knows nothing of the store
            for _ in range(3):
                self.write(node, 2_000_000)
                node.sql("DELETE FROM t")
                node.sql("SELECT dqlite_checkpoint()")
            end_unarchived(self.nodes.pop("n1"))
            node = self.open("n1")
        last = self.write(node)
        self.faults("n1").heal()
        node.archive_now()
        self.check_whole()
        self.assertEqual(1, len(self.objects("base")))
        node.sql("SELECT dqlite_checkpoint()")
        self.wait(lambda: node.status("log_start") >= self.states[1].index, "the end of the hold")
        self.assertLessEqual(last.index, node.status("archive_index"))

    def test_a_guest_continues_the_archive_of_its_host(self):
        self.configure(every="1h")
        host = self.alone()
        for leave in ("kill", "end"):
            guest = self.open("n1", None)
            self.write(guest)
            self.write(host)
            getattr(host, leave)()
            host = self.nodes["n1"] = self.host_among(guest)
            self.write(host)
        self.advance(HOUR)
        self.wait_with_clock(lambda: (host.status("archive_index") or 0) >= self.states[-1].index, "the piece", HOUR, 2 * HOUR)
        self.check_whole()
        self.assertEqual(1, len(self.objects("base")))

    def test_a_forked_child_neither_writes_nor_waits_for_the_store(self):
        node = self.alone()
        self.faults("n1").fail(ANY_CALL, HANG)
        self.write(node)
        self.wait(lambda: self.faults("n1").hits, "the request to hang")
        self.assertEqual(0, node.run(lambda: os.waitpid(os.fork() or sys.exit(0), 0)[1]))
        self.assertEqual(1, self.faults("n1").hits)
        self.faults("n1").heal()
        self.write(node)
        uri = self.uri("n1")

        def archive_and_exit():
            os._exit(0 if connect(uri).execute("SELECT dqlite_archive_now()").fetchone()[0] else 1)
        self.assertEqual(0, node.run(lambda: os.waitpid(os.fork() or archive_and_exit(), 0)[1]))
        self.check_whole()

    def test_the_settings_are_read_again_when_they_change(self):
        node = self.alone()
        first = self.write(node)
        self.wait_archived(first)
        self.configure(every="soon")
        self.wait(lambda: "every" in (node.status("archive_problem") or ""), "the complaint")
        self.write(node)
        other = self.directory / "store-2"
        other.mkdir()
        self.configure(store=other)
        last = self.write(node)
        self.wait_with_clock(lambda: self.try_restore(last.position)[0], "the archive in the other store")
        self.wait(lambda: node.status("archive_problem") is None, "the end of the complaint")
        self.check_restore(last)
        self.check_restore(first, archive=self.store)

    def test_a_member_starts_without_its_store_or_its_settings(self):
        self.write(self.alone())
        for path, archive in ((self.store, True), (self.settings, True), (self.settings, None)):
            self.end("n1")
            path.rename(self.directory / "away")
            node = self.open("n1", archive)
            self.write(node)
            self.wait(lambda: path.name in (node.status("archive_problem") or ""), "the cause")
            self.assertIn(path.name, node.attempt("SELECT dqlite_archive_now()")[1])
            self.assertFalse(path.exists())
            (self.directory / "away").rename(path)
            node.archive_now()
        self.check_whole()

    def test_idle_nodes_write_nothing_until_the_weekly_base(self):
        self.form()
        term = self.nodes["n1"].status("term")
        state = self.write()
        self.nodes[self.leader()].insist("SELECT dqlite_checkpoint()")
        self.wait_with_clock(lambda: self.objects("drill") and all((node.status("archive_index") or 0) >= state.index for node in self.nodes.values()),
                             "all nodes to know the archive")
        self.wait_with_clock(lambda: last_index(self.objects("base")[-1]) >= state.index, "a base with the row", DAY // 2, 2 * DAY)
        for _ in range(3):
            self.advance(HOUR)
            self.settle()

        leader = self.leader()  # which lists the store daily

        def traffic():
            return [self.faults(name).requests for name in NODES if name != leader]

        before = traffic(), self.objects()
        for seconds in (MINUTE, HOUR, DAY, 3 * DAY):
            self.advance(seconds)
            self.settle()
        after = traffic(), self.objects()
        if all(node.status("term") == term for node in self.nodes.values()):  # a new leader lists the store, and has an entry to write
            self.assertEqual(before, after)
        self.assertEqual([""] * 3, [node.warning() for node in self.nodes.values()])
        bases = set(self.objects("base"))
        self.wait_with_clock(lambda: set(self.objects("base")) - bases, "the weekly base", DAY, 4 * DAY)
        self.check_restore(state, "latest")


class TimeTest(ArchiveTest):
    def test_a_time_gives_the_state_of_that_moment(self):
        node = self.alone()
        for seconds in (0, 0, 1, MINUTE, 0, HOUR, 0):
            self.advance(seconds)
            self.write(node)
        node.archive_now()
        for state in self.states:
            self.check_restore(state, state.time)
        self.assertIn("is in the future", self.refusal(time_text(self.now() + DAY)))
        self.check_restore(self.states[3], self.states[3].time + "Z")
        self.check_restore(self.states[4], time_text(self.now() - 30 * MINUTE + 2 * HOUR) + "+02:00")
        self.refusal(time_text(self.now() - DAY))
        self.advance(DAY)
        self.check_restore(self.states[-1], time_text(self.now()))

    def test_no_time_gives_a_transaction_that_began_later(self):
        node = self.alone()
        self.write(node)
        began = []
        for row in range(200 if IS_LONG else 30):  # several for each time mark
            began.append(time_text(self.now() - 0.001))
            node.insert(row)
        node.archive_now()
        for row, moment in enumerate(began):
            content, error = self.try_restore(moment)
            self.assertIsNone(error)
            (self.directory / "at.db").write_bytes(content)
            self.assertEqual(["0"], self.stock("at.db", f"SELECT count(*) FROM t WHERE typeof(x) = 'integer' AND x >= {row}"), moment)

    def test_a_clock_that_is_set_back_errs_towards_the_past(self):
        node = self.alone()
        self.advance(MINUTE)
        first = self.write(node)
        self.advance(HOUR)
        self.wait_archived(self.write(node))
        self.advance(-HOUR // 2)
        last = self.write(node)
        self.wait_archived(last)
        self.check_restore(first, last.time)
        self.advance(HOUR)
        self.check_restore(last, time_text(self.now()))
        self.check_whole()


class DatabasesTest(ArchiveTest):
    def test_an_adopted_file_is_restored_from_its_first_state_on(self):
        subprocess.run(["sqlite3", self.directory / "n1/app.db", "PRAGMA page_size = 1024; PRAGMA auto_vacuum = FULL; CREATE TABLE t(x);"
                        "INSERT INTO t SELECT randomblob(700) FROM generate_series(1, 500)"], check=True)
        node = self.alone()
        self.check_restore(self.keep(node), node.archive_now())
        self.states.clear()  # the file's own position is older than the base
        self.write(node)
        for statement in ("DELETE FROM t WHERE rowid % 2", "VACUUM"):
            node.sql(statement)
            self.keep(node)
        node.archive_now()
        self.check_whole()

    def test_a_page_may_span_two_parts_of_a_base(self):
        node = self.open("n1", "off", "&page_size=512")
        node.insist("CREATE TABLE t(x)")
        self.write(node)
        node.attach("large.db", "large")
        node.sql("PRAGMA large.page_size = 65536")
        node.sql("CREATE TABLE large.t(x)")
        self.write(node, 9_000_000, "large.t")
        node.sql("SELECT dqlite_checkpoint()")
        self.end("n1")
        position = self.open("n1").archive_now()
        self.assertEqual(2, len(self.objects("pages")))
        for state in self.states:
            self.check_restore(state, position)

    def test_a_database_may_be_newer_than_the_base_and_have_the_name_of_a_dropped_one(self):
        node = self.alone()
        before = self.write(node)
        dropped = []
        for page_size in (4096, 512):
            node.attach("tenant.db", "tenant")
            node.sql(f"PRAGMA tenant.page_size = {page_size}")
            node.sql("CREATE TABLE tenant.t(x)")
            self.write(node, 20_000, "tenant.t")
            self.write(node, 10, "tenant.t")
            node.sql("DETACH tenant")
            node.sql("SELECT dqlite_drop('tenant.db')")
            dropped.append(self.write(node))
        node.archive_now()
        self.check_whole()
        for state in self.states:
            self.check_restore(state, state.time)
        for at in (before.position, dropped[0].position, dropped[1].time, "latest"):
            self.assertIn("tenant.db", self.refusal(at, "tenant.db"))
        self.assertEqual(1, len(self.objects("base")))

    def test_named_transactions_keep_their_outcomes_beside_time_marks(self):
        self.form()
        names = []
        for node in [*self.nodes.values(), self.open("n1")] * 2:
            node.insist("BEGIN IMMEDIATE")
            name, = node.sql("SELECT dqlite_transaction()")
            if node.attempt("INSERT INTO t VALUES(?)", name)[0] or node.attempt("COMMIT")[0]:
                node.attempt("ROLLBACK")  # after an election
            names.append(name)
            self.keep(node)
        # A new process finds the outcomes in its Raft log.
        self.kill("n3")
        node = self.open("n3")
        self.write(node)
        for name in names:
            outcome = "committed" if node.query("SELECT 1 FROM t WHERE x = ?", name) else "not committed"
            self.wait(lambda: node.query("SELECT dqlite_outcome(?)", name) == [(outcome,)], f"the outcome {outcome!r}")
        node.archive_now()
        self.check_whole()
