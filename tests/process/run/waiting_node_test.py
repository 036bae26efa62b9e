"""A node of dqlite-run that has an existing database waits for the other machines beyond its timeout."""

import subprocess

from launching import RUN
from nodes import NODES, TIMEOUT_S
from supervising import SupervisingTest, until


class WaitingNodeTest(SupervisingTest):
    def setUp(self):
        super().setUp()
        self.stock("n1/app.db", "CREATE TABLE t AS SELECT 7 AS x")
        self.addresses = [self.cluster.addresses[name] for name in NODES]
        self.join = ",".join(self.addresses)

    def waiting(self, *options, database="n1/app.db"):
        """Returns dqlite-run when it has named both missing machines."""
        command = [RUN, "--database", database, "--listen", self.addresses[0], "--join", self.join, "--timeout", "300ms", *options]
        with open(self.directory / "errors", "w") as errors:
            process = self.enterContext(subprocess.Popen(command, cwd=self.directory, stdin=subprocess.PIPE, stderr=errors))
        self.addCleanup(process.kill)
        until(lambda: all(text in self.errors() for text in ("waiting for", *self.addresses[1:])), "the names of the missing machines")
        return process

    def check_cluster_forms(self, process):
        self.assertRaises(subprocess.TimeoutExpired, process.wait, 2)
        self.cluster.start("n2", "n3", parameters=f"join={self.join}")
        self.assertEqual([7], self.cluster.node("n3").insist("SELECT x FROM t"))
        until(lambda: "is running" in self.errors(), "the node's open")
        self.assertNotIn("node process", self.errors())
        self.assertIsNone(process.poll())

    def test_node_waits_beside_a_program(self):
        self.check_cluster_forms(self.waiting("--serve", "--", "cat"))

    def test_node_waits_alone(self):
        self.check_cluster_forms(self.waiting())

    def test_sigterm_ends_the_wait_and_keeps_the_file(self):
        for database, options, status in (("n1/app.db", [], 0), ("n1/app.db", ["--serve", "--", "cat"], -15), ("n1/", ["--serve", "--", "cat"], -15),
                                          ("n1/app.db", ["--serve", "--archive", "settings", "--", "cat"], -15)):
            process = self.waiting(*options, database=database)
            process.terminate()
            self.assertEqual(status, process.wait(TIMEOUT_S))
            self.assertEqual([], self.processes())
            self.assertEqual(["7"], self.stock("n1/app.db", "SELECT x FROM t"))
