"""dqlite_replace() beside other writers, other members and other users of its file. sql-tests/one_node/replace.test has its arguments."""

import os
import sqlite3

import child
from processes import ScratchTest

REPLACE = "SELECT dqlite_replace('backup.db')"


def at_first_comparison(action):
    """Runs `action` once, when the file has passed its check."""
    pending = [action]
    child.db.create_function("dqlite_progress", 2, lambda done, total: pending.pop()() if pending else None)


class ReplaceTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.stock("backup.db", "CREATE TABLE t(x); INSERT INTO t VALUES('backed up')")

    def single_node(self, parameters=""):
        node = self.cluster.node("n1", parameters)
        node.sql("CREATE TABLE t AS SELECT 'present' AS x")
        return node

    def test_every_member_has_the_file_at_the_returned_index(self):
        self.cluster.form()
        leader, followers = self.cluster.roles()
        for caller in (self.cluster.node(leader), self.cluster.node(followers[0]), self.cluster.guest(followers[1])):
            self.cluster.node(leader).insert("'overwritten'")
            index = caller.sql(REPLACE)
            for node in self.cluster.nodes.values():
                self.assertEqual(["backed up"], node.rows())
                self.assertEqual(index, node.sql("SELECT last_index FROM dqlite_databases"))

        self.cluster.node(leader).kill()
        self.assertEqual(["backed up"], self.cluster.node(followers[0]).insist("SELECT x FROM t"))

    def test_a_busy_writer_keeps_its_transaction(self):
        writer = self.single_node()
        caller = self.idle().enter(self.cluster.uri("n1", timeout="1s"))
        writer.sql("BEGIN IMMEDIATE")
        writer.insert("'added'")
        code, message = caller.fails(REPLACE)
        self.assertEqual(sqlite3.SQLITE_BUSY, code & 0xff, message)

        writer.sql("COMMIT")
        self.assertEqual(["present", "added"], caller.rows())
        caller.insist(REPLACE)
        self.assertEqual(["backed up"], writer.rows())

    def test_a_guest_that_has_become_the_host_replaces_the_database(self):
        host = self.single_node()
        guest = self.cluster.guest("n1")
        self.assertEqual(["present"], guest.rows())
        host.end()
        guest.insist(REPLACE)
        self.assertEqual(["backed up"], guest.rows())

    def test_an_interrupt_changes_nothing(self):
        node = self.single_node()
        node.run(lambda: at_first_comparison(child.db.interrupt))
        self.assertEqual(sqlite3.SQLITE_INTERRUPT, node.fails(REPLACE)[0])
        self.assertEqual(["present"], node.rows())
        node.insert("'the write lock is free'")

    def test_a_file_that_changes_after_its_check_is_refused(self):
        node = self.single_node()
        node.run(lambda: at_first_comparison(lambda: os.utime("backup.db", (1, 1))))
        self.assertIn("has changed since it was checked", node.fails(REPLACE)[1])
        self.assertEqual(["present"], node.rows())

    def test_max_transaction_limits_the_pages_that_differ(self):
        node = self.single_node("max_transaction=1")
        self.stock("backup.db", "CREATE TABLE large AS SELECT randomblob(1500000) AS x")
        code, message = node.fails(REPLACE)
        self.assertEqual(sqlite3.SQLITE_FULL, code)
        self.assertIn("max_transaction", message)
        self.assertEqual(["present"], node.rows())

        self.cluster.guest("n1").sql(REPLACE)
        node.insert("'small'")
        node.sql(REPLACE)
        self.assertEqual(["backed up"], node.rows())

    def test_the_process_keeps_its_own_lock_on_the_file(self):
        def begin_plain_read():
            child.reader = sqlite3.connect("backup.db", isolation_level=None)
            child.reader.executescript("BEGIN; SELECT * FROM t")

        node = self.single_node()
        node.run(begin_plain_read)
        node.sql(REPLACE)
        self.assertIn("database is locked", self.stock("backup.db", "DELETE FROM t")[0])

        node.run(lambda: child.reader.close())
        self.assertEqual([], self.stock("backup.db", "DELETE FROM t"))

    def test_the_file_of_another_node_is_refused(self):
        node = self.single_node()
        (self.directory / "other").mkdir()
        self.idle().enter("file:other/app.db?vfs=dqlite").sql("CREATE TABLE other(x)")
        self.assertIn("directory of another node", node.fails("SELECT dqlite_replace('other/app.db')")[1])
        self.assertEqual(["present"], node.rows())
