"""The transcripts of docs/production.md run as they are printed, in the order of the page."""

import pathlib
import tempfile
import time
import unittest

from cluster import wait_until
from production_page import HEADINGS, Machines, steps_of
from scratch import memory_directory

PAUSE_S = 0.05


class ProductionTest(unittest.TestCase):
    def setUp(self):
        self.machines = Machines(pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(dir=memory_directory()))))
        self.addCleanup(self.machines.close)

    def slow_down_machine3(self):
        """Pauses machine3 during each commit, as a CPU limit does, until the leader has the page's warning."""
        writer, slow = self.machines.shells["machine1"], self.machines.shells["machine3"]
        question = steps_of("A slow machine")[0]

        def is_named():
            self.machines.follow("Why commits are slow")  # A pause can cause an election, but the page needs machine1 as the leader.
            slow.run("SELECT count(*) FROM note;")
            slow.hold()
            writer.send("UPDATE note SET text = iif(text = 'buy milk', 'buy MILK', 'buy milk') WHERE id = 1;")
            time.sleep(PAUSE_S)
            slow.resume()
            writer.answer()
            return self.machines.matches(question, self.machines.output_of(question))

        wait_until(is_named, "the warning about machine3", longest_pause_s=0.02)
        self.machines.take(question._replace(text="UPDATE note SET text = 'buy milk' WHERE id = 1;", output=[]))

    def test_a_reader_takes_a_cluster_through_its_life(self):
        for heading in HEADINGS:
            if heading == "A slow machine":
                self.slow_down_machine3()
                for step in steps_of(heading)[1:]:
                    self.machines.take(step)
            elif heading == "Replace a machine":
                self.machines.shells.pop("machine3").kill()
                self.machines.follow(heading)
            elif heading == "Upgrade":
                self.machines.upgrade("machine4", "machine1")
            else:
                self.machines.follow(heading)

        node, = self.machines.services
        node.terminate()
        self.assertEqual(0, node.wait(60))
