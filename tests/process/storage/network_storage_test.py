"""The messages about network storage, which is imitated here. tests/vm has a real NFS server."""

import os
import subprocess

from archiving import compiled
from processes import C_SOURCES, NOBODY, ScratchTest


class NetworkStorageTest(ScratchTest):
    def test_a_new_node_on_a_network_file_system_is_refused_and_nothing_is_created(self):
        (self.directory / "new").mkdir()
        on_nfs = ["env", f"LD_PRELOAD={compiled(C_SOURCES / 'file_system_type.c')}", "FILE_SYSTEM_TYPE=0x6969"]
        run = [self.extension.with_name("dqlite-run"), "--database", "new/app.db"]
        shell = ["sqlite3", "-bail", ":memory:", f".load {self.extension}", ".log stderr", ".open file:new/app.db?vfs=dqlite"]
        for command in (run, [*run, "--check"], [*run, "--", "sqlite3", "new/app.db", "CREATE TABLE t(x)"], shell):
            done = subprocess.run([*on_nfs, *command], cwd=self.directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=100)
            self.assertRegex(done.stdout + done.stderr, "cannot create a node.*is on NFS.*local disk", command)
            self.assertEqual([], list((self.directory / "new").iterdir()), command)

    def test_the_trial_of_setup_is_refused_there_only_without_a_node(self):
        (self.directory / "n1/dqlite-node.trial.part").mkdir(parents=True)
        trial = ["env", f"LD_PRELOAD={compiled(C_SOURCES / 'file_system_type.c')}", "FILE_SYSTEM_TYPE=0x6969", self.extension.with_name("dqlite-run"),
                 "--check", "--database", "n1/dqlite-node.trial.part/app.db"]
        self.assertIn("is on NFS", subprocess.run(trial, cwd=self.directory, capture_output=True, text=True, timeout=100).stdout)

        self.cluster.node("n1").sql("CREATE TABLE t(x)")
        done = subprocess.run(trial, cwd=self.directory, capture_output=True, text=True, timeout=100)
        self.assertEqual(0, done.returncode, done.stdout)

    def test_a_node_on_a_network_file_system_works_and_warns_until_it_is_moved(self):
        node = self.cluster.node("n1")
        node.sql("CREATE TABLE t(x)")
        node.end()

        preload = f"LD_PRELOAD={compiled(C_SOURCES / 'file_system_type.c')}"
        for name, number in (("NFS", 0x6969), ("SMB", 0xfe534d42)):
            node = self.cluster.node("n1", prefix=["env", preload, f"FILE_SYSTEM_TYPE={number}"])
            node.sql(f"CREATE TABLE {name}(x)")
            self.assertRegex(node.status("warning") or "", f"is on {name}.*local disk")
            node.end()
        self.assertNotIn("network file system", self.cluster.node("n1").status("warning") or "")

    def test_root_without_privileges_is_told_to_read_the_archive_as_the_user(self):
        if os.geteuid() != 0:
            self.skipTest("needs root")
        archive = self.directory / "export/archive"
        archive.mkdir(parents=True)
        for folder in (archive, archive.parent):
            os.chown(folder, NOBODY, NOBODY)
        node = self.cluster.node("n1", f"archive={archive}")
        node.sql("CREATE TABLE t(x)")
        node.sql("SELECT dqlite_archive_now()")

        squashed_ctl = ["setpriv", "--bounding-set=-all", "--inh-caps=-all", self.extension.with_name("dqlite-ctl")]
        for closed, mode in ((archive, 0o755), (archive, 0o700), (archive.parent, 0o700)):
            closed.chmod(mode)
            for source in (["--archive", archive], ["--database", "n1/app.db"]):
                for command in (["archive"], ["history"], ["restore", "--at", "latest", "--to", "old.db"]):
                    done = subprocess.run([*squashed_ctl, *command, *source], cwd=self.directory, capture_output=True, text=True)
                    self.assertEqual(1, done.returncode, done)
                    self.assertRegex(done.stderr, "Permission denied.*sudo -u .*root_squash")
                    self.assertNotRegex(done.stderr, "mount it|existing directory")
