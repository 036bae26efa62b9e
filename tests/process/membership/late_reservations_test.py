"""Members learn of files that were not listed when they joined."""

import os
import sqlite3

import pytest

import child
from existing_data import ExistingDataTest, application
from nodes import NODES
from processes import wait_until
from retries import RESERVED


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

    @pytest.mark.release
    def test_a_machine_with_too_many_files_releases_the_other_names_when_few_remain(self):
        self.make("n1/last.db", "last")
        self.make("tenant.db", "tenant")
        tenants = [self.directory / f"n1/{number:0220}.db" for number in range(9000)]
        for tenant in tenants:
            os.link(self.directory / "tenant.db", tenant)
        for name in NODES:
            self.launch(name, database="", timeout="60s")  # the creation of app.db waits until n1 has read its files
        self.expect_rows([])

        for tenant in tenants:
            tenant.unlink()  # faster than their import
        self.programs["n1"].kill()  # skips the pause between two searches
        self.launch("n1", database="").answer()
        self.assertEqual(["last"], self.programs["n2"].insist(application, "n2/last.db"))
        wait_until(lambda: not list(self.directory.glob("n?/dqlite-node/reserved*")), "the end of the reservations")

        self.programs["n1"].kill()
        self.assertEqual([], self.programs["n2"].insist(application, "n2/new.db"))


class RunningClusterTest(ExistingDataTest):
    def setUp(self):
        super().setUp()
        self.cluster.form()
        self.nodes = self.cluster.nodes

    def is_reserved_on(self, name):
        return (self.directory / name / "dqlite-node/reserved").exists()

    def announce_tenant(self, *listeners):
        self.nodes["n1"].exit()
        self.make("n1/tenant.db", "old")
        self.cluster.start("n1", prefix=["env", f"DQLITE_DATABASE={self.directory}/n1/"])
        wait_until(lambda: all(map(self.is_reserved_on, listeners)), "the reservation")

    def open_tenant(self, name):
        return self.idle().enter(f"file:{name}/tenant.db?vfs=dqlite&timeout=60s")

    def check_reserved(self, name):
        self.nodes[name].insist("DELETE FROM t")
        wait_until(lambda: self.is_reserved_on(name), "the reservation")
        program = self.idle().enter(f"file:{name}/tenant.db?vfs=dqlite&timeout=500ms", 0)
        wait_until(lambda: "still a plain file" in program.fails("CREATE TABLE t(x)")[1], "the cause")
        self.assertIn("still a plain file", program.fails("SELECT * FROM sqlite_master")[1])

    def test_a_member_that_missed_an_announcement_and_then_leads_creates_no_empty_database(self):
        self.nodes["n3"].exit()
        self.announce_tenant("n2")
        self.nodes["n1"].kill()
        self.cluster.start("n3")
        self.nodes["n2"].insist("SELECT dqlite_transfer(?)", self.addresses["n3"])
        self.check_reserved("n3")

        self.cluster.start("n1")
        self.assertEqual(["old"], self.open_tenant("n3").rows())
        self.assertEqual([], self.files_aside())

    def test_a_member_that_was_only_unreachable_learns_from_a_member_other_than_the_holder(self):
        self.nodes["n3"].stop()
        self.announce_tenant("n2")
        self.nodes["n1"].kill()
        self.nodes["n3"].resume()
        self.check_reserved("n3")

    def test_a_reservation_survives_a_restart_of_all_members(self):
        self.announce_tenant("n2", "n3")
        for node in self.nodes.values():
            node.kill()
        self.cluster.start("n2", "n3")
        self.check_reserved("n2")

    def test_a_drop_ends_the_reservation_on_a_member_that_missed_the_import(self):
        self.announce_tenant("n2", "n3")
        self.nodes["n3"].exit()
        program = self.open_tenant("n1")
        program.insist("SELECT dqlite_drop('tenant.db')")
        program.exit()
        self.nodes["n1"].kill()

        self.cluster.start("n3")
        wait_until(lambda: not self.is_reserved_on("n2") and not self.is_reserved_on("n3"), "the end of the reservation")
        self.nodes["n3"].insist("DELETE FROM t")
        self.open_tenant("n3").insist("CREATE TABLE t(x)", also=RESERVED)

    def test_two_machines_can_bring_a_dropped_database_again(self):
        for _ in range(2):
            self.make("n1/tenant.db", "n1")
            self.open_tenant("n1").insist("SELECT dqlite_drop('tenant.db')")
        for name in ("n1", "n2"):
            self.nodes[name].insist("DELETE FROM t")  # the member has then applied the drop
            self.make(f"{name}/tenant.db", name)

        for name in ("n2", "n1"):
            self.nodes[name].insist("DELETE FROM t")  # n1 has then applied the adoption
            self.assertEqual(["n2"], self.open_tenant(name).rows())

    def test_the_open_of_a_file_ends_while_the_other_holder_of_its_name_is_down(self):
        self.announce_tenant("n2", "n3")
        self.nodes["n1"].kill()
        self.make("n2/tenant.db", "other")
        self.assertIn("still a plain file", self.idle().fails(child.enter, "file:n2/tenant.db?vfs=dqlite&timeout=500ms")[1])
        self.assertEqual([], self.files_aside())
