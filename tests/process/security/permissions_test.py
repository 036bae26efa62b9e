"""Who may use a node and read its copies: owner, group and mode follow the database files."""

import os
import shutil
import socket
import unittest

import child
from processes import free_port, on_disk, wait_until
from sharing import TIMEOUT_S, URI, SharingTest

SERVER, DEPLOY, OTHER_USER, GROUP = 61001, 61002, 61003, 61000


def mode_of(path):
    return path.stat().st_mode & 0o777


def create(path, mode, owner=-1, group=-1):
    path.touch()
    os.chown(path, owner, group)
    path.chmod(mode)


@unittest.skipUnless(os.geteuid() == 0, "only root can be several users")
@on_disk("tmpfs may lack ACLs")
class SharedByGroup(SharingTest):
    def setUp(self):
        super().setUp()
        self.extension = shutil.copy(self.extension, self.directory / "dqlite.so")
        self.directory.chmod(0o755)
        self.database = self.directory / "n1" / "app.db"

    def lay_out(self, owner, directory_mode, database_mode):
        os.chown(self.database.parent, owner, GROUP)
        self.database.parent.chmod(directory_mode)
        if database_mode is not None:
            create(self.database, database_mode, owner, GROUP)

    def user(self, user, is_member=True, umask=0o077):
        groups = ["--groups", str(GROUP)] if is_member else ["--clear-groups"]
        return self.idle(prefix=["setpriv", "--reuid", str(user), "--regid", str(user), *groups], before=lambda: os.umask(umask))

    def opened_by(self, user, **how):
        program = self.user(user, **how)
        program.enter(URI)
        return program

    def check_kept_out(self, user, **how):
        program = self.user(user, **how)
        self.assertRegex(program.fails(child.enter, URI)[1], f"user {user} cannot write.*; run the program as the file's owner")
        self.assertFalse(program.run(lambda: any(os.access("n1/dqlite-node", wanted) for wanted in (os.R_OK, os.W_OK, os.X_OK))))

    def require_access_control_lists(self):
        try:
            os.getxattr(self.directory, "system.posix_acl_access")
        except OSError as error:
            if error.strerror == "Operation not supported":
                self.skipTest("the file system has no access control lists")

    def check_alternating_hosts(self, first, **server):
        """Each user is the host, a guest, and the one who recovers the other's files after a kill."""
        deploy = self.opened_by(first, umask=0o022)
        deploy.sql("CREATE TABLE t(x)")
        guest = self.opened_by(SERVER, **server)
        guest.insert(1)
        guest.sql("ATTACH 'file:n1/second.db?vfs=dqlite' AS second")
        guest.sql("CREATE TABLE second.u(x)")
        deploy.kill()
        guest.insert(2)
        guest.sql("SELECT dqlite_checkpoint()")
        self.assertEqual(("host", None), (guest.status("process"), guest.status("warning")))
        deploy = self.opened_by(first)
        guest.kill()
        deploy.insert(3)
        deploy.end()
        self.assertEqual([1, 2, 3], self.opened_by(SERVER, **server).rows())
        self.check_kept_out(OTHER_USER, is_member=False)

    def test_root_and_the_server(self):
        self.lay_out(0, 0o2775, 0o664)
        self.check_alternating_hosts(0)
        files = [self.node_directory / name for name in ("door", "life", "lock", "identity")]
        self.assertEqual({(0o660, GROUP)}, {(mode_of(path), path.stat().st_gid) for path in files})

    def test_a_new_database_follows_the_directory(self):
        self.lay_out(0, 0o2775, None)
        self.check_alternating_hosts(DEPLOY)

    def test_a_directory_that_does_not_pass_its_group_on(self):
        self.require_access_control_lists()
        self.lay_out(DEPLOY, 0o775, 0o664)
        self.check_alternating_hosts(DEPLOY)
        outsider = self.idle(prefix=["setpriv", "--reuid", str(OTHER_USER), "--regid", str(DEPLOY), "--clear-groups"])
        self.assertFalse(outsider.run(lambda: os.access("n1/dqlite-node", os.X_OK)))

    def test_an_owner_who_is_not_in_the_group(self):
        self.require_access_control_lists()
        self.lay_out(SERVER, 0o2775, 0o660)
        self.check_alternating_hosts(DEPLOY, is_member=False)

    def test_a_group_that_may_only_read_the_database_stays_out(self):
        self.lay_out(DEPLOY, 0o2775, 0o644)
        self.opened_by(DEPLOY, umask=0).sql("CREATE TABLE t(x)")
        self.check_kept_out(SERVER)

    def test_a_private_database_closes_the_node_to_the_group(self):
        self.lay_out(DEPLOY, 0o2775, 0o664)
        create(self.database.with_name("secret.db"), 0o600, DEPLOY, GROUP)
        self.opened_by(DEPLOY).sql("ATTACH 'file:n1/secret.db?vfs=dqlite' AS secret")
        self.assertEqual(0o700, mode_of(self.node_directory))
        self.assertIn("had write permission on all", self.user(SERVER).fails(child.enter, URI)[1])

    def test_a_host_that_cannot_close_the_node_warns(self):
        self.lay_out(DEPLOY, 0o2775, 0o664)
        self.opened_by(DEPLOY).end()
        create(self.database.with_name("secret.db"), 0o600, SERVER, GROUP)
        server = self.opened_by(SERVER)
        server.sql("ATTACH 'file:n1/secret.db?vfs=dqlite' AS secret")
        self.assertIn("is accessible to users who lack write permission", server.status("warning"))

    def test_a_running_node_follows_chown_and_chmod_of_the_database(self):
        self.lay_out(0, 0o2775, 0o600)
        self.found()
        self.database.chmod(0o660)
        wait_until(lambda: mode_of(self.node_directory) == 0o770, "the node to open", TIMEOUT_S)
        self.opened_by(SERVER).insert(1)
        create(self.database, 0o600, DEPLOY)
        wait_until(lambda: (mode_of(self.node_directory), self.node_directory.stat().st_uid) == (0o700, DEPLOY), "the node to close", TIMEOUT_S)
        self.check_kept_out(SERVER)
        self.assertEqual([1], self.opened_by(DEPLOY, is_member=False).rows())

    def test_a_host_that_drops_root_keeps_running(self):
        self.lay_out(0, 0o2775, 0o664)
        host = self.found()
        host.run(os.setgroups, [GROUP])
        host.run(os.setgid, SERVER)
        host.run(os.setuid, SERVER)
        host.sql("INSERT INTO t VALUES(randomblob(20000000))")
        host.sql("SELECT dqlite_checkpoint()")
        self.assertEqual([20000000], self.opened_by(DEPLOY).sql("SELECT length(x) FROM t"))

    def test_a_failed_first_start_locks_nobody_out(self):
        self.lay_out(0, 0o2775, 0o664)
        with socket.create_server(("127.0.0.1", 0)) as taken:
            uri = f"{URI}&listen=127.0.0.1:{taken.getsockname()[1]}"
            self.user(0).fails(child.enter, uri)
        self.assertTrue(self.node_directory.exists())
        self.opened_by(SERVER).sql("CREATE TABLE t(x)")

    def test_the_group_shares_the_event_log(self):
        self.lay_out(0, 0o2775, 0o664)
        log = self.database.with_name("events.log")
        for count, user in enumerate((DEPLOY, SERVER), 1):
            program = self.user(user, umask=0o022)
            program.enter(URI + "&log=n1/events.log")
            program.end()
            self.assertEqual(count, log.read_text().count("node started"))


