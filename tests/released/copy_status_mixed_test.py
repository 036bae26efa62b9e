"""A first copy beside members of a release that neither sends nor reads reports of its progress."""

import shutil

from slow_copies import PROGRESS, SlowCopyTest
from upgrade_test import FIFTH, released


class MixedCopyStatusTest(SlowCopyTest):
    def launch(self, machine, join=""):
        if machine.address != self.older:
            return super().launch(machine, join)
        library = shutil.copy(released(FIFTH), self.directory)
        uri = f"file:/srv/app.db?vfs=dqlite&timeout=100s&listen={machine.address}&join={join}"
        machine.start(f"sleep infinity | sqlite3 -cmd '.load {library}' -cmd '.open {uri}'")

    def test_copy_from_261f0b8d(self):
        self.older = "10.0.0.1"
        founder, follower, slow = self.found_with_slow_third()
        self.expect_everywhere([follower, slow], rf"10.0.0.3:9001.*standby.*{PROGRESS}")
        self.expect(self.status, founder, PROGRESS, without="refused")

    def test_copy_to_261f0b8d(self):
        self.older = "10.0.0.3"
        founder, follower, _ = self.found_with_slow_third()
        self.expect(self.page, founder, r"10.0.0.3:9001.*standby.*copying")
        for machine in (founder, follower):
            self.expect(self.status, machine, r"10.0.0.3:9001 +standby +copying(?s:.*) of 20 MB")
