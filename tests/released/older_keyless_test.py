"""A cluster of version 0.30.0 that has no key, on addresses that are not loopback, follows the changelog's step."""

import child
import keyless_mixed_test
from clusters import files_below
from nodes import NODES
from releases import SEVENTH, released

STEP = r"cannot use the network without a key: .*--tls off .*--tls KEY --plaintext 1"


class OlderKeylessTest(keyless_mixed_test.KeylessTest):
    def stop_all(self):
        for name, worker in self.workers.items():
            self.assertEqual(0, worker.quit(), name)

    def expect_refusal(self, name, cause):
        """The open is refused with the options so far, and with those that the node remembers."""
        before = files_below(self.directory / name)
        program = self.idle(self.network)
        for uri in (self.uri(name), f"file:{name}/app.db?vfs=dqlite"):
            _, message = program.fails(child.enter, uri)
            self.assertRegex(message, STEP)
            self.assertIn(cause, message)
        program.end()
        self.assertEqual(before, files_below(self.directory / name))

    def test_each_machine_is_refused_without_a_change_and_then_starts_with_tls_off(self):
        self.form(released(SEVENTH))
        self.wait_until_all_vote()
        self.stop_all()
        for name in NODES:
            self.expect_refusal(name, self.address(name))

        self.begin_together(NODES, "&tls=off")
        self.restart("n2", "")  # the choice is remembered
        self.check()

    def test_a_member_on_loopback_with_a_peer_on_the_network_is_refused(self):
        self.hosts["n1"] = "127.0.0.1"
        self.form(released(SEVENTH), NODES[:2])
        self.stop_all()
        self.expect_refusal("n1", f"its peer {self.address('n2')}")

        self.begin_together(NODES[:2], "&tls=off")
        self.wait_for_progress()
        self.check()
