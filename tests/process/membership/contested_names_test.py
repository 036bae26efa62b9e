"""Files of one name on several machines, between which the founding has not decided."""

import sqlite3

import child
from existing_data import ExistingDataTest, application
from nodes import NODES
from processes import wait_until


def read_without_waiting(uri):
    child.db = sqlite3.connect(uri, uri=True, timeout=0)
    return child.sql("SELECT x FROM t")


class ContestedNamesTest(ExistingDataTest):
    def launch_with_different(self, *files):
        for name in ("n1", "n2"):
            for file in files:
                self.make(f"{name}/{file}", name)
        for name in NODES:
            self.launch(name, database="")
        self.expect_rows([])

    def expect_busy(self, name, file, text):
        def message():
            code, message = self.programs[name].fails(read_without_waiting, f"file:{name}/{file}?timeout=100ms")
            self.assertEqual(sqlite3.SQLITE_BUSY, code & 0xff)
            return text in message and message
        return wait_until(message, text)

    def test_a_local_file_that_is_opened_later_stays_plain(self):
        self.make("n1/app.db", "old")
        for name in NODES:
            self.make(f"{name}/cache.db", name)
            self.launch(name, "--serve", database="")
        self.expect_rows(["old"])

        for name, program in self.programs.items():
            self.assertEqual([name], program.run(read_without_waiting, f"file:{name}/cache.db?vfs=unix"))
            program.exit()

    def test_found_chooses_only_the_files_that_are_in_use(self):
        self.launch_with_different("users.db", "cache.db")
        self.programs["n1"].send(application, "n1/users.db")
        self.expect_error_output("n1", "existing databases differ: users.db")
        message = self.expect_busy("n3", "users.db", "existing databases differ")
        for text in (self.addresses["n1"] + " (8192", self.addresses["n2"] + " (8192", "dqlite-ctl found"):
            self.assertIn(text, message)
        self.assertNotEqual(0, self.ctl("n3", "found", "--yes")[0])
        self.assertEqual([], list(self.directory.glob("n?/users.db.*")))

        self.assertEqual(0, self.ctl("n2", "found", "--yes", database="users.db")[0])
        self.expect_rows(["n2"], ["n1"])
        wait_until(lambda: self.files_aside() == ["n1/users.db.aside-1"], "the file that was not chosen")
        for name in ("n1", "n2"):
            self.assertEqual([name], self.programs[name].run(read_without_waiting, f"file:{name}/cache.db?vfs=unix"))

    def test_a_file_that_arrives_later_is_compared_with_the_reserved_one(self):
        self.make("n1/users.db", "stale")
        for name in NODES:
            self.launch(name, database="")
        self.expect_rows([])

        self.make("n2/users.db", "copied")
        self.programs["n2"].send(application, "n2/users.db")
        self.expect_error_output("n2", "existing databases differ: users.db")
        wait_until(lambda: self.ctl("n2", "found", "--yes")[0] == 0, "the choice")
        self.expect_rows(["copied"], ["n2"])

    def test_found_chooses_while_the_other_holder_is_down(self):
        self.launch_with_different("users.db")
        self.programs["n2"].kill()
        self.programs["n1"].send(application, "n1/users.db")
        self.expect_error_output("n1", "the comparison needs the file")
        wait_until(lambda: self.ctl("n1", "found", "--yes")[0] == 0, "the choice")
        self.expect_rows(["n1"], ["n1"])

    def test_an_import_chooses_nothing_and_moving_a_file_away_does(self):
        self.launch_with_different("users.db")
        code, output = self.ctl("n1", "import", "n1/users.db")
        self.assertNotEqual(0, code)
        self.assertIn("existing databases differ", output)

        self.programs["n2"].kill()
        self.expect_busy("n3", "users.db", "dqlite-ctl remove " + self.addresses["n2"])
        self.launch("n2", database="", opens="users.db")
        self.expect_error_output("n2", "existing databases differ")

        (self.directory / "n2/users.db").rename(self.directory / "unwanted.db")
        self.expect_rows(["n1"], ["n2"])
        self.assertEqual([], self.files_aside())

    def test_equal_unselected_files_are_adopted_silently(self):
        for name in NODES:
            self.make(f"{name}/users.db", "same", in_wal=True)
        self.cluster.form()
        nodes = self.cluster.nodes
        for name, node in nodes.items():
            node.send(read_without_waiting, f"file:{name}/users.db?vfs=dqlite")

        for node in nodes.values():
            self.assertEqual(["same"], node.answer())
            wait_until(lambda: not node.status("warning"), "no warning")
        self.assertEqual([], self.files_aside())

    def test_a_host_that_has_taken_over_compares_a_copy_with_its_wal(self):
        for name in "n1", "n2":
            self.make(f"{name}/users.db", "same", in_wal=True)
        self.cluster.form()
        guest = self.cluster.guest("n2")
        self.cluster.node("n2").kill()
        wait_until(lambda: guest.status("process") == "host", "the takeover")

        self.assertEqual(["same"], self.cluster.node("n1").insist(read_without_waiting, "file:n1/users.db?vfs=dqlite&timeout=60s"))
        self.assertEqual(["same"], guest.insist(read_without_waiting, "file:n2/users.db?vfs=dqlite&timeout=60s"))
        wait_until(lambda: not list(self.directory.glob("n2/*.dqlite-adopting*")), "the comparison")
        self.assertEqual([], self.files_aside())

    def test_files_that_were_equal_at_the_founding_need_only_the_founder(self):
        for name in NODES:
            self.make(f"{name}/users.db", "same")
        self.launch_with_different()
        lost, reader = (name for name in NODES if self.programs[name].status("node_id") != 1)
        self.programs[lost].kill()
        self.assertEqual(["same"], self.programs[reader].insist(application, f"{reader}/users.db", also="not replicated yet"))

    def test_found_does_not_decide_between_other_machines(self):
        for path in ("n1/app.db", "n2/app.db", "n2/users.db", "n3/users.db"):
            self.make(path, path)
        for name in NODES:
            self.launch(name, database="")
        self.expect_status("n1", "existing databases differ")
        self.assertEqual(0, self.ctl("n1", "found", "--yes")[0])
        self.expect_rows(["n1/app.db"])

        self.expect_busy("n1", "users.db", "existing databases differ")
        self.assertEqual(0, self.ctl("n3", "found", "--yes")[0])
        self.assertEqual(["n3/users.db"], self.programs["n1"].insist(application, "n1/users.db"))

    def test_nobody_founds_before_an_import_of_different_files(self):
        for name in ("n1", "n2"):
            self.make(f"{name}/users.db", name)
        self.launch("n1", "--import", "--serve", database="")
        for name in ("n2", "n3"):
            self.launch(name, database="")
        for name in NODES:
            self.expect_status(name, "existing databases differ")
