"""dqlite_transfer() while transactions are open, and while connections are opened."""

import re
import select

from application_database import READERS, read_once
from processes import wait_until
from sharing import NOT_COMMITTED, TIMEOUT_S, SharingTest


class TransferTest(SharingTest):
    def setUp(self):
        super().setUp()
        self.cluster.form_application()

    def transfer_beside_a_writer(self, asks_on_leader):
        """True if the transfer was queued behind an open transaction of the leader, which was then committed."""
        def is_in_line():
            return re.search(r"\b[1-9]\d* writers waiting", writer.status("database"))
        leader, others = self.cluster.roles()
        writer, asker = self.cluster.node(leader), self.enter(self.cluster.uri(leader if asks_on_leader else others[0]))
        if writer.attempt("BEGIN IMMEDIATE")[0] != 0:
            return False
        writer.attempt("INSERT INTO t VALUES(1)")
        term = writer.status("term")
        asker.send("SELECT dqlite_transfer()")
        wait_until(lambda: is_in_line() or writer.status("term") != term or select.select([asker.process.stdout], [], [], 0)[0],
                   "the transfer to wait or to happen", TIMEOUT_S)
        has_waited = is_in_line() and writer.status("term") == term
        code, _ = writer.attempt("COMMIT")
        was_transferred = asker.outcome()[0] == 0
        asker.end()
        return has_waited and code == 0 and was_transferred

    def test_a_transfer_waits_for_an_open_transaction(self):
        for asks_on_leader in (True, False):  # an attempt fails if a busy machine causes an election
            self.assertTrue(any(self.transfer_beside_a_writer(asks_on_leader) for _ in range(10)), asks_on_leader)

    def test_new_connections_on_all_machines_read_the_last_commit_during_a_transfer(self):
        guests = {name: self.cluster.guest(name) for name in self.cluster.nodes}
        for value, reader in enumerate(READERS):
            leader = self.cluster.node(self.cluster.leader())
            leader.insist("REPLACE INTO t(rowid, x) VALUES(1, ?)", value)

            leader.send("SELECT dqlite_transfer()")
            for name, guest in guests.items():
                guest.send(read_once, self.cluster.uri(name), reader, "SELECT x FROM t")
            self.assertEqual([[value]] * len(guests), [guest.answer() for guest in guests.values()], reader)
            leader.outcome()  # the transfer fails if a busy machine causes an election

    def test_a_transfer_does_not_wait_for_ever_for_its_own_connection(self):
        def attempt():
            leader = self.cluster.roles()[0]
            host = self.cluster.node(leader)
            host.enter(self.cluster.uri(leader, timeout="5000ms"))
            if host.attempt("BEGIN IMMEDIATE")[0] != 0:
                return False
            host.attempt("INSERT INTO t VALUES(1)")
            has_led = host.status("state") == "leader"
            was_transferred = host.attempt("SELECT dqlite_transfer()")[0] == 0
            code, message = host.attempt("COMMIT")
            return has_led and was_transferred and code == NOT_COMMITTED and "transferred leadership" in message
        wait_until(attempt, "a transfer within a transaction", TIMEOUT_S)
