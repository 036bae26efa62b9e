"""A transaction moves 100 from one database to another, and the node is killed when only one file has it."""

import contextlib
import sqlite3

from history import NO_QUORUM
from processes import ScratchTest, wait_until

BOTH = "SELECT x FROM main.t UNION ALL SELECT x FROM other"


class TwoDatabasesTest(ScratchTest):
    def attach(self, name):
        self.cluster.node(name).insist(f"ATTACH 'file:{name}/second.db?vfs=dqlite&timeout=60s&read=local' AS second")

    def crash_between_the_files(self, name):
        node = self.cluster.node(name)
        self.attach(name)
        for table, value in (("t", 100), ("second.other", 0)):
            node.insist(f"CREATE TABLE IF NOT EXISTS {table}(x)")
            node.insist(f"REPLACE INTO {table}(rowid, x) VALUES(1, {value})")
        node.insist("SELECT dqlite_checkpoint()")

        with contextlib.closing(sqlite3.connect(self.directory / name / "app.db", timeout=60)) as reader:
            reader.executescript("BEGIN; SELECT * FROM t")  # blocks the checkpoints of this file
            node.sql("CREATE TEMP TRIGGER transfer AFTER UPDATE ON main.t BEGIN UPDATE other SET x = 100; END")
            self.earlier_log = {path: path.read_bytes() for path in (self.directory / name / "dqlite-node").glob("log-*")}
            node.insist("UPDATE main.t SET x = 0")
            node.sql("DETACH second")
            wait_until(lambda: self.stock(f"{name}/second.db", "SELECT x FROM other;") == ["100"], "the update of one file")
            for each in self.cluster.running().values():
                each.kill()

    def lose_the_entry(self):
        for path, content in self.earlier_log.items():
            path.write_bytes(content)

    def assert_withheld(self, node):
        code, message = node.fails(BOTH)
        self.assertEqual(NO_QUORUM, code, message)
        self.assertIn("second.db is ahead", message)
        self.assertEqual([100], node.sql("SELECT x FROM main.t"))
        self.assertEqual(["second.db"], node.sql("SELECT name FROM dqlite_databases WHERE state = 'unavailable'"))

    def restart_alone(self, name):
        node = self.cluster.nodes[name] = self.idle().enter(self.cluster.uri(name, timeout="200ms") + "&read=local", busy_s=0.1)
        self.attach(name)
        return node

    def test_C5_member_that_restarts_alone_shows_the_whole_transaction(self):
        self.cluster.form()
        self.crash_between_the_files("n3")
        self.assertEqual([0, 100], self.restart_alone("n3").sql(BOTH))

    def test_C5_member_whose_log_has_lost_the_transaction_waits_for_a_leader(self):
        self.cluster.form()
        self.crash_between_the_files("n3")
        self.lose_the_entry()
        node = self.restart_alone("n3")
        self.assert_withheld(node)
        guest = self.idle().enter("file:n3/second.db?vfs=dqlite&timeout=5s&read=local", busy_s=0)
        self.assertEqual(NO_QUORUM, guest.fails("SELECT x FROM other")[0])

        self.cluster.start("n1", "n2")
        self.assertEqual([100], guest.insist("SELECT x FROM other"))
        self.assertEqual([0, 100], node.insist(BOTH))

    def test_C5_only_member_keeps_part_of_a_transaction_only_by_a_forced_recovery(self):
        self.crash_between_the_files("n1")
        self.lose_the_entry()
        node = self.restart_alone("n1")
        self.assert_withheld(node)
        self.assertIn("dqlite_recover('force')", node.status("fault"))
        node.end()

        self.cluster.node("n1").sql("SELECT dqlite_recover('force')")
        self.cluster.node("n1").end()
        self.attach("n1")
        self.assertEqual([100, 100], self.cluster.node("n1").sql(BOTH))
