"""Starts beside an archive from a directory that has a past: an unused restore, a stopped container, or an image."""

import os
import re
import shlex
import shutil
import signal
import subprocess

import child
from controlling import CTL
from launching import RUN, LaunchingTest
from nodes import Node
from processes import free_port, wait_until
from s3_servers import MockServer
from web import fetch

ROWS = "SELECT group_concat(x) FROM t"


def address():
    return f"127.0.0.1:{free_port()}"


class ContainerTest(LaunchingTest):
    """The archive has app.db with the row 1, which the node in `blue` has written."""

    def setUp(self):
        super().setUp()
        self.archive = self.make_archive()
        self.sql("blue", "CREATE TABLE t(x); INSERT INTO t VALUES(1)", restore="latest")

    def make_archive(self):
        (self.directory / "store").mkdir()
        return self.directory / "store"

    def container(self, disk, *program, restore="required", name="app.db", options=()):
        (self.directory / disk).mkdir(exist_ok=True)
        restoring = ["--restore", restore] if restore else []
        return self.execute(RUN, "--database", f"{disk}/{name}", "--archive", self.archive, *restoring, *options, "--", *program)

    def sql(self, disk, text=ROWS, **how):
        done = self.container(disk, "sqlite3", f"{disk}/app.db", text, **how)
        self.assertEqual(0, done.returncode, done.stderr)
        return done.stdout.strip()

    def refusal(self, disk, **how):
        done = self.container(disk, "echo", "started", **how)
        self.assertEqual((1, ""), (done.returncode, done.stdout), done.stderr)
        return done.stderr

    def restore_only(self, disk, **how):
        self.assertEqual(0, self.container(disk, "true", **how).returncode)
        return self.directory / disk / "app.db"

    def node(self, disk, parameters=""):
        (self.directory / disk).mkdir(exist_ok=True)
        return Node(self.start(child.serve)).enter(f"file:{disk}/app.db?vfs=dqlite&timeout=60s&archive={self.archive}{parameters}", busy_s=0)

    def files(self, disk):
        return {path: (path.stat().st_mtime_ns, path.read_bytes()) for path in (self.directory / disk).rglob("*") if path.is_file()}

    def copy(self, source, target):
        shutil.copytree(self.directory / source, self.directory / target, dirs_exist_ok=True)


