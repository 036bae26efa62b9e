"""Existing files in a node's directory: their import, the reports about those that are not replicated, and mount points."""

import contextlib
import itertools
import json
import os
import pathlib
import re
import shutil
import signal
import sqlite3
import subprocess

import pytest

from controlling import CTL
from launching import RUN, LaunchingTest
from processes import IS_LONG, wait_until

TENANTS = ["acme.db", "bolt", "cato/main.db"]
WARNING = "SELECT value FROM dqlite_status WHERE name = 'warning'"


class ExistingFilesTest(LaunchingTest):
    def plain(self, path, row=None, before=""):
        """Creates a file whose table t has one row, by default the name of the database."""
        file = self.directory / path
        file.parent.mkdir(parents=True, exist_ok=True)
        with contextlib.closing(sqlite3.connect(file)) as db:
            db.executescript(f"PRAGMA synchronous = 0; {before}; CREATE TABLE t AS SELECT '{row or path.partition('/')[2]}' AS x")
        return file

    def crashed(self, path, row=None):
        """Like `plain`, but the table is only in the -wal."""
        self.execute("sqlite3", path, "PRAGMA journal_mode = WAL", f"CREATE TABLE t AS SELECT '{row or path.partition('/')[2]}' AS x",
                     ".system kill -9 $PPID")
        self.assertTrue((self.directory / f"{path}-wal").exists())

    def tenants(self, node="n1"):
        for name in TENANTS:
            self.plain(f"{node}/{name}")

    def inodes(self, node="n1"):
        return [(self.directory / node / name).stat().st_ino for name in TENANTS]

    def launch(self, node, *options, prefix=()):
        (self.directory / node).mkdir(exist_ok=True)
        with open(self.directory / f"{node}.errors", "w") as errors:
            process = subprocess.Popen([*prefix, RUN, "--database", f"{node}/", "--subdirectories", "--timeout", "60s", *options],
                                       cwd=self.directory, stdin=subprocess.DEVNULL, stderr=errors)
        self.addCleanup(lambda: (process.kill(), process.wait()))
        return process

    def errors(self, node="n1"):
        return (self.directory / f"{node}.errors").read_text()

    def serve(self, node, *options, prefix=()):
        """Runs a node alone, and returns when its start is over."""
        process = self.launch(node, *options, prefix=prefix)
        wait_until(lambda: "is running" in self.errors(node) or process.poll() is not None, "the start", self.LONGEST_S)
        return process

    def listen(self, node, *join):
        addresses = self.cluster.addresses
        return "--listen", addresses[node], *(["--join", ",".join(addresses[name] for name in join)] if join else [])

    def stop(self, process):
        process.terminate()
        self.assertEqual(0, process.wait())

    def ctl(self, database, *words, code=0):
        done = self.execute(CTL, *words, "--database", database, "--timeout", "60s")
        self.assertEqual(code, done.returncode, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def values(self, database, sql="SELECT x FROM t"):
        return [value for row in json.loads(self.ctl(database, "sql", sql, "--json")) for value in row.values()]

    def replicated(self, node="n1"):
        return [row["name"] for row in json.loads(self.ctl(node, "databases", "--json")) if row["size"]]

    def assert_tenants(self, node="n1", names=TENANTS):
        wait_until(lambda: self.execute(CTL, "databases", "--database", node).returncode == 0 and self.replicated(node) == names, f"the tenants on {node}")
        for name in names:
            self.assertEqual([name], self.values(f"{node}/{name}"))
        self.assertEqual([], [*self.directory.glob(f"{node}/**/*.aside-*"), *self.directory.glob(f"{node}/**/*-adopting")])

    def follow(self, advice, *more):
        """Runs the command at the end of a message."""
        command = re.search(r", run(?: on \S+)?: (.*)", advice)[1]
        done = self.execute("sh", "-c", " ".join([command, *more]), PATH=f"{CTL.parent}:{os.environ['PATH']}")
        self.assertEqual(0, done.returncode, done.stderr)


class ImportTest(ExistingFilesTest):
    def test_checks_name_unreplicated_files_until_the_import(self):
        self.tenants()
        (self.directory / "store").mkdir()
        self.assertIn("3 existing databases", self.output(RUN, "--check", "--database", "n1/", "--subdirectories"))
        self.serve("n1", "--archive", "store", *self.listen("n1"))
        self.assertIn("3 existing databases are not replicated: acme.db, bolt, cato/main.db", self.errors())

        self.values("n1/acme.db")
        for words in ["status"], ["archive"], ["backup", "--all", "first"]:
            self.assertRegex(self.ctl("n1", *words), "2 existing databases are not replicated: bolt, cato/main.db.*dqlite-ctl import")
        remote = self.output(CTL, "status", "--node", self.cluster.addresses["n1"])
        self.follow(re.search("2 existing.*", remote)[0])

        self.assert_tenants()
        for words in ["status"], ["archive"], ["backup", "--all", "second"]:
            self.assertNotIn("not replicated", self.ctl("n1", *words))

    def test_only_selected_files_with_data_are_imported(self):
        for name in "app.db", "acme.partners", "app.db.bak", "app.db.backup-2026", "app.db~", "copy.db.part", "sub/main.db", "inner/main.db":
            self.plain(f"n1/{name}")
        (self.directory / "n1/inner/dqlite-node").mkdir()
        self.crashed("n1/wal.db")
        self.stock("n1/no-tables.db", "CREATE TABLE t(x); DROP TABLE t")
        (self.directory / "n1/upload").write_bytes(b"x" * 4096)
        (self.directory / "n1/link.db").symlink_to("app.db")
        os.mkfifo(self.directory / "n1/pipe.db")

        names = []
        for selection, added in (["n1/app.db"], ["app.db"]), (["n1/"], ["acme.partners", "wal.db"]), (["n1/", "--subdirectories"], ["sub/main.db"]):
            names = sorted(names + added)
            done = self.execute(RUN, "--import", "--database", *selection, "--", "sqlite3", "n1/app.db", "SELECT name FROM dqlite_databases")
            self.assertEqual(names, done.stdout.split(), done.stderr)
            self.assertNotIn("warning", done.stderr)

    def test_new_cluster_begins_with_the_files_in_place_and_archives_them(self):
        self.tenants()
        self.crashed("n1/wal.db")
        inodes = self.inodes()
        (self.directory / "store").mkdir()
        node = self.serve("n1", "--import", "--archive", "store", *self.listen("n1"))
        self.assertIn("imported 4 of 4", self.errors())
        self.assertEqual(inodes, self.inodes())

        self.serve("n2", *self.listen("n2", "n1"))
        self.assert_tenants("n2", [*TENANTS, "wal.db"])
        self.values("n2/bolt", "CREATE TABLE later AS SELECT 7 AS x")
        self.ctl("n1", "archive")
        self.stop(node)

        self.serve("n3", "--restore-from", "store")
        self.assert_tenants("n3", [*TENANTS, "wal.db"])
        self.assertEqual([7], self.values("n3/bolt", "SELECT x FROM later"))

    def test_three_machines_with_one_command(self):
        self.tenants("n2")
        other = self.plain("n3/other.db")
        inodes, other_inode = self.inodes("n2"), other.stat().st_ino
        nodes = "n1", "n2", "n3"
        for node in nodes:
            self.launch(node, "--import", *self.listen(node, *nodes), "--serve", "--", "sleep", "infinity")
        wait_until(lambda: all("is running" in self.errors(node) for node in nodes), "the imports")
        for node in nodes:
            self.assert_tenants(node, [*TENANTS, "other.db"])
        self.assertTrue(inodes == self.inodes("n2") or other_inode == other.stat().st_ino, "the founder adopts in place")

    def test_signal_ends_the_wait_for_other_machines(self):
        self.tenants()
        waiting = self.launch("n1", "--import", *self.listen("n1", "n1", "n2"), "--", "touch", "started")
        wait_until(lambda: self.has_node("n1"), "the node")
        waiting.terminate()
        self.assertEqual(1, waiting.wait())
        self.assertIn("import was interrupted", self.errors())
        self.assertFalse((self.directory / "started").exists())
        self.assertEqual(["bolt"], self.stock("n1/bolt", "SELECT x FROM t"))

    def test_waiting_node_advises_no_import_and_says_how_to_continue(self):
        self.tenants()
        for program in [], ["--serve", "--", "sleep", "infinity"]:
            waiting = self.launch("n1", "--import", *self.listen("n1", "n1", "n2"), *program)
            wait_until(lambda: "joining" in self.execute(CTL, "status", "--database", "n1").stdout, "the wait")
            self.assertNotIn("dqlite-ctl import", self.ctl("n1", "status", code=1))
            waiting.terminate()
            waiting.wait()
            wait_until(lambda: re.search("import was interrupted.*continue", self.errors()), "the advice")

    def test_every_member_names_unreplicated_files_even_after_a_narrower_start(self):
        (self.directory / "store").mkdir()
        self.plain("n1/app.db")
        self.serve("n1", "--import", "--archive", "store", *self.listen("n1"))
        self.tenants("n2")
        second = self.serve("n2", *self.listen("n2", "n1"))
        self.ctl("n2", "wait")
        for words in ["import"], ["archive"], ["backup", "--all", "first"]:
            self.assertRegex(self.ctl("n1", *words), f"3 existing databases.*run on {self.cluster.addresses['n2']}")

        self.stop(second)
        narrow = subprocess.Popen([RUN, "--database", "n2/app.db"], cwd=self.directory, stderr=subprocess.DEVNULL)
        self.addCleanup(lambda: (narrow.kill(), narrow.wait()))
        self.ctl("n2", "wait")
        for node in "n1", "n2":
            self.assertIn("3 existing databases", self.ctl(node, "backup", "--all", f"copy-{node}"))
        self.assertIn("imported 3 of 3", self.ctl("n2", "import"))

        self.plain("n2/cache.db")
        self.assertNotIn("not replicated", self.ctl("n2", "backup", "--all", "last"))

    def test_wal_without_its_main_file_is_kept(self):
        self.crashed("n1/app.db")
        moved = self.database.rename(self.directory / "moved.db")
        for words in ["--check"], [], ["--import"]:
            done = self.execute(RUN, "--database", "n1/app.db", *words)
            self.assertEqual(1, done.returncode, done)
            self.assertIn("main file is missing", done.stdout + done.stderr)

        moved.rename(self.database)
        self.assertEqual("app.db\n", self.launched("sqlite3", "n1/app.db", "SELECT x FROM t"))

    def test_mistyped_name_is_reported(self):
        self.plain("n1/app.db")
        self.assertIn("ap.db does not exist, but app.db", self.execute(RUN, "--import", "--database", "n1/ap.db", "--", "true").stderr)

    def test_link_with_another_name_is_reported_before_the_join(self):
        (self.directory / "app.db").symlink_to(self.plain("n1/real.db"))
        for database, is_reported in ("app.db", True), ("n1/real.db", False):
            errors = self.execute(RUN, "--database", database, "--join", self.cluster.addresses["n2"], "--", "true").stderr
            self.assertEqual(is_reported, "knows the database as real.db" in errors, errors)

    def test_links_to_outside_are_named(self):
        self.tenants()
        outside = self.plain("outside/main.db")
        (self.directory / "n1/link.db").symlink_to(outside)
        (self.directory / "n1/folder").symlink_to(outside.parent)
        self.serve("n1", "--import")
        for output in self.errors(), self.ctl("n1", "import", code=1):
            for name in "link.db", "folder":
                self.assertIn(f"n1/{name}: it is a symbolic link", output)
        self.assertIn("symbolic link", self.ctl("n1", "backup", "--all", "copy"))
        self.assert_tenants()

    def test_follower_imports(self):
        self.serve("n1", *self.listen("n1"))
        self.serve("n2", *self.listen("n2", "n1"))
        self.tenants("n2")
        self.assertEqual({"imported": 1, "problems": []}, json.loads(self.ctl("n2", "import", "cato/main.db", "--json").splitlines()[0]))
        self.assertIn("no such file", self.ctl("n2", "import", "missing.db", code=1))
        self.assertIn("does not belong", self.ctl("n2", "import", self.plain("outside/main.db"), code=1))

        self.assertIn("imported 2 of 2", self.execute(RUN, "--import", "--database", "n2/", "--", "true").stderr)
        self.assertIn("nothing to import", self.ctl("n2", "import"))
        self.assert_tenants("n1")

    def test_bad_files_are_named_and_stop_no_other(self):
        for node, is_new in ("n1", True), ("n2", False):
            if not is_new:
                self.serve(node)
            self.tenants(node)
            bad = {name: self.plain(f"{node}/{name}.db") for name in ("a-header", "a-page", "a-short", "b-writing", "b-wal")}
            for name, offset in ("a-header", 0), ("a-page", 4096):
                with open(bad[name], "r+b") as file:
                    file.seek(offset)
                    file.write(b"\xff" * 50)
            os.truncate(bad["a-short"], 5000)
            users = [self.idle().enter(f"file:{bad[name]}") for name in ("b-writing", "b-wal")]
            users[0].sql("BEGIN IMMEDIATE")
            users[1].sql("PRAGMA journal_mode = WAL")
            users[1].insert(2)
            before = [file.read_bytes() for file in bad.values()]

            if is_new:
                self.serve(node, "--import")
            output = self.errors(node) if is_new else self.ctl(node, "import", code=1)
            self.assertIn("imported 3 of 8", output)
            for file in bad.values():
                self.assertIn(f"cannot import {file}", output)
            self.assertNotRegex(output, r"cannot replicate|write is in progress|\*\*\* in database")
            self.assertRegex(output, "a-header.db: .*corrupt.*backup")
            self.assertRegex(output, "a-page.db: .*integrity check.*recover")
            self.assertEqual(before, [file.read_bytes() for file in bad.values()])
            self.assert_tenants(node)

            for user in users:
                user.end()
            self.assertIn("imported 2 of 5", self.ctl(node, "import", code=1))

    def with_faults(self):
        """Returns the prefix of a node to which modes apply, and which cannot read a file with the sticky bit."""
        return ["env", "LD_PRELOAD=" + self.compile("faults.so", "-shared", "-fPIC", source="single_faults.c")]

    def test_unreadable_directory_is_named(self):
        self.tenants()
        (self.directory / "n1/cato").chmod(0)
        self.serve("n1", "--import", prefix=self.with_faults())
        for output in self.errors(), self.ctl("n1", "import", code=1), self.ctl("n1", "backup", "--all", "copy"):
            self.assertRegex(output, "cannot search for databases.*n1/cato")

        (self.directory / "n1/cato").chmod(0o700)
        self.ctl("n1", "import")
        self.assert_tenants()

    def test_unreadable_directory_delays_the_founding(self):
        self.tenants()
        (self.directory / "n1/cato").chmod(0)
        self.launch("n1", "--import", *self.listen("n1", "n1", "n2"), prefix=self.with_faults())
        self.launch("n2", *self.listen("n2", "n1", "n2"))
        wait_until(lambda: "the new cluster waits" in self.errors(), "the warning")
        wait_until(lambda: "its existing database" in self.execute(CTL, "status", "--database", "n2").stdout, "the wait")

        (self.directory / "n1/cato").chmod(0o700)
        wait_until(lambda: (self.directory / "n2/cato").exists() or "is running" in self.errors(), "the founding")
        self.ctl("n1", "import")
        self.assert_tenants()

    def test_files_change_during_the_wait_for_other_machines(self):
        self.tenants()
        damaged = self.plain("n1/a-damaged.db")
        user = self.idle().enter("file:n1/acme.db")
        user.sql("BEGIN IMMEDIATE")
        self.launch("n1", "--import", *self.listen("n1", "n1", "n2"), prefix=self.with_faults())
        wait_until(lambda: "joining" in self.execute(CTL, "status", "--database", "n1").stdout, "the wait")

        user.end()
        damaged.chmod(0o1644)
        self.launch("n2", *self.listen("n2", "n1", "n2"))
        wait_until(lambda: "is running" in self.errors(), "the import")
        self.assertIn(f"cannot import {damaged}", self.errors())
        self.assert_tenants("n2")

    def test_archive_of_another_cluster_needs_a_choice(self):
        (self.directory / "store").mkdir()
        self.launched("sqlite3", "n1/app.db", "CREATE TABLE t(x); SELECT dqlite_archive_now()", options=["--archive", "store"])
        self.tenants("n2")
        self.launch("n2", "--import", "--archive", "store", "--", "true").wait()
        self.assertIn("with restore=none, the cluster begins with this node's existing files", self.errors("n2"))

        self.serve("n2", "--import", "--archive", "store", "--restore", "none")
        self.assert_tenants("n2")

    def test_plain_file_of_a_program_with_uris_stays_plain(self):
        self.cluster.node("n1", "subdirectories=1").sql("CREATE TABLE t(x)")
        self.idle().enter("file:n1/cache.db?vfs=unix").sql("CREATE TABLE t(x)")
        self.plain("n1/acme.db")
        self.ctl("n1", "import")
        self.assertEqual(["acme.db", "app.db"], self.replicated())

    def test_two_names_of_one_file_become_two_databases(self):
        os.link(self.plain("n1/a.db"), self.directory / "n1/b.db")
        self.serve("n1", "--import")
        self.values("n1/a.db", "DELETE FROM t")
        self.ctl("n1", "checkpoint")
        self.assertEqual((["a.db", "b.db"], ["a.db"]), (self.replicated(), self.values("n1/b.db")))

    def test_option_may_stay_and_a_plain_file_stays_plain(self):
        def run(*program):
            return self.launched(*program, database="n1/", options=["--import"])
        run("true")
        self.assertFalse(self.has_node("n1"))

        run("sqlite3", "file:n1/early.db?vfs=unix", "CREATE TABLE t(x)")
        run("sqlite3", "n1/app.db", "CREATE TABLE t(x)")
        run("sqlite3", "file:n1/cache.db?vfs=unix", "CREATE TABLE t(x)")
        self.assertEqual("app.db\n", run("sqlite3", "n1/app.db", "SELECT name FROM dqlite_databases"))

    def test_search_keeps_the_locks_of_the_program(self):
        self.plain("n1/cache.db")
        program = self.idle().enter("file:n1/cache.db")
        program.sql("BEGIN EXCLUSIVE")
        program.sql("ATTACH 'file:n1/app.db?vfs=dqlite&subdirectories=1' AS app")
        self.assertIn("cache.db", self.ctl("n1", "status", code=1))
        self.assertIn("locked", self.stock("n1/cache.db", "SELECT * FROM t")[0])

    def check_kills(self, is_new):
        killing = self.compile("killing.so", "-shared", "-fPIC", source="killing.c")
        without_syncs = ["env", f"LD_PRELOAD={killing}"]
        for sync in itertools.count(1, 1 if IS_LONG else 7):
            node = f"killed-{sync}"
            if not is_new:
                self.stop(self.serve(node, prefix=without_syncs))
            self.tenants(node)
            inodes = self.inodes(node)
            killed = self.serve(node, "--import", prefix=[*without_syncs, f"SIGNAL={signal.SIGKILL:d}", f"SIGNAL_AT_SYNC={sync}"])
            if "is running" in self.errors(node):
                return self.assertGreater(sync, 20)
            self.assertEqual(-signal.SIGKILL, killed.returncode)

            process = self.serve(node, "--import", prefix=without_syncs)
            self.assertNotIn("warning", self.errors(node))
            self.assert_tenants(node)
            if is_new:
                self.assertEqual(inodes, self.inodes(node))
            self.stop(process)

    def test_kill_at_any_step_in_place(self):
        self.check_kills(is_new=True)

    def test_kill_at_any_step_on_a_member(self):
        self.check_kills(is_new=False)

    def cost_of_import(self, count, is_new):
        """Returns the reads, the writes and the written bytes for each database, with fewer descriptors than databases."""
        node = f"many-{count}-{is_new}"
        limited = ["prlimit", "--nofile=100", "env", "LD_PRELOAD=./killing.so"]
        if not is_new:
            self.stop(self.serve(node, prefix=limited))
        first = self.plain(f"{node}/0.db", before="PRAGMA page_size = 512")
        for number in range(1, count):
            shutil.copy(first, first.with_stem(str(number)))

        process = self.serve(node, "--import", prefix=limited)
        self.assertIn(f"imported {count} of {count}", self.errors(node))
        counters = dict(line.split(": ") for line in pathlib.Path(f"/proc/{process.pid}/io").read_text().splitlines())
        process.kill()
        return [int(counters[name]) / count for name in ("syscr", "syscw", "wchar")]

    @pytest.mark.release
    def test_cost_is_proportional_to_the_number_of_files(self):
        self.compile("killing.so", "-shared", "-fPIC", source="killing.c")
        for is_new in True, False:
            few, many = (self.cost_of_import(count, is_new) for count in ((1000, 10000) if IS_LONG else (40, 240)))
            for of_few, of_many in zip(few, many):
                self.assertLess(of_many, 1.3 * of_few, (is_new, few, many))


class MovedAsideTest(ExistingFilesTest):
    def test_warning_lasts_and_its_command_replaces_the_database(self):
        self.tenants()
        self.serve("n1", "--import", *self.listen("n1"))
        self.plain("n2/cato/main.db", "mine", before="PRAGMA page_size = 1024; PRAGMA journal_mode = WAL")
        self.crashed("n2/acme.db", "mine")
        self.plain("n2/bolt")
        node = self.serve("n2", *self.listen("n2", "n1"))
        wait_until(lambda: self.errors("n2").count("was moved to") == 2, "the reports")
        first_reports = self.errors("n2")
        self.assertEqual([], list(self.directory.glob("n2/bolt.*")))

        self.stop(node)
        self.serve("n2")
        for name, reports in ("acme.db", first_reports), ("cato/main.db", self.errors("n2")):
            self.assertIn(f"{name}.aside-1", self.values("n2/bolt", WARNING)[0])
            self.follow(re.search(rf"{name}\.aside-1.*", reports)[0], "--yes")
            self.assertEqual(["mine"], self.values(f"n1/{name}"))
            (self.directory / f"n2/{name}.aside-1").unlink()
        wait_until(lambda: "aside" not in str(self.values("n2/bolt", WARNING)), "the warning to end")

    def test_command_brings_back_a_name_that_the_cluster_lacks(self):
        self.crashed("n1/old tenant.db.aside-1", "mine")
        self.serve("n1")
        self.follow(self.errors(), "--yes")
        self.assertEqual((["old tenant.db"], ["mine"]), (self.replicated(), self.values("n1/old tenant.db")))

    def test_file_without_tables_is_not_offered_as_the_database(self):
        self.cluster.node("n1").sql("CREATE TABLE t(x)")
        (self.directory / "n2").mkdir()
        self.stock("n2/app.db", "PRAGMA user_version = 1")
        node = self.cluster.node("n2")
        wait_until(lambda: "it has no tables" in (node.status("warning") or "") and node.moved_aside, "the warning and the report")
        self.assertNotIn("restore", node.moved_aside[0])


class MountedFileTest(ExistingFilesTest):
    def mount(self, *paths):
        self.mount_all([f"mount --bind '{self.directory / path}' '{self.directory / path}'" for path in paths], "cannot mount a file",
                       as_user=os.geteuid() != 0)
        return [*self.inside, "env", f"--chdir={self.directory}"]

    def test_mount_point_is_not_adopted(self):
        self.tenants()
        self.database.touch()
        inside = self.mount("n1/app.db", "n1/acme.db")
        before = (self.directory / "n1/acme.db").read_bytes()
        for path in "n1/app.db", "n1/acme.db":
            for words in ["--check"], [], ["--", "sqlite3", path, "CREATE TABLE u(x)"]:
                done = self.execute(*inside, RUN, "--database", path, *words)
                self.assertEqual(1, done.returncode, done)
                self.assertRegex(done.stdout + done.stderr, f"mount point.*-v ./data:{self.directory}/n1")

        self.serve("n1", "--import", prefix=inside)
        self.assertIn("acme.db: the file is a mount point", self.errors())
        self.assertIn("acme.db: the file is a mount point", self.ctl("n1", "import", code=1))
        self.assertIn("refused: cannot replicate", self.execute(*inside, RUN, "--check", "--database", "n1/").stdout)
        self.assert_tenants(names=TENANTS[1:])
        self.assertEqual(before, (self.directory / "n1/acme.db").read_bytes())

    def test_member_warns_and_serves(self):
        self.plain("n1/my app.db")
        self.stop(self.serve("n1", "--import"))
        inside = self.mount("n1/my app.db")
        self.assertIn("my app.db is a mount point", self.output(*inside, RUN, "--check", "--database", "n1/"))
        self.serve("n1", prefix=inside)
        self.assertIn("my app.db is a mount point", self.errors())
        self.assertIn("my app.db is a mount point", self.ctl("n1", "status"))
        self.values("n1/my app.db", "INSERT INTO t VALUES(1)")
