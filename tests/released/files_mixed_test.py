"""--single --files on machines of which some run the launcher and the library of the previous release: no file is lost or moved aside."""

import os
import shutil
from unittest import mock

from encrypted import make_key
from nodes import NODES
from processes import EXTENSION
from releases import PREVIOUS, released
from replicated_files import ACCESS_ACL, DEFAULT_ACL, FilesTest, acl, attributes_of, write
from states import launcher_of
from supervising import until


class TwoVersionsFilesTest(FilesTest):
    """`self.uploads` has the content that each file below `uploads` must have. `self.holder` is the machine that runs `self.program`."""

    RELEASE = PREVIOUS
    ATTRIBUTES = {"kept": {ACCESS_ACL: acl(61001), "user.origin": b"camera"}, "private": {DEFAULT_ACL: acl(61001)}}

    def setUp(self):
        super().setUp()
        self.old = released(self.RELEASE)
        self.libraries = {}  # by machine
        self.uploads = {"kept": "existing", "changed": "existing", "deleted-0": "to delete", "renamed-0": "to rename", "album-0/photo": "to move"}
        self.run_count = self.round = 0

    def start_machine(self, name, library):
        self.libraries[name] = library
        tls = ["--tls", "cluster.key"] if self.content("cluster.key") else []
        with mock.patch("single.RUN", launcher_of(library)):
            self.launch_with_files(name, *tls)

    def form(self, first, others):
        """Starts n1, which has the database and the files, with the library `first`."""
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        for path, content in self.uploads.items():
            write(self.directory / "n1/uploads" / path, content)
        for name in NODES:
            self.start_machine(name, first if name == "n1" else others)

        self.expect_next_run()
        self.assertEqual("n1", self.holder)
        self.wait_for_voters("n1")
        self.expect_all_current()

    def uploads_of(self, name):
        """os.walk() ignores a directory that a waiter deletes meanwhile."""
        root = self.directory / name / "uploads"
        paths = [os.path.join(parent, file) for parent, _, files in os.walk(root) for file in files]
        return {os.path.relpath(path, root): self.content(path) for path in paths}

    def expect_next_run(self):
        """The files must be complete as soon as the program starts."""
        self.run_count += 1
        self.assertEqual(self.uploads, self.uploads_of(self.run_number(self.run_count).launcher))

        self.holder, self.program = self.program_of_run(self.run_count)
        self.assertEqual(list(range(1, self.round + 1)), self.program.rows())
        with open(f"/proc/{self.program.run(os.getpid)}/maps") as maps:
            self.assertIn(str(self.libraries[self.holder].resolve()), maps.read())

    def expect_all_current(self):
        self.wait_for_waiters(self.holder, 2)
        for name in NODES:
            until(lambda: self.uploads_of(name) == self.uploads, f"{name} to have the files of round {self.round}")
            self.assertEqual([], self.contents_aside(name), name)

    def change_files(self):
        """The program creates, changes, deletes and renames files, renames a directory, and commits."""
        root, last = f"{self.holder}/uploads", self.round
        self.round += 1
        written = {f"created/{self.round}": " ".join(map(str, range(self.round, 20000))),  # two chunks
                   "changed": f"round {self.round}", f"deleted-{self.round}": "to delete"}
        for path, content in written.items():
            self.program.run(write, f"{root}/{path}", content)
        self.uploads |= written

        self.program.run(os.remove, f"{root}/deleted-{last}")
        del self.uploads[f"deleted-{last}"]

        for stem in ("renamed", "album"):
            before, after = f"{stem}-{last}", f"{stem}-{self.round}"
            self.program.run(os.rename, f"{root}/{before}", f"{root}/{after}")
            self.uploads = {path.replace(before, after): content for path, content in self.uploads.items()}
        self.program.insert(self.round)

    def switch_to(self, name):
        self.wait_for_waiters(self.holder, 2)
        self.change_files()
        with mock.patch("single.CTL", self.libraries[name].with_name("dqlite-ctl")):
            done = self.ctl(name, "switchover", self.addresses[name])
        self.assertEqual(0, done.returncode, done.stderr)

        self.expect_next_run()
        self.assertEqual(name, self.holder)

    def restart(self, name, library, stop):
        """The files change just before the machine stops, and while it is down."""
        self.change_files()
        stop(name)
        if name == self.holder:
            self.expect_next_run()

        self.change_files()
        self.start_machine(name, library)
        self.expect_all_current()

    def create_files_with_attributes(self):
        self.uploads["private/note"] = "existing"
        for path, content in self.uploads.items():
            write(self.directory / "n1/uploads" / path, content)
        for path, values in self.ATTRIBUTES.items():
            self.set_attributes(f"n1/uploads/{path}", values)

    def expect_attributes(self, name):
        root = self.directory / name / "uploads"
        until(lambda: {path: attributes_of(root / path) for path in self.ATTRIBUTES} == self.ATTRIBUTES, f"{name}'s attributes")


class PreviousMixedFilesTest(TwoVersionsFilesTest):
    def check_switchovers_and_kill(self, first, others):
        self.TAKEOVER = "3s"
        self.create_files_with_attributes()
        self.form(first, others)
        for name in ("n2", "n1"):
            self.switch_to(name)
            self.expect_all_current()

        self.restart("n1", first, self.kill_machine)
        for name in NODES:
            self.expect_attributes(name)

    def test_the_files_and_acls_of_an_older_machine_survive_the_first_start_switchovers_and_a_kill(self):
        self.check_switchovers_and_kill(self.old, EXTENSION)

    def test_the_files_and_acls_of_a_newer_machine_survive_the_first_start_switchovers_and_a_kill(self):
        self.check_switchovers_and_kill(EXTENSION, self.old)

    def test_a_rolling_upgrade_and_a_downgrade_keep_the_files_and_each_copy_of_the_cluster_key(self):
        make_key(self.directory / "cluster.key")
        for name in NODES:
            shutil.copy(self.directory / "cluster.key", self.directory / name)
        self.form(self.old, self.old)
        for name in reversed(NODES):
            self.restart(name, EXTENSION, self.stop_machines)

        # The release ignores any local state that only the present version knows, so that state is stale at the second upgrade.
        downgraded = self.holder
        for library in (self.old, EXTENSION):
            self.restart(downgraded, library, self.stop_machines)
            self.switch_to(downgraded)

        self.expect_all_current()
        for name in NODES:
            self.assertEqual(self.content("cluster.key"), self.content(f"{name}/cluster.key"), name)
