"""`dqlite-ctl verify` shows how much the node has read."""

from controlling import ControllingTest, Terminal


class VerifyProgressTest(ControllingTest):
    def test_verify_shows_bytes(self):
        leader, _, silent = self.form(voters=1)
        leader.insert("randomblob(2500000)")
        silent.stop()
        self.addCleanup(silent.resume)

        for place in (self.here("n1"), self.there("n2")):
            with Terminal(self.directory, "verify", "--timeout", "60s", *place) as terminal:
                terminal.expect("verifying: 3 MB read, waiting for the other members")
        self.assertEqual(leader.status("verification_size"), leader.status("verification_read"))
