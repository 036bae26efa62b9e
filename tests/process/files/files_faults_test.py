"""dqlite-run --single --files: each fault loses nothing, and names its cause."""

import os
import pathlib
import subprocess

from nodes import NODES
from replicated_files import ACCESS_ACL, DEFAULT_ACL, FilesTest, acl, attributes_of, write
from single import NOT_COMMITTED
from supervising import until

# The launcher is root in a user namespace, and has mounts of its own.
OWN_MOUNTS = ["unshare", "--user", "--map-root-user", "--mount"]
WITHOUT_PRIVILEGES = ["unshare", "--user", "--map-user=1000", "--map-group=1000"]


def shell(command):
    subprocess.run(command, shell=True, check=True)


class FaultTest(FilesTest):
    def setUp(self):
        super().setUp()
        if self.execute(*OWN_MOUNTS, "mount", "-t", "tmpfs", "none", "n3").returncode != 0:
            self.skipTest("no user namespace can be created here")

    def start_alone(self, setup, files="n1"):
        """Runs the commands `setup` in the launcher's namespaces first. Returns the program."""
        self.launch("n1", "--files", files, alone=True, prefix=[*OWN_MOUNTS, "sh", "-ec", f'{setup}; exec "$@"', "sh"])
        return self.program_of_run(len(self.runs()) + 1)[1]

    def expect_refused_commit(self, program, cause):
        code, message = program.fails("INSERT INTO t VALUES('refused')")
        self.assertEqual(NOT_COMMITTED, code, message)
        self.assertIn(cause, message)

    def test_an_unreadable_file(self):
        _, program = self.start_machines(["n1"], alone=True, prefix=WITHOUT_PRIVILEGES)
        program.run(shell, "umask 777; echo secret >n1/unreadable")
        program.insert(0)
        self.expect_status("n1", "n1/unreadable is not protected: it is unreadable")

        program.run(shell, "chmod 400 n1/unreadable")
        program.insert(1)
        self.assertIn("unreadable", self.ctl("n1", "files").stdout)

    def test_read_only_directories_are_filled_without_privileges(self):
        _, program = self.start_machines(["n1"], alone=True, prefix=WITHOUT_PRIVILEGES)
        program.run(shell, "mkdir -p n1/a/b; echo x >n1/a/b/file; chmod -R a-w n1/a")
        program.insert(1)
        self.output(*WITHOUT_PRIVILEGES, self.ctl("n1", "--version").args[0], "files", "extract", "copy", "--database", "n1")
        self.assertEqual(("x\n", 0o555), (self.content("copy/a/b/file"), (self.directory / "copy/a/b").stat().st_mode & 0o777))
        self.output("chmod", "-R", "u+w", "n1/a", "copy")

    def test_a_file_beyond_the_limit(self):
        _, program = self.start_machines(["n1"], alone=True)
        program.run(shell, "truncate --size 5G n1/huge")
        program.insert(1)
        self.expect_status("n1", "n1/huge is not protected: it is too large")

    def test_the_limit_of_inotify(self):
        limit = "/proc/sys/user/max_inotify_watches"
        program = self.start_alone(f"echo 3 >{limit}")
        program.run(write, "n1/a/b/file", "shallow")
        self.expect_status("n1", "need 3 watches for their directories and hard links, and the limit of inotify is 3")
        program.run(write, "n1/a/b/c/d/file", "deep")
        self.expect_refused_commit(program, "max_user_watches")

        program.run(shell, f"echo 100 >{limit}")
        program.insert(1)
        self.assertIn("a/b/c/d/file", self.ctl("n1", "files").stdout)

    def test_an_idle_waiter_reports_what_would_stop_the_program_until_the_cause_is_gone(self):
        """Both waiters get their faults at once, because each check takes seconds to come."""
        write(self.directory / "n1/files/uploads/photo", "existing")
        (self.directory / "n1/files/settings").mkdir()
        (self.directory / "n1/files/third").mkdir()  # the waiters do not watch their read-only mount
        for name in NODES:
            setup = f"mount -t tmpfs -o size=4m,nr_inodes=50 none {name}/files; mkdir {name}/files/settings" if name != "n1" else ":"
            (self.directory / name / "files").mkdir(exist_ok=True)
            read_only = f"mount --bind -o ro {name}/files/settings {name}/files/settings"
            self.launch(name, "--files", f"{name}/files", program=["sleep", "1000"],
                        prefix=[*OWN_MOUNTS, "sh", "-ec", f'{setup}; {read_only}; exec "$@"', "sh"])
        self.assertEqual("n1", self.run_number(1).launcher)
        self.wait_for_waiters("n1", 2)
        self.assertNotIn("cannot write", self.ctl("n1", "status").stdout)  # the holder cannot write to `settings` either

        def on(name, command):
            self.output("nsenter", "--target", str(self.launchers[name].pid), "--user", "--mount", "--preserve-credentials",
                        "sh", "-c", f"cd {self.directory}/{name}/files; {command}")

        on("n2", "head -c 5M /dev/zero 2>/dev/null >dqlite-node.filler || :")
        on("n3", "mount --bind -o ro uploads uploads")
        self.expect_status("n1", "n2/files: its disk is full")
        self.expect_status("n1", "n3/files/uploads: Read-only file system")
        self.wait_for_waiters("n1", 2)  # such a machine is better than none

        on("n2", "rm dqlite-node.filler; seq -f dqlite-node.%g 50 | xargs touch 2>/dev/null || :")
        on("n3", "umount uploads; echo 2 >/proc/sys/user/max_inotify_watches")
        self.expect_status("n1", "n2/files: its disk has no free inodes")
        self.expect_status("n1", "the limit of inotify, 2 for all processes of this user, is reached")
        self.wait_for_waiters("n1", 1)

        on("n2", "rm dqlite-node.*")
        on("n3", "echo 4 >/proc/sys/user/max_inotify_watches")
        until(lambda: "cannot w" not in self.ctl("n1", "status").stdout, "the warnings to end")
        self.expect_status("n1", "need 3 watches for their directories and hard links, and the limit of inotify is 4")
        self.wait_for_waiters("n1", 2)

    def test_status_fails_while_the_program_cannot_write_its_files(self):
        program = self.start_alone("mount -t tmpfs -o ro none n2", files="n2")
        self.expect_status("n1", "n2: Read-only file system")
        self.assertEqual(1, self.ctl("n1", "status").returncode)

        program.run(shell, "mount --options-mode ignore -o remount,rw n2")
        until(lambda: self.ctl("n1", "status").returncode == 0, "the status to succeed")

    def test_a_full_disk_under_the_store(self):
        program = self.start_alone("mount -t tmpfs -o size=40m none n1", files="n2")
        program.run(shell, "head -c 45000000 /dev/urandom >n2/large")
        program.fails("INSERT INTO t VALUES('refused')")
        self.expect_error_output("n1", "COMMITs and answers are blocked")

        program.run(shell, "mount --options-mode ignore -o remount,size=400m n1")
        until(lambda: program.attempt("INSERT INTO t VALUES(1)")[0] == 0, "a commit")
        self.assertEqual([1], program.rows())
        self.assertEqual([45000000], program.sql("ATTACH 'file:n1/dqlite-files?vfs=dqlite' AS store") + program.sql("SELECT bytes FROM store.head"))

    def test_a_full_disk_under_the_files_and_an_unmounted_directory(self):
        program = self.start_alone("mount -t tmpfs none n2", files="n2")
        program.run(shell, "head -c 2000000 /dev/urandom >n2/file")
        program.insert(1)
        program.send(subprocess.call, ["umount", "--lazy", "n2"])  # the launcher may stop the program before it answers
        self.expect_error_output("n1", "was deleted, moved, mounted or unmounted")
        self.expect_status("n1", "is no longer mounted")
        self.assertEqual([], os.listdir(self.directory / "n2"))

        inside = ["nsenter", "--target", str(self.launchers["n1"].pid), "--user", "--mount", "--preserve-credentials"]
        self.output(*inside, "mount", "-t", "tmpfs", "-o", "size=1m", "none", self.directory / "n2")
        self.expect_status("n1", "n2/file: No space left on device")
        self.assertEqual(1, len(self.runs()))

        self.output(*inside, "mount", "--options-mode", "ignore", "-o", "remount,size=10m", self.directory / "n2")
        root = pathlib.Path(f"/proc/{self.run_number(2).pid}/root{self.directory}")
        self.assertEqual(2000000, (root / "n2/file").stat().st_size)

    def test_a_missing_bind_mount_of_the_same_file_system_is_noticed(self):
        write(self.directory / "n3/photo", "uploaded")
        self.start_alone("mount --bind n3 n2", files="n2")
        self.stop_machines("n1")

        self.launch("n1", "--files", "n2", alone=True, prefix=OWN_MOUNTS)
        self.expect_error_output("n1", "is no longer mounted")
        self.assertEqual(([], 1), (os.listdir(self.directory / "n2"), len(self.runs())))

    def test_a_directory_that_a_sandbox_has_mounted_on_itself_is_not_missing_without_it(self):
        write(self.directory / "n2/photo", "uploaded")
        for setup in ("mount --bind n2 n2", "true"):
            self.start_alone(setup, files="n2").insert(len(self.runs()))
            self.stop_machines("n1")

    def test_a_directory_that_is_mounted_on_itself_does_not_hide_a_missing_disk(self):
        self.start_alone("mount -t tmpfs none n2", files="n2")
        self.stop_machines("n1")

        self.launch("n1", "--files", "n2", alone=True, prefix=[*OWN_MOUNTS, "sh", "-ec", 'mount --bind n2 n2; exec "$@"', "sh"])
        self.expect_error_output("n1", "is no longer mounted")

    def test_an_acl_keeps_the_entry_of_a_user_whom_the_namespace_does_not_map(self):
        write(self.directory / "n1/album/photo", "content")
        self.set_attributes("n1/album/photo", {ACCESS_ACL: acl(61001)})
        self.set_attributes("n1/album", {DEFAULT_ACL: acl(61001)})
        self.start_alone("true")
        self.stop_machines("n1")

        # Without the record of its run, the machine undoes this change.
        os.chmod(self.directory / "n1/album/photo", 0o640)
        (self.directory / "n1/dqlite-node/files/default.state").unlink()
        self.start_alone("true")
        self.assertEqual({ACCESS_ACL: acl(61001)}, attributes_of(self.directory / "n1/album/photo"))
        self.assertEqual({DEFAULT_ACL: acl(61001)}, attributes_of(self.directory / "n1/album"))

    def test_a_bind_mount_within_the_directory(self):
        program = self.start_alone("mkdir n1/uploads")
        program.send(subprocess.call, ["mount", "--bind", "n2", "n1/uploads"])  # the launcher may stop the program before it answers
        self.expect_error_output("n1", "a file system was mounted or unmounted at")

    def test_a_mount_point_is_named_at_the_start_and_an_unmounted_one_is_no_edit(self):
        write(self.directory / "n1/settings", "configured")
        write(self.directory / "n2/photo", "uploaded")
        self.start_alone("mkdir n1/uploads; mount --bind n2 n1/uploads")
        self.assertIn("n1/uploads is a mount point: if the machines share this storage", self.errors())

        self.stop_machines("n1")
        self.start_alone("touch n1/uploads")
        self.assertEqual("uploaded", self.content("n1/uploads/photo"))

    def test_a_missing_directory(self):
        self.launch("n1", "--files", "uploads", alone=True)
        self.expect_status("n1", "does not exist; create or mount it")
        self.assertEqual([], self.runs())
        (self.directory / "uploads").mkdir()
        self.run_number(1)
