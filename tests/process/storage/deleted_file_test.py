"""A database file that is deleted is restored, or dropped with on_delete=drop, and stops no other database."""

import contextlib
import os
import re
import shutil
import sqlite3
import subprocess

import child
from calls import python_command
from child import connect
from clusters import ClusterTest
from controlling import CTL
from launching import RUN, LaunchingTest
from nodes import TIMEOUT_S
from processes import PYTHON, SUPPORT, on_disk, wait_until
from tenants import run_in

TABLES = "SELECT name FROM sqlite_schema"
DATABASES = "SELECT name FROM dqlite_databases"


@on_disk("tmpfs reuses no inode numbers")
class DeletedFileTest(ClusterTest):
    execute = LaunchingTest.execute

    def once(self, program, path, text):
        return program.run(run_in, path, text)

    def alone(self, parameters=""):
        """Returns the host of a node with app.db, which it keeps open, and tenant.db."""
        host = self.open("n1", parameters)
        host.sql("CREATE TABLE t(x)")
        self.once(host, "n1/tenant.db", "CREATE TABLE old(x)")
        host.sql("SELECT dqlite_checkpoint()")
        self.file = self.directory / "n1" / "tenant.db"
        return host

    def test_a_node_alone_starts_without_a_file_and_takes_it_back(self):
        self.alone().end()
        self.file.rename(self.directory / "away.db")
        host = self.open("n1")
        host.insert(1)
        host.sql("SELECT dqlite_checkpoint()")
        self.wait_for("n1", "/ready", 200)
        _, refusal = host.fails(run_in, "n1/tenant.db", "SELECT 1")
        for text in (refusal, host.status("warning"), *host.sql("SELECT problem FROM dqlite_databases WHERE state = 'unavailable'")):
            self.assertRegex(text, r"tenant.db is missing; put it back.*dqlite_drop\('tenant.db'\)")
        self.assertFalse(self.file.exists())
        (self.directory / "away.db").rename(self.file)
        self.assertEqual(["old"], self.once(host, "n1/tenant.db", TABLES))
        self.assertIsNone(host.status("warning"))

    def test_dqlite_ctl_drops_a_missing_database_although_its_name_is_the_first(self):
        host = self.alone()
        self.once(host, "n1/a.db", "CREATE TABLE old(x)")
        host.end()
        (self.directory / "n1" / "a.db").unlink()
        host = self.open("n1")
        subprocess.run([CTL, "drop", "a.db", "--yes", "--database", self.directory / "n1"], check=True, timeout=TIMEOUT_S, capture_output=True)
        self.assertEqual(["app.db", "tenant.db"], host.sql(DATABASES))

    def test_the_log_keeps_the_transactions_of_a_missing_file(self):
        host = self.alone()

        def write_and_keep_open():
            child.kept.tenant = connect("file:n1/tenant.db?vfs=dqlite")
            child.kept.tenant.execute("INSERT INTO old VALUES(1)")

        host.run(write_and_keep_open)
        host.kill()
        self.file.rename(self.directory / "away.db")
        host = self.open("n1")
        host.insert(1)
        host.sql("SELECT dqlite_checkpoint()")
        host.end()
        (self.directory / "away.db").rename(self.file)
        self.assertEqual([1], self.once(self.open("n1"), "n1/tenant.db", "SELECT x FROM old"))

    def test_a_database_whose_file_was_replaced_can_be_dropped(self):
        self.alone().end()
        self.file.write_text("no database")
        host = self.open("n1")
        host.fails(run_in, "n1/tenant.db", "SELECT 1")
        host.sql("SELECT dqlite_drop('tenant.db')")
        self.assertEqual(["app.db"], host.sql(DATABASES))
        self.assertEqual("no database", self.file.read_text())

    def test_an_open_right_after_another_file_was_renamed_over_the_database_fails_in_every_process(self):
        host = self.alone()
        for program, path in ((self.enter(self.uri("n1")), "n1/a.db"), (host, "n1/b.db")):
            self.once(program, path, "CREATE TABLE old(x)")
            self.once(program, path + ".tmp", "CREATE TABLE new(x)")
            _, refusal = program.fails(lambda: os.rename(f"{path}.tmp", path) or run_in(path, TABLES))
            self.assertIn("another file has replaced", refusal)

    def test_by_default_the_file_is_restored_with_a_warning(self):
        host = self.alone()

        def program(opens_node_first):
            if opens_node_first:
                sqlite3.connect("n1/app.db")
            os.remove("n1/tenant.db")
            print(sqlite3.connect("n1/tenant.db").execute("SELECT * FROM old").fetchall())

        done = self.execute(RUN, "--database", "n1/", "--", *python_command(program, False))
        self.assertEqual("[]\n", done.stdout, done.stderr)
        self.assertIn("dqlite_drop('tenant.db')", host.status("warning"))
        host.end()
        as_host = self.execute(RUN, "--database", "n1/", "--", *python_command(program, True))
        for run in (done, as_host):
            self.assertRegex(run.stderr, r"dqlite-run: warning.*tenant.db was deleted.*dqlite_drop\('tenant.db'\)")

    def test_the_next_open_finds_an_empty_database_in_every_process(self):
        leader, follower, _ = self.form("on_delete=drop", voters=1)
        guest = self.enter(self.uri("n2"))
        for program, path in ((leader, "n1/a.db"), (follower, "n2/b.db"), (guest, "n2/c.db")):
            for _ in range(2):
                self.once(program, path, "CREATE TABLE old(x)")
                self.assertEqual([], program.run(lambda: os.remove(path) or run_in(path, TABLES)))
        self.assertEqual(["app.db"], leader.sql(DATABASES))

    def test_every_member_keeps_a_copy_that_undoes_the_drop(self):
        nodes = leader, follower, _ = self.form("on_delete=drop", voters=1)
        for name in ("tenant.db", "ordered.db"):
            self.once(follower, f"n2/{name}", "CREATE TABLE old(x)")
        leader.sql("SELECT dqlite_drop('ordered.db')")
        self.once(follower, "n2/tenant.db", "INSERT INTO old VALUES(1)")
        self.assertEqual([], follower.run(lambda: os.remove("n2/tenant.db") or run_in("n2/tenant.db", TABLES)))
        for name, node in zip(("n1", "n2", "n3"), nodes):
            wait_until(lambda: "to bring it back" in (node.status("warning") or "") and node.sql(DATABASES) == ["app.db"], "the drop")
            copy, = (self.directory / name / "dqlite-node" / "dropped").iterdir()
            self.assertEqual(["1"], self.stock(copy, "SELECT x FROM old"))
        command = re.search(r"dqlite-ctl (restore \S+ --database [^\s;]+)", leader.status("warning"))[1]
        subprocess.run([CTL, *command.split(), "--yes"], check=True, capture_output=True)
        self.assertEqual([1], self.once(leader, "n1/tenant.db", "SELECT x FROM old"))

    def move_after_commit(self, host, target):
        """Moves tenant.db while a stock reader keeps its last commit out of the file."""
        with contextlib.closing(sqlite3.connect(self.file, isolation_level=None)) as reader:
            reader.executescript("BEGIN; SELECT * FROM old")
            self.once(host, "n1/tenant.db", "INSERT INTO old VALUES(1)")
            self.file.rename(self.directory / target)

    def test_a_renamed_file_gets_its_last_commits(self):
        host = self.alone("on_delete=drop")
        self.move_after_commit(host, "n1/new.db")
        self.assertEqual([1], self.once(host, "n1/new.db", "SELECT x FROM old"))
        self.assertEqual([], self.once(host, "n1/tenant.db", TABLES))

    def test_a_renamed_file_gets_its_last_commits_before_the_warning_advises_a_drop(self):
        host = self.alone()
        self.move_after_commit(host, "n1/new.db")
        self.assertEqual([1], self.once(host, "n1/tenant.db", "SELECT x FROM old"))
        self.assertEqual(["1"], self.stock("n1/new.db", "SELECT x FROM old"))

    def test_a_file_that_left_the_directory_without_its_last_commits_is_not_dropped(self):
        host = self.alone("on_delete=drop")
        self.move_after_commit(host, "away.db")
        self.assertEqual([1], self.once(host, "n1/tenant.db", "SELECT x FROM old"))
        self.assertIn("lacks the last commits", host.status("warning"))
        self.assertNotIn("dqlite_drop", host.status("warning"))

    def test_a_single_node_does_not_drop_a_missing_file_whose_last_commits_are_in_the_log(self):
        host = self.alone("on_delete=drop")
        with contextlib.closing(sqlite3.connect(self.file, isolation_level=None)) as reader:
            reader.executescript("BEGIN; SELECT * FROM old")
            self.once(host, "n1/tenant.db", "INSERT INTO old VALUES(1)")
            host.kill()
        self.file.rename(self.directory / "away.db")
        host = self.open("n1")
        self.assertIn("put it back", host.fails(run_in, "n1/tenant.db", "SELECT 1")[1])
        self.assertEqual(["app.db", "tenant.db"], host.sql(DATABASES))

    def test_a_template_takes_the_place_of_a_deleted_database(self):
        host = self.alone("on_delete=drop")
        self.stock("template.db", "CREATE TABLE new(x)")
        self.file.unlink()
        shutil.copyfile(self.directory / "template.db", self.file)
        self.assertEqual(["new"], self.once(host, "n1/tenant.db", TABLES))

    def test_the_drop_needs_no_further_open_and_the_parameter_is_remembered(self):
        self.alone("on_delete=drop").end()
        host = self.open("n1")
        self.once(host, "n1/last.db", "CREATE TABLE old(x)")
        self.file.unlink()
        wait_until(lambda: self.assertFalse(self.file.exists()) or "tenant.db" not in host.sql(DATABASES), "the drop", TIMEOUT_S)
        host.run(os.remove, "n1/last.db")
        host.end()
        self.assertEqual(["app.db"], self.open("n1").sql(DATABASES))

    def test_a_follower_drops_more_databases_than_it_has_descriptors(self):
        leader = self.open("n1", "voters=1")
        leader.sql("CREATE TABLE t(x)")
        follower = self.enter(self.uri("n2", f"voters=1&on_delete=drop&join={self.addresses['n1']}"), prefix=["prlimit", "--nofile=100"])

        def create_and_delete(path):
            run_in(path, "CREATE TABLE old(x)")
            os.remove(path)

        for number in range(100):
            follower.run(create_and_delete, f"n2/{number}.db")
        for node in (leader, follower):
            self.expect_rows(node, DATABASES, ["app.db"])

    def test_a_database_that_was_open_is_restored(self):
        host = self.alone("on_delete=drop")
        guest = self.enter("file:n1/tenant.db?vfs=dqlite")
        self.file.unlink()
        self.assertEqual(["old"], self.once(host, "n1/tenant.db", TABLES))
        self.assertIn("had it open", host.status("warning"))
        guest.run(lambda: os.remove("n1/tenant.db") or child.db.close())
        self.assertEqual(["old"], self.once(host, "n1/tenant.db", TABLES))

    def test_the_file_is_restored_if_the_drop_fails(self):
        self.open("n1").sql("CREATE TABLE t(x)")
        self.once(self.nodes["n1"], "n1/tenant.db", "CREATE TABLE old(x)")
        self.open("n2", joins=True).end()
        follower = self.enter("file:n2/app.db?vfs=dqlite&on_delete=drop&timeout=200ms")
        wait_until(lambda: "tenant.db" in follower.sql(DATABASES), "the database")
        self.nodes["n1"].kill()
        follower.run(lambda: os.remove("n2/tenant.db") or connect("file:n2/tenant.db?vfs=dqlite&timeout=60s").close())
        self.assertIn("because the drop failed", follower.status("warning"))
        self.assertTrue((self.directory / "n2" / "tenant.db").exists())

    def test_a_directory_that_vanishes_drops_nothing(self):
        leader, first, second = self.form("on_delete=drop", voters=1)
        self.once(leader, "n1/tenant.db", "CREATE TABLE old(x)")

        def remove_all():
            os.remove("n2/tenant.db")
            os.system("until rm -rf n2 2>/dev/null; do :; done")  # the node may create a file meanwhile

        for follower, removal in ((first, remove_all), (second, lambda: os.rename("n3", "moved"))):
            wait_until(lambda: "tenant.db" in follower.sql(DATABASES), "the database")
            follower.run(removal)
            follower.end()
        self.assertEqual(["app.db", "tenant.db"], leader.sql(DATABASES))

    def test_a_file_that_is_deleted_while_a_single_node_is_down_is_dropped_by_its_next_open(self):
        self.alone("on_delete=drop").end()
        self.file.unlink()
        host = self.open("n1")
        self.assertEqual(["app.db", "tenant.db"], host.sql(DATABASES))
        self.assertEqual([], self.once(host, "n1/tenant.db", TABLES))

    def test_django_creates_and_deletes_its_test_database_on_a_follower(self):
        leader = self.open("n1")
        leader.sql("CREATE TABLE t(x)")
        for _ in range(2):
            done = self.execute(RUN, "--database", "n2/", "--listen", self.addresses["n2"], "--join", self.addresses["n1"],
                                "--on-delete", "drop", "--", PYTHON, SUPPORT / "django_test_database.py")
            self.assertEqual((0, "", "('app.db',) ('test.db',)\n"), (done.returncode, done.stderr, done.stdout))
            self.assertEqual(["app.db"], leader.sql(DATABASES))
