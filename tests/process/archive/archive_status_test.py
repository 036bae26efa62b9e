"""`dqlite-ctl status` fails while the archive does not get the transactions."""

import errno
import subprocess

from archiving import CREATE, MINUTE, ArchiveTest
from controlling import CTL


class ArchiveStatusTest(ArchiveTest):
    def status(self) -> subprocess.CompletedProcess:
        return subprocess.run([CTL, "status", "--database", "n1/app.db"], cwd=self.directory, capture_output=True, text=True)

    def write_in_vain(self) -> None:
        node = self.nodes["n1"]
        node.insist("CREATE TABLE IF NOT EXISTS t(x)")
        node.insist("INSERT INTO t VALUES(1)")
        self.wait(lambda: node.status("archive_problem") and node.status("archive_lag_ms"), "a failure of the store")

    def check_fails_until_repair(self) -> None:
        done = self.wait(lambda: (done := self.status()).returncode == 1 and done, "status to fail")
        self.assertRegex(done.stdout, "are not archived.*Permission denied")
        self.assertLess(self.nodes["n1"].status("archive_lag_ms"), (self.shift_s + 2 * MINUTE) * 1000)

        self.faults("n1").heal()
        self.wait_with_clock(lambda: self.status().returncode == 0, "status to succeed")

    def test_a_store_that_has_never_worked_has_ten_seconds(self) -> None:
        self.faults("n1").fail(CREATE, errno.EACCES)
        self.open("n1")
        self.write_in_vain()
        self.advance(10)
        self.check_fails_until_repair()

    def test_a_store_that_has_worked_has_five_minutes(self) -> None:
        self.alone()
        self.faults("n1").fail(CREATE, errno.EACCES)
        self.write_in_vain()
        self.advance(MINUTE)
        self.assertEqual(0, self.status().returncode)

        self.advance(5 * MINUTE)
        self.check_fails_until_repair()
