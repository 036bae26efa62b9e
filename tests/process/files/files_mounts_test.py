"""dqlite-run --single --files with files and read-only directories that are mounted below its directory, as in a container."""

import mmap
import os
import pathlib
import sqlite3
import subprocess

from launching import RUN
from nodes import NODES
from replicated_files import FilesTest, write
from supervising import until

OWN_MOUNTS = ["unshare", "--user", "--map-root-user", "--mount"]
MARKED_FORMAT = 3


def read(path):
    return pathlib.Path(path).read_text()


def commit_to_wal(path):
    commit_to_wal.connection = sqlite3.connect(path, isolation_level=None)  # a close would write the main file
    commit_to_wal.connection.execute("INSERT INTO t VALUES(1)")


def write_through_mapping(path):
    with open(path, "r+b") as file:
        write_through_mapping.mapping = mmap.mmap(file.fileno(), 0)
    write_through_mapping.mapping[0] = 0


class MountsTest(FilesTest):
    def setUp(self):
        super().setUp()
        if self.execute(*OWN_MOUNTS, "mount", "-t", "tmpfs", "none", "n3").returncode != 0:
            self.skipTest("no user namespace can be created here")
        write(self.directory / "host/config", "red")

    def mounting(self, source, target, options="ro"):
        """Returns the prefix of a command that sees a path of `host` at `target`. Creates the mount point, as Docker does."""
        create = "mkdir -p" if (self.directory / "host" / source).is_dir() else "touch -a"
        script = f'test -e {target} || {create} {target}; mount --bind -o {options} host/{source} {target}; exec "$@"'
        return [*OWN_MOUNTS, "sh", "-ec", script, "sh"]

    def start_alone(self, prefix=OWN_MOUNTS):
        number = len(self.runs()) + 1
        self.launch_with_files("n1", alone=True, prefix=prefix)
        return self.program_of_run(number)[1]

    def replace_config(self, content):
        write(self.directory / "host/new", content)
        os.rename(self.directory / "host/new", self.directory / "host/config")

    def stored(self):
        return self.ctl("n1", "files").stdout

    def switch_to(self, name):
        number = len(self.runs()) + 1
        done = self.ctl("n1", "switchover", self.addresses[name])
        self.assertEqual(0, done.returncode, done.stderr)
        return self.program_of_run(number)[1]

    def test_each_machine_keeps_its_own_mounted_file_and_read_only_directory(self):
        write(self.directory / "n1/photo", "uploaded")
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        for name in NODES:
            write(self.directory / f"host/{name}/..{name}/key", name)  # the layout of a ConfigMap
            (self.directory / f"host/{name}/key").symlink_to(f"..{name}/key")
            prefix = [*self.mounting(f"{name}/..{name}/key", f"{name}/config"), *self.mounting(name, f"{name}/map")]
            self.launch_with_files(name, prefix=prefix)
        self.program_of_run(1)
        self.wait_for_voters("n1")
        self.wait_for_waiters("n1", 2)

        program = self.switch_to("n2")
        self.assertEqual(["n2", "n2", "uploaded"], [program.run(read, f"n2/{path}") for path in ("config", "map/key", "photo")])
        self.assertNotRegex(self.stored(), "config|map")
        self.assertNotIn("not protected", self.ctl("n1", "status").stdout)
        self.assertIn("n2/config is a mounted file, so it is not replicated", self.errors("n2"))
        self.assertIn("n2/map is mounted read-only, so it is not replicated", self.errors("n2"))

    def test_a_machine_with_a_mounted_file_names_the_stored_version_that_it_hides(self):
        write(self.directory / "n1/config", "stored")
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        for name in NODES:
            self.launch_with_files(name, prefix=self.mounting("config", "n2/config") if name == "n2" else ())
        self.program_of_run(1)
        self.wait_for_voters("n1")
        self.wait_for_waiters("n1", 2)
        self.expect_status("n1", "n2/config is not protected: it is a file that is mounted by itself")

        self.assertEqual("red", self.switch_to("n2").run(read, "n2/config"))
        self.wait_for_waiters("n1", 2)
        self.assertEqual("stored", self.switch_to("n3").run(read, "n3/config"))

    def test_a_mounted_file_is_replaced_between_runs_and_other_edits_still_count(self):
        self.start_alone(self.mounting("config", "n1/config"))
        self.stop_machines("n1")
        self.replace_config("blue")
        write(self.directory / "n1/edit", "made")

        self.assertEqual("blue", self.start_alone(self.mounting("config", "n1/config")).run(read, "n1/config"))
        self.assertEqual(("made", []), (self.content("n1/edit"), self.contents_aside("n1")))

    def test_a_later_mount_ends_the_run_and_keeps_the_stored_version(self):
        write(self.directory / "n1/config", "stored")
        program = self.start_alone()
        program.run(subprocess.check_call, ["mount", "-t", "tmpfs", "none", "n3"])
        program.insert(0)
        self.assertEqual(1, len(self.runs()))

        program.send(subprocess.call, ["mount", "--bind", "host/config", "n1/config"])  # the program may be stopped before it answers
        self.expect_error_output("n1", "a file system was mounted or unmounted at")
        self.run_number(2)
        self.assertEqual(0, self.ctl("n1", "files", "extract", "copy").returncode)
        self.assertEqual(("stored", "red"), (self.content("copy/config"), self.content("host/config")))

    def test_what_a_removed_mount_leaves_behind_replaces_no_stored_file(self):
        write(self.directory / "n1/config", "stored")
        self.start_alone()
        self.stop_machines("n1")
        write(self.directory / "n1/config", "")
        self.start_alone(self.mounting("config", "n1/config"))
        self.stop_machines("n1")

        choose = ["dqlite-ctl", "files", "choose", "n1/config", "--yes", "--database", "n1/app.db"]
        done = self.execute(*self.mounting("config", "n1/config"), RUN.with_name(choose[0]), *choose[1:])
        self.assertIn("because it is a mounted file", done.stderr)
        self.assertIn("nothing was chosen", self.ctl("n1", *choose[1:5]).stderr)
        self.assertEqual("stored", self.start_alone().run(read, "n1/config"))

    def test_a_write_to_a_mounted_file_is_marked_until_the_file_is_stored(self):
        writable = self.mounting("config", "n1/config", "rw")
        program = self.start_alone(writable)
        program.run(os.chmod, "n1/config", 0o600)
        program.insert(0)
        self.assertNotEqual(MARKED_FORMAT, self.store_format("n1"))

        program.run(write, "n1/config", "saved")
        program.insert(1)
        self.assertEqual(MARKED_FORMAT, self.store_format("n1"))
        self.expect_status("n1", "n1/config is not protected: it is a file that is mounted by itself")

        self.stop_machines("n1")
        self.replace_config("edited")
        self.start_alone(writable)
        self.assertEqual(MARKED_FORMAT, self.store_format("n1"))

        self.stop_machines("n1")
        self.launch_with_files("n1", alone=True)
        self.expect_error_output("n1", "the program cannot start on this machine")
        self.stop_machines("n1")

        write(self.directory / "n1/config", "edited")
        self.assertEqual("edited", self.start_alone().run(read, "n1/config"))
        self.assertNotEqual(MARKED_FORMAT, self.store_format("n1"))
        self.assertIn("config", self.stored())

    def test_mounting_the_directory_ends_the_mark_also_after_a_run_without_a_write(self):
        write(self.directory / "host/data/config", "red")
        (self.directory / "n1/data").mkdir()
        writable = self.mounting("data/config", "n1/data/config", "rw")
        program = self.start_alone(writable)
        program.run(write, "n1/data/config", "saved")
        program.insert(1)
        self.stop_machines("n1")
        self.start_alone(writable)
        self.stop_machines("n1")

        self.assertEqual("saved", self.start_alone(self.mounting("data", "n1/data", "rw")).run(read, "n1/data/config"))
        self.assertNotEqual(MARKED_FORMAT, self.store_format("n1"))
        self.assertIn("data/config", self.stored())

    def test_a_commit_to_the_wal_of_a_mounted_database_is_marked_and_the_wal_is_not_stored(self):
        self.stock("host/other.db", "PRAGMA journal_mode = WAL; CREATE TABLE t(x)")
        (self.directory / "n1/data").mkdir()
        program = self.start_alone(self.mounting("other.db", "n1/data/other.db", "rw"))
        program.run(commit_to_wal, "n1/data/other.db")
        program.insert(0)
        self.assertEqual(MARKED_FORMAT, self.store_format("n1"))
        self.assertNotIn("other.db-", self.stored())

    def test_a_mounted_file_that_is_mapped_for_writing_is_marked(self):
        self.start_alone(self.mounting("config", "n1/config", "rw")).run(write_through_mapping, "n1/config")
        until(lambda: self.store_format("n1") == MARKED_FORMAT, "the mark")

    def test_a_writable_directory_within_a_read_only_one_is_stored(self):
        write(self.directory / "host/release/uploads/.keep", "")
        write(self.directory / "host/uploads/photo", "uploaded")
        self.start_alone([*self.mounting("release", "n1/app"), *self.mounting("uploads", "n1/app/uploads", "rw")])
        self.assertIn("app/uploads/photo", self.stored())

    def test_the_named_database_is_refused(self):
        self.stock("host/app.db", "CREATE TABLE t(x)")
        for options in (["--paged"], ["--paged", "--check"], []):
            with self.subTest(options):
                done = self.execute(*self.mounting("app.db", "n1/app.db", "rw"), RUN, "--single", "--database", "n1/app.db", "--files", "n1",
                                    "--forward", "8080:8000", *options, "--", "sh", "-c", "true")
                self.assertEqual(1, done.returncode, done.stderr)
                self.assertIn("app.db: the file is a mount point", done.stderr)
