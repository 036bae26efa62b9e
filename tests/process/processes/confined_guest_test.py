"""Guests that open their database, and then call chroot() or drop root, as Postfix does."""

import os
import shutil
import signal
import unittest

import child
from processes import NOBODY, wait_until
from sharing import TIMEOUT_S, URI, SharingTest


def enter_jail():
    os.chroot("jail")
    os.chdir("/")


def drop_root():
    os.setgroups([])
    os.setgid(NOBODY)
    os.setuid(NOBODY)


def count_child_signals():
    child.kept.signals = []
    signal.signal(signal.SIGCHLD, lambda *_: child.kept.signals.append(1))


@unittest.skipUnless(os.geteuid() == 0, "only root can change its root directory and its user")
class ConfinedGuestTest(SharingTest):
    def setUp(self):
        super().setUp()
        (self.directory / "jail").mkdir()
        self.database = self.directory / "n1" / "app.db"
        self.database.touch()
        self.database.chmod(0o600)

    def share_with_nobody(self):
        os.chown(self.database, 0, NOBODY)
        self.database.chmod(0o660)

    def confined_guest(self, *steps, uri=URI):
        """Returns a host, and a guest that has read the row 1 and has then taken these steps."""
        host = self.found()
        host.insert(1)
        guest = self.enter(uri)
        self.assertEqual([1], guest.rows())
        guest.run(count_child_signals)
        for step in steps:
            guest.run(step)
        return host, guest

    def check_reconnects(self, *steps):
        host, guest = self.confined_guest(*steps)
        working_directory = os.readlink(f"/proc/{guest.pid}/cwd")
        rows = [1]
        for stop in (lambda: host.end(), lambda: host.kill()):
            stop()
            host = self.enter()
            host.insert(2)
            host.sql("SELECT dqlite_checkpoint()")
            self.assertEqual([*rows, 2], guest.rows())

            guest.insert(3)
            rows += [2, 3]
            self.assertEqual(rows, host.rows())

        self.assertEqual("guest", guest.status("process"))
        self.assertEqual(working_directory, os.readlink(f"/proc/{guest.pid}/cwd"))
        self.assertEqual([], guest.run(lambda: child.kept.signals))
        guest.end()

    def test_a_guest_reconnects_after_chroot(self):
        self.check_reconnects(enter_jail)

    def test_a_guest_reconnects_as_a_user_who_may_not_follow_the_path(self):
        self.share_with_nobody()
        self.directory.chmod(0o700)
        self.check_reconnects(drop_root)

    def test_a_guest_reconnects_after_chroot_as_another_user(self):
        self.share_with_nobody()
        self.check_reconnects(enter_jail, drop_root)

    def test_a_guest_in_a_jail_reads_a_database_whose_file_was_replaced(self):
        host, guest = self.confined_guest(enter_jail)
        host.end()
        os.replace(shutil.copy(self.database, self.directory / "copy"), self.database)

        host = self.enter()
        host.insert(2)
        host.sql("SELECT dqlite_checkpoint()")
        self.assertEqual([1, 2], guest.rows())

    def test_a_guest_in_a_jail_says_why_it_does_not_take_over(self):
        host, guest = self.confined_guest(enter_jail, uri=URI.replace("60000", "200ms"))
        guest.sql("PRAGMA busy_timeout = 200")
        host.end()
        wait_until(lambda: "changed its root directory" in guest.fails("INSERT INTO t VALUES(2)")[1], "the cause", TIMEOUT_S)

    def test_a_user_without_permission_reads_nothing_old_and_reconnects_when_it_is_given(self):
        host, guest = self.confined_guest(enter_jail, drop_root)
        host.end()
        self.enter().insert(2)
        for statement in ("SELECT x FROM t", "INSERT INTO t VALUES(3)"):
            self.assertRegex(guest.fails(statement)[1], f"user {NOBODY} cannot access .*; restart the program, or if .*write permission")

        self.share_with_nobody()
        wait_until(lambda: guest.attempt("SELECT x FROM t") == (0, [1, 2]), "a read", TIMEOUT_S)
        guest.insert(3)
