"""A backup has all committed transactions, or fails."""

import os

from controlling import ControllingTest


class StaleBackupTest(ControllingTest):
    def test_a_member_that_is_cut_off_writes_a_backup_only_on_request(self) -> None:
        self.form()
        self.nodes["n1"].insert(1)
        for name in "n2", "n3":
            self.ctl("backup", f"{name}.db", *self.here(name))
            self.assertEqual(["1"], self.stock(f"{name}.db", "SELECT x FROM t"))

        self.nodes["n3"].end()
        self.nodes["n1"].insert(2)
        for name in "n1", "n2":
            self.nodes[name].kill()
        self.nodes["n3"] = self.enter("file:n3/app.db?vfs=dqlite&timeout=500ms")

        (self.directory / "out").mkdir()
        here = (*self.here("n3"), "--timeout", "500ms")
        forms = ("out/local.db", *here), ("out/remote.db", *self.there("n3")), ("--all", "out/all", *here)
        for form in (*forms, ("-", *here)):
            done = self.run_ctl("backup", *form, code=1)
            self.assertEqual("", done.stdout)
            self.assertRegex(done.stderr, "might lack recent transactions.*--allow-stale")
        self.assertEqual([], os.listdir(self.directory / "out"))

        for form in forms:
            self.assertIn("warning: the backup may lack recent transactions", self.ctl("backup", "--allow-stale", *form))
        for copy in "local.db", "remote.db", "all/app.db":
            self.assertEqual(["1"], self.stock(f"out/{copy}", "SELECT x FROM t"))
