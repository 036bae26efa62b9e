"""Nodes on file systems that are really full: nothing is lost, reads work, and writes do when there is space again."""

import contextlib
import os
import subprocess
import time

import pytest

import child
from application_database import READERS, create_application, read_once
from controlling import CTL
from disks import DiskNode, insert_rows
from nodes import NODES, TIMEOUT_S, Node
from processes import IS_LONG, ScratchTest, free_port, wait_until

MB = 1 << 20


class FullDiskTest(ScratchTest):
    """Every small disk is a tmpfs."""

    def make_disks(self, **megabytes):
        mounts = []
        for name, size in megabytes.items():
            (self.directory / name).mkdir()
            mounts.append(f"mount -t tmpfs -o size={size}m none '{self.directory / name}'")
        self.mount_all(mounts, "no user namespace with a file system of its own", as_user=True)

    def free(self, name):
        found = os.statvfs(self.path(name))
        return found.f_bavail * found.f_frsize

    def fill(self, name):
        """Writes until not a byte is left."""
        with open(self.path(name + "/filler"), "ab", buffering=0) as filler:
            for size in (MB, 4096, 1):
                try:
                    while True:
                        filler.write(b"x" * size)
                except OSError:
                    pass

    def empty(self, name):
        os.unlink(self.path(name + "/filler"))

    def node(self, name, parameters=""):
        return DiskNode(self, f"file:{self.directory}/{name}/app.db?vfs=dqlite&timeout=20000{parameters}")

    def fill_until_refused(self, node, name):
        """Fills the disk until a write is refused, and returns the code of the refusal."""
        for _ in range(100):
            self.fill(name)
            said = node.write_rows(1, 200)
            if said != "done":
                return said.split()[0]
        self.fail("a full disk takes everything")

    @pytest.mark.release
    def test_the_log_of_a_small_disk_leaves_room_for_the_database(self):
        self.make_disks(n1=64)
        node = self.node("n1")
        node.ask("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
        # Three times the size of the disk goes through the log, and nine times in the long run.
        for _ in range(150 if IS_LONG else 50):
            said = node.write_rows(1, 200)
            if said != "done":  # writes may be faster than checkpoints free space, but not for long
                self.assertEqual("SQLITE_FULL", said.split()[0])
                wait_until(lambda: node.write_rows(1, 200) == "done", "space that the log gives back")
            if self.free("n1") < MB:
                wait_until(lambda: self.free("n1") > MB, "space that the log gives back")
        self.assertEqual("200 ok", node.ask("SELECT count(*), (SELECT * FROM pragma_integrity_check) FROM t"))

    def test_a_node_on_a_full_disk_refuses_writes_serves_reads_and_recovers(self):
        self.make_disks(n1=64)
        node = self.node("n1")
        node.ask("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
        self.assertEqual("done", node.write_rows(1, 200))
        self.assertEqual("SQLITE_FULL", self.fill_until_refused(node, "n1"))
        self.assertIn("no space is left for the Raft log", node.ask("SELECT dqlite_last_error()"))
        self.assertEqual("200", node.ask("SELECT count(*) FROM t"))
        self.assertEqual("leader", node.ask("SELECT value FROM dqlite_status WHERE name = 'state'"))
        wait_until(lambda: "no space is left" in node.ask("SELECT value FROM dqlite_status WHERE name = 'warning'"),
                   "a warning")
        self.empty("n1")
        wait_until(lambda: node.write_rows(201, 201) == "done", "the node to recover")
        self.assertEqual("201 ok", node.ask("SELECT count(*), (SELECT * FROM pragma_integrity_check) FROM t"))

    def test_a_lack_of_inodes_is_named(self):
        (self.directory / "n1").mkdir()
        self.mount_all([f"mount -t tmpfs -o size=200m,nr_inodes=64 none '{self.directory}/n1'"], "no user namespace with a file system of its own",
                       as_user=True)
        node = self.node("n1")
        node.ask("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
        fillers = []

        def is_refused():
            with contextlib.suppress(OSError):
                while True:
                    fillers.append(self.path(f"n1/filler{len(fillers)}"))
                    fillers[-1].touch()
            return node.write_rows(1, 200) != "done"

        wait_until(is_refused, "a refusal")
        self.assertIn("no free inodes", node.ask("SELECT dqlite_last_error()"))
        wait_until(lambda: "no free inodes" in (node.status("warning") or ""), "a warning")
        for command in (["backup", "n1/backup.db"], ["backup", "--all", "n1/all"], ["key", "n1/cluster.key"]):
            words = [self.directory / word if "/" in word else word for word in (*command, "--database", "n1/app.db")]
            self.assertIn("no free inodes", subprocess.run([*self.inside, CTL, *words], capture_output=True, text=True).stderr)

        for filler in fillers:
            filler.unlink(missing_ok=True)
        wait_until(lambda: node.write_rows(201, 201) == "done", "the node to recover")

    def test_a_new_node_takes_less_than_a_megabyte(self):
        self.make_disks(n1=1)
        node = self.node("n1")
        node.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
        self.assertEqual("done", node.write_rows(1, 2))

    def test_B5_a_transaction_that_exceeds_the_small_segments_of_a_full_disk_is_refused_before_it_is_proposed(self):
        self.make_disks(n1=64)
        node = self.node("n1")
        node.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
        wait_until(lambda: [path for path in self.path("n1/dqlite-node").glob("spare-*") if path.stat().st_size >= MB // 2], "the spare")
        self.fill("n1")
        self.assertEqual("error 13", node.ask("INSERT INTO t VALUES(1, randomblob(700000))"))
        self.assertIn("no space is left for the Raft log", node.ask("SELECT dqlite_last_error()"))
        self.assertEqual("done", node.write_rows(2, 11))
        self.empty("n1")
        node.sql("INSERT INTO t VALUES(1, randomblob(700000))")
        self.assertEqual("11", node.ask("SELECT count(*) FROM t"))

    def test_a_snapshot_needs_space_only_for_the_changes_and_reports_a_shortage(self):
        self.make_disks(n2=160)
        (self.directory / "n1").mkdir()
        first, second = (f"127.0.0.1:{free_port()}" for _ in range(2))
        leader = self.node("n1", f"&listen={first}")
        leader.insist("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
        leader.insist("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 2000) INSERT INTO t(x) SELECT randomblob(20000) FROM n")
        leader.insist("SELECT dqlite_checkpoint()")
        member = self.node("n2", f"&listen={second}&join={first}")
        wait_until(lambda: member.ask("SELECT count(*) FROM t") == "2000", "the first snapshot")

        def miss_entries(statement, free_mb):
            """A leader keeps no Raft log for a spare."""
            leader.insist("SELECT dqlite_role(?, 'spare')", second)
            leader.insist(statement)
            missed = leader.status("commit_index")
            wait_until(lambda: leader.insist("SELECT dqlite_checkpoint()") and leader.status("log_start") >= missed, "the compaction")
            with open(self.path("n2/filler"), "ab") as filler:
                os.posix_fallocate(filler.fileno(), 0, self.free("n2") - free_mb * MB)
            leader.insist("SELECT dqlite_role(?, 'standby')", second)

        miss_entries("UPDATE t SET x = 'changed' WHERE id = 7", free_mb=30)
        wait_until(lambda: member.ask("SELECT x FROM t WHERE id = 7") == "changed", "the second snapshot")
        self.empty("n2")

        miss_entries("UPDATE t SET x = randomblob(20001)", free_mb=30)
        wait_until(lambda: "not enough disk space" in (member.status("warning") or ""), "a warning")
        self.empty("n2")
        wait_until(lambda: member.ask("SELECT min(length(x)) FROM t") == "20001", "the third snapshot")
        wait_until(lambda: "snapshot" not in (member.status("warning") or ""), "the end of the warning")

    def start_with_large_file(self):
        """Returns a node whose database takes 60 % of its disk."""
        self.make_disks(n1=120)
        fill = "CREATE TABLE t(id INTEGER PRIMARY KEY, x); CREATE TABLE event AS SELECT randomblob(104000) FROM generate_series(1, 720)"
        subprocess.run([*self.inside, "sqlite3", self.directory / "n1/app.db", fill], check=True)
        return self.node("n1")

    def assert_shrunk(self, node):
        node.sql("SELECT dqlite_checkpoint()")
        self.assertLess(self.path("n1/app.db").stat().st_size, MB)
        self.assertEqual("done", node.write_rows(1, 20))

    def test_vacuum_frees_a_disk_that_is_over_half_full(self):
        node = self.start_with_large_file()
        for statement in ("PRAGMA secure_delete = OFF", "DROP TABLE event", "VACUUM"):
            node.sql(statement)
        self.assert_shrunk(node)

    def test_restore_of_a_small_file_frees_a_disk_that_is_over_half_full(self):
        node = self.start_with_large_file()
        small = self.directory / "small.db"
        subprocess.run(["sqlite3", small, "CREATE TABLE t(id INTEGER PRIMARY KEY, x)"], check=True)
        subprocess.run([*self.inside, CTL, "restore", small, "--database", self.directory / "n1/app.db", "--yes", "--timeout", "60s"], check=True)
        self.assert_shrunk(node)

    def test_a_node_that_is_killed_on_a_full_disk_starts_again(self):
        self.make_disks(n1=64)
        node = self.node("n1")
        node.ask("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
        self.assertEqual("done", node.write_rows(1, 200))
        self.fill_until_refused(node, "n1")
        node.kill()
        node = self.node("n1")
        self.assertEqual("200", node.ask("SELECT count(*) FROM t"))
        self.empty("n1")
        wait_until(lambda: node.write_rows(201, 201) == "done", "the node to recover")
        self.assertEqual("201 ok", node.ask("SELECT count(*), (SELECT * FROM pragma_integrity_check) FROM t"))

    def form_on_small_disks(self):
        """Returns three voters by their names, of which n1 leads. They have an application's database, and the table t with 50 rows."""
        self.make_disks(n1=64, n2=64, n3=64)
        self.joining = {name: f"&listen=127.0.0.1:{free_port()}" for name in NODES}
        join = "&join=" + ",".join(each.removeprefix("&listen=") for each in self.joining.values())
        for name in NODES:
            self.joining[name] += join
        nodes = {name: Node(self.start(child.serve, prefix=self.inside)) for name in NODES}
        for name, node in nodes.items():
            node.send(child.enter, f"file:{self.directory}/{name}/app.db?vfs=dqlite&timeout=20000{self.joining[name]}")
        for node in nodes.values():
            node.answer()

        nodes["n1"].insist(create_application)
        nodes["n1"].insist("CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, x)")
        wait_until(lambda: nodes["n1"].sql("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == [3], "voters")
        wait_until(lambda: nodes["n1"].run(insert_rows, 1, 50) == "done", "the rows")
        return nodes

    def roles(self, nodes):
        leader = wait_until(lambda: [name for name, node in nodes.items() if node.status("state") == "leader"], "a leader")[0]
        return leader, [name for name in nodes if name != leader]

    def read_on_all(self, nodes):
        for name, node in nodes.items():
            uri = f"file:{self.directory}/{name}/app.db?vfs=dqlite&timeout=60s"
            for reader in READERS:
                self.assertEqual([50], node.run(read_once, uri, reader, "SELECT count(*) FROM t WHERE id <= 50"), (name, reader))

    def test_fresh_reads_continue_while_no_follower_can_store_an_entry(self):
        nodes = self.form_on_small_disks()
        leader, followers = self.roles(nodes)
        writer = DiskNode(self, f"file:{self.directory}/{leader}/app.db?vfs=dqlite&timeout=3s")

        def is_refused():
            for name in followers:
                self.fill(name)
            self.read_on_all(nodes)  # the followers then have leases, and commit early
            return writer.write_rows(51, 70) != "done" and all("disk full" in (nodes[name].status("warning") or "") for name in followers)
        wait_until(is_refused, "a refused write", TIMEOUT_S)
        self.read_on_all(nodes)

        for name in followers:
            self.empty(name)
        wait_until(lambda: writer.write_rows(51, 51) == "done", "a write", TIMEOUT_S)

    def test_a_leader_restarts_and_serves_reads_while_all_disks_are_full(self):
        nodes = self.form_on_small_disks()
        leader, _ = self.roles(nodes)
        self.read_on_all(nodes)
        for name in NODES:
            self.fill(name)
        nodes[leader].kill()
        for spare in self.path(f"{leader}/dqlite-node").glob("spare-*"):
            spare.unlink()  # the start would otherwise gain its space
        self.fill(leader)

        nodes[leader] = self.node(leader, f"{self.joining[leader]}&url=http://new.example")
        self.assertIn("cannot save the node's parameters", nodes[leader].status("warning"))
        self.read_on_all(nodes)

        self.empty(leader)
        wait_until(lambda: "cannot save" not in (nodes[leader].status("warning") or ""), "the parameters to be saved")
        self.assertIn("url=http://new.example", self.path(f"{leader}/dqlite-node/parameters").read_text())

    def test_a_follower_creates_and_drops_databases_when_there_is_space_again(self):
        nodes = self.form_on_small_disks()
        leader, (full, _) = self.roles(nodes)
        writer = DiskNode(self, f"file:{self.directory}/{leader}/old.db?vfs=dqlite&timeout=60s")
        writer.insist("CREATE TABLE IF NOT EXISTS t(x)")

        def names():
            return nodes[full].sql("SELECT name FROM dqlite_databases ORDER BY name")
        wait_until(lambda: names() == ["app.db", "old.db"], "the second database")

        self.fill(full)
        writer.enter(f"file:{self.directory}/{leader}/new.db?vfs=dqlite&timeout=60s").insist("CREATE TABLE IF NOT EXISTS t(x)")
        writer.insist("SELECT dqlite_drop('old.db')")
        wait_until(lambda: "No space left" in (nodes[full].status("warning") or ""), "a warning")

        self.empty(full)
        wait_until(lambda: names() == ["app.db", "new.db"], "the follower to recover")
        self.read_on_all(nodes)

    def test_a_leader_with_a_full_disk_leaves_it_to_others(self):
        names = ("n1", "n2", "n3")
        self.make_disks(n1=64, n2=200, n3=200)
        ports = {name: free_port() for name in names}
        nodes = {name: self.node(name, f"&listen=127.0.0.1:{ports[name]}&read=local") for name in names}
        nodes["n1"].ask("CREATE TABLE t(id INTEGER PRIMARY KEY, x)")
        for name in ("n2", "n3"):
            nodes[name].ask(f"SELECT dqlite_join('127.0.0.1:{ports['n1']}')")
        wait_until(lambda: nodes["n1"].ask("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == "3", "voters")
        self.assertEqual("done", nodes["n1"].write_rows(1, 50))

        def leader():
            said = nodes["n3"].ask("SELECT dqlite_leader()")
            return next((name for name in names if said == f"127.0.0.1:{ports[name]}"), None)
        deadline = time.monotonic() + 60
        while leader() == "n1":
            self.assertLess(time.monotonic(), deadline, "n1 leads on")
            self.fill("n1")
            nodes["n1"].write_rows(1, 50)
        wait_until(lambda: leader() not in (None, "n1"), "another leader")
        wait_until(lambda: leader() and nodes[leader()].write_rows(51, 60) == "done", "the new leader to write")
        self.assertEqual("50", nodes["n1"].ask("SELECT count(*) FROM t WHERE id <= 50"))
        self.empty("n1")
        wait_until(lambda: nodes["n1"].ask("SELECT count(*) FROM t") == "60", "n1 to have what was written")
        wait_until(lambda: leader() and
                   nodes[leader()].ask("SELECT group_concat(result) FROM dqlite_verify") == "ok,ok,ok", "equal copies")
