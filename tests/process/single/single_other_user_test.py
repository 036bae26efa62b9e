"""dqlite-run as root without the capabilities that a container may lack, with a program that changes its user."""

import contextlib
import os
import signal
import unittest

from nodes import NODES
from processes import NOBODY, confined
from replicated_files import FilesTest
from supervising import SERVE, stat_of, until

WITHOUT_CAPABILITIES = ["setpriv", "--bounding-set=-all,+chown,+setuid,+setgid,+dac_override", "--inh-caps=-all"]
# The program can still call setuid(), but the launcher cannot send a signal as another user.
WITHOUT_OTHER_USERS = [*WITHOUT_CAPABILITIES, *confined(refused=["setresuid", "setresuid32"])]
LARGE_BYTES = 9 << 20


def become_nobody():
    os.setgid(NOBODY)
    os.setuid(NOBODY)


def start_worker_as_nobody():
    """Returns the ID of a process that only SIGKILL ends."""
    reader, writer = os.pipe()
    if (worker := os.fork()) == 0:
        become_nobody()
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        os.write(writer, b".")
        signal.pause()
    os.read(reader, 1)
    return worker


def write_as_nobody(path, offset, text):
    with open(os.open(path, os.O_WRONLY | os.O_CREAT), "w") as file:
        os.fchown(file.fileno(), NOBODY, NOBODY)
        file.seek(offset)
        file.write(text)


def is_running(pid):
    return stat_of(pid)[0] not in "XZ"


@unittest.skipUnless(os.geteuid() == 0, "only root can run a program as another user")
class OtherUserTest(FilesTest):
    def test_a_switchover_stops_the_program_and_a_forced_one_kills_its_worker(self):
        active = self.launch_all(prefix=WITHOUT_CAPABILITIES)
        self.launchers[active].run(become_nobody)
        self.assertEqual(0, self.ctl(active, "switchover").returncode)
        second = self.run_number(2).launcher
        self.assertFalse(is_running(self.run_number(1).pid))

        worker = self.launchers[second].run(start_worker_as_nobody)
        self.assertEqual(0, self.ctl(second, "switchover", "--force").returncode)
        self.run_number(3)
        self.assertFalse(is_running(worker))

    def test_the_node_kills_the_processes_of_all_users_after_the_death_of_the_launcher(self):
        launcher = self.launch("n1", alone=True, prefix=WITHOUT_CAPABILITIES)
        worker = launcher.run(start_worker_as_nobody)
        until(lambda: self.lock("n1").get("state") == "running", "the node to know the program")
        launcher.process.kill()
        until(lambda: not is_running(worker), "the worker to be killed")

    def test_a_launcher_whose_signal_is_refused_exits_and_its_node_holds_the_lock_until_the_program_ends(self):
        launcher = self.launch("n1", alone=True, takeover="2s", prefix=WITHOUT_OTHER_USERS)
        launcher.run(become_nobody)
        self.launch("n1", alone=True, takeover="2s", tag="second")
        self.wait_for_waiters("n1", 1)

        launcher.process.terminate()
        self.assertEqual(1, launcher.process.wait())
        self.assertIn("CAP_KILL", self.errors())
        self.assertNotIn("killed the program", self.errors())

        # Another lock expires meanwhile, so this one would have expired too.
        other = self.launch("n1", alone=True, takeover="3s", tag="other", single="--single=other")
        self.run_number(2)
        self.kill_at_once(other.process)
        self.launch("n1", alone=True, takeover="3s", tag="later", single="--single=other")
        self.assertEqual("later", self.run_number(3).launcher)

        os.kill(self.run_number(1).pid, signal.SIGKILL)
        self.assertEqual("second", self.run_number(4).launcher)

    def test_sigterm_reaches_a_program_without_single_or_else_ends_the_launcher(self):
        for prefix, status in (WITHOUT_CAPABILITIES, -signal.SIGTERM), (WITHOUT_OTHER_USERS, 1):
            program = self.supervised(*prefix, *SERVE)
            program.run(become_nobody)
            program.process.terminate()
            self.assertEqual(status, program.process.wait(), self.errors())

    def test_a_waiter_patches_a_large_file_of_another_user_in_place(self):
        active, program = self.start_machines(NODES, prefix=WITHOUT_CAPABILITIES)
        copy = self.directory / next(name for name in NODES if name != active) / "large"

        def has_same_time():
            with contextlib.suppress(FileNotFoundError):
                return copy.stat().st_mtime_ns == (self.directory / active / "large").stat().st_mtime_ns

        def store(text):
            program.run(write_as_nobody, f"{active}/large", LARGE_BYTES, text)
            program.insert(1)
            until(has_same_time, "the waiter to have the change")  # the waiter would replace a file that this test has open
            self.assertTrue(self.content(copy).endswith(text))

        store("first")
        held = os.open(copy, os.O_PATH)  # keeps the inode from being used again, and does not count as an open
        self.addCleanup(os.close, held)
        store("later")
        self.assertEqual(os.fstat(held).st_ino, copy.stat().st_ino)

    def test_a_waiter_follows_a_large_file_of_another_user_whose_mode_has_changed_too(self):
        active, program = self.start_machines(NODES, prefix=WITHOUT_CAPABILITIES)
        copy = self.directory / next(name for name in NODES if name != active) / "large"

        for text, mode in ("public", 0o644), ("private", 0o600):
            new = self.directory / "new"
            write_as_nobody(new, LARGE_BYTES, text)
            new.chmod(mode)
            new.rename(self.directory / active / "large")
            program.insert(1)
            until(lambda: (self.content(copy) or "").endswith(text), "the waiter to have the change")
            self.assertEqual(mode, copy.stat().st_mode & 0o777)

    def test_a_waiter_keeps_the_setgid_bit_and_names_the_capability_for_the_sticky_bit(self):
        active, program = self.start_machines(NODES, prefix=WITHOUT_CAPABILITIES)
        waiter = next(name for name in NODES if name != active)
        copy = self.directory / waiter / "setgid/file"

        def store_directory(name, mode):
            new = self.directory / "new"
            new.mkdir()
            os.chown(new, NOBODY, NOBODY)
            new.chmod(mode)
            write_as_nobody(new / "file", 0, "content")
            new.rename(self.directory / active / name)
            program.insert(1)

        store_directory("setgid", 0o2775)
        self.expect_content(copy, "content")
        self.assertEqual(0o2775, copy.parent.stat().st_mode & 0o7777)

        store_directory("sticky", 0o1777)
        self.expect_error_output(waiter, "--cap-add FOWNER")

    def test_a_process_whose_mappings_stay_hidden_is_named(self):
        _, program = self.start_machines(["n1"], alone=True, prefix=WITHOUT_CAPABILITIES)
        worker = program.run(start_worker_as_nobody)
        self.expect_status("n1", f"cannot see which files process {worker} ")
        self.assertIn("CAP_SYS_PTRACE", self.errors())
