"""--forward and --health-check on machines of which some run the previous release."""

from unittest import mock

from encrypted import make_key
from nodes import NODES
from processes import EXTENSION
from releases import PREVIOUS, released
from site_machines import SiteTest
from sockets import ESTABLISHED, LOCAL, sockets_at
from states import launcher_of
from supervising import stop_process, until


class PreviousMixedForwardTest(SiteTest):
    def form(self, first, others, *new_options):
        """n1 runs the program first."""
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        for name in NODES:
            library = first if name == "n1" else others
            with mock.patch("single.RUN", launcher_of(library)):
                self.launch_site(name, *(new_options if library == EXTENSION else []))
        self.assertEqual("n1", self.run_number(1).launcher)
        self.wait_for_waiters("n1", 2)
        self.wait_for_voters("n1")

    def check_held_request_survives_the_holders_exit(self):
        held = self.send("n2", "GET / HTTP/1.0")
        until(lambda: any(sockets_at((self.hosts["n1"], self.port), LOCAL, ESTABLISHED)), "the request at the holder")
        self.stop_machines("n1")

        self.set_mode("well")
        response = held.makefile("rb").read()
        self.assertTrue(response.startswith(b"HTTP/1.1 200") and response.endswith(self.run_number(2).launcher.encode()), response)

    def test_an_old_holder_returns_a_request_to_a_new_waiter(self):
        self.set_mode("closed")
        self.form(released(PREVIOUS), EXTENSION)
        self.check_held_request_survives_the_holders_exit()

    def test_a_new_holder_returns_a_request_to_an_old_waiter(self):
        self.set_mode("closed")
        self.form(EXTENSION, released(PREVIOUS))
        self.check_held_request_survives_the_holders_exit()

    def way_of_request(self, name, holder):
        """Returns whether a request through `name` crosses to the holder's public port, or to its node."""
        def public_connections():
            return len(sockets_at((self.hosts[holder], self.port), LOCAL, ESTABLISHED))

        self.assertEqual(holder, self.get(name))
        until(lambda: not public_connections(), "the end of earlier connections")
        with self.send(name, "GET /kept/1 HTTP/1.0") as connection:
            self.assertTrue(connection.recv(1000).startswith(b"HTTP/1.1 200"))
            return "public port" if public_connections() else "node"

    def test_with_a_key_the_program_moves_to_an_old_machine_and_back(self):
        make_key(self.directory / "cluster.key")
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        for name, library in zip(NODES, (EXTENSION, EXTENSION, released(PREVIOUS))):
            with mock.patch("single.RUN", launcher_of(library)):
                self.launch_site(name, "--tls", "cluster.key")
        self.assertEqual("n1", self.run_number(1).launcher)
        self.wait_for_waiters("n1", 2)
        self.assertEqual(["node", "public port"], [self.way_of_request(name, "n1") for name in ("n2", "n3")])

        for holder, ways in ("n3", {"n1": "public port", "n2": "public port"}), ("n2", {"n1": "node", "n3": "public port"}):
            self.wait_for_waiters("n1", 2)
            self.assertEqual(0, self.ctl("n1", "switchover", self.addresses[holder]).returncode)
            self.assertEqual(ways, {name: self.way_of_request(name, holder) for name in ways})

    def test_with_a_key_new_launchers_work_on_old_nodes(self):
        make_key(self.directory / "cluster.key")
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        with mock.patch("single.RUN", launcher_of(released(PREVIOUS))):
            self.sidecar("n2", "--tls", "cluster.key", database="app.db")
        for name in NODES:
            self.launch_site(name, "--tls", "cluster.key", *["--may-host", "0"] * (name == "n2"))
        self.assertEqual("n1", self.run_number(1).launcher)
        self.wait_for_waiters("n1", 2)
        self.assertEqual("node", self.way_of_request("n2", "n1"))

        self.assertEqual(0, self.ctl("n1", "switchover", self.addresses["n2"]).returncode)
        self.assertEqual("public port", self.way_of_request("n1", "n2"))

    def test_a_health_check_moves_the_program_to_an_old_launcher_under_an_old_leader(self):
        self.form(EXTENSION, released(PREVIOUS), "--health-check", str(self.program_port), "--health-timeout", "3s")
        self.assertEqual(["n1"] * 3, [self.get(name) for name in NODES])
        self.wait_for_service("n1", "serving")
        self.assertEqual(0, self.ctl("n1", "transfer", self.addresses["n2"]).returncode)

        stop_process(self.run_number(1).pid)
        successor = self.run_number(2).launcher
        self.assertEqual([successor] * 3, [self.get(name) for name in NODES])
        self.assertNotEqual("n1", successor)
