"""An operator diagnoses, backs up and recovers a cluster without a majority, with the commands of the manual."""

import subprocess

from application_database import QUERIES, create_application
from controlling import ControllingTest
from launching import RUN
from manual import commands_without_setup
from processes import wait_until

NOTE = "SELECT id, text FROM note"


class OutageTest(ControllingTest):
    def setUp(self):
        super().setUp()
        self.form("tls={}.key&read=local")
        self.nodes["n1"].insist(create_application)
        self.nodes["n1"].sql("CREATE TABLE note AS SELECT 1 AS id, 'buy milk' AS text")
        self.ctl("checkpoint", *self.here("n1"))

    def follow(self, command, code=0):
        """A variable that is meant for the application must have no effect."""
        done = self.shell(f"DQLITE_READ=linearizable {command} --timeout 1s")
        self.assertEqual(code, done.returncode, (command, done.stderr))
        return done.stdout + done.stderr

    def sqlite_shell(self, *commands, options=()):
        done = subprocess.run([RUN, "--database", "n1/app.db", "--timeout", "500ms", *options, "--", "sqlite3", "n1/app.db", *commands],
                              cwd=self.directory, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        self.assertEqual(0, done.returncode, done.stderr)
        return done.stdout

    def diagnose_back_up_and_recover(self):
        status, local_read, stale_backup = commands_without_setup("troubleshooting.md", "No leader is known")
        wait_until(lambda: "no leader is known" in self.shell(status).stdout, "the diagnosis")
        self.assertIn("app.db", self.follow("dqlite-ctl databases --database /var/lib/app"))
        self.assertRegex(self.follow(commands_without_setup("operate.md", "Monitor")[1], code=1), r"app\.db +\d+ +ok")

        query = commands_without_setup("operate.md", "Run SQL")[0]
        for command in query, f"{query} --read linearizable":
            self.assertIn("--read local", self.follow(command, code=1))
        self.assertIn("buy milk", self.follow(local_read))
        self.assertIn("--allow-stale", self.follow(commands_without_setup("backup.md", "Back up")[0], code=1))
        self.assertIn("may lack recent transactions", self.follow(stale_backup))

        tables = "SELECT value FROM dqlite_status WHERE name = 'state'", "SELECT count(*) FROM dqlite_cluster", "SELECT sum(is_ready) FROM dqlite_health"
        self.assertEqual("leaderless\n3\n0\n", self.sqlite_shell(*tables))
        self.assertEqual("1|buy milk\n1\n", self.sqlite_shell(NOTE, ".backup shell.db", "SELECT dqlite_backup('function.db') > 0", options=("--read", "local")))
        results = [str(value) for values in QUERIES.values() for value in values]
        self.assertEqual(results, self.sqlite_shell(*QUERIES, options=("--read", "local")).splitlines())
        for copy in "outage.db", "shell.db", "function.db":
            self.assertEqual(results, self.stock(copy, ";".join(QUERIES)))
            self.assertEqual(["1|buy milk"], self.stock(copy, NOTE))

        recover = commands_without_setup("replace.md", "Recover")[0]
        self.assertEqual(0, self.shell(recover + " --timeout 5s").returncode)
        self.ctl("wait", *self.here("n1"))
        self.assertIn("buy milk", self.ctl("sql", NOTE, *self.here("n1")))
        self.assertEqual("1|buy milk\n", self.sqlite_shell(NOTE))

    def test_the_survivor_has_kept_running(self):
        for name in "n2", "n3":
            self.nodes[name].kill()
        self.diagnose_back_up_and_recover()

    def test_the_survivor_was_restarted_alone(self):
        for node in self.nodes.values():
            node.kill()
        node = subprocess.Popen([RUN, "--database", "n1/app.db", "--read", "linearizable"], cwd=self.directory, stderr=subprocess.PIPE, text=True)
        self.addCleanup(node.communicate)
        self.addCleanup(node.terminate)
        self.assertIn("is running", node.stderr.readline())
        self.diagnose_back_up_and_recover()
