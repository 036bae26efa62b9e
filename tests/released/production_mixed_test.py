"""The upgrade of docs/production.md, for a cluster that was started by that page with the previous release."""

import pathlib
import tempfile
import unittest

from production_page import Machines
from releases import PREVIOUS, released
from scratch import memory_directory


class ProductionUpgradeTest(unittest.TestCase):
    def test_a_reader_upgrades_one_machine_at_a_time(self):
        machines = Machines(pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(dir=memory_directory()))), released(PREVIOUS))
        self.addCleanup(machines.close)
        machines.follow("Start three machines")
        before = machines.shells["machine1"].run("SELECT dqlite_version();")

        machines.upgrade("machine3", "machine1")
        self.assertNotEqual(before, machines.shells["machine1"].run("SELECT dqlite_version();"))
        for heading in ("The archive", "Monitor", "Stop cleanly"):
            machines.follow(heading)
