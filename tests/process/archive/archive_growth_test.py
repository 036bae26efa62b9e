"""A server with an archive grows to three members, of which the new ones have none."""

import subprocess

from archiving import ArchiveTest
from controlling import CTL

NEW = ("n2", "n3")


class ArchiveGrowthTest(ArchiveTest):
    def grow(self):
        """The restart compacts the Raft log, so the new members begin with a snapshot."""
        self.configure(every="1h")
        self.write(self.alone(), 3_000_000)
        self.end("n1")
        self.form(archives=dict.fromkeys(NEW))

    def restart_new_members(self, archive):
        self.end(*NEW)
        for name in NEW:
            self.open(name, archive)

    def expect_status(self, code, text):
        def is_shown():
            done = subprocess.run([CTL, "status", "--database", "n2/app.db"], cwd=self.directory, capture_output=True, text=True)
            return done.returncode == code and text in done.stdout
        self.wait(is_shown, f"status to show {text}")

    def check_new_members_continue(self):
        self.end("n1")
        self.check_whole()
        self.restart_new_members(True)
        self.write()
        self.nodes[self.leader()].archive_now()
        self.check_whole()

    def test_status_names_the_members_without_the_archive(self):
        self.grow()
        names = f"no archive is set on {self.addresses['n2']}, {self.addresses['n3']}"
        self.expect_status(0, names)

        self.end("n1")
        self.restart_new_members(None)
        self.expect_status(1, names)
        self.nodes["n2"].insist("SELECT dqlite_remove(?)", self.addresses["n1"])
        self.expect_status(1, "archiving has stopped")

        self.restart_new_members("off")
        self.assertEqual("", self.nodes[self.leader()].warning())

    def test_idle_leader_leaves_no_gap(self):
        self.grow()
        self.check_new_members_continue()

    def test_follower_leaves_no_gap(self):
        self.grow()
        self.transfer("n2")
        self.write(self.nodes["n2"])
        self.check_new_members_continue()
