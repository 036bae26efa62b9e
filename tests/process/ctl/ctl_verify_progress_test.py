"""`dqlite-ctl verify` shows how much the node has read."""

from controlling import ControllingTest, Terminal


class VerifyProgressTest(ControllingTest):
    def test_verify_shows_bytes(self):
        leader, _, silent = self.form(voters=1)
        leader.insert("randomblob(2500000)")
        silent.stop()
        self.addCleanup(silent.resume)

        def verify_at(place):
            with Terminal(self.directory, "verify", "--timeout", "60s", *place) as terminal:
                terminal.expect("verifying: 3 MB read, waiting for the other members")

        verify_at(self.here("n1"))
        self.assertEqual(leader.status("verification_size"), leader.status("verification_read"))
        verify_at(self.there("n2"))
