"""Disks that refuse writes without being full: no permission, a quota, a file system that turns read-only, a directory
that somebody removes.

Nothing acknowledged is lost, reads work, and writes do when the cause is gone.
"""

import os
import pathlib
import shutil
import subprocess

import child
from disks import DiskNode
from processes import AS_NOBODY, C_SOURCES, NOBODY, ScratchTest, remove_while_running, wait_until

MB = 1 << 20


class RefusingDiskTest(ScratchTest):
    def setUp(self):
        super().setUp()
        (self.directory / "n1").mkdir()

    def uri(self, name):
        return f"file:{self.directory}/{name}/app.db?vfs=dqlite&timeout=3000"

    def node(self, name="n1"):
        return DiskNode(self, self.uri(name))

    def begin(self, name="n1"):
        node = DiskNode(self, self.uri(name) + "&commit_timeout=60s")
        self.assertEqual("", node.ask("CREATE TABLE t(id INTEGER PRIMARY KEY, x)"))
        self.assertEqual("done", node.write_rows(1, 100))
        return node.enter(self.uri(name), busy_s=5)

    def as_nobody(self):
        """Runs the node as another user, since root is never refused."""
        if os.geteuid() != 0:
            return
        self.give_to_nobody()
        self.inside = [*self.inside, *AS_NOBODY]
        os.chown(self.directory / "n1", NOBODY, NOBODY)

    def until_refused(self, node):
        for _ in range(100):
            said = node.write_rows(101, 300)
            if said != "done":
                return said.split()[0]
        self.fail("nothing is refused")

    def check_whole(self, node):
        rows = int(node.ask("SELECT count(*) FROM t"))
        self.assertGreaterEqual(rows, 100)
        self.assertEqual("ok", node.ask("PRAGMA integrity_check"))

    def test_a_node_restores_the_permissions_of_its_own_files(self):
        self.as_nobody()
        self.begin().kill()
        for path in (self.directory / "n1" / "dqlite-node").iterdir():
            path.chmod(0)
        node = self.node()
        self.check_whole(node)
        self.assertEqual("done", node.write_rows(101, 110))

    def test_without_permission_it_refuses_writes_until_there_is_some(self):
        self.as_nobody()
        node = self.begin()
        folders = [self.directory / "n1" / "dqlite-node", self.directory / "n1"]
        for folder in folders:
            folder.chmod(0o500)
        self.addCleanup(lambda: [folder.chmod(0o700) for folder in reversed(folders)])
        # The COMMIT that meets the error may have been proposed already. Its outcome is open until there is permission
        # again.
        self.assertIn(self.until_refused(node), ("10506", "SQLITE_FULL"))
        self.check_whole(node)
        self.assertEqual("leader", node.ask("SELECT value FROM dqlite_status WHERE name = 'state'"))
        wait_until(lambda: "Permission denied" in node.ask("SELECT value FROM dqlite_status WHERE name = 'warning'"), "a warning")
        for folder in reversed(folders):
            folder.chmod(0o700)
        wait_until(lambda: node.write_rows(301, 301) == "done", "the node to recover")
        wait_until(lambda: node.ask("SELECT dqlite_checkpoint() ->> 'index' > 0") == "1", "a checkpoint")
        self.check_whole(node)

    def test_a_command_that_root_ran_once_does_not_keep_the_service_out(self):
        if os.geteuid() != 0:
            self.skipTest("only root can be two users")
        as_root, before = self.inside, os.umask(0o077)
        self.addCleanup(os.umask, before)
        self.as_nobody()
        as_nobody = self.inside
        for user in (as_nobody, as_root, as_nobody):
            self.inside = user
            node = self.node()
            self.assertEqual("", node.ask("CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, x)"))
            # The node creates log segments, a spill file and the files of a checkpoint.
            self.assertEqual("done", node.write_rows(1, 500))
            self.assertEqual("1", node.ask("SELECT dqlite_checkpoint() ->> 'index' > 0"))
            node.process.stdin.close()
            node.process.wait(30)
        owners = {path.stat().st_uid for path in (self.directory / "n1").rglob("*")}
        self.assertEqual({NOBODY}, owners)

    def test_a_directory_that_is_removed_takes_no_acknowledged_row_with_it(self):
        node = self.begin()
        remove_while_running(self.directory / "n1" / "dqlite-node")
        said = node.write_rows(101, 101)
        self.assertNotEqual("done", said)
        self.assertIn("was deleted", node.ask("SELECT dqlite_last_error()"))
        self.assertEqual("failed", node.ask("SELECT value FROM dqlite_status WHERE name = 'state'"))
        self.assertIn("was deleted", node.ask("SELECT value FROM dqlite_status WHERE name = 'fault'"))
        self.assertEqual("100", node.ask("SELECT count(*) FROM t"))

    # --- a file system of its own, on a loop device ---

    def make_ext4(self):
        if os.geteuid() != 0:
            self.skipTest("only root can mount a loop device")
        self.image = self.directory / "image"
        with open(self.image, "wb") as file:
            file.truncate(96 * MB)
        subprocess.run(["mkfs.ext4", "-q", "-O", "^has_journal", self.image], check=True)

    def mount(self):
        self.mount_all([f"mount -o loop,errors=remount-ro '{self.image}' '{self.directory / 'n1'}'"],
                       "no loop device can be mounted")
        (self.path("n1") / "d").mkdir(exist_ok=True)
        mounts = pathlib.Path(f"/proc/{self.holder.pid}/mounts").read_text().splitlines()
        self.device = next(line.split()[0] for line in mounts if line.split()[1] == str(self.directory / "n1"))

    def test_a_file_system_that_turns_read_only_after_an_error(self):
        self.make_ext4()
        self.mount()
        node = self.begin("n1/d")
        pathlib.Path(f"/sys/fs/ext4/{os.path.basename(self.device)}/trigger_fs_error").write_text("1")
        self.assertNotEqual("done", node.write_rows(101, 400))
        self.check_whole(node)
        rows = int(node.ask("SELECT count(*) FROM t"))
        self.assertEqual("failed", node.ask("SELECT value FROM dqlite_status WHERE name = 'state'"))
        node.kill()
        refused = self.idle(self.inside)
        self.assertIn("unable to open database file", refused.fails(child.enter, self.uri("n1/d"))[1])
        refused.exit()
        # An operator would unmount the file system, check it and mount it again.
        self.unmount()
        subprocess.run(["fsck.ext4", "-fy", self.image], capture_output=True)
        self.mount()
        node = self.node("n1/d")
        self.assertGreaterEqual(int(node.ask("SELECT count(*) FROM t")), rows)
        self.assertEqual("done", node.write_rows(401, 401))
        self.check_whole(node)

    def test_a_full_file_system_that_copies_what_is_changed(self):
        if os.geteuid() != 0 or shutil.which("mkfs.btrfs") is None:
            self.skipTest("needs root and mkfs.btrfs (package btrfs-progs)")
        image, disk = self.directory / "image", self.directory / "n1"
        with open(image, "wb") as file:
            file.truncate(300 * MB)
        subprocess.run(["mkfs.btrfs", "-q", "-m", "single", image], check=True, capture_output=True)
        self.mount_all([f"mount -o loop '{image}' '{disk}'", f"btrfs -q subvolume create '{disk}/d'"],
                       "no loop device can be mounted")
        node = self.begin("n1/d")
        # After the snapshot every write to an existing block needs new space, also in log segments that were allocated
        # ahead.
        subprocess.run([*self.inside, "btrfs", "-q", "subvolume", "snapshot", disk / "d", disk / "copy"], check=True)
        filler = self.path("n1") / "filler"
        with open(filler, "ab", buffering=0) as file:
            for size in (MB, 4096):
                try:
                    while True:
                        file.write(b"x" * size)
                except OSError:
                    pass
        self.assertIn(self.until_refused(node), ("10506", "SQLITE_FULL"))
        self.check_whole(node)
        self.assertEqual("leader", node.ask("SELECT value FROM dqlite_status WHERE name = 'state'"))
        filler.unlink()
        wait_until(lambda: node.write_rows(301, 301) == "done", "the node to recover")
        self.check_whole(node)
        node.kill()

    def test_a_quota(self):
        library = self.directory / "quota.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, C_SOURCES / "quota.c"], check=True)
        exceeded = self.directory / "exceeded"
        self.inside = ["env", f"LD_PRELOAD={library}", f"QUOTA_EXCEEDED={exceeded}"]
        node = self.begin()
        exceeded.touch()
        self.assertEqual("SQLITE_FULL", self.until_refused(node))
        self.assertIn("Disk quota exceeded", node.ask("SELECT dqlite_last_error()"))
        self.check_whole(node)
        exceeded.unlink()
        wait_until(lambda: node.write_rows(301, 301) == "done", "the node to recover")
        wait_until(lambda: node.ask("SELECT dqlite_checkpoint() ->> 'index' > 0") == "1", "a checkpoint")
        self.check_whole(node)
