"""A program that runs on after it has lost its lock, because its launcher is paused, can change nothing."""

import sqlite3

import child
from nodes import NODES
from single import NOT_COMMITTED, SingleTest, open_plainly
from supervising import until

CAUSE = "has lost its --single lock"


def create_database(path):
    child.db = sqlite3.connect(path, timeout=60, isolation_level=None)
    child.sql("CREATE TABLE t(x)")


class FenceTest(SingleTest):
    def replaced_program(self, on_leader):
        """Returns a program on n1 with an open database, whose successor runs on n2. The weights choose the leader."""
        leader = "n1" if on_leader else "n3"
        weights = {name: ["--weight", "0" if name == leader else "1"] for name in NODES}
        for name in NODES:
            self.sidecar(name, *weights[name])
        until(lambda: self.rows("n1", "SELECT dqlite_leader() AS leader") == [{"leader": self.addresses[leader]}], "the leader")

        replaced = self.launch("n1", *weights["n1"], takeover="8s", database="")
        replaced.run(open_plainly, "n1/app.db")
        replaced.run(child.script, "CREATE TABLE t(x); ATTACH 'n1/second.db' AS second; CREATE TABLE second.u(x); INSERT INTO t VALUES('first')")
        replaced.sql("SELECT dqlite_exec('INSERT INTO t VALUES(?)', 'forwarded')")

        replaced.stop()
        successor = self.launch("n2", *weights["n2"])
        successor.run(open_plainly, "n2/app.db")
        successor.insert("'successor'")
        return replaced

    def check_fence(self, on_leader):
        replaced = self.replaced_program(on_leader)
        large = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3000) INSERT INTO t SELECT randomblob(1000) FROM n"
        commands = [
            ("INSERT INTO t VALUES('replaced')",),
            (large,),
            (child.script, "BEGIN IMMEDIATE; INSERT INTO t VALUES('replaced'); INSERT INTO u VALUES(1); COMMIT"),
            ("SELECT dqlite_exec('INSERT INTO t VALUES(1)')",),
            ("SELECT dqlite_drop('second.db')",),
            (create_database, "n1/new.db"),
        ]
        for command in commands:
            code, message = replaced.fails(*command)
            self.assertEqual(NOT_COMMITTED, code, (command, message))
            self.assertIn(CAUSE, message, command)

        self.stock("n1/plain.db", "CREATE TABLE t(x)")
        replaced.run(setattr, child, "db", None)
        self.assertIn(CAUSE, replaced.fails(create_database, "n1/plain.db")[1])

        shell = self.idle().enter("file:n1/app.db?vfs=dqlite&timeout=60s")
        shell.insert("'shell'")
        self.assertEqual(["first", "forwarded", "successor", "shell"], shell.rows())
        self.assertEqual(["app.db", "second.db"], shell.sql("SELECT name FROM dqlite_databases"))

        replaced.resume()
        self.expect_error_output("n1", "killed the program")
        self.wait_for_waiters("n2", 1)

    def test_on_the_leader(self):
        self.check_fence(on_leader=True)

    def test_on_a_follower(self):
        self.check_fence(on_leader=False)

    def test_a_transaction_that_was_open_at_the_takeover_fails(self):
        replaced = self.launch("n1", takeover="3s", alone=True)
        replaced.run(open_plainly, "n1/app.db")
        replaced.run(child.script, "CREATE TABLE t(x); BEGIN IMMEDIATE; INSERT INTO t VALUES(1)")

        replaced.stop()
        self.launch("n1", program=["sleep", "1000"], tag="successor", alone=True)
        self.run_number(2)
        self.assertEqual(NOT_COMMITTED, replaced.fails("COMMIT")[0])
        self.assertEqual([], replaced.rows())

    def test_the_fence_concerns_only_its_node(self):
        program = self.launch("n1", alone=True)
        program.enter("file:n2/app.db?vfs=dqlite&timeout=60s")
        program.sql("CREATE TABLE t(x)")