class Copies(SharingTest):
    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))
        self.first = f"127.0.0.1:{free_port()}"

    def member(self, name):
        (self.directory / name).mkdir(exist_ok=True)
        parameters = f"listen={self.first}" if name == "n1" else f"listen=127.0.0.1:{free_port()}&join={self.first}"
        return self.enter(f"{URI.replace('n1', name)}&{parameters}")

    def modes(self, database, *members):
        """Returns the mode of each member's file, once all of them have the database."""
        for member in members:
            wait_until(lambda: member.sql(f"SELECT 1 FROM dqlite_status WHERE name = 'database' AND value LIKE '{database}:%' "
                                          "AND value NOT LIKE '%checksum 0000000000000000%'"), "a copy", TIMEOUT_S)
        return [mode_of(path) for path in sorted(self.directory.glob(f"n?/{database}"))]

    def test_a_copy_is_as_open_as_the_original_on_the_leader_or_on_a_follower(self):
        leader = self.member("n1")
        leader.sql("CREATE TABLE t(x)")
        members = [leader, self.member("n2"), self.member("n3")]
        self.assertEqual([0o644] * 3, self.modes("app.db", *members))
        for name, writer, mode in (("n1", leader, 0o600), ("n2", members[1], 0o600), ("n3", members[2], 0o640)):
            create(self.directory / name / f"{name}.db", mode)
            writer.sql(f"ATTACH 'file:{name}/{name}.db?vfs=dqlite&timeout=60s' AS other")
            writer.sql("CREATE TABLE other.u(x)")
            self.assertEqual([mode] * 3, self.modes(f"{name}.db", *members))

    def test_a_snapshot_of_an_adopted_file_and_a_replacement_of_a_deleted_one_stay_private(self):
        self.stock("n1/app.db", "CREATE TABLE t AS SELECT 7 AS x")
        (self.directory / "n1" / "app.db").chmod(0o600)
        leader, follower = self.member("n1"), self.member("n2")
        self.assertEqual([0o600] * 2, self.modes("app.db", leader, follower))
        follower.end()
        (self.directory / "n2" / "app.db").unlink()
        self.assertEqual([7], self.enter(URI.replace("n1", "n2")).sql("SELECT x FROM t"))
        wait_until(lambda: self.stock("n2/app.db", "SELECT x FROM t") == ["7"], "the file to be repaired", TIMEOUT_S)
        self.assertEqual(0o600, mode_of(self.directory / "n2" / "app.db"))

    def test_a_backup_is_private_whatever_the_mode_of_its_database(self):
        host = self.member("n1")
        host.sql("CREATE TABLE t(x)")
        guest = self.enter()
        for mode in (0o644, 0o640, 0o600):
            (self.directory / "n1" / "app.db").chmod(mode)
            for program in (host, guest):
                program.sql(f"SELECT dqlite_backup('{program.pid}-{mode}.db')")
                self.assertEqual(0o600, mode_of(self.directory / f"{program.pid}-{mode}.db"))
        guest.sql(f"SELECT dqlite_backup('remote.db', '{self.first}/app.db')")
        self.assertEqual(0o600, mode_of(self.directory / "remote.db"))
