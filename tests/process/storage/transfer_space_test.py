"""A member fetches pages on file systems whose free space does not tell how much fits."""

import os
import subprocess

from processes import ScratchTest, wait_until

MB = 1 << 20


class TransferSpaceTest(ScratchTest):
    def mount_member(self, source):
        (self.directory / "n2").mkdir()
        self.mount_all([f"mount {source} '{self.directory / 'n2'}'"], "this file system cannot be mounted")

    def mount_image(self, options, *mkfs):
        if os.geteuid() != 0:
            self.skipTest("needs root")
        image = self.directory / "image"
        with open(image, "wb") as file:
            file.truncate(320 * MB)
        subprocess.run([*mkfs, "-q", image], check=True, capture_output=True)
        self.mount_member(f"-o {options} '{image}'")

    def leave_free(self, megabytes):
        found = os.statvfs(self.path("n2"))
        with open(self.path("n2/filler"), "wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, found.f_bavail * found.f_frsize - megabytes * MB)
            os.fsync(filler.fileno())

    def start_both(self, rows):
        """Each row takes a page. The leader adopts them, so the member needs a snapshot."""
        (self.directory / "n1").mkdir()
        fill = f"CREATE TABLE t AS SELECT printf('%.4000c', 'a') AS x FROM generate_series(1, {rows})"
        subprocess.run(["sqlite3", self.directory / "n1/app.db", fill], check=True)
        self.leader = self.cluster.node("n1")
        self.member = self.cluster.node("n2", prefix=[*self.inside, "env", "-C", self.directory])

    def test_file_system_that_reports_no_size(self):
        self.mount_member("-t ramfs none")
        self.start_both(100)
        self.assertEqual([100], self.member.insist("SELECT count(*) FROM t"))
        self.leader.insist("INSERT INTO t VALUES(randomblob(20000000))")  # needs further segments of the Raft log
        wait_until(lambda: self.member.sql("SELECT count(*) FROM t") == [101], "the large row")

    def test_file_system_that_compresses_takes_more_than_its_free_space(self):
        self.mount_image("loop,compress-force=lzo", "mkfs.btrfs", "-m", "single")
        self.leave_free(60)
        self.start_both(20000)
        self.assertEqual([20000], self.member.insist("SELECT count(*) FROM t"))

    def test_scattered_pages_take_only_their_own_space_on_xfs(self):
        self.mount_image("loop", "mkfs.xfs")
        self.start_both(25000)
        self.assertEqual([25000], self.member.insist("SELECT count(*) FROM t"))

        address = self.cluster.addresses["n2"]
        self.leader.insist("SELECT dqlite_role(?, 'spare')", address)  # a leader keeps no Raft log for a spare
        self.leader.insist("UPDATE t SET x = randomblob(4000) WHERE rowid % 5 = 0")
        missed = self.leader.status("commit_index")
        wait_until(lambda: self.leader.insist("SELECT dqlite_checkpoint()") and self.leader.status("log_start") >= missed, "the compaction")
        self.leave_free(60)
        self.leader.insist("SELECT dqlite_role(?, 'standby')", address)
        wait_until(lambda: self.member.attempt("SELECT typeof(x) FROM t WHERE rowid = 25000") == (0, ["blob"]), "the snapshot")
