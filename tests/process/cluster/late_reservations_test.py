"""Members learn of files that were not listed when they joined."""

import os
import sqlite3

import child
from existing_data import ExistingDataTest, application
from nodes import NODES
from processes import wait_until


def table_names(path):
    return [name for name, in sqlite3.connect(path, timeout=100).execute("SELECT name FROM sqlite_master")]


def read_rows(path):
    return [x for x, in sqlite3.connect(path, timeout=100).execute("SELECT x FROM t")]


class LateReservationsTest(ExistingDataTest):
    def test_an_earlier_member_reads_the_files_of_a_machine_that_was_left_out(self):
        self.make("n1/users.db", "old")
        self.make("n2/app.db", "app")
        self.program(child.enter, "file:n2/app.db?vfs=dqlite&timeout=60s")
        for name in ("n2", "n3"):
            self.launch(name, database="", runs=read_rows)  # a write would wait for n1
        self.expect_rows(["app"], ["n2", "n3"])

        self.launch("n1", database="")
        self.expect_rows(["app"], ["n1"])
        self.assertEqual(["t"], self.programs["n3"].run(table_names, "n3/users.db"))

    def test_a_machine_with_too_many_files_releases_the_other_names_when_few_remain(self):
        self.make("n1/last.db", "last")
        self.make("tenant.db", "tenant")
        tenants = [self.directory / f"n1/{number:0220}.db" for number in range(9000)]
        for tenant in tenants:
            os.link(self.directory / "tenant.db", tenant)
        for name in NODES:
            self.launch(name, database="")
        self.expect_rows([])

        for tenant in tenants:
            tenant.unlink()  # faster than their import
        self.programs["n1"].kill()  # skips the pause between two searches
        self.launch("n1", database="").answer()
        self.assertEqual(["last"], self.programs["n2"].insist(application, "n2/last.db"))
        wait_until(lambda: not list(self.directory.glob("n?/dqlite-node/reserved*")), "the end of the reservations")

        self.programs["n1"].kill()
        self.assertEqual([], self.programs["n2"].insist(application, "n2/new.db"))