class UnusedRestoreTest(ContainerTest):
    def empty_archive(self):
        shutil.rmtree(self.archive)
        self.archive.mkdir()

    def test_an_older_file_of_the_same_size_is_kept(self):
        restored = self.restore_only("green")
        self.stock("own.db", "CREATE TABLE t(x); INSERT INTO t VALUES('only copy')")
        os.utime(self.directory / "own.db", (1, 1))
        (self.directory / "own.db").rename(restored)
        done = self.container("green", "sqlite3", restored, ROWS, options=["--listen", address()])
        self.assertIn("move the file away", done.stderr)
        self.assertIn(b"only copy", restored.read_bytes())

    def test_a_touched_file_opens(self):
        os.utime(self.restore_only("green"), (2**32, 2**32))
        self.assertEqual("1", self.sql("green", options=["--listen", address()]))

    def test_the_only_copy_survives_an_empty_archive(self):
        for disk in ("listens", "joins", "interrupted"):
            self.restore_only(disk)
        marker = self.directory / "interrupted/dqlite-node/provisional"
        marker.rename(marker.with_name("discarding"))
        for disk in ("listens", "interrupted"):
            self.empty_archive()
            self.assertEqual("1", self.sql(disk, restore="latest", options=["--listen", address()]))
        self.empty_archive()
        member = address()
        self.node("member", f"&listen={member}").insist("CREATE TABLE other(x)")
        self.node("joins", f"&restore=latest&listen={address()}&join={member}").insist("SELECT * FROM other")
        kept, = self.directory.glob("joins/app.db.aside-*")
        self.assertEqual(["1"], self.stock(kept, ROWS))

    def interrupt_undo(self, disk):
        restored = self.restore_only(disk)
        node = restored.with_name("dqlite-node")
        (node / "provisional").rename(node / "discarding")
        (node / "restoring").write_text("latest")
        restored.rename(node / "restored-1")
        return node

    def test_an_undo_that_has_removed_the_origin_is_completed(self):
        for path in self.interrupt_undo("green").glob("descent*"):
            path.unlink()
        self.assertEqual("1", self.sql("green"))

    def test_an_interrupted_undo_keeps_the_only_copy(self):
        self.interrupt_undo("green")
        self.empty_archive()
        self.assertIn("it is empty", self.refusal("green", restore="latest"))
        self.assertEqual(["1"], self.stock("green/app.db.aside-1", ROWS))

    def test_a_changed_file_is_refused_before_another_file_is_deleted(self):
        self.container("blue", "sqlite3", "blue/other.db", "CREATE TABLE t(x); INSERT INTO t VALUES(7)", name="")
        self.stock(self.restore_only("green"), "INSERT INTO t VALUES(2)")
        done = self.container("green", "sqlite3", "green/app.db", ROWS, options=["--listen", address()])
        self.assertEqual(["7"], self.stock("green/other.db", ROWS))
        self.assertIn("app.db has changed", done.stderr)

    def test_an_undo_follows_no_link(self):
        (self.directory / "blue/acme").mkdir()
        self.container("blue", "sqlite3", "blue/acme/main.db", "CREATE TABLE t AS SELECT 7 AS x", name="", options=["--subdirectories=1"])
        tenant = self.restore_only("green").with_name("acme")
        tenant.symlink_to(tenant.rename(self.directory / "elsewhere"))
        done = self.container("green", "sqlite3", "green/app.db", ROWS, options=["--listen", address()])
        self.assertEqual(["7"], self.stock("elsewhere/main.db", ROWS))
        self.assertIn("acme/main.db has changed", done.stderr)

    def test_an_outdated_restore_is_repeated(self):
        self.restore_only("green")
        self.sql("blue", "INSERT INTO t VALUES(2)")
        self.assertEqual("1,2", self.sql("green"))

    def test_a_corrupt_marker_keeps_the_databases(self):
        (self.restore_only("green").parent / "dqlite-node/provisional").write_bytes(b"")
        self.assertEqual("1", self.sql("green", options=["--listen", address()]))


