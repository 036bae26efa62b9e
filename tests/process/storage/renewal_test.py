"""A copy that differs: a page of a follower's file is damaged, and changed on the leader before it can be repaired."""

import os
import shutil
import unittest

from processes import IS_LONG, ScratchTest, wait_until

from cluster import Cluster
from retries import REPAIR

ROWS = 2000


class RenewalTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.cluster = cluster = Cluster(self.directory)
        self.addCleanup(cluster.end)
        cluster.open("n1", f"listen={cluster.address('n1')}&timeout=20s")
        cluster.run("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, x); "
                    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < "
                    f"{ROWS}) INSERT INTO t SELECT i, randomblob(3000) FROM n;")
        for name in ("n2", "n3"):
            cluster.open(name, f"listen={cluster.address(name)}&join={cluster.address('n1')}")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])

    def corrupt_a_changed_page(self, name):
        cluster = self.cluster
        cluster.wait_answer(name, "SELECT count(*) FROM t;", [str(ROWS)])
        cluster.run(name, "SELECT dqlite_checkpoint();")
        cluster.shells[name].hold()
        try:
            with open(self.directory / name / "app.db", "r+b") as file:
                for page in (50, 500):
                    file.seek(4096 * page + 300)
                    file.write(b"rot")
            # After this checkpoint no node has the old pages any more.
            cluster.run(cluster.write(["n1", "n2"], "UPDATE t SET x = randomblob(3000);"), "SELECT dqlite_checkpoint();")
            cluster.wait_answer("n2", "SELECT count(*) FROM dqlite_status WHERE name = 'wal_frames' AND value = 0;", ["1"])
        finally:
            cluster.shells[name].resume()

    def check_equal(self, name):
        newest = self.cluster.run(self.cluster.wait_leader(self.cluster.shells), "SELECT sum(length(x)), max(hex(substr(x, 1, 8))) FROM t;")
        self.cluster.wait_answer(name, "SELECT sum(length(x)), max(hex(substr(x, 1, 8))) FROM t;", newest, also=REPAIR)
        self.cluster.wait_answer(name, "SELECT count(*) FROM dqlite_status WHERE name IN ('warning', 'fault') "
                                 "AND value IS NOT NULL;", ["0"], also=REPAIR)
        self.assertEqual(["follower"], self.cluster.run(name, "SELECT value FROM dqlite_status WHERE name = 'state';"))
        self.assertEqual(["ok"], self.cluster.run(name, "PRAGMA integrity_check;"))
        self.assertEqual(["ok|3"], self.cluster.run(name, "SELECT result, count(*) FROM dqlite_verify GROUP BY 1;"))

    def test_a_follower_gets_its_copy_anew_by_itself(self):
        self.corrupt_a_changed_page("n3")
        self.check_equal("n3")
        self.cluster.write(self.cluster.shells, "DELETE FROM t WHERE id % 2;")
        self.check_equal("n3")

    def check_all(self, names, row):
        """Checks that every copy is intact and has `row`, also in its file."""
        for name in names:
            self.cluster.wait_answer(name, f"SELECT count(*) FROM t WHERE id = {row};", ["1"], also=REPAIR)
            self.cluster.wait_answer(name, "PRAGMA integrity_check;", ["ok"], also=REPAIR)
            self.cluster.wait_answer(name, "SELECT count(*) FROM dqlite_status WHERE name IN ('warning', 'fault') "
                                     "AND value IS NOT NULL;", ["0"], also=REPAIR)
            wait_until(lambda: self.stock(f"{name}/app.db", f"SELECT count(*) FROM t WHERE id = {row}") == ["1"],
                       f"the file of {name}")
        self.assertEqual(["ok|3"], self.cluster.run(names[0], "SELECT result, count(*) FROM dqlite_verify GROUP BY 1;"))

    def test_a_file_that_others_write_over_is_got_anew_on_a_follower_and_on_the_leader(self):
        names = ["n1", "n2", "n3"]
        self.stock("other.db", "CREATE TABLE other(x); INSERT INTO other VALUES('precious')")
        row = ROWS
        for is_leader, overwrite in ((False, lambda file: shutil.copyfile(self.directory / "other.db", file)),
                                     (True, lambda file: os.truncate(file, 100 * 4096))):
            leader = self.cluster.wait_leader(names)
            name = leader if is_leader else next(name for name in names if name != leader)
            self.cluster.run(name, "SELECT dqlite_checkpoint();")
            overwrite(self.directory / name / "app.db")
            # After this no node has the overwritten pages any more.
            for _ in range(2):
                row += 1
                self.cluster.write(names, f"REPLACE INTO t VALUES({row}, 'later');", also=REPAIR)
                self.cluster.run(self.cluster.wait_leader(names), "UPDATE t SET x = randomblob(3000) WHERE id < 500; "
                                 "SELECT dqlite_checkpoint();")
            self.check_all(names, row)
        self.assertEqual(["precious"], self.stock("other.db", "SELECT x FROM other"))

    @unittest.skipUnless(IS_LONG, "a hand-over that fails is retried after half a minute")
    def test_a_leader_whose_file_is_truncated_twice_hands_over_twice(self):
        cluster, names = self.cluster, ["n1", "n2", "n3"]
        for row in (ROWS + 1, ROWS + 2):
            cluster.wait_answer("n1", f"SELECT dqlite_transfer('{cluster.address('n1')}');", [cluster.address("n1")], also="cannot lead now")
            cluster.run("n1", "SELECT dqlite_checkpoint();")
            os.truncate(self.directory / "n1" / "app.db", 100 * 4096)
            cluster.run("n1", "SELECT count(*) FROM dqlite_verify;")  # meets the damage
            cluster.write(["n2", "n3"], f"REPLACE INTO t VALUES({row}, 'later');")
            self.check_all(names, row)
