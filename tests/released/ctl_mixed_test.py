"""`dqlite-ctl` works with members of the previous release."""

import json

from cluster import Cluster
from launching import LaunchingTest
from releases import PREVIOUS, released
from single import CTL
from sql_shell import ENDLESS, SqlShell


class ReleasedLeaderTest(LaunchingTest):
    def start_released_node(self):
        cluster = Cluster(self.directory)
        self.addCleanup(cluster.end)
        cluster.extensions["n1"] = released(PREVIOUS)
        cluster.open("n1", f"timeout=60s&idle=10min&listen={cluster.address('n1')}")
        cluster.run("n1", "CREATE TABLE t(x);")
        return cluster

    def test_the_health_and_the_advice_of_a_released_node_are_understood(self):
        cluster = self.start_released_node()
        self.output("sqlite3", "n1/plain.db", "CREATE TABLE p(x)")
        (self.directory / "n1/dqlite-node/import-pending").touch()  # otherwise the node looks only for the database that it has opened

        for option, node in (("--node", cluster.address("n1")), ("--database", "n1")):
            self.assertIn("ready", self.output(CTL, "wait", option, node))
            status = json.loads(self.output(CTL, "status", "--json", option, node))
            self.assertEqual((True, ["leader"]), (status["healthy"], [member["state"] for member in status["members"]]))

            self.assertRegex(self.output(CTL, "status", option, node), "warning: .*plain.db.* import --database ")
            missing = self.execute(CTL, "sql", "SELECT 1", option, f"{node}/missing.db")
            self.assertRegex(missing.stderr, "plain.db.*: dqlite-ctl import")

    def test_the_status_says_that_reads_are_fresh(self):
        cluster = self.start_released_node()
        cluster.open("n2", f"timeout=60s&listen={cluster.address('n2')}&join={cluster.address('n1')}")
        self.output(CTL, "wait", "--database", "n2")
        cluster.wait_answer("n2", f"SELECT dqlite_role('{cluster.address('n2')}', 'voter');", ["voter"])

        for name in ("n1", "n2"):
            self.assertIn("fresh", self.output(CTL, "sql", "SELECT value FROM dqlite_status WHERE name = 'reads'", "--database", name))
            self.assertNotIn("stale", self.execute(CTL, "status", "--database", name).stdout)

    def test_the_shell_keeps_its_transaction_after_a_cancelled_statement(self):
        cluster = self.start_released_node()

        for number, place in enumerate((("--node", cluster.address("n1")), ("--database", "n1/app.db"))):
            shell = SqlShell(self.directory, *place, "--timeout", "60s")
            self.addCleanup(shell.close)
            self.assertIn("1 row changed", shell.enter(f"BEGIN; INSERT INTO t VALUES({number});"))
            self.assertIn("cancelled\nthe transaction is still open", shell.cancel(f"{ENDLESS};"))
            self.assertEqual("committed\n", shell.enter("COMMIT;"))
        self.assertEqual(["0", "1"], cluster.run("n1", "SELECT x FROM t;"))