class MistakenRestoreTest(ContainerTest):
    def test_a_forgotten_restore_is_refused(self):
        done = self.container("green", "sqlite3", "green/app.db", ROWS, restore=None)
        self.assertIn("--restore latest", done.stderr)
        self.assertNotIn("no such table", done.stderr)
        self.assertIn("--restore latest", self.refusal("green", restore=None, options=["--serve"]))
        self.assertEqual("1", self.sql("green"))

    def test_a_file_without_tables_does_not_replace_the_archive(self):
        self.stock("n1/app.db", "PRAGMA journal_mode=WAL")
        self.assertIn("--restore latest", self.container("n1", "sqlite3", restore=None, options=["--check"]).stdout)
        for options in ([], ["--listen", address()]):
            done = self.container("n1", "sqlite3", "n1/app.db", "SELECT count(*) FROM sqlite_master", restore=None, options=options)
            self.assertEqual("", done.stdout)
            self.assertIn("--restore latest", done.stderr)

        refusal = self.refusal("n1", restore="required")
        self.assertIn("exists without tables", refusal)
        self.assertNotIn("none", refusal)

    def test_the_check_knows_the_existing_files(self):
        self.stock("n1/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES(7)")
        (self.directory / "green").mkdir()
        self.stock("green/other.db", "CREATE TABLE t(x)")
        self.assertEqual(0, self.container("green", "sqlite3", name="other.db", options=["--check"]).returncode)
        self.assertRegex(self.container("n1", "sqlite3", options=["--check"]).stdout, "would be refused.*app.db exists")
        self.copy("n1", "started")
        self.assertIn("app.db exists", self.refusal("started"))
        self.assertIn("import the existing app.db", self.container("n1", "sqlite3", name="", restore=None, options=["--check"]).stdout)
        self.assertEqual("7", self.sql("n1", name="", restore=None))

    def test_a_program_with_restore_from_in_all_uris_may_first_open_a_new_database(self):
        side = Node(self.start(child.serve)).enter(f"file:n1/side.db?vfs=dqlite&timeout=60s&restore_from={self.archive}")
        self.assertIn("has app.db, but not side.db", side.status("warning"))

    def test_a_node_that_could_still_join_is_not_ready_and_shows_no_database(self):
        listen = address()
        host, guest = self.node("green", f"&listen={listen}"), self.node("green")
        for process in (host, guest):
            self.assertIn("restore=latest", process.attempt(ROWS)[1])
        self.assertEqual(503, fetch(listen, "/ready")[0])
        host.kill()
        wait_until(lambda: guest.status("host_process") == guest.pid and "restore=latest" in (guest.status("warning") or ""), "the next host to refuse")

    def test_another_file_name_is_reported_with_the_names_in_the_archive(self):
        for options in ([], ["--serve"]):
            self.assertIn("has app.db, but not main.db", self.refusal("green", name="main.db", options=options))
        done = self.container("green", "sqlite3", "green/main.db", "SELECT 1", name="main.db", restore="latest")
        self.assertEqual("1\n", done.stdout)
        self.assertIn("has app.db, but not main.db", done.stderr)

    def test_check_refuses_another_file_name(self):
        self.assertEqual(0, self.container("green", "sqlite3", options=["--check"]).returncode)
        done = self.container("green", "sqlite3", name="main.db", options=["--check"])
        self.assertEqual(1, done.returncode)
        self.assertIn("has app.db, but not main.db", done.stdout)

    def test_adoption_beside_an_archive_with_data_warns(self):
        (self.directory / "green").mkdir(exist_ok=True)
        self.stock("green/seed.db", "CREATE TABLE t(x)")
        done = self.container("green", "sqlite3", "green/seed.db", ".tables", name="", restore=None)
        self.assertEqual("t\n", done.stdout)
        self.assertIn("nothing is restored", done.stderr)

    def test_the_first_open_in_a_directory_may_be_a_new_tenant(self):
        done = self.container("green", "sqlite3", "green/new.db", "CREATE TABLE t(x)", name="")
        self.assertEqual((0, ""), (done.returncode, done.stderr))

    def test_a_deleted_file_is_refused_with_the_command_that_restores_it(self):
        (self.directory / "blue/app.db").unlink()
        without_restore = self.container("blue", "sqlite3", "blue/app.db", ROWS, restore=None).stderr
        command = re.search("run (mv .*?),", self.refusal("blue", restore="latest"))[1]
        self.assertIn(command, without_restore)
        self.assertNotIn("drop", without_restore)
        self.output(*shlex.split(command))
        self.assertEqual("1", self.sql("blue"))


