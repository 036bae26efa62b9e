"""A member whose file another program changed, replaced or deleted while the member was down."""

import os
import sqlite3

from cluster import Cluster
from processes import ScratchTest, wait_until
from retries import REPAIR

NAMES = ["n1", "n2", "n3"]
WARNING = "SELECT value FROM dqlite_status WHERE name = 'warning';"


class ChangedMemberTest(ScratchTest):
    def begin(self, names):
        self.cluster = cluster = Cluster(self.directory)
        self.addCleanup(cluster.end)
        cluster.open("n1", f"listen={cluster.address('n1')}&timeout=20s")
        cluster.run("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(0, zeroblob(50000));")
        for name in names[1:]:
            cluster.open(name, f"listen={cluster.address(name)}&join={cluster.address('n1')}&timeout=20s")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3" if len(names) == 3 else "1"])

    def stop(self, name, rows=1):
        self.cluster.wait_answer(name, "SELECT count(*) FROM t;", [str(rows)])
        self.cluster.quit(name)

    def stop_all(self):
        for name in NAMES:
            self.cluster.wait_answer(name, "SELECT count(*) FROM t;", ["1"])
        for name in NAMES:
            self.cluster.quit(name)

    def check_served(self, name, rows):
        self.cluster.wait_answer(name, "SELECT count(*) FROM t;", [str(rows)], also=REPAIR)
        self.cluster.wait_answer(name, "SELECT DISTINCT result FROM dqlite_verify;", ["ok"])

    def test_the_file_is_moved_aside_and_replaced_by_the_clusters_copy(self):
        self.begin(NAMES)
        cluster, file = self.cluster, self.directory / "n3" / "app.db"
        self.stock("other.db", "PRAGMA page_size = 512; CREATE TABLE t(id, x); INSERT INTO t VALUES(-1, 'foreign')")

        def crash_in(mode, end):
            def program():
                plain = sqlite3.connect("n3/app.db", isolation_level=None)
                plain.executescript(f"PRAGMA journal_mode = {mode}; INSERT INTO t VALUES(-1, 'foreign'); PRAGMA cache_size = 1;"
                                    f"BEGIN; INSERT INTO t VALUES(-2, zeroblob(500000)); {end}")
                os._exit(0)

            self.program(program)
        changes = [lambda: self.stock(file, "INSERT INTO t VALUES(-1, 'foreign')"), lambda: (self.directory / "other.db").rename(file),
                   lambda: crash_in("wal", "ROLLBACK"), lambda: crash_in("delete", ""), file.unlink]
        rows = 1
        for number, change in enumerate(changes, 1):
            self.stop("n3", rows)
            change()
            # In every other round the cluster is still at the state of the lost file.
            if number % 2:
                cluster.write(NAMES[:2], f"REPLACE INTO t VALUES({number}, 'meanwhile');")
                rows += 1
            self.assertEqual([], cluster.reopen("n3"))
            self.assertEqual(["0"], cluster.run("n3", "SELECT count(*) FROM t WHERE id < 0;"))
            self.check_served("n3", rows)
            if change is changes[-1]:
                self.assertIn(f"{file} was missing", cluster.run("n3", WARNING)[0])
            else:
                self.assertIn(f"moved to {file}.changed-{number};", cluster.run("n3", WARNING)[0])
                self.assertEqual(["foreign"], self.stock(f"{file}.changed-{number}", "SELECT x FROM t WHERE id < 0"))
        self.stop("n3", rows)
        self.assertEqual(["ok", str(rows)], self.stock(file, "PRAGMA integrity_check; SELECT count(*) FROM t"))
        cluster.reopen("n3")
        self.assertIn(f"{file}.changed-1 was moved aside", "".join(cluster.run("n3", WARNING)))
        for changed in file.parent.glob("*.changed-*"):
            changed.unlink()
        wait_until(lambda: str(file) not in "".join(cluster.run("n3", WARNING)), "the warning to end")

    def test_wal_mode_on_all_members_with_a_program_that_keeps_the_file_open(self):
        self.begin(NAMES)
        self.stop_all()
        for name in NAMES:
            plain = sqlite3.connect(self.directory / name / "app.db")
            self.addCleanup(plain.close)
            plain.executescript("PRAGMA journal_mode = wal; SELECT count(*) FROM t")
            self.assertEqual([], self.cluster.open(name, "timeout=100ms"))
        for name in NAMES:
            self.assertEqual([], self.cluster.run(name, f".open 'file:{name}/app.db?vfs=dqlite&timeout=20s'"))
        self.cluster.write(NAMES, "REPLACE INTO t VALUES(1, 'later');")
        self.check_served("n1", 2)

    def test_without_the_others_nothing_is_served_and_a_restart_does_not_forget_that(self):
        self.begin(NAMES)
        cluster = self.cluster
        self.stop_all()
        self.stock("n1/app.db", "DELETE FROM t")
        for _ in range(2):
            cluster.open("n1", "timeout=100ms&read=local")
            report, error = cluster.run("n1", "SELECT count(*) FROM t;")
            self.assertIn("a read failed", report)
            self.assertIn("disk I/O error", error)
            self.assertIn("was changed or deleted while this node was down", cluster.run("n1", "SELECT dqlite_last_error();")[0])
            cluster.kill("n1")
        self.assertEqual(["app.db", "app.db.changed-1"], sorted(path.name for path in self.directory.glob("n1/app.db*")))
        cluster.reopen("n1")
        cluster.open("n2", "timeout=20s")
        cluster.run("n1", ".open 'file:n1/app.db?vfs=dqlite&timeout=20s'")
        cluster.write(["n1", "n2"], "REPLACE INTO t VALUES(1, 'later');", also=REPAIR)
        cluster.wait_answer("n1", "SELECT count(*) FROM t;", ["2"], also=REPAIR)

    def test_the_only_voter_gets_the_copy_of_its_standby(self):
        self.begin(NAMES[:2])
        self.cluster.wait_answer("n2", "SELECT count(*) FROM t;", ["1"])
        self.stop("n1")
        (self.directory / "n1" / "app.db").unlink()
        self.cluster.reopen("n1")
        self.cluster.write(["n1"], "REPLACE INTO t VALUES(1, 'later');")
        self.check_served("n2", 2)
        wait_until(lambda: self.stock("n1/app.db", "SELECT length(x) FROM t WHERE id = 0") == ["50000"], "the file")
