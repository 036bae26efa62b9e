"""Databases in subdirectories on three nodes."""

import contextlib
import os
import shutil
import sqlite3
import time

import child
from nodes import NODES
from processes import free_port, wait_until
from sharing import TIMEOUT_S, SharingTest
from tenants import ACME, create, make_plain, rows, tree, use, use_here


def read_when_there(path):
    """As an application does that copies its template only if the tenant has no file."""
    while not os.path.exists(path):
        time.sleep(0.001)
    return use_here(path, "SELECT x FROM t")


def create_here(path):
    with contextlib.closing(child.connect(f"file:{path}?vfs=dqlite&timeout=60s", timeout=60)) as db:
        try:
            db.execute("CREATE TABLE IF NOT EXISTS t AS SELECT 1 AS x")
        except sqlite3.Error as error:
            error.args = (f"{error}: {child.last_error(db)}",)  # the driver asks only its own connection
            raise


class TenantsTest(SharingTest):
    def setUp(self):
        super().setUp()
        self.cluster.form("subdirectories=1")

    def create(self, node, name):
        self.cluster.node(node).insist(create_here, f"{node}/{name}")

    def wait_rows(self, node, name):
        wait_until(lambda: os.path.isfile(self.directory / node / name) and rows(self.cluster.node(node), f"{node}/{name}") == [1],
                   f"{name} on {node}", TIMEOUT_S)

    def terms(self):
        return [self.cluster.node(name).status("term") for name in NODES]

    def test_members_create_the_directories_with_their_modes_and_a_drop_removes_them(self):
        terms = self.terms()
        leader, (follower, _) = self.cluster.roles()
        names = []
        for node in (leader, follower):
            inner = self.directory / node / f"of-{node}/acme"
            inner.mkdir(0o700, parents=True)
            inner.parent.chmod(0o2775)
            names.append(f"of-{node}/{ACME}")
            self.create(node, names[-1])
        self.cluster.node(leader).insist("SELECT dqlite_checkpoint()")
        (self.directory / "n4").mkdir()  # joins by a snapshot, and without the parameter
        self.cluster.nodes["n4"] = self.enter(f"file:n4/app.db?vfs=dqlite&timeout=60000&listen=127.0.0.1:{free_port()}&join={self.cluster.addresses[leader]}")
        for node in self.cluster.running():
            for name in names:
                self.wait_rows(node, name)
                path = self.directory / node / name
                modes = [each.stat().st_mode & 0o7777 for each in (path.parents[1], path.parent, path)]
                # Without a leader to ask, the file is private instead.
                self.assertTrue(modes[:2] == [0o2775, 0o700] or self.terms() != terms, (node, name, list(map(oct, modes))))
        for name in names:
            self.cluster.node(follower).insist(f"SELECT dqlite_drop(name) FROM dqlite_databases WHERE name = '{name}'")
        wait_until(lambda: all(tree(self.directory / node) == ["app.db"] for node in self.cluster.running()), "the directories to go", TIMEOUT_S)

    def test_a_copy_is_private_if_its_directory_is_more_open_than_that_of_the_original(self):
        terms = self.terms()
        leader, (follower, other) = self.cluster.roles()
        for node, mode in ((leader, 0o755), (follower, 0o700), (other, 0o755)):
            (self.directory / node / "acme").mkdir(mode)
        self.create(follower, ACME)
        for node in (leader, other):
            self.wait_rows(node, ACME)
            self.assertTrue((self.directory / node / ACME).stat().st_mode & 0o077 == 0 or self.terms() != terms, node)

    def test_a_write_lock_on_a_follower_leaves_the_leaders_file_alone_and_reserves_its_name(self):
        terms = self.terms()
        leader, (follower, _) = self.cluster.roles()
        make_plain(self.directory / leader / ACME)
        writers = [self.enter(f"file:{follower}/{name}?vfs=dqlite&timeout=60000&idle=1h") for name in (ACME, "new")]
        for writer in writers:
            writer.insist("BEGIN IMMEDIATE")
        self.assertEqual(["acme", ACME, "app.db"], tree(self.directory / leader))
        self.assertTrue("collides with the database new" in create(self.cluster.node(leader), f"{leader}/new/a.db") or self.terms() != terms)

    def test_a_member_that_lost_a_directory_while_it_was_down_fetches_the_databases(self):
        leader, (member, _) = self.cluster.roles()
        self.create(leader, f"eu/{ACME}")
        self.wait_rows(member, f"eu/{ACME}")
        self.cluster.node(member).insist("SELECT dqlite_checkpoint()")
        self.cluster.node(member).kill()
        shutil.rmtree(self.directory / member / "eu")
        self.cluster.start(member)
        self.wait_rows(member, f"eu/{ACME}")

    def test_a_file_a_link_or_a_node_in_the_way_troubles_only_that_database(self):
        leader, (member, other) = self.cluster.roles()
        self.cluster.node(leader).insist(f"SELECT dqlite_role('{self.cluster.addresses[member]}', 'standby')")
        here, outside = self.directory / member, self.directory / "outside"
        make_plain(outside / "a.db")
        (outside / "empty").touch()
        before = (outside / "a.db").stat()
        (here / "file").write_text("mine")
        (here / "link").symlink_to(outside)
        (here / "node/dqlite-node").mkdir(parents=True)
        (here / "free/directory.db").mkdir(parents=True)
        (here / "free/directory.db/mine").touch()
        for name in ("link.db", "free/link.db"):
            (here / name).symlink_to(outside / "empty")
        blocked, moved = ["file/a.db", "link/a.db", "link/dropped.db", "node/a.db"], ["free/directory.db", "free/link.db", "link.db"]
        for name in (*blocked, *moved, ACME):
            self.create(leader, name)
        for _ in range(2):
            for name in (ACME, *moved):
                self.wait_rows(member, name)
            self.cluster.node(member).insist("INSERT INTO t VALUES(1)")
            self.assertEqual(blocked, self.cluster.node(member).sql("SELECT name FROM dqlite_databases WHERE state != 'ok'"))
            wait_until(lambda: "file is a file, but must be a directory" in (self.cluster.node(member).status("warning") or ""), "the warning", TIMEOUT_S)
            self.cluster.node(member).kill()
            self.cluster.start(member)
        self.cluster.node(member).insist(f"SELECT dqlite_drop(name) FROM dqlite_databases WHERE name = '{blocked.pop(2)}'")
        self.assertEqual((["a.db", "empty"], before.st_ctime_ns, b""), (tree(outside), (outside / "a.db").stat().st_ctime_ns, (outside / "empty").read_bytes()))
        self.assertEqual(("mine", 1), ((here / "file").read_text(), len(list(here.glob("free/directory.db.*/mine")))))
        for name in ("file", "link", "node/dqlite-node"):
            (here / name).rename(self.directory / name.replace("/", "-"))
        for name in blocked:
            self.wait_rows(member, name)
        self.assertEqual([], use(self.cluster.node(other), f"{other}/file/a.db", "SELECT 1 FROM t WHERE x != 1"))

    def test_an_open_that_finds_the_file_waits_for_its_adoption_on_another_machine(self):
        for adopter, name in zip(NODES, ("flat.db", ACME, "eu/second/main.db")):
            terms = self.terms()
            make_plain(self.directory / adopter / name, megabytes=4)
            readers = {node: self.cluster.node(node) for node in NODES if node != adopter}
            for node, reader in readers.items():
                reader.send(read_when_there, f"{node}/{name}")
            wait_until(lambda: rows(self.cluster.node(adopter), f"{adopter}/{name}") == ["plain"], "the adoption", TIMEOUT_S)
            found = [reader.answer() for reader in readers.values()]
            self.assertTrue(found == [["plain"]] * 2 or self.terms() != terms, found)  # an election interrupts the adoption
