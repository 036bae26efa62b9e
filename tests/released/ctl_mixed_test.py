"""`dqlite-ctl sql` works with released members. It deletes no child rows even if the leader cannot suspend foreign keys within a transaction."""

from cluster import Cluster
from controlling import CTL
from launching import LaunchingTest
from sql_shell import ENDLESS, SqlShell
from upgrade_test import FIFTH, PREVIOUS, released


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

    def test_shell_with_the_previous_release(self):
        self.check_shell(PREVIOUS)

    def test_shell_with_the_fifth_release(self):
        self.check_shell(FIFTH)

    def check_shell(self, commit):
        cluster = Cluster(self.directory)
        self.addCleanup(cluster.end)
        cluster.extensions["n1"] = released(commit)
        cluster.open("n1", f"timeout=60s&idle=10min&listen={cluster.address('n1')}")
        cluster.run("n1", "CREATE TABLE t(x);")

        for number, place in enumerate((("--node", cluster.address("n1")), ("--database", "n1/app.db"))):
            shell = SqlShell(self.directory, *place, "--timeout", "60s")
            self.addCleanup(shell.close)
            self.assertIn("1 row changed", shell.enter(f"BEGIN; INSERT INTO t VALUES({number});"))
            self.assertIn("cancelled\nthe transaction is still open", shell.cancel(f"{ENDLESS};"))
            self.assertEqual("committed\n", shell.enter("COMMIT;"))
        self.assertEqual(["0", "1"], cluster.run("n1", "SELECT x FROM t;"))
