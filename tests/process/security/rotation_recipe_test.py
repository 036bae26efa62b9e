"""The commands of docs/security.md that replace the cluster key, run as they are written."""

import shutil

from clusters import NAMES
from controlling import ControllingTest
from encrypted import fingerprint, put
from manual import blocks


class RotationRecipeTest(ControllingTest):
    def run_commands(self, commands):
        done = self.shell(commands)
        self.assertEqual(0, done.returncode, commands + done.stderr)
        return done.stdout

    def distribute(self):
        """Copies notes.key to all machines, and returns its content."""
        keys = (self.directory / "notes.key").read_bytes()
        for name in NAMES:
            put(self.directory / f"{name}.key", keys)
        return keys

    def test_the_manual_rotates_the_cluster_key(self):
        self.form()
        add_new_key, list_keys, remove_old_key = blocks("security.md", "Rotate the cluster key")
        shutil.copy(self.directory / "n1.key", self.directory / "notes.key")
        printed = self.run_commands(add_new_key)
        new = fingerprint(self.distribute())
        self.assertNotEqual(fingerprint(self.key), new)
        self.assertIn(new, printed)
        self.wait_for_keys(new)
        self.assertEqual(3, self.run_commands(list_keys).count(new))
        self.run_commands(remove_old_key)
        self.assertEqual(1, self.distribute().count(b"BEGIN"))
        self.assertEqual(3, self.run_commands(list_keys).count(new))
