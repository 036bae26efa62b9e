"""A node that restarts on a disk that root has filled serves reads, and takes writes when there is space again."""

import os
import shutil
import subprocess

from application_database import READERS, create_application, read_once
from processes import AS_NOBODY, NOBODY, ScratchTest


class FullDiskRestartTest(ScratchTest):
    def mount_disk(self, megabytes, *mkfs):
        if os.geteuid() != 0 or not shutil.which(mkfs[0]):
            self.skipTest(f"needs root and {mkfs[0]}")
        self.give_to_nobody()
        image, disk = self.directory / "image", self.directory / "n1"
        disk.mkdir()
        with open(image, "wb") as file:
            file.truncate(megabytes << 20)
        subprocess.run([*mkfs, "-q", image], check=True, capture_output=True)
        self.mount_all([f"mount -o loop '{image}' '{disk}'", f"chown {NOBODY}:{NOBODY} '{disk}'"], "no loop device can be mounted")

    def start_node(self):
        return self.cluster.node("n1", prefix=[*self.inside, "env", "-C", self.directory, *AS_NOBODY])

    def fill(self):
        """A sync releases space that the file system had reserved, so one pass is not enough."""
        done = subprocess.run("for pass in 1 2 3; do cat /dev/zero >>filler; sync -f filler; done", shell=True, cwd=self.path("n1"), capture_output=True)
        self.assertIn(b"No space left", done.stderr)

    def check_restarts(self, before_fill=lambda: None):
        node, rows = self.start_node(), [0]
        node.run(create_application)
        node.sql("CREATE TABLE t AS SELECT 0 AS x")
        for stop in ("end", "kill"):
            getattr(node, stop)()
            before_fill()
            self.fill()
            node = self.start_node()
            self.assertEqual(rows, node.rows())
            for reader in READERS:
                self.assertEqual(rows, node.run(read_once, self.cluster.uri("n1"), reader, "SELECT x FROM t"), reader)

            self.path("n1/filler").unlink()
            rows.append(len(rows))
            node.insist("REPLACE INTO t(rowid, x) VALUES(?1 + 1, ?1)", rows[-1], also="disk is full")
        self.assertEqual(rows, node.rows())

    def test_ext4_that_gives_freed_blocks_only_to_root(self):
        self.mount_disk(64, "mkfs.ext4", "-b", "4096")
        self.check_restarts()

    def test_a_lock_file_that_has_no_block(self):
        self.mount_disk(64, "mkfs.ext4", "-b", "4096")
        self.check_restarts(lambda: os.truncate(self.path("n1/dqlite-node/lock"), 0))

    def test_btrfs_where_an_overwrite_needs_space(self):
        self.mount_disk(200, "mkfs.btrfs", "-m", "dup")  # the 8 MB of metadata of "single" can be too little to create the filler
        self.check_restarts()

    def test_xfs(self):
        self.mount_disk(300, "mkfs.xfs")
        self.check_restarts()
