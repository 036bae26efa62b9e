"""`dqlite-ctl status` of both versions raises no false alarm about a service, whichever version leads, follows or runs the program."""

from unittest import mock

from nodes import NODES
from processes import EXTENSION
from releases import PREVIOUS, released
from site_machines import SiteTest
from states import launcher_of
from supervising import until


class PreviousMixedStatusTest(SiteTest):
    """n1 has the previous release, n2 has only its launcher, and n3 has the present version."""

    def setUp(self):
        super().setUp()
        self.old = released(PREVIOUS)
        for name, library in zip(NODES, (self.old, EXTENSION, EXTENSION)):
            with mock.patch("single.RUN", launcher_of(library)):
                self.sidecar(name)
        self.wait_for_voters("n3")

        for name, library in zip(NODES, (self.old, self.old, EXTENSION)):
            with mock.patch("single.RUN", launcher_of(library)):
                self.launch_site(name)
        self.wait_for_waiters("n3", 2)

    def statuses(self):
        """Returns the output of each version on each machine. Every call must succeed."""
        texts = []
        for library in (self.old, EXTENSION):
            for name in NODES:
                with mock.patch("single.CTL", library.with_name("dqlite-ctl")):
                    done = self.ctl(name, "status")
                self.assertEqual(0, done.returncode, f"{library} on {name}:\n{done.stdout}{done.stderr}")
                texts.append(done.stdout)
        return texts

    def expect_failover(self):
        until(lambda: all("\nfailover: yes\n" in text for text in self.statuses()), "every status to promise a failover")

    def move(self, command, name):
        done = self.ctl("n3", command, self.addresses[name])
        self.assertEqual(0, done.returncode, done.stderr)
        self.expect_failover()

    def test_no_combination_of_leader_and_holder_raises_an_alarm(self):
        self.expect_failover()
        for leader in ("n1", "n3"):
            self.move("transfer", leader)
            for holder in reversed(NODES):
                self.move("switchover", holder)
                self.assertEqual(holder, self.get("n3"))

        # The leader is now new, and must learn from an old launcher on an old node that the program serves.
        self.wait_for_service("n3", "serving")

    def test_a_service_that_is_stopped_raises_no_alarm_under_either_leader(self):
        self.expect_failover()
        self.move("transfer", "n3")
        self.move("switchover", "n2")
        self.stop_machines("n1", "n3")
        self.stop_machines("n2")

        for leader in ("n1", "n3"):
            self.assertFalse([text for text in self.statuses() if "failover: yes" in text])
            self.assertEqual(0, self.ctl("n3", "transfer", self.addresses[leader]).returncode)
