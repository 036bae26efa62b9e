"""The syntax of the systemd unit. tests/vm runs it."""

import shutil
import subprocess

from launching import RUN
from machines import EXAMPLES, MachinesTest


class UnitTest(MachinesTest):
    def test_systemd_accepts_the_unit(self):
        if not shutil.which("systemd-analyze"):
            self.skipTest("systemd is not installed")
        unit = self.directory / "notes.service"
        unit.write_text((EXAMPLES / unit.name).read_text().replace("/usr/bin/dqlite-run", str(RUN)))  # the program must exist
        said = subprocess.run(["systemd-analyze", "verify", "--man=no", unit], capture_output=True, text=True).stderr
        self.assertNotIn("notes.service", said)  # it also speaks of the machine's own units
