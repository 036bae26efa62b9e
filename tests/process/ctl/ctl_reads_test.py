"""`dqlite-ctl sql` reads fresh, the other subcommands take no read lease, and `status` says where reads may be stale."""

from controlling import ControllingTest
from processes import wait_until


class ReadsTest(ControllingTest):
    def test_only_sql_takes_a_read_lease(self):
        self.form("tls={}.key&read=local")
        self.nodes["n1"].insert(1)
        watcher = self.nodes["n2"]
        for command in (("status",), ("wait",), ("databases",), ("verify",), ("backup", "copy.db"), ("backup", "--all", "all"),
                        ("sql", "--read", "local", "SELECT x FROM t")):
            self.assertNotIn("stale", self.ctl(*command, *self.here("n2"), DQLITE_READ="fresh"))
            self.assertEqual(0, watcher.status("read_lease"), command)

        wait_until(lambda: self.ctl("sql", "SELECT x FROM t", *self.here("n2"), DQLITE_READ="local") and watcher.status("read_lease"), "a lease")

    def test_status_names_the_members_that_read_locally(self):
        self.form_around_one_voter("tls={}.key")
        self.add("n4", "role=standby")
        self.ctl("wait", *self.here("n4"))
        self.assertEqual("fresh", self.nodes["n1"].status("reads"))
        self.assertRegex(self.nodes["n2"].status("reads"), "^local: .*sole voter")
        self.assertRegex(self.nodes["n4"].status("reads"), "^local: role=standby")

        status = self.ctl("status", *self.there("n1"))
        self.assertIn(f"note: reads may be stale on {self.addresses['n2']}, {self.addresses['n3']}: the standby of a sole voter", status)
        self.assertIn(f"note: reads may be stale on {self.addresses['n4']}: role=standby", status)

    def test_a_wrong_read_option_is_refused(self):
        self.found()
        self.assertIn("invalid --read 'newest': expected fresh", self.ctl("sql", "--read", "newest", "SELECT 1", *self.here("n1"), code=2))
        self.assertIn("does not work with --node", self.ctl("sql", "--read", "local", "SELECT 1", *self.there("n1"), code=2))
        self.assertIn("'dqlite-ctl sql' only", self.ctl("backup", "copy.db", "--read", "local", *self.here("n1"), code=2))
