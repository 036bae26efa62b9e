"""--files on machines whose users have other IDs, with an entry point that changes them, and with ACLs and `user.` attributes."""

import os
import pwd
import unittest

from nodes import NODES
from replicated_files import ACCESS_ACL, DEFAULT_ACL, FilesTest, acl, attributes_of, write
from supervising import until


def passwd(**ids):
    return "".join(f"{name}:x:{number}:0::/:/bin/sh\n" for name, number in {"root": 0, **ids}.items())


def write_for(user, path):
    write(path, "content")
    os.chown(path, user, 0)


def in_namespace(mount):
    return ["unshare", "--mount", "sh", "-c", f'mount {mount} && exec "$@"', "sh"]


@unittest.skipUnless(os.geteuid() == 0, "only root can change an owner")
class OwnersTest(FilesTest):
    def setUp(self):
        super().setUp()
        if self.execute("unshare", "--mount", "true").returncode != 0:
            self.skipTest("this needs a mount namespace")
        self.stock("n1/app.db", "CREATE TABLE t(x)")

    def launch_with_users(self, name, **ids):
        write(self.directory / f"{name}.passwd", passwd(**ids))
        self.launch_with_files(name, prefix=in_namespace(f"--bind {name}.passwd /etc/passwd"))

    def owner_of(self, path):
        self.expect_content(path, "content")
        return (self.directory / path).stat().st_uid

    def test_owners_and_acls_are_matched_by_name_also_by_an_extraction(self):
        write_for(61001, self.directory / "n1/album/photo")
        self.set_attributes("n1/album/photo", {ACCESS_ACL: acl(61001), "user.origin": b"camera"})
        self.set_attributes("n1/album", {DEFAULT_ACL: acl(61001)})
        for number, name in enumerate(NODES):
            self.launch_with_users(name, app=61001 + number, daemon=61009)
        _, program = self.program_of_run(1)

        self.assertEqual(61002, self.owner_of("n2/album/photo"))
        self.assertEqual({ACCESS_ACL: acl(61002), "user.origin": b"camera"}, attributes_of(self.directory / "n2/album/photo"))
        self.assertEqual({DEFAULT_ACL: acl(61002)}, attributes_of(self.directory / "n2/album"))

        program.run(os.setxattr, "n1/album/photo", ACCESS_ACL, acl(61009))
        program.run(os.removexattr, "n1/album/photo", "user.origin")
        program.insert(1)
        until(lambda: attributes_of(self.directory / "n2/album/photo") == {ACCESS_ACL: acl(61009)}, "the waiter to follow")

        self.assertEqual(0, self.ctl("n1", "files", "extract", "stored").returncode)
        self.assertEqual({ACCESS_ACL: acl(pwd.getpwnam("daemon").pw_uid)}, attributes_of(self.directory / "stored/album/photo"))
        self.assertIn("-rw-rw----+", self.ctl("n1", "files").stdout)

    def test_an_acl_gets_the_entry_of_a_user_who_is_added_to_the_machine_later(self):
        write(self.directory / "n1/photo", "content")
        self.set_attributes("n1/photo", {ACCESS_ACL: acl(61001)})
        self.launch_with_users("n1", app=61001)
        self.launch_with_users("n2")
        self.launch_with_users("n3")
        self.run_number(1)
        self.expect_content("n2/photo", "content")
        self.wait_for_voters("n1")
        self.wait_for_waiters("n1", 2)

        write(self.directory / "n2.passwd", passwd(app=61002))
        done = self.ctl("n1", "switchover", self.addresses["n2"])
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertEqual("n2", self.run_number(2).launcher)
        self.assertEqual({ACCESS_ACL: acl(61002)}, attributes_of(self.directory / "n2/photo"))

    def test_a_machine_that_does_not_know_a_user_keeps_the_entry_in_a_changed_and_renamed_file(self):
        for name in "photo", "replaced", "saved", "revoked":
            write(self.directory / "n1" / name, "content")
            self.set_attributes(f"n1/{name}", {ACCESS_ACL: acl(61001)})
        self.launch_with_users("n1", app=61001)
        self.launch_with_users("n2")
        self.launch_with_users("n3", app=61003)
        self.run_number(1)
        self.wait_for_voters("n1")
        self.wait_for_waiters("n1", 2)
        self.assertEqual(0, self.ctl("n1", "switchover", self.addresses["n2"]).returncode)

        _, program = self.program_of_run(2)
        program.run(os.rename, "n2/photo", "n2/renamed")
        program.run(os.remove, "n2/replaced")
        program.run(os.removexattr, "n2/revoked", ACCESS_ACL)
        self.output("sed", "-i", "s/content/new/", "n2/saved")  # writes another file, with a copy of the ACL
        program.insert(1)

        program.run(os.setxattr, "n2/revoked", ACCESS_ACL, acl(0))
        expected = {"renamed": {ACCESS_ACL: acl(61003)}, "replaced": {}, "saved": {ACCESS_ACL: acl(61003)}, "revoked": {ACCESS_ACL: acl(0)}}
        for name in expected:
            program.run(write, f"n2/{name}", "changed")
        program.insert(2)
        for name, attributes in expected.items():
            self.expect_content(f"n3/{name}", "changed")
            self.assertEqual(attributes, attributes_of(self.directory / "n3" / name))

    def test_an_id_that_the_entry_point_has_changed_counts_also_after_a_restart_of_its_container(self):
        write(self.directory / "n1/seed", "")
        self.launch_with_users("n1", app=911)
        self.launch_with_users("n2", app=911)
        self.launch_with_users("n3", app=911, added=61008)
        _, program = self.program_of_run(1)

        program.run(write, "/etc/passwd", passwd(app=61001, added=61002))
        program.run(write_for, 61001, "n1/of-changed")
        program.run(write_for, 61002, "n1/of-added")
        program.insert(1)
        self.assertEqual([61001, 61002, 61001, 61008], [self.owner_of(f"{name}/of-{kind}") for name in ("n2", "n3") for kind in ("changed", "added")])

        self.stop_machines("n1")
        self.run_number(2)
        self.launch_with_users("n1", app=61001, added=61002)
        self.wait_for_waiters("n1", 2)
        self.assertEqual(0, self.ctl("n1", "switchover", self.addresses["n1"]).returncode)
        _, program = self.program_of_run(3)
        program.run(write_for, 61001, "n1/later")
        program.insert(2)
        self.assertEqual(61001, self.owner_of("n2/later"))

    def test_a_file_system_without_acls_gives_a_warning_and_keeps_the_group_out(self):
        for name in NODES:
            (self.directory / name / "album").mkdir()
        write(self.directory / "n1/album/photo", "content")
        attributes = {ACCESS_ACL: acl(61001), "user.origin": b"camera"}
        self.set_attributes("n1/album/photo", attributes)
        for name in NODES:
            self.launch_with_files(name, prefix=in_namespace("-t ramfs none n2/album") if name == "n2" else ())
        self.run_number(1)
        self.wait_for_voters("n1")
        self.wait_for_waiters("n1", 2)

        self.expect_status("n1", "n2/album/photo: its file system has no ACLs")
        copy = f"/proc/{self.launchers['n2'].pid}/root{self.directory}/n2/album/photo"
        self.assertEqual(("content", 0o600), (self.content(copy), os.stat(copy).st_mode & 0o777))

        done = self.ctl("n1", "switchover", self.addresses["n2"])
        self.assertEqual(0, done.returncode, done.stderr)
        name, program = self.program_of_run(2)
        self.assertEqual("n2", name)
        program.run(write, "n2/album/photo", "changed")
        program.insert(1)
        self.expect_content("n3/album/photo", "changed")
        self.assertEqual(attributes, attributes_of(self.directory / "n3/album/photo"))

        for mode, changed in (0o700, acl(61001, owner=7)), (0o440, acl(61001, owner=4, mask=4)):
            program.run(os.chmod, "n2/album/photo", mode)
            until(lambda: attributes_of(self.directory / "n3/album/photo") == {**attributes, ACCESS_ACL: changed}, "the new mode")
