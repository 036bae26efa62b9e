"""Several processes use one node: how they come in, and what a stopped or killed one does to the others."""

import fcntl
import os
import pathlib
import resource
import shutil
import subprocess
import unittest

import child
from processes import AS_NOBODY, IS_LONG, NOBODY, free_port, wait_until
from sharing import NOT_COMMITTED, URI, SharingTest, begin_writing, end_writing

HASTY = URI.replace("60000", "200ms")


class ComingIn(SharingTest):
    def test_G1_eight_processes_open_a_new_node_at_once(self):
        programs = [self.idle() for _ in range(8)]
        for step in ([os.getpid], [child.enter, URI], ["CREATE TABLE IF NOT EXISTS t(x)"], ["INSERT INTO t VALUES(1)"]):
            for each in programs:
                each.send(*step)
            for each in programs:
                each.answer()
        self.assertEqual([[1] * 8] * 8, [each.rows() for each in programs])
        self.assertEqual(["guest"] * 7 + ["host"], sorted(each.status("process") for each in programs))

    def test_G2_the_guest_socket_of_a_dead_host_is_replaced_and_the_last_process_removes_it(self):
        self.found().kill()
        self.assertTrue((self.node_directory / "door").is_socket())
        host = self.enter()
        for row in (1, 2):
            guest = self.enter()
            guest.insert(row)
            guest.end()
        self.assertEqual([1, 2], host.rows())
        host.end()
        self.assertFalse((self.node_directory / "door").exists())

    def test_a_path_may_be_longer_than_the_address_of_a_socket(self):
        (self.directory / ("n" * 200)).mkdir()
        uri = URI.replace("n1", "n" * 200)
        host = self.found(uri)
        self.enter(uri).insert(1)
        self.assertEqual([1], host.rows())

    def test_a_node_runs_without_a_guest_socket(self):
        (self.node_directory / "door").mkdir(parents=True)
        host = self.found()
        self.assertIn("other processes cannot use this node", str(host.sql("SELECT value FROM dqlite_status")))
        self.assertIn(f"in use by pid {host.pid}", self.idle().fails(child.enter, HASTY)[1])

    @unittest.skipUnless(os.geteuid() == 0, "needs root")
    def test_G34_the_owner_comes_in_and_takes_over_after_root(self):
        self.give_to_nobody()
        os.chown(self.directory / "n1", NOBODY, NOBODY)
        root = self.found(before=lambda: os.umask(0o277))
        owner = self.enter(prefix=AS_NOBODY)
        owner.insert(1)
        root.kill()
        owner.insert(2)
        self.assertEqual([1, 2], owner.rows())

    def test_G41_a_guest_may_have_another_clock(self):
        prefix = ["unshare", "--user", "--map-root-user", "--time", "--monotonic", "100000", "--kill-child"]
        if subprocess.run([*prefix, "true"], capture_output=True).returncode != 0:
            self.skipTest("needs time namespaces")
        host, guest = self.found(prefix=prefix), self.enter()
        guest.insert(1)
        guest.sql("SELECT dqlite_checkpoint()")
        self.assertEqual([1], host.rows())

    def test_G43_a_guest_leaves_files_alone_that_got_the_numbers_of_its_sockets(self):
        host, guest = self.found(), self.enter()
        guest.insert(1)
        other = guest.run(os.open, "other", os.O_CREAT | os.O_RDWR)
        numbers = guest.run(lambda: [os.dup2(other, int(n)) for n in os.listdir("/proc/self/fd") if pathlib.Path(f"/proc/self/fd/{n}").is_socket()])
        guest.insert(2)
        self.assertEqual([1, 2], host.rows())
        self.assertEqual({True}, guest.run(lambda: {os.path.sameopenfile(other, n) for n in numbers}))
        self.assertEqual(b"", (self.directory / "other").read_bytes())

    def test_G44_a_host_without_descriptors_says_so_and_recovers(self):
        def use_up():
            try:
                while True:
                    os.dup(0)
            except OSError:
                pass

        host = self.found(before=lambda: resource.setrlimit(resource.RLIMIT_NOFILE, (64, 256)))
        host.sql("SELECT dqlite_checkpoint()")

        def is_told():  # the node may have had a file open for a moment
            host.run(use_up)
            guest = self.idle()
            return f"process {host.pid}, which runs the node, has no file descriptor left" in str(guest.attempt(child.enter, URI))
        wait_until(is_told, "the refusal")
        host.run(resource.setrlimit, resource.RLIMIT_NOFILE, (256, 256))
        self.enter().insert(1)
        self.assertEqual([1], host.rows())

    def test_G55_another_address_is_refused_until_the_node_has_stopped(self):
        host, other = self.found(), self.idle()
        uri = f"{URI}&listen=127.0.0.1:{free_port()}"
        self.assertIn(f"running in process {host.pid} without a network address; stop all programs that use the node", other.fails(child.enter, uri)[1])
        host.end()
        other.enter(uri)
        self.assertEqual("host", other.status("process"))

    def test_G62_a_holder_of_the_lock_that_does_not_answer_is_named(self):
        self.found().kill()
        with open(self.node_directory / "lock", "w") as lock:
            fcntl.lockf(lock, fcntl.LOCK_EX)
            print(os.getpid(), file=lock, flush=True)
            self.assertRegex(self.idle().fails(child.enter, HASTY)[1], f"in use by pid {os.getpid()}; .* must be on a local file system")

    def test_G33_the_host_of_a_removed_directory_leaves_the_guest_socket_of_the_next_node(self):
        old = self.found()
        old.sql("SELECT dqlite_checkpoint()")
        shutil.move(self.directory / "n1", self.directory / "old")
        self.node_directory.mkdir(parents=True)
        (self.node_directory / "door").touch()
        old.end()
        self.assertTrue((self.node_directory / "door").exists())