class RollbackTest(ContainerTest):
    def test_a_replaced_container_is_refused_and_both_remedies_work(self):
        self.sql("reader")
        self.assertEqual("1", self.sql("blue"))
        self.sql("green", "INSERT INTO t VALUES(2)")
        before = self.files("blue")
        for disk, options in (("blue", []), ("blue", ["--serve"]), ("reader", [])):
            self.assertRegex(self.refusal(disk, options=options), "out of date.*move dqlite-node.*restore=none.*archive choose")
        self.assertIn("out of date", self.container("blue", "sqlite3", options=["--check"]).stdout)
        self.assertEqual(before, self.files("blue"))

        (self.directory / "reader").rename(self.directory / "moved")
        self.assertEqual("1,2", self.sql("reader"))
        blue = self.node("blue", "&restore=none")
        self.output(CTL, "archive", "choose", "--database", "blue")
        blue.end()
        self.assertEqual(["1", "1"], [self.sql("blue"), self.sql("next")])
        self.assertIn("out of date", self.refusal("green"))

    def test_a_directory_that_was_set_back_in_place_is_refused(self):
        self.copy("blue", "snapshot")
        self.sql("blue", "INSERT INTO t VALUES(2)")
        for path in self.files("blue"):
            path.unlink()
        self.copy("snapshot", "blue")
        self.assertIn("out of date", self.refusal("blue"))

    def test_a_guest_takes_over_although_a_successor_has_written(self):
        host, guest = self.node("blue", "&restore=required"), self.node("blue", "&restore=required")
        self.sql("green", "INSERT INTO t VALUES(2)")
        host.kill()
        guest.insist("INSERT INTO t VALUES(3)")

    def test_a_running_program_keeps_its_database_although_a_successor_has_written(self):
        for disk, options in (("blue", []), ("n1", ["--serve"])):
            line = [RUN, "--database", f"{disk}/app.db", "--archive", self.archive, "--restore", "required", *options, "--", "sh"]
            with subprocess.Popen(line, cwd=self.directory, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as shell:
                def host():
                    query = "SELECT value FROM dqlite_status WHERE name = 'host_process'"
                    print(f'echo $(sqlite3 {disk}/app.db "{query}")', file=shell.stdin, flush=True)
                    return int(shell.stdout.readline())

                first = host()
                self.sql("green", "INSERT INTO t VALUES(2)")
                if options:
                    os.kill(first, signal.SIGKILL)
                    self.output(CTL, "wait", "--database", disk)
                self.assertNotEqual(first, host())

    def test_a_moved_directory_continues_its_archive(self):
        self.copy("blue", "moved")
        self.sql("moved", "INSERT INTO t VALUES(2)")
        self.assertEqual(["1,2", "1,2"], [self.sql("moved"), self.sql("next")])

    def test_a_node_from_an_image_is_refused_or_names_the_cause(self):
        self.launched("sqlite3", "n1/app.db", "CREATE TABLE t(x)")
        self.copy("n1", "green")
        for disk in ("n1", "green"):
            self.assertRegex(self.refusal(disk), "databases of another cluster.*image")
        listen = address()
        done = self.execute(RUN, "--database", "green/app.db", "--listen", listen, "--join", f"{listen},{address()}", "--log", "stderr",
                            "--", "sqlite3", "green/app.db", "SELECT 1")
        self.assertIn("if it came from an image", done.stderr)
        self.assertRegex(done.stderr, '"start planned" plan="start the existing node .* as a new cluster"')


class BucketTest(ContainerTest):
    def make_archive(self):
        self.server = MockServer()
        self.addCleanup(self.server.end)
        (self.directory / "settings").write_text(self.server.settings())
        return self.directory / "settings"

    def test_a_node_with_an_address_downloads_once(self):
        self.restore_only("green")
        for name in self.server.objects:
            if "/pages/" in name:
                self.server.objects[name] = b"a second download would fail"
        self.assertEqual("1", self.sql("green", options=["--listen", address()]))

    def test_a_store_that_hangs_stops_no_member(self):
        self.server.fault = "hang"
        self.node("blue", "&restore=required").insist("INSERT INTO t VALUES(2)")

    def test_a_failed_comparison_warns(self):
        self.server.intercept = lambda request: (503, "")
        done = self.container("blue", "true")
        self.assertEqual(0, done.returncode)
        self.assertIn("cannot compare", done.stderr)

    def test_machines_with_join_in_their_uris_restore_when_the_store_answers_again(self):
        addresses = {disk: address() for disk in ("a", "b")}
        for disk in addresses:
            self.restore_only(disk)
        self.server.intercept = lambda request: (503, "")
        common = f"vfs=dqlite&timeout=500ms&archive={self.archive}&restore=required&join={','.join(addresses.values())}"
        nodes = [Node(self.start(child.serve)).enter(f"file:{disk}/app.db?{common}&listen={listen}", busy_s=0) for disk, listen in addresses.items()]
        self.server.intercept = lambda request: None
        for disk, node in zip(addresses, nodes):
            node.enter(f"file:{disk}/app.db?vfs=dqlite&timeout=60s").insist("INSERT INTO t VALUES(2)")

    def test_a_new_node_shows_no_database_until_the_store_answers(self):
        self.server.objects.clear()
        self.server.intercept = lambda request: (503, "")
        node = Node(self.start(child.serve)).enter(f"file:n1/app.db?vfs=dqlite&timeout=200ms&archive={self.archive}", busy_s=0)
        self.assertIn("is known to be empty", node.attempt(ROWS)[1])
        self.server.intercept = lambda request: None
        node.enter("file:n1/app.db?vfs=dqlite&timeout=60s").insist("CREATE TABLE IF NOT EXISTS t(x)")

    def test_a_successor_is_found_after_many_pieces(self):
        self.sql("green", "INSERT INTO t VALUES(2)")
        for name in {name.partition("/log/")[0]: name for name in self.server.objects if "/log/" in name}.values():
            head, _, time = name.rpartition("-")
            self.server.objects.update({f"{head}-{int(time, 16) + i:016x}": self.server.objects[name] for i in range(1, 1100)})
        self.assertIn("out of date", self.refusal("blue"))
