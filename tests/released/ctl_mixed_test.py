"""`dqlite-ctl sql --node` deletes no child rows with a released leader, which cannot suspend foreign keys within a transaction."""

from cluster import Cluster
from controlling import CTL
from launching import LaunchingTest
from upgrade_test import released


class ReleasedLeaderTest(LaunchingTest):
    def test_drop_table_keeps_child_rows_or_is_refused(self):
        cluster = Cluster(self.directory)
        self.addCleanup(cluster.end)
        cluster.extensions["n1"] = released("d088f451")
        cluster.open("n1", f"timeout=60s&listen={cluster.address('n1')}")
        cluster.run("n1", "CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE); CREATE TABLE other(x);"
                    "INSERT INTO p VALUES(1), (2); INSERT INTO c VALUES(1), (2);")
        command = (CTL, "sql", "--node", f"{cluster.address('n1')}/app.db")

        for script in ('DROP TABLE IF EXISTS main."P"', "PRAGMA foreign_keys = OFF; DELETE FROM p"):
            refused = self.execute(*command, f"BEGIN; {script}; COMMIT")
            self.assertEqual(1, refused.returncode)
            self.assertIn("begin the script with PRAGMA foreign_keys = OFF", refused.stderr)

        self.output(*command, "BEGIN; DROP TABLE other; COMMIT; DROP TABLE p;"
                    "CREATE TABLE p(id INTEGER PRIMARY KEY); INSERT INTO p VALUES(1), (2); DELETE FROM p WHERE id = 1")
        self.assertEqual(["2"], cluster.run("n1", "SELECT p FROM c;"))
