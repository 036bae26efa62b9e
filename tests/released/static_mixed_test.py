"""Databases that are stored page by page, on machines of which some run the previous release."""

import os

from launching import RUN
from nodes import NODES
from releases import PREVIOUS, released
from replicated_files import TOO_LARGE_BYTES
from states import launcher_of
from static_machines import MAKE_LARGE, StaticMachinesTest
from static_program import dynamic_server
from supervising import until

VALUES = "SELECT group_concat(x) FROM t"


class TwoVersionsPagesTest(StaticMachinesTest):
    RELEASE = PREVIOUS

    def setUp(self):
        super().setUp()
        self.old_launcher = launcher_of(released(self.RELEASE))
        self.stock("n1/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES('old')")

    def outgrow(self, client):
        client.ask("SELECT append_file('n1/video', 'stored')")
        os.truncate(self.directory / "n1/video", TOO_LARGE_BYTES)
        client.ask("INSERT INTO t VALUES('answered'); SELECT append_file('n1/video', 'answered')")


class PreviousMixedPagesTest(TwoVersionsPagesTest):
    def feature_level(self):
        return int(self.rows("n1", "SELECT value FROM dqlite_status WHERE name = 'feature_level'")[0]["value"])

    def test_a_static_program_moves_between_the_versions_with_its_database(self):
        self.launch_server("n1", launcher=self.old_launcher)
        self.launch_server("n2")
        self.launch_server("n3", launcher=self.old_launcher)
        self.connect("n1").ask(MAKE_LARGE)

        for name in ("n2", "n3", "n2"):
            self.wait_until_ready("n2")
            self.connect("n1").ask(f"INSERT INTO t VALUES('to {name}')")
            done = self.ctl("n2", "switchover", self.addresses[name])
            self.assertEqual(0, done.returncode, done.stderr)
        self.assertEqual(["old,to n2,to n3,to n2"], self.connect("n3").ask("SELECT group_concat(x) FROM t WHERE typeof(x) = 'text'"))
        self.assertEqual(6, self.feature_level())

    def test_a_cluster_with_a_reachable_program_can_go_back(self):
        self.start_servers(server=dynamic_server()).ask(MAKE_LARGE)
        self.assertEqual(5, self.feature_level())
        self.stop_machines("n2", "n3")
        self.stop_machines("n1")
        for name in NODES:
            self.launch_server(name, server=dynamic_server(), launcher=self.old_launcher)
        self.assertEqual(["old"], self.connect("n2").ask("SELECT x FROM t LIMIT 1"))

    def check_mark_keeps_the_others_out(self, of_holder, of_waiters):
        self.launch_server("n1", launcher=of_holder)
        for name in ("n2", "n3"):
            self.launch_server(name, launcher=of_waiters)
        client = self.connect("n1")
        self.wait_until_ready("n1")
        self.outgrow(client)

        self.expect_error_output("n2", f"only {self.addresses['n1']} has the latest changes of {self.directory}/n1/video")
        until(lambda: self.lock("n1").get("waiting") == 0, "no waiter to be ready")
        self.stop_machines("n1")
        until(lambda: self.lock("n2").get("address", "") is None, "the lock to be free")
        self.assertNotIn("starting the program", self.errors("n2") + self.errors("n3"))

    def test_older_launchers_start_only_when_the_loss_of_a_marked_path_is_accepted(self):
        self.check_mark_keeps_the_others_out(RUN, self.old_launcher)

        done = self.ctl("n2", "files", "accept-loss", self.directory / "n1/video", "--yes")
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertEqual(["old,answered"], self.connect("n2").ask(VALUES))
        self.assertEqual("stored", self.content(f"{self.holder('n2')}/video"))

    def test_the_machine_that_an_older_launcher_has_marked_keeps_the_program_after_its_upgrade(self):
        self.check_mark_keeps_the_others_out(self.old_launcher, RUN)

        self.launch_server("n1")
        self.assertEqual(["old,answered"], self.connect("n1").ask(VALUES))
        self.assertEqual(("n1", 3, []), (self.holder("n2"), self.store_format("n1"), self.contents_aside("n1")))
        self.assertEqual(TOO_LARGE_BYTES + len("answered"), os.path.getsize(self.directory / "n1/video"))
