"""The owner has copied the database to the new machines, where it takes 60 % of the volume."""

import shutil
import subprocess

from existing_data import ExistingDataTest
from nodes import NODES


class CopiedFileTest(ExistingDataTest):
    def setUp(self):
        super().setUp()
        self.make("n1/app.db", "old")
        self.stock("n1/app.db", "CREATE TABLE large AS SELECT randomblob(4000) FROM generate_series(1, 12000)")
        shutil.copy(self.directory / "n1/app.db", self.directory / "n3")
        self.mount_all([f"cd '{self.directory}'", "mount -t tmpfs -o size=80m none n2", "cp n1/app.db n2"], "no tmpfs can be mounted", as_user=True)
        self.prefix = [*self.inside, "env", "-C", self.directory]

    def files(self):
        return subprocess.check_output([*self.prefix, "sh", "-c", "ls -i n?/app.db; ls n?/app.db.* 2>/dev/null; true"], text=True)

    def found_by_a_list(self, *options):
        before = self.files()
        for name in NODES:
            self.launch(name, *options, prefix=self.prefix)
        self.expect_rows(["old"])
        self.programs["n2"].insist("INSERT INTO t VALUES('new')")
        self.assertEqual(before, self.files())

    def test_a_founding_uses_each_file_in_place(self):
        self.found_by_a_list()

    def test_a_founding_with_import_uses_each_file_in_place(self):
        self.found_by_a_list("--serve", "--import")

    def test_a_later_join_uses_an_identical_file_and_keeps_an_outdated_one(self):
        before, outdated = self.files(), (self.directory / "n3/app.db").read_bytes()
        self.cluster.node("n1")
        self.cluster.node("n2", prefix=self.prefix).insist("INSERT INTO t VALUES('new')")
        self.assertEqual(before, self.files())

        self.assertEqual(["old", "new"], self.cluster.node("n3").insist("SELECT x FROM t"))
        self.expect_status("n3", "app.db.aside-1")
        self.assertTrue(outdated == (self.directory / "n3/app.db.aside-1").read_bytes())
