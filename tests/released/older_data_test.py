"""What the binaries of older releases store opens with the present build, which never runs in one cluster with them."""

import hashlib
import json
import shutil
from unittest import mock

import databases_mixed_test
import founding_mixed_test
from archiving import ArchiveTest
from cluster import Cluster
from encrypted import make_key
from existing_data import application
from nodes import NODES
from processes import EXTENSION, ScratchTest, wait_until
from releases import FIFTH, FIRST, FOURTH, OLDER, SECOND, SIXTH, THIRD, released
from replicated_files import FilesTest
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
        self.assertEqual([f"{self.directory}/keys/key"], stored_paths())
        self.stop_machines("n1")
        node.terminate()
        node.wait()

        start_machine(EXTENSION)
        self.run_number(2)
        until(lambda: stored_paths() == [], "the key to leave the store")
        self.assertEqual(self.content("original"), self.content("keys/key"))


for each in OLDER:
    setattr(OlderDataTest, f"test_all_machines_are_upgraded_together_from_{each}",
            lambda self, commit=each: self.check_all_machines_are_upgraded_together(released(commit)))
