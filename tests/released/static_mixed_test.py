"""No database is stored page by page while a node or a waiting launcher of the previous release could not read the store."""

from nodes import NODES
from replicated_files import write
from static_machines import MAKE_LARGE, StaticMachinesTest
from static_program import dynamic_server
from supervising import until
from upgrade_test import released

RELEASE = "d2e9bfed"  # the last one without feature level 6


class PreviousMixedPagesTest(StaticMachinesTest):
    def setUp(self):
        super().setUp()
        self.old_launcher = released(RELEASE).with_name("dqlite-run")
        self.stock("n1/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES('old')")

    def feature_level(self):
        return int(self.rows("n1", "SELECT value FROM dqlite_status WHERE name = 'feature_level'")[0]["value"])

    def test_the_program_starts_when_the_last_node_is_upgraded(self):
        self.launch_server("n3", "--allow-unreplicated", launcher=self.old_launcher)
        for name in ("n1", "n2"):
            self.launch_server(name)
        until(lambda: "cannot store a database page by page" in self.errors("n1"), "the refusal")
        self.assertRegex(self.errors("n1"), f"page by page: .*{self.addresses['n3']}.*upgrade")
        self.assertEqual(5, self.feature_level())

        self.stop_machines("n3")
        self.launch_server("n3")
        self.assertEqual(["old"], self.connect("n3").ask("SELECT x FROM t"))
        self.assertEqual(6, self.feature_level())

    def test_an_older_launcher_beside_an_upgraded_node_keeps_a_second_database_unprotected(self):
        write(self.directory / "n1/upload", "an older launcher does not say that it has no files")
        self.sidecar("n3", database="app.db")
        self.launch_server("n1", server=dynamic_server())
        self.launch_server("n2", server=dynamic_server())
        self.launch_server("n3", "--may-host", "0", server=dynamic_server(), launcher=self.old_launcher)
        client = self.connect("n1")
        self.wait_until_ready("n1")

        client.ask(f"ATTACH 'file:n1/second.db?vfs=unix' AS second; CREATE TABLE second.u(x); {MAKE_LARGE.replace('INTO t', 'INTO u')}")
        self.expect_error_output("n1", f"the launcher on {self.addresses['n3']} has not confirmed")
        self.assertEqual(5, self.feature_level())

        self.stop_machines("n3")
        self.launch_server("n3", "--may-host", "0", server=dynamic_server())
        until(lambda: client.ask("INSERT INTO u VALUES(1)") == [] and self.feature_level() == 6, "the feature level to rise")

    def test_a_cluster_with_a_reachable_program_can_go_back(self):
        self.start_servers(server=dynamic_server()).ask(MAKE_LARGE)
        self.stop_machines("n2", "n3")
        self.stop_machines("n1")
        for name in NODES:
            self.launch_server(name, server=dynamic_server(), launcher=self.old_launcher)
        self.assertEqual(["old"], self.connect("n2").ask("SELECT x FROM t LIMIT 1"))
