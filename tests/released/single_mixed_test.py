"""Launchers of the present version beside nodes of the previous release."""

from launching import RUN
from processes import EXTENSION
from releases import PREVIOUS, released
from single import SingleTest, until


class SingleMixedTest(SingleTest):
    def with_library(self, library, uri):
        self.extension = library
        program = self.idle()
        self.extension = EXTENSION
        return program, f"file:{uri}&vfs=dqlite&timeout=60s"

    def single(self, *program):
        return self.execute(RUN, "--single", "--files", "off", "--database", "n1/app.db", "--", *program)

    def test_a_leader_of_the_previous_release_grants_the_lock(self):
        older, uri = self.with_library(released(PREVIOUS), f"n2/app.db?listen={self.addresses['n2']}")
        older.enter(uri).sql("CREATE TABLE t(x)")
        self.cluster.node("n1", f"join={self.addresses['n2']}")

        done = self.single("sqlite3", "n1/app.db", ".timeout 60000", "INSERT INTO t VALUES(7)")
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertEqual([7], older.rows())

    def test_a_program_moves_to_and_from_a_node_of_the_previous_release(self):
        older, uri = self.with_library(released(PREVIOUS), f"n1/app.db?listen={self.addresses['n1']}")
        older.enter(uri).sql("CREATE TABLE t(x)")
        self.launch("n1", program=["sleep", "1000"], alone=True)
        self.run_number(1)
        for name in ("n2", "n3"):
            self.launch(name, "--join", self.addresses["n1"], program=["sleep", "1000"], alone=True)
        self.wait_for_voters("n1")

        for leader in ("n1", "n3"):
            until(lambda: self.ctl("n3", "transfer", self.addresses[leader]).returncode == 0, "the transfer")
            for name in ("n2", "n1"):
                self.wait_for_waiters("n3", 2)
                self.assertIn(self.addresses[name], self.ctl("n3", "switchover", self.addresses[name]).stdout)
