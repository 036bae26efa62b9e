"""A program that takes one row of INSERT ... RETURNING gets no error if the commit fails, so the operator is told."""

import contextlib
import os
import signal
import sqlite3

import child
from processes import wait_until
from sharing import URI, SharingTest

FAILURE = "commit failed after RETURNING"
TOO_LARGE = "zeroblob(1200000)"  # for max_transaction=1, but not for SQLite's cache


def take_first_row(value="1"):
    child.kept.cursor = child.db.execute(f"INSERT INTO t VALUES({value}), (2) RETURNING 1")
    child.kept.cursor.fetchone()


def reset():
    with contextlib.suppress(sqlite3.Error):
        child.kept.cursor.close()


def reset_with_stderr_in_file():
    os.dup2(os.open(f"stderr-{os.getpid()}", os.O_WRONLY | os.O_CREAT), 2)
    reset()


def fail_with_unread_stderr(is_closed):
    """Returns the number of threads that are still writing."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    os.write(writing, bytes(4 << 20))
    os.set_blocking(writing, True)
    os.dup2(writing, 2)
    if is_closed:
        os.close(reading)

    before = len(os.listdir("/proc/self/task"))
    for _ in range(30):
        take_first_row(TOO_LARGE)
        reset()
    return len(os.listdir("/proc/self/task")) - before


class ReturningTest(SharingTest):
    def check_reported(self, program):
        program.run(reset_with_stderr_in_file)
        output = self.directory / f"stderr-{program.pid}"
        wait_until(lambda: FAILURE in output.read_text(), "the line on standard error")
        wait_until(lambda: FAILURE in (program.status("warning") or ""), "the warning")

    def test_a_guest_whose_host_is_killed(self):
        host = self.found()
        guest, other = self.enter(URI + "&may_host=0"), self.enter()
        guest.run(take_first_row)
        host.kill()
        other.insist("INSERT INTO t VALUES(3)")  # otherwise the next host would commit the transaction
        self.check_reported(guest)

        (self.node_directory / "unchecked-commit").unlink()
        wait_until(lambda: guest.status("warning") is None, "the end of the warning")

    def test_a_follower_whose_leader_is_killed(self):
        leader = self.cluster.node("n1")
        leader.sql("CREATE TABLE t(x)")
        follower = self.cluster.node("n2")
        follower.insist(take_first_row)
        leader.kill()
        self.cluster.node("n1").insist("INSERT INTO t VALUES(3)")  # otherwise the restarted leader would commit the transaction
        self.check_reported(follower)

    def test_only_the_first_commit_by_a_reset_is_in_the_event_log(self):
        for resets, lines in (0, 0), (3, 1):
            program = self.enter(f"{URI}&log={self.directory}/events")
            program.sql("CREATE TABLE IF NOT EXISTS t(x)")
            program.sql("INSERT INTO t VALUES(1) RETURNING x")
            program.sql("BEGIN")
            program.run(take_first_row)
            program.run(reset)
            program.sql("COMMIT")
            for _ in range(resets):
                program.run(take_first_row)
                program.run(reset)

            self.assertIsNone(program.status("warning"))
            program.end()
            self.assertEqual(lines, (self.directory / "events").read_text().count("RETURNING"))

    def test_a_closed_or_full_standard_error_does_not_stop_the_program(self):
        program = self.found(URI + "&max_transaction=1")
        for is_closed in True, False:
            self.assertLess(program.run(fail_with_unread_stderr, is_closed), 20)
        self.assertIn("transaction too large", program.status("warning"))
        program.end()
