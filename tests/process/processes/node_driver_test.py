"""The node driver itself. If it hid a failure in a child process, other tests would pass for no reason."""

import os
import sqlite3

import child
from cluster import Cluster
from processes import ScratchTest

numbers = []


def count_down(number, step=1):
    numbers.append(number)
    if number > 0:
        count_down(number - step)


class NodeDriverTest(ScratchTest):
    def test_nodes_join_and_restart(self):
        self.cluster.node("n1").sql("CREATE TABLE t(x)")
        self.cluster.node("n2").sql("INSERT INTO t VALUES(?)", b"\0\n")
        self.assertEqual([b"\0\n"], self.cluster.node("n1").rows())

        self.cluster.node("n2").end()
        self.assertEqual("n1", self.cluster.leader())
        self.assertEqual("host", self.cluster.node("n2").status("process"))
        self.assertEqual("guest", self.cluster.guest("n2").status("process"))

    def test_functions_keep_their_state_in_the_child(self):
        node, first = self.idle(), 2
        node.run(lambda: count_down(first))
        self.assertEqual((node.pid, [2, 1, 0]), node.run(lambda: (os.getpid(), numbers)))
        self.assertEqual([], numbers)
        self.assertRaisesRegex(TypeError, "uses `self`", node.run, lambda: self.directory)

    def test_unexpected_outcomes_fail_the_test(self):
        node = self.idle().enter(":memory:")
        self.assertRaisesRegex(AssertionError, "no such table", node.rows)
        self.assertRaisesRegex(AssertionError, "returned", node.fails, "SELECT 1")
        self.assertEqual(sqlite3.SQLITE_CANTOPEN, node.fails(child.enter, "file:app.db?vfs=dqlite&timeout=soon")[0])
        self.assertRaisesRegex(AssertionError, "(?s)node_driver_test.py.*ZeroDivisionError", node.fails, lambda: 1 / 0)

    def test_insist_retries_only_a_failover_and_named_errors(self):
        def fail_once(message):
            if not numbers:
                numbers.append(1)
                error = sqlite3.OperationalError(message)
                error.sqlite_errorcode = sqlite3.SQLITE_ERROR
                raise error
            return numbers.pop()

        node = self.idle().enter(":memory:")
        self.assertEqual(1, node.insist(fail_once, "no leader is known"))
        self.assertEqual(1, node.insist(fail_once, "database or disk is full", also="is full"))
        for message in ("database or disk is full", "database disk image is malformed", "disk I/O error", "no such table: t"):
            self.assertRaisesRegex(AssertionError, "not the error of a failover", node.insist, fail_once, message)
            node.run(fail_once, message)

    def test_shells_retry_no_other_error(self):
        shells = Cluster(self.directory)
        self.addCleanup(shells.end)
        shells.open("n1")
        shells.set_up("n1", "CREATE TABLE t(x NOT NULL);")
        self.assertRaisesRegex(AssertionError, "failover.*constraint", shells.write, ["n1"], "INSERT INTO t VALUES(NULL);")
        self.assertRaisesRegex(AssertionError, "failover.*no such column", shells.wait_answer, "n1", "SELECT y FROM t;", [])

    def test_failed_assertion_in_a_program_fails_the_test(self):
        def program(number):
            assert number == 1, "wrong number"
            print(number)
        self.assertEqual("1\n", self.program(program, 1))
        self.assertRaisesRegex(AssertionError, "wrong number", self.program, program, 2)
