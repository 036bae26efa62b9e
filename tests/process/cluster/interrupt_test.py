"""sqlite3_interrupt() ends the wait of a statement for a leader, and never the wait of a COMMIT that was sent."""

import sqlite3
import threading

import child
from application_database import READERS
from processes import ScratchTest, wait_until

HOUR_S = 3600  # longer than a test may take, so that only the interrupt can end a wait


class InterruptTest(ScratchTest):
    LONGEST_S = 120

    def test_an_interrupt_ends_the_wait_for_a_leader(self):
        self.cluster.form_application()
        host, guest = self.cluster.node("n1"), self.cluster.guest("n1")
        for name in ("n2", "n3"):
            self.cluster.node(name).kill()
        wait_until(lambda: host.sql("SELECT dqlite_leader()") == [None], "the loss of the leader", 60)

        uri, insert = self.cluster.uri("n1", timeout="1h"), "INSERT INTO t VALUES('interrupted')"
        self.assertEqual(sqlite3.SQLITE_INTERRUPT, host.run(child.interrupted, uri, 0, insert))
        for program in (host, guest):
            for statements in ([insert], ["BEGIN IMMEDIATE"]):
                self.assertEqual(sqlite3.SQLITE_INTERRUPT, program.run(child.interrupted, uri, HOUR_S, *statements), statements)
            deferred = ["BEGIN", "SELECT x FROM t", insert]
            self.assertEqual(sqlite3.SQLITE_INTERRUPT, program.run(child.interrupted, uri + "&read=local", HOUR_S, *deferred))

        for parameter, statements in READERS.values():
            read = (*statements, "SELECT x FROM t") if "BEGIN IMMEDIATE" not in statements else statements
            self.assertEqual(sqlite3.SQLITE_INTERRUPT, guest.run(child.interrupted, uri + parameter, HOUR_S, *read), read)

        # A restarted node waits for a leader before it reads the schema.
        guest.kill()
        host.kill()
        host, guest = self.idle().enter(uri), self.idle().enter(uri)
        for program in (host, guest):
            self.assertEqual(sqlite3.SQLITE_INTERRUPT, program.run(child.interrupted, uri, HOUR_S, insert))

        self.cluster.start("n2")
        for program in (host, guest):
            program.insist("INSERT INTO t SELECT 'later' EXCEPT SELECT x FROM t")
        self.assertEqual(["later"], guest.rows())

    def test_a_commit_that_was_sent_succeeds_in_spite_of_an_interrupt(self):
        def commit():
            child.kept.commit = threading.Thread(target=lambda: setattr(child.kept, "rows", child.sql("COMMIT")))
            child.kept.commit.start()

        def has_appended():
            return observer.status("last_index") > before

        self.cluster.form_application()
        name, others = self.cluster.roles()
        leader, observer = self.cluster.node(name), self.cluster.guest(name)
        leader.insist("BEGIN IMMEDIATE")
        leader.insert(1)
        before = observer.status("last_index")
        for other in others:
            self.cluster.node(other).stop()
        leader.run(commit)
        wait_until(has_appended, "the entry to be sent", 60)

        leader.run(lambda: child.db.interrupt())
        for other in others:
            self.cluster.node(other).resume()
        self.assertEqual([], leader.run(lambda: child.kept.commit.join() or child.kept.rows))
        self.assertEqual([1], leader.rows())
