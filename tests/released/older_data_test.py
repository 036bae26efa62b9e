"""What the binaries of older releases store opens with the present build, which never runs in one cluster with them."""

import hashlib
import json
import os
import shutil
from unittest import mock

import databases_mixed_test
import files_mixed_test
import founding_mixed_test
import static_mixed_test
import upgrade_test
from archiving import ArchiveTest
from cluster import Cluster
from encrypted import make_key
from existing_data import application
from nodes import NODES
from processes import EXTENSION, ScratchTest, wait_until
from releases import FIFTH, FIRST, FOURTH, OLDER, SECOND, SEVENTH, SIXTH, THIRD, released
from replicated_files import TOO_LARGE_BYTES, FilesTest
from states import launcher_of
from supervising import until


class OlderDataTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)

    def open(self, name, extension, join=None):
        self.cluster.extensions[name] = extension
        join = f"&join={self.cluster.address(join)}" if join else ""
        self.assertEqual([], self.cluster.open(name, f"timeout=20000&listen={self.cluster.address(name)}{join}"))

    def check_all_machines_are_upgraded_together(self, old):
        """n3 is behind when the others stop, and n2 is killed."""
        cluster = self.cluster
        self.open("n1", old)
        self.assertEqual([], cluster.run("n1", "CREATE TABLE t AS SELECT randomblob(3000) AS x FROM generate_series(1, 1000);"))
        for name in ("n2", "n3"):
            self.open(name, old, "n1")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        cluster.kill("n3")
        cluster.write(["n1", "n2"], "REPLACE INTO t(rowid, x) VALUES(1001, 'last');")
        cluster.kill("n2")
        cluster.quit("n1")

        for name in NODES:
            self.open(name, EXTENSION)
        leader = cluster.write(NODES, "REPLACE INTO t(rowid, x) VALUES(1002, 'upgraded');")
        for name in NODES:
            cluster.wait_answer(name, "SELECT count(*), sum(x = 'last') FROM t;", ["1002|1"])
        cluster.wait_answer(leader, "SELECT result, count(*) FROM dqlite_verify GROUP BY result;", ["ok|3"])

    def hashes(self, name):
        """The lock holds only the pid of the process that took it last."""
        return {path: hashlib.sha256(path.read_bytes()).digest() for path in (self.directory / name).rglob("*")
                if path.is_file() and path.name != "lock"}

    def check_directory_is_refused(self, commits, level):
        self.cluster.kill("n1")
        before = self.hashes("n1")
        for commit in commits:
            self.cluster.extensions["n1"] = released(commit)
            said = self.cluster.reopen("n1") + self.cluster.run("n1", "SELECT dqlite_last_error();")
            self.assertRegex(str(said), f"identity has .*format version {level}.*use the newer build", commit)
            self.cluster.quit("n1")
            self.assertEqual(before, self.hashes("n1"), commit)

        self.open("n1", EXTENSION)
        self.assertEqual(["7"], self.cluster.run("n1", "SELECT x FROM t;"))

    def test_a_release_below_the_feature_level_leaves_the_directory_unchanged(self):
        create = "ATTACH 'file:n1/{}?vfs=dqlite' AS tenant; CREATE TABLE tenant.u(x); DETACH tenant;"
        self.open("n1", EXTENSION)
        self.assertEqual([], self.cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;" + create.format("tenant.db")))
        self.assertEqual(["1"], self.cluster.run("n1", "SELECT dqlite_drop('tenant.db') > 0;"))
        self.check_directory_is_refused([FIRST, SECOND], 2)

        self.assertEqual([], self.cluster.run("n1", ".open file:n1/app.db?vfs=dqlite&subdirectories=1\n" + create.format("acme/main.db")))
        self.check_directory_is_refused([THIRD], 3)

    def test_each_version_continues_the_log_segments_of_the_other(self):
        cluster, old = self.cluster, released(FIRST)
        add = "INSERT INTO t SELECT randomblob(100000) FROM generate_series(1, 4);"

        def segment_sizes():
            return [path.stat().st_size for path in sorted(self.directory.glob("n1/dqlite-node/log-*"))]

        def restart(extension, rows):
            cluster.kill("n1")
            cluster.extensions["n1"] = extension
            self.assertEqual([], cluster.reopen("n1"))
            self.assertEqual([f"{rows}|ok"], cluster.run("n1", "SELECT count(*), (SELECT * FROM pragma_integrity_check) FROM t;"))

        self.open("n1", EXTENSION)
        self.assertEqual([], cluster.run("n1", "CREATE TABLE t(x);" + add))
        self.assertLess(max(segment_sizes()), 2 << 20)
        restart(old, 4)
        self.assertEqual([], cluster.run("n1", add * 5))
        self.assertEqual(8 << 20, segment_sizes()[-1])
        restart(old, 24)
        restart(EXTENSION, 24)
        self.assertEqual([], cluster.run("n1", add))

    def test_k32_an_older_version_opens_a_directory_that_remembers_a_key(self):
        make_key(self.directory / "cluster.key")
        self.cluster.open("n1", "tls=cluster.key")
        self.cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;")
        self.cluster.quit("n1")
        self.cluster.extensions["n1"] = released(FIRST)
        self.assertEqual([], self.cluster.open("n1"))
        self.assertEqual(["7"], self.cluster.run("n1", "SELECT x FROM t;"))

    def test_a_key_that_was_set_during_a_downgrade_is_remembered(self):
        """Older versions change `parameters`, and leave its checksummed copies stale."""
        cluster, old = self.cluster, released(THIRD)
        make_key(self.directory / "key")

        def is_encrypted(extension, parameters=""):
            cluster.extensions["n1"] = extension
            self.assertEqual([], cluster.open("n1", f"listen={cluster.address('n1')}{parameters}"))
            said = cluster.run("n1", "CREATE TABLE IF NOT EXISTS t(x); SELECT value FROM dqlite_status WHERE name = 'encryption';")
            cluster.quit("n1")
            return said == ["on"]

        self.assertFalse(is_encrypted(EXTENSION))
        parameters = self.directory / "n1" / "dqlite-node" / "parameters"
        without_key = parameters.read_bytes()
        self.assertTrue(is_encrypted(old, "&tls=key"))
        self.assertTrue(is_encrypted(EXTENSION))
        parameters.write_bytes(without_key)
        self.assertTrue(is_encrypted(EXTENSION))
        self.assertTrue(is_encrypted(old))


class OlderDatabasesTest(databases_mixed_test.DatabasesTest):
    RELEASE = THIRD

    def test_a_single_node_keeps_the_creates_and_drops_of_a_downgrade(self):
        self.check_second_upgrade(NODES[:1], self.cluster.quit)

    def test_a_killed_single_node_keeps_the_creates_and_drops_of_a_downgrade(self):
        self.check_second_upgrade(NODES[:1], self.cluster.kill)

    def test_members_keep_the_creates_and_drops_of_a_downgrade(self):
        self.check_second_upgrade(NODES, self.cluster.quit, is_rolling=False)

    def test_killed_members_keep_the_creates_and_drops_of_a_downgrade(self):
        self.check_second_upgrade(NODES, self.cluster.kill, is_rolling=False)


class FourthDatabasesTest(OlderDatabasesTest):
    RELEASE = FOURTH


class FifthDatabasesTest(OlderDatabasesTest):
    RELEASE = FIFTH


class SixthDatabasesTest(OlderDatabasesTest):
    RELEASE = SIXTH


class SeventhDatabasesTest(OlderDatabasesTest):
    RELEASE = SEVENTH


class OlderTwoMembersTest(upgrade_test.TwoMembersTest):
    def test_the_roles_stay_and_status_fails_until_both_vote(self):
        """Version 0.30.0 gives two members one vote."""
        self.form(released(SEVENTH))
        self.assertEqual(0, self.workers["n2"].quit())
        self.upgrade("n1")
        self.begin("n2", self.join)
        self.wait_for_progress(50)
        self.assert_only_voter("n1")
        self.check()

        wait_until(lambda: (status := self.ctl("n2", "status")).returncode == 1 and "one disk" in status.stdout, "the failure of status")
        self.assertEqual(0, self.ctl("n1", "role", self.address("n2"), "voter").returncode)
        wait_until(lambda: self.ctl("n1", "status").returncode == 0, "a healthy cluster")


class OlderReservationsTest(founding_mixed_test.FoundingTest):
    def test_an_upgrade_reserves_the_unopened_files(self):
        self.release = FOURTH
        self.make("n1/users.db", "old")
        self.launch_all(older=NODES)
        self.expect_rows([])
        for program in self.programs.values():
            program.kill()
        self.launch_all(older=[])
        self.expect_rows([])

        wait_until((self.directory / "n3/dqlite-node/reserved").exists, "the reservation")
        self.assertEqual(["old"], self.programs["n3"].insist(application, "n3/users.db"))

    def test_the_fifth_release_reads_the_stored_reservations(self):
        self.release = FIFTH
        self.check_the_release_reads_the_stored_reservations()


class OlderArchiveTest(ArchiveTest):
    def test_an_archive_of_format_1_is_continued_after_the_upgrade(self):
        for extension in (released(THIRD), EXTENSION):
            self.write(self.alone(extension=extension))
            self.end("n1")
        self.check_whole()


class OlderFilesTest(FilesTest):
    def test_a_stored_cluster_key_leaves_the_store_after_the_upgrade(self):
        def stored_paths():
            return [entry["path"] for entry in json.loads(self.ctl("n1", "files", "--json").stdout)]

        def start_machine(library):
            """The launcher does not know that the node's key is among the files."""
            with mock.patch("single.RUN", launcher_of(library)):
                node = self.sidecar("n1", "--tls", "keys/key", database="app.db", alone=True)
                until(lambda: self.ctl("n1", "status").returncode == 0, "the node")
                self.launch("n1", "--files", "keys", alone=True, program=["sleep", "1000"])
            return node

        self.stock("n1/app.db", "CREATE TABLE t(x)")
        (self.directory / "keys").mkdir()
        make_key(self.directory / "keys/key")
        shutil.copy(self.directory / "keys/key", self.directory / "original")
        node = start_machine(released(SIXTH))
        self.run_number(1)
        with mock.patch("single.CTL", released(SIXTH).with_name("dqlite-ctl")):
            self.assertEqual([f"{self.directory}/keys/key"], stored_paths())
        self.stop_machines("n1")
        node.terminate()
        node.wait()

        start_machine(EXTENSION)
        self.run_number(2)
        until(lambda: stored_paths() == [], "the key to leave the store")
        self.assertEqual(self.content("original"), self.content("keys/key"))


class OlderAttributesTest(files_mixed_test.TwoVersionsFilesTest):
    RELEASE = SEVENTH

    def test_acls_that_the_release_has_not_stored_reach_all_machines_after_the_upgrade(self):
        self.create_files_with_attributes()
        with mock.patch("single.EXTENSION", self.old):  # the test's own queries run in guests
            self.form(self.old, self.old)
            self.change_files()
            self.expect_all_current()
        self.stop_machines("n2", "n3")
        self.stop_machines("n1")

        for name in NODES:
            self.start_machine(name, EXTENSION)
        self.expect_next_run()
        self.assertEqual("n1", self.holder)
        self.expect_all_current()
        for name in NODES:
            self.expect_attributes(name)


class OlderPagesTest(static_mixed_test.TwoVersionsPagesTest):
    RELEASE = SEVENTH

    def stop_all(self):
        """The active machine is the last, so that the program does not move."""
        self.stop_machines("n2", "n3")
        self.stop_machines("n1")

    def test_an_upgrade_marks_what_the_older_holder_could_not_store(self):
        self.outgrow(self.start_servers(launcher=self.old_launcher))
        self.expect_status("n1", "n1/video is not protected")
        self.stop_all()

        # The nodes run on their own at first, as under `setup`.
        for name in ("n2", "n3"):
            self.sidecar(name, database="dqlite-files")
        self.launch_server("n1")
        self.assertEqual(["old,answered"], self.connect("n1").ask(static_mixed_test.VALUES))
        self.assertEqual((3, []), (self.store_format("n1"), self.names_aside("n1")))

        self.launch_server("n2")
        self.expect_error_output("n2", f"only {self.addresses['n1']} has the latest changes of {self.directory}/n1/video")
        self.assertEqual(TOO_LARGE_BYTES + len("answered"), os.path.getsize(self.directory / "n1/video"))

    def test_the_side_files_of_an_excluded_database_that_an_older_waiter_got_are_moved_aside(self):
        exclusion = ["--files-exclude", "cache.db"]
        self.stock("n2/cache.db", "PRAGMA journal_mode = WAL; CREATE TABLE own(x); INSERT INTO own VALUES('of n2')")
        for name in NODES:
            self.launch_server(name, *exclusion, launcher=self.old_launcher)
        self.connect("n1").ask("ATTACH 'n1/cache.db' AS cache; PRAGMA cache.journal_mode = WAL; CREATE TABLE cache.other(y)")
        self.wait_until_ready("n1")
        until(lambda: self.bytes_of("n2/cache.db-wal") == self.bytes_of("n1/cache.db-wal"), "the waiter to get the WAL")
        self.connect("n1").ask(".leave-open")
        self.stop_all()

        for name in NODES:
            self.launch_server(name, *exclusion)
        self.connect("n1")
        self.wait_until_ready("n1")
        self.assertEqual(["of n2"], self.switch_over("n2").ask("ATTACH 'n2/cache.db' AS cache; SELECT x FROM cache.own"))
        self.assertIn("cache.db-wal", self.names_aside("n2"))


for each in OLDER:
    setattr(OlderDataTest, f"test_all_machines_are_upgraded_together_from_{each}",
            lambda self, commit=each: self.check_all_machines_are_upgraded_together(released(commit)))
