"""Deleted rows leave the files of a real node. tests/sim/scenario_erasure_test.cc has the other cases, in virtual time."""

import unittest

from processes import IS_LONG, ScratchTest, wait_until

SECRET = "a row that must not stay"


class Erasure(ScratchTest):
    def files_with_secret(self):
        def has_secret(path):
            try:
                return path.is_file() and SECRET.encode() in path.read_bytes()
            except FileNotFoundError:
                return False
        return [str(path.relative_to(self.directory)) for path in self.directory.glob("n*/**/*") if has_secret(path)]

    @unittest.skipUnless(IS_LONG, "the first erasure comes a minute after the start")
    def test_a_deleted_row_and_a_dropped_database_leave_a_quiet_cluster_and_a_sole_node_with_an_archive(self):
        for name in "n4", "store":
            (self.directory / name).mkdir()
        self.cluster.form()
        member = self.cluster.node("n1")
        sole = self.idle().enter("file:n4/app.db?vfs=dqlite&timeout=60s&archive=store")
        sole.sql("CREATE TABLE t(x)")

        tenant = self.idle().enter("file:n1/tenant.db?vfs=dqlite&timeout=60s")
        tenant.insist("CREATE TABLE IF NOT EXISTS t(x)")
        for process in member, sole, tenant:
            process.sql("PRAGMA secure_delete = ON")
            process.insist("INSERT INTO t VALUES(?)", SECRET)
        tenant.end()
        member.insist("SELECT dqlite_drop('tenant.db')")
        for process in member, sole:
            process.insist("DELETE FROM t")
            process.insist("SELECT dqlite_checkpoint()")
        self.assertEqual({"n1", "n2", "n3", "n4"}, {path[:2] for path in self.files_with_secret() if "/log-" in path})

        wait_until(lambda: not self.files_with_secret(), "the erasure", 300)
        for process in member, sole:
            process.insist("INSERT INTO t VALUES(1)")
        sole.sql("SELECT dqlite_archive_now()")
        self.assertIsNone(sole.status("warning"))
