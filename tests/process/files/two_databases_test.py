"""A transaction moves 100 from one database to another, and the node is killed when only one file has it."""

import contextlib
import sqlite3

from processes import ScratchTest, wait_until

BOTH = "SELECT x FROM main.t UNION ALL SELECT x FROM other"


class TwoDatabasesTest(ScratchTest):
    def attach(self, name):
        self.cluster.node(name).insist(f"ATTACH 'file:{name}/second.db?vfs=dqlite' AS second")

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
            node.insist("UPDATE main.t SET x = 0")
            node.sql("DETACH second")
            wait_until(lambda: self.stock(f"{name}/second.db", "SELECT x FROM other;") == ["100"], "the update of one file")
            for each in self.cluster.running().values():
                each.kill()

    def restart_alone(self, name):
        node = self.cluster.nodes[name] = self.new_process().enter(self.cluster.uri(name, timeout="200ms"), busy_s=0.1)
        self.attach(name)
        return node

    def test_C5_member_that_restarts_alone_shows_the_whole_transaction(self):
        self.cluster.form()
        self.crash_between_the_files("n3")
        self.assertEqual([0, 100], self.restart_alone("n3").sql(BOTH))
