"""--forward and --health-check on machines of which some run the previous release."""

from unittest import mock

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

    def test_a_health_check_moves_the_program_to_an_old_launcher_under_an_old_leader(self):
        self.form(EXTENSION, released(PREVIOUS), "--health-check", str(self.program_port), "--health-timeout", "3s")
        self.assertEqual(["n1"] * 3, [self.get(name) for name in NODES])
        self.wait_for_service("n1", "serving")
        self.assertEqual(0, self.ctl("n1", "transfer", self.addresses["n2"]).returncode)

        stop_process(self.run_number(1).pid)
        successor = self.run_number(2).launcher
        self.assertEqual([successor] * 3, [self.get(name) for name in NODES])
        self.assertNotEqual("n1", successor)
