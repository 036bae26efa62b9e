"""Databases that are stored page by page, on machines of which some run the previous release."""

from nodes import NODES
from releases import PREVIOUS, released
from states import launcher_of
from static_machines import MAKE_LARGE, StaticMachinesTest
from static_program import dynamic_server


class PreviousMixedPagesTest(StaticMachinesTest):
    def setUp(self):
        super().setUp()
        self.old_launcher = launcher_of(released(PREVIOUS))
        self.stock("n1/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES('old')")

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
