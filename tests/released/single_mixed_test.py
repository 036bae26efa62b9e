"""The first use of --single raises the feature level. Older members prevent that, and older libraries are refused afterwards."""

import child
from launching import RUN
from processes import EXTENSION
from single import SingleTest, until
from upgrade_test import FIFTH, FOURTH, PREVIOUS, released


class SingleMixedTest(SingleTest):
    def with_library(self, library, uri):
        self.extension = library
        program = self.idle()
        self.extension = EXTENSION
        return program, f"file:{uri}&vfs=dqlite&timeout=60s"

    def single(self, *program):
        return self.execute(RUN, "--single", "--database", "n1/app.db", "--", *program)

    def test_a_leader_of_the_previous_release_grants_the_lock(self):
        older, uri = self.with_library(released(PREVIOUS), f"n2/app.db?listen={self.addresses['n2']}")
        older.enter(uri).sql("CREATE TABLE t(x)")
        self.cluster.node("n1", f"join={self.addresses['n2']}")

        done = self.single("sqlite3", "n1/app.db", ".timeout 60000", "INSERT INTO t VALUES(7)")
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertEqual([7], older.rows())

    def test_a_program_moves_to_and_from_a_node_of_261f0b8d(self):
        older, uri = self.with_library(released(FIFTH), f"n1/app.db?listen={self.addresses['n1']}")
        older.enter(uri).sql("CREATE TABLE t(x)")
        self.launch("n1", program=["sleep", "1000"], alone=True)
        self.run_number(1)
        for name in ("n2", "n3"):
            self.launch(name, "--join", self.addresses["n1"], program=["sleep", "1000"], alone=True)
        self.wait_for_voters("n1")

        for leader in ("n1", "n3"):
            until(lambda: self.ctl("n3", "transfer", self.addresses[leader]).returncode == 0, "the transfer")
            for name in ("n2", "n1"):
                self.wait_for_waiters("n3", 2)
                self.assertIn(self.addresses[name], self.ctl("n3", "switchover", self.addresses[name]).stdout)
        self.assertIn("cannot force", self.ctl("n3", "switchover", "--force").stderr)

    def test_an_older_member_is_named_and_the_cluster_can_still_be_downgraded(self):
        first = self.cluster.node("n1")
        first.sql("CREATE TABLE t AS SELECT 7 AS x")
        older, uri = self.with_library(released(FOURTH), f"n2/app.db?listen={self.addresses['n2']}&join={self.cluster.addresses['n1']}")
        older.enter(uri)

        done = self.single("touch", "started")
        self.assertEqual(1, done.returncode)
        self.assertIn(f"({self.addresses['n2']}) runs an older version", done.stderr)
        self.assertFalse((self.directory / "started").exists())

        first.end()
        downgraded, uri = self.with_library(released(FOURTH), "n1/app.db?log=off")
        self.assertEqual([7], downgraded.enter(uri).rows())

    def test_a_member_of_261f0b8d_prevents_files_because_it_would_run_the_program_without_them(self):
        self.cluster.node("n1").sql("CREATE TABLE t(x)")
        older, uri = self.with_library(released(FIFTH), f"n2/app.db?listen={self.addresses['n2']}&join={self.cluster.addresses['n1']}")
        older.enter(uri)

        done = self.execute(RUN, "--single", "--files", "n1", "--database", "n1/app.db", "--", "true")
        self.assertRegex(done.stderr, "cannot use --files.*runs an older version")
        self.assertEqual((1, 0), (done.returncode, self.single("true").returncode))

    def test_a_program_with_an_older_library_is_refused(self):
        self.launch("n1", program=["sleep", "1000"], alone=True)
        self.run_number(1)

        older, uri = self.with_library(released(FOURTH), "n1/app.db?log=off")
        self.assertIn("upgrade that library", older.fails(child.enter, uri)[1])

        self.launchers["n1"].process.terminate()
        self.launchers["n1"].process.wait()
        self.assertRegex(older.fails(child.enter, uri)[1], "format version 4.*use the newer build")
