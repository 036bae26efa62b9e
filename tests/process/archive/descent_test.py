"""Nodes that start from the archive, or write to another cluster's, and the commands that check, choose and prune."""

import json
import shutil
import subprocess

import child
from archiving import ANY_CALL, CREATE, DAY, HOUR, MINUTE, REMOVE, ArchiveTest, Faults, time_text
from controlling import CTL
from launching import RUN


class DescentTest(ArchiveTest):
    def setUp(self):
        super().setUp()
        self.first = self.write(self.alone())
        self.nodes["n1"].archive_now()

    def container(self, name, at="latest"):
        return self.open(name, parameters=f"&restore={at}")

    def refused_start(self, name, parameters, archive=True):
        (self.directory / name).mkdir(exist_ok=True)
        process = self.process(name)
        self.assertNotEqual(0, process.attempt(child.enter, self.uri(name, archive, parameters))[0])
        process.enter(":memory:")
        reason, = process.sql("SELECT dqlite_last_error()")
        process.end()
        return reason

    def ctl(self, *arguments, node=None):
        """Returns the exit status and the output."""
        self.faults("operator")
        where = ["--database", f"{node}/app.db"] if node else ["--archive", self.settings]
        done = subprocess.run([*Faults.prefix(self.directory / "operator.faults"), CTL, *arguments, *where], cwd=self.directory,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        return done.returncode, done.stdout

    def check_ctl(self, status, text, *arguments, **where):
        code, output = self.ctl(*arguments, **where)
        self.assertEqual(status, code, output)
        self.assertIn(text, output)
        return output

    def test_each_start_continues_its_parent_and_the_history_spans_them_all(self):
        node = self.nodes["n1"]
        for name in ("z.db", "dropped.db", "a.db"):
            node.attach(name, name[:-3])
            node.sql(f"CREATE TABLE {name[:-3]}.t(x)")
        node.sql("DETACH dropped")
        node.sql("SELECT dqlite_drop('dropped.db')")
        self.end("n1")
        objects = self.objects()
        self.assertEqual(self.spans()[0][0], self.container("reader").archive_now())
        self.end("reader")
        self.assertEqual(objects, self.objects())
        for name in ("c1", "c2"):
            self.advance(HOUR)
            node = self.container(name)
            self.keep(node)
            node.attach("z.db", "z")
            self.write(node, table="z.t")
            last = self.write(node)
            self.end(name)
        self.advance(HOUR)
        self.assertEqual(1, len(self.objects("base")))
        self.check_whole()
        self.check_restore(last, "30m")
        self.check_restore(self.first, self.first.time)
        changes = json.loads(self.check_ctl(0, "", "history", "--since", "1 day", "--table", "t", "--json", "--database", "app.db"))
        self.assertEqual(3, len({change["position"].split("-")[1] for change in changes}))

    def test_a_fork_is_refused_with_its_remedies_until_a_choice_ends_it(self):
        other = self.write(self.container("staging"))
        self.end("staging")
        self.nodes["n1"].archive_now()
        self.assertIn("dqlite-ctl archive choose", self.nodes["n1"].warning())
        self.check_ctl(1, "several histories", "archive", node="n1")
        own = self.write(self.nodes["n1"])
        self.nodes["n1"].archive_now()
        self.assertIn("restore=p-", self.refused_start("new", "&restore=latest"))
        self.check_ctl(1, "several histories", "archive")
        self.check_ctl(1, "several histories", "archive", "prune")
        self.check_ctl(2, "needs a running node", "archive", "choose")
        self.check_ctl(0, "is now the latest", "archive", "choose", node="n1")
        self.assertEqual("", self.nodes["n1"].warning())
        self.check_ctl(0, "", "archive")
        self.check_restore(own, "latest")
        self.end("n1")

        # A start from a position is a choice, even if it only reads.
        rows = self.container("back", other.position).rows()
        self.end("back")
        self.assertEqual(rows, self.container("c1").rows())
        self.write(self.nodes["c1"])
        self.end("c1")
        self.assertIn("restore=latest to continue", self.refused_start("again", f"&restore={other.position}"))

    def test_restore_from_never_writes_to_its_archive_and_can_move_it(self):
        self.end("n1")
        self.advance(2 * DAY)
        objects = self.objects()
        staging = self.open("staging", None, f"&restore_from={self.settings}")
        self.assertEqual([1], staging.sql("SELECT count(*) FROM t"))
        self.write(staging)
        moved = self.directory / "moved"
        moved.mkdir()
        state = self.write(self.open("moving", moved, f"&restore_from={self.settings}&restore={self.first.position}"))
        self.end("staging", "moving")
        self.assertEqual(objects, self.objects())
        self.check_restore(state, "latest", moved)
        self.assertIn("already has databases", self.refused_start("later", f"&restore_from={self.settings}", moved))

    def test_an_empty_archive_is_a_warning_for_latest_and_an_error_for_required(self):
        typo = self.directory / "typo"
        typo.mkdir()
        self.assertIn("it is empty", self.refused_start("c1", "&restore=required", typo))
        self.assertIn("it is empty", self.refused_start("c2", f"&restore_from={typo}", None))
        node = self.open("c3", typo, "&restore=latest")
        node.sql("CREATE TABLE t(x)")
        self.assertIn("restores nothing", node.warning())
        for name in ("job", "empty"):
            (self.directory / name).mkdir()
        done = subprocess.run([RUN, "--database", "job/app.db", "--archive", "empty", "--restore", "latest", "--", "sqlite3", "job/app.db", "SELECT 1"],
                              cwd=self.directory, capture_output=True, text=True)
        self.assertRegex(done.stderr, "warning in process [0-9]+: restore=latest restores nothing")
        self.assertEqual([1], self.container("c4", "REQUIRED").sql("SELECT count(*) FROM t"))

    def test_a_copy_forgets_the_archive_and_a_moved_directory_that_names_it_continues(self):
        self.end("n1")
        shutil.copytree(self.directory / "n1", self.directory / "copy", ignore=shutil.ignore_patterns("door"))
        last = self.write(self.open("n1"))
        self.end("n1")
        for _ in range(2):
            copy = self.open("copy", None)
            self.write(copy)
            self.assertIsNone(copy.status("archive_index"))
            self.end("copy")
        self.check_restore(last, "latest")
        # The first directory is opened once without the archive. The second one is that of a cluster that has only read.
        for name, moved in (("n1", "moved"), ("reader", "moved-reader")):
            if name == "reader":
                self.container(name).rows()
                self.end(name)
            shutil.copytree(self.directory / name, self.directory / moved, ignore=shutil.ignore_patterns("door"))
            if name == "n1":
                self.assertIn("start it with archive=", self.open(moved, None).warning())
                self.end(moved)
            last = self.write(self.open(moved))
            self.end(moved)
            self.check_restore(last, "latest")

    def test_a_replaced_history_stays_until_an_operator_names_it(self):
        cluster = self.nodes["n1"].status("cluster_id")
        self.end("n1")
        node = self.container("fresh", "none")
        node.sql("CREATE TABLE t(x)")
        last = self.write(node)
        self.end("fresh")
        self.advance(30 * DAY)
        self.check_ctl(0, "deleted 0 objects", "archive", "prune")
        self.check_restore(self.first)
        self.check_ctl(2, "--yes", "archive", "prune", cluster[:8])
        self.check_ctl(1, "belongs to the newest history", "archive", "prune", last.position[2:10], "--yes")
        self.check_ctl(0, "deleted", "archive", "prune", cluster[:8], "--yes")
        self.assertFalse((self.store / cluster).exists())
        self.check_restore(last, "latest")

    def test_the_check_fails_unless_the_newest_transactions_can_be_restored(self):
        self.check_ctl(0, "passed", "archive", node="n1")
        self.faults("n1").fail(CREATE, 28)
        self.write(self.nodes["n1"])
        self.check_ctl(1, "No space left", "archive", node="n1")
        self.faults("n1").heal()
        self.check_ctl(0, "wrote a base", "archive", "base", node="n1")
        self.settle()
        for part in self.objects("pages"):
            part.unlink()
        self.check_ctl(0, "", "archive", "list")
        self.check_ctl(1, "cannot be restored", "archive")
        self.advance(MINUTE)
        self.check_ctl(0, "wrote a base", "archive", "base", node="n1")
        self.wait(lambda: self.ctl("archive")[0] == 0, "a check that passes")
        self.configure(keep="1s")
        self.advance(MINUTE)
        self.check_ctl(0, "deleted", "archive", "prune", node="n1")
        self.assertEqual(2, len(self.objects("base")))

    def test_the_next_process_deletes_the_expired_objects_that_a_start_has_left(self):
        node = self.nodes["n1"]
        for _ in range(40):
            node.insert(1)
            node.archive_now()
        expired = self.objects("log")[:-1]
        node.sql("SELECT dqlite_checkpoint()")
        node.sql("SELECT dqlite_archive_base()")
        self.end("n1")
        self.objects("base")[0].unlink()  # as by a deletion that was interrupted
        self.configure(keep="1h")
        self.advance(2 * HOUR)
        self.faults("c1").fail(REMOVE, 13, spared=32)  # a start deletes so many
        self.container("c1")
        self.end("c1")
        self.assertTrue(any(path.exists() for path in expired))
        self.faults("c1").heal()
        self.container("c1")
        self.wait(lambda: not any(path.exists() for path in expired), "the deletion")

    def test_a_local_time_that_has_not_come_yet_is_refused(self):
        later = time_text(self.now() + HOUR)
        self.check_ctl(1, "+01:00", "restore", "--at", later, "--to", "old.db")
        self.check_ctl(1, "is in the future", "history", "--since", later)

    def test_a_malformed_moment_is_rejected_without_the_store(self):
        for machine in ("operator", "new"):
            self.faults(machine).fail(ANY_CALL, 13)
        self.check_ctl(1, "invalid moment", "restore", "--at", "yesterday", "--to", "old.db")
        self.check_ctl(1, "invalid moment", "history", "--since", "yesterday")
        self.check_ctl(1, "invalid moment", "history", "--until", "soon")
        self.assertIn("invalid moment", self.refused_start("new", "&restore=yesterday"))

    def test_an_empty_history_names_the_time_that_an_age_stands_for(self):
        self.advance(DAY)
        earliest = time_text(self.now() - HOUR - 1)
        since = self.check_ctl(0, " UTC", "history", "--since", "1h").partition("no such changes since ")[2]
        self.assertTrue(earliest <= since <= time_text(self.now() - HOUR + 1), since)
