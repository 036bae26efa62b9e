"""Long subcommands of dqlite-ctl show their progress in bytes, and a node that is behind is described once."""

import contextlib
import sqlite3

from controlling import ControllingTest, Terminal
from processes import wait_until
from slow_copies import CTL, SlowCopyTest

FILL = "CREATE TABLE large AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 5500) SELECT randomblob(1000) FROM n"


class ProgressTest(ControllingTest):
    def test_import_shows_bytes(self):
        # n1 does not run, so the import waits after it has checked the file.
        self.enter(self.uri("n2").replace("timeout=60s", "timeout=1s") + f"&join={self.addresses['n1']}")
        with contextlib.closing(sqlite3.connect(self.directory / "n2" / "other.db")) as plain:
            plain.execute(FILL)

        with Terminal(self.directory, "import", "other.db", "--timeout", "5min", "--database", "n2") as terminal:
            terminal.expect("MB read")
            self.assertRegex(terminal.seen, r"checked 0 of 1 databases \(6 MB\): \d+ MB read")


class WaitProgressTest(SlowCopyTest):
    def test_wait_shows_bytes_also_without_a_terminal(self):
        leader, slow = (self.machine(number) for number in (1, 2))
        leader.run(f"sqlite3 /srv/app.db '{FILL}'")
        self.launch(leader)
        leader.wait_for("curl -f http://10.0.0.1:9001/leader")
        self.slow_down(slow)
        self.launch(slow, leader.address)

        self.expect(lambda machine: machine.attempt(f"{CTL} wait --timeout 6s 2>&1").stdout, slow, r"waiting for the node: copying, \d+ of 6 MB",
                    without="node is ready")


class BehindTest(ControllingTest):
    def test_error_says_once_that_the_node_is_behind(self):
        leader, ahead, behind = self.form(voters=1)
        behind.kill()
        leader.insert(1)
        self.expect_rows(ahead, "SELECT x FROM t", [1])
        leader.kill()

        self.open("n3")
        wait_until(lambda: "is behind" in self.ctl("status", *self.here("n3"), code=None), "the warning")
        error = self.ctl("sql", "SELECT * FROM missing", *self.here("n3"), code=1)
        self.assertEqual(1, error.count("this node is behind"), error)
        self.assertIn("no leader is known", error)

        problem, = self.nodes["n3"].sql("SELECT problem FROM dqlite_health WHERE is_self")
        self.assertEqual(1, problem.count("this node is behind"), problem)
