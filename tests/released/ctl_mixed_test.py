"""`dqlite-ctl sql` works with members of the previous release."""

from cluster import Cluster
from launching import LaunchingTest
from releases import PREVIOUS, released
from sql_shell import ENDLESS, SqlShell


class ReleasedLeaderTest(LaunchingTest):
    def test_the_shell_keeps_its_transaction_after_a_cancelled_statement(self):
        cluster = Cluster(self.directory)
        self.addCleanup(cluster.end)
        cluster.extensions["n1"] = released(PREVIOUS)
        cluster.open("n1", f"timeout=60s&idle=10min&listen={cluster.address('n1')}")
        cluster.run("n1", "CREATE TABLE t(x);")

        for number, place in enumerate((("--node", cluster.address("n1")), ("--database", "n1/app.db"))):
            shell = SqlShell(self.directory, *place, "--timeout", "60s")
            self.addCleanup(shell.close)
            self.assertIn("1 row changed", shell.enter(f"BEGIN; INSERT INTO t VALUES({number});"))
            self.assertIn("cancelled\nthe transaction is still open", shell.cancel(f"{ENDLESS};"))
            self.assertEqual("committed\n", shell.enter("COMMIT;"))
        self.assertEqual(["0", "1"], cluster.run("n1", "SELECT x FROM t;"))
