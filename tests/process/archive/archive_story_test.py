"""An accident and the loss of all machines, repaired with the commands of the manual."""

import json
import shutil
import subprocess

from archiving import NODES
from controlling import CTL
from processes import TIMER_PAUSE_S, WritersTest, wait_until
from s3_servers import PROGRAMS, RealServer
from worker import Worker

ORDERS = 2000
ALL_ORDERS = "SELECT group_concat(id || ' ' || item) FROM (SELECT * FROM orders ORDER BY id)"


class ArchiveStoryTest(WritersTest):
    PAUSE_S = TIMER_PAUSE_S

    def create_store(self):
        """Returns the settings for a bucket of MinIO, or for a directory if that is not installed."""
        store = self.directory / "store"
        store.mkdir()
        if not (PROGRAMS / "minio").exists():
            return f"store={store}\n"
        server = RealServer("minio", store)
        self.addCleanup(server.end)
        server.wait_until_ready()
        return server.settings()

    def start_nodes(self, *names):
        """All nodes always have the same parameters."""
        parameters = f"&join={','.join(map(self.address, NODES))}&archive={self.directory}/archive.conf&restore=latest&timeout=60s"
        for name in names:
            self.workers[name] = Worker(self.directory, name, self.ports[name], parameters, pause_s=self.PAUSE_S)
            self.all_workers.append(self.workers[name])
        for name in names:
            self.workers[name].answer()

    def sql(self, name, *statements):
        """Runs statements in a guest of a node, and returns the values of the last. Each must bear a repetition."""
        guest = self.idle().enter(f"file:{name}/app.db?vfs=dqlite&timeout=60s")
        results = [guest.insist(statement) for statement in statements]
        guest.end()
        return results[-1]

    def ctl(self, *arguments):
        done = subprocess.run([CTL, *arguments, "--json"], cwd=self.directory, capture_output=True, text=True, stdin=subprocess.DEVNULL)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)
        return json.loads(done.stdout)

    def restore(self, at, path, database="app.db"):
        """Restores as on a machine that has only the settings, and returns the content."""
        self.ctl("restore", "--archive", "archive.conf", "--database", database, "--at", at, "--to", path)
        return (self.directory / path).read_bytes()

    def back_up(self, name, path):
        """Returns the position and the content of a backup."""
        position, = self.sql(name, f"SELECT printf('%.11s%x', dqlite_position(), dqlite_backup('{path}'))")
        return position, (self.directory / path).read_bytes()

    def kill_leader(self):
        address, = wait_until(lambda: [each for each in self.sql("n1", "SELECT dqlite_leader()") if each], "a leader")
        name = next(name for name in NODES if self.address(name) == address)
        self.workers[name].kill()
        self.start_nodes(name)
        self.workers[name].go()
        self.wait_for_progress()

    def test_deleted_rows_come_back_and_so_does_a_lost_cluster(self):
        (self.directory / "archive.conf").write_text(self.create_store() + f"every=200ms\nkey={'5a' * 32}\n")
        self.start_nodes(*NODES)
        orders = self.sql("n1", "ATTACH 'file:n1/second.db?vfs=dqlite' AS second", "CREATE TABLE IF NOT EXISTS main.t(row TEXT, body TEXT)",
                          "CREATE TABLE IF NOT EXISTS second.t(row TEXT)", "CREATE TABLE IF NOT EXISTS orders(id INTEGER PRIMARY KEY, item)",
                          f"WITH s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < {ORDERS}) REPLACE INTO orders SELECT i, random() FROM s",
                          "SELECT dqlite_archive_now()", ALL_ORDERS)
        for worker in self.workers.values():
            worker.go()
        self.wait_for_progress()
        self.kill_leader()
        backups = [self.back_up("n2", "first.db")]
        self.sql("n3", "DELETE FROM orders")
        self.kill_leader()
        backups.append(self.back_up("n1", "second.db"))

        accident, *_ = self.ctl("history", "--database", "n1/app.db", "--since", "1h", "--most", "deleted")
        self.assertEqual(("orders", 0, 0, ORDERS), (accident["name"], accident["inserted"], accident["updated"], accident["deleted"]))
        self.ctl("restore", "--database", "n1/app.db", "--at", accident["before"], "--to", "before.db")
        self.assertEqual(orders, self.sql("n1", "ATTACH 'file:before.db?vfs=unix' AS old", "INSERT OR IGNORE INTO orders SELECT * FROM old.orders", ALL_ORDERS))

        # The machines are lost while they write. The transaction makes n2 apply all that was acknowledged before it.
        archived = set().union(*(worker.acknowledged.copy() for worker in self.all_workers))
        backups.append(self.back_up("n2", "third.db"))
        self.sql("n2", "PRAGMA user_version = 1", "SELECT dqlite_archive_now()")
        self.wait_for_progress()
        for worker in self.workers.values():
            worker.kill()
        for name in NODES:
            shutil.rmtree(self.directory / name)

        span, = self.ctl("archive", "--archive", "archive.conf")
        self.assertIsNone(span["drill_problem"])
        for position, content in backups:
            self.assertTrue(content == self.restore(position, f"{position}.db"), position)
        latest = self.restore("latest", "latest.db")
        self.start_nodes(*NODES)
        for name in NODES:
            self.assertEqual(orders, self.sql(name, ALL_ORDERS))
            self.assertTrue(latest[100:] == self.back_up(name, f"new-{name}.db")[1][100:], name)  # the header has the position
        rows = set(self.stock("latest.db", "SELECT row FROM t"))
        self.assertEqual(set(), archived - rows)
        for worker in self.all_workers:  # later transactions may be lost
            worker.acknowledged &= rows
        for worker in self.workers.values():
            worker.go()
        self.wait_for_progress()
        self.check()
        position, content = self.back_up("n3", "last.db")
        self.sql("n3", "SELECT dqlite_archive_now()")
        self.assertTrue(content == self.restore("latest", "new-latest.db"), position)
