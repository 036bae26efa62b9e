"""A node that runs as root, and an entry point that gives only the directory of the databases to the program's user."""

import os
import unittest

import child
from nodes import NODES
from replicated_files import FilesTest, write
from sharing import TIMEOUT_S, URI, SharingTest
from processes import wait_until
from single import open_plainly

USER, LATER_USER = 61001, 61002


def enter_as(user, directory):
    """Does what such an entry point does."""
    os.chown(directory, user, user)
    os.setgroups([])
    os.setgid(user)
    os.setuid(user)


def owner_of(path):
    return path.stat().st_uid


@unittest.skipUnless(os.geteuid() == 0, "only root can change an owner")
class EntryPointTest(FilesTest):
    def test_the_program_writes_on_a_new_volume_and_on_a_restarted_waiter(self):
        self.directory.chmod(0o755)
        for name in NODES:
            self.launch_with_files(name)

        def use(run):
            name = self.run_number(run).launcher
            program = self.launchers[name]
            program.run(enter_as, USER, name)
            program.run(open_plainly, f"{name}/app.db")
            program.run(write, f"{name}/upload", str(run))
            program.sql("CREATE TABLE IF NOT EXISTS t(x)")
            program.insert(run)
            return name, program.rows()

        active, _ = use(1)
        self.wait_for_waiters(active, 2)
        self.wait_for_voters(active)
        waiter = next(name for name in NODES if name != active)
        self.stop_machines(waiter)
        self.launch_with_files(waiter)
        self.wait_for_waiters(active, 2)

        self.assertEqual(0, self.ctl(active, "switchover", self.addresses[waiter]).returncode)
        self.assertEqual((waiter, [1, 2]), use(2))


@unittest.skipUnless(os.geteuid() == 0, "only root can change an owner")
class DirectoryOwnerTest(SharingTest):
    def test_created_databases_and_their_subdirectories_follow_each_new_owner_but_root(self):
        directory = self.node_directory.parent
        host = self.cluster.node("n1", "subdirectories=1")
        host.sql("CREATE TABLE t(x)")
        host.sql("ATTACH 'file:n1/acme/main.db?vfs=dqlite' AS acme")
        host.sql("CREATE TABLE acme.t(x)")
        write(directory / "secret", "of root")
        paths = [directory / name for name in ("app.db", "acme", "acme/main.db", "dqlite-node", "dqlite-node/door", "secret")]

        os.chown(directory, USER, USER)
        wait_until(lambda: list(map(owner_of, paths)) == [USER] * 5 + [0], "the node to follow", TIMEOUT_S)
        for given, expected in (LATER_USER, LATER_USER), (0, LATER_USER):
            host.end()
            os.chown(directory, given, given)
            host = self.cluster.node("n1")
            self.assertEqual([expected] * 5 + [0], list(map(owner_of, paths)))

    def test_an_imported_database_of_root_is_not_given_away(self):
        database = self.node_directory.with_name("app.db")
        self.stock(database, "CREATE TABLE t AS SELECT 'password' AS x")
        for _ in range(2):
            host = self.idle()
            host.enter(URI)
            host.insert(1)
            host.end()
            os.chown(database.parent, USER, USER)
        self.assertEqual([0, 0], [owner_of(database), owner_of(self.node_directory)])

    def test_a_user_cannot_obtain_a_database_of_root_by_editing_the_record(self):
        database = self.node_directory.with_name("app.db")
        os.chown(database.parent, USER, USER)
        self.found().end()
        os.chown(database, 0, 0)
        (self.node_directory / "directory-owner").write_text("0 0\n")

        self.idle().run(child.enter, URI)
        self.assertEqual(0, owner_of(database))
