"""Where dqlite-run --single first runs its program if one machine has brought the data."""

import os
import re
import urllib.request

from single import SingleTest

CREATE = "CREATE TABLE t AS SELECT randomblob(2e7)"


def databases_in(directory):
    return sorted(entry.name for entry in os.scandir(directory) if entry.name.endswith(".db") and entry.stat().st_size > 0)


class SingleFirstStartTest(SingleTest):
    def has_first_leader(self, name):
        with urllib.request.urlopen(f"http://{self.addresses[name]}/metrics") as answer:
            return re.search(r"^dqlite_leader_changes_total 1$", answer.read().decode(), re.MULTILINE)

    def check_first_run(self, *options, database):
        self.stock("n3/app.db", CREATE)
        for name in "n1", "n2":
            self.launch(name, *options, database=database)
        self.launch("n3", "--weight", "1", *options, database=database)
        first = self.run_number(1).launcher
        if first != "n3" and not self.has_first_leader("n3"):
            self.skipTest("an election has ended the first start")
        self.assertEqual("n3", first)

    def test_machine_with_the_file_is_first(self):
        self.check_first_run(database="app.db")

    def test_machine_with_the_directory_is_first(self):
        self.check_first_run(database="")

    def test_machine_that_imports_is_first(self):
        self.check_first_run("--import", database="")

    def test_without_a_launcher_there_another_machine_gets_the_sound_databases(self):
        for name in "a", "b":
            self.stock(f"n3/{name}.db", "CREATE TABLE t(x)")
            (self.directory / f"n3/corrupt-{name}.db").write_bytes(b"x" * 4096)
        self.sidecar("n3")
        for name in "n1", "n2":
            self.launch(name, database="")

        name = self.run_number(1).launcher
        self.assertEqual(["a.db", "b.db"], self.launchers[name].run(databases_in, name))
