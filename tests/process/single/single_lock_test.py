"""dqlite_lock() and PRAGMA locking_mode=EXCLUSIVE beside dqlite-run --single."""

import child
from launching import RUN
from locking import EXCLUSIVE, LOCK, TRY_LOCK, check_fenced, lose_lock
from single import SingleTest, open_plainly


class SingleLockTest(SingleTest):
    def program_with_lock(self, on_leader, takeover=None):
        """Returns a program on n1 that has the lock 'jobs'. On a follower, its fences cross the network."""
        options = ["--voters", "1"]
        if not on_leader:
            self.idle().enter(f"file:n2/app.db?vfs=dqlite&timeout=60s&voters=1&listen={self.addresses['n2']}").sql("SELECT dqlite_found()")
            options += ["--join", self.addresses["n2"]]

        program = self.launch("n1", *options, takeover=takeover, alone=True)
        program.run(open_plainly, "n1/app.db")
        program.sql(LOCK, "jobs")
        program.run(child.script, "CREATE TABLE t(x); INSERT INTO t VALUES('held')")
        return program, options

    def check_lost_lock(self, on_leader):
        program, _ = self.program_with_lock(on_leader)
        lose_lock(program)
        check_fenced(self, program, "has lost its lock 'jobs'", "INSERT INTO t VALUES('lost')")
        self.assertEqual(["held"], program.rows())

    def test_a_run_on_the_leader_that_has_lost_its_lock_commits_nothing(self):
        self.check_lost_lock(on_leader=True)

    def test_a_run_on_a_follower_that_has_lost_its_lock_commits_nothing(self):
        self.check_lost_lock(on_leader=False)

    def test_a_replaced_run_that_has_its_lock_commits_nothing(self):
        program, options = self.program_with_lock(on_leader=True, takeover="3s")
        program.stop()  # only its launcher
        self.launch("n1", *options, program=["sleep", "1000"], tag="successor", alone=True)
        self.run_number(2)

        self.assertEqual([1], program.sql(LOCK, "jobs"))
        check_fenced(self, program, "has lost its --single lock", "INSERT INTO t VALUES('replaced')")

    def test_a_launcher_gets_its_lock_if_connections_have_all_their_names(self):
        def take_all_names():
            child.kept.holders = [child.connect("file:n1/app.db?vfs=dqlite&timeout=60s") for _ in range(48)]
            for number, holder in enumerate(child.kept.holders):
                holder.execute(TRY_LOCK, [str(number)])

        self.idle().run(take_all_names)
        done = self.execute(RUN, "--single", "--files", "off", "--database", "n1/app.db", "--", "true")
        self.assertEqual(0, done.returncode, done.stderr)

    def test_a_run_takes_no_exclusive_lock(self):
        program = self.launch("n1", alone=True)
        program.run(open_plainly, "n1/app.db")
        self.assertEqual(["normal"], program.sql(EXCLUSIVE))
        program.sql("CREATE TABLE t(x)")
        self.idle().enter("file:n1/app.db?vfs=dqlite&timeout=60s", busy_s=0).run(child.script, f"{EXCLUSIVE}; SELECT x FROM t")

    def test_the_names_of_connections_are_refused(self):
        done = self.execute(RUN, "--single=sql.jobs", "--files", "off", "--database", "n1/app.db", "--", "true")
        self.assertNotEqual(0, done.returncode)
        self.assertIn("names that begin with 'sql.' belong to dqlite_lock()", done.stderr)
        self.assertEqual([], list((self.directory / "n1").iterdir()))