class StoppedAndKilled(SharingTest):
    def test_beside_a_stopped_host_guests_connect_and_read_and_a_write_names_it(self):
        host, guest = self.found(), self.enter()
        guest.insert(1)
        guest.sql("SELECT dqlite_checkpoint()")
        host.stop()
        guest.enter(HASTY, 0.5)
        self.assertEqual([1], guest.rows())
        named = f"process {host.pid}, which runs the node of .*, is suspended"
        self.assertRegex(guest.fails("INSERT INTO t VALUES(2)")[1], named)
        self.assertRegex(self.idle().fails(child.enter, HASTY)[1], named)
        host.resume()
        guest.enter(URI)
        guest.insert(3)
        self.assertEqual([1, 3], host.rows())

    def test_a_stopped_guest_loses_its_lease_and_gets_an_error(self):
        host, guest = self.found(), self.enter()
        guest.sql("BEGIN")
        guest.insert(1)
        guest.stop()
        host.insert(2)
        guest.resume()
        self.assertEqual(NOT_COMMITTED, guest.fails("COMMIT")[0])
        guest.insert(3)
        self.assertEqual([2, 3], host.rows())

    def test_a_killed_guest_releases_the_write_lock_and_commits_nothing(self):
        host, guest = self.found(), self.enter()
        guest.sql("BEGIN")
        guest.insert(1)
        guest.kill()
        host.insert(2)
        self.assertEqual([2], host.rows())


class Leadership(SharingTest):
    @unittest.skipUnless(IS_LONG, "takes more than a minute")
    def test_a_follower_that_alone_writes_comes_to_lead(self):
        first = f"127.0.0.1:{free_port()}"
        self.found(f"{URI}&listen={first}")
        for name in ("n2", "n3"):
            (self.directory / name).mkdir()
            uri = f"{URI.replace('n1', name)}&listen=127.0.0.1:{free_port()}&join={first}"
            follower = self.enter(uri)
        follower.run(begin_writing, uri)
        wait_until(lambda: follower.status("state") == "leader", "leadership to follow the writes", 250)
        acknowledged, errors = follower.run(end_writing)
        self.assertEqual(([], acknowledged), (errors, follower.rows()))
