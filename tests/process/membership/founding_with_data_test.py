"""New machines with one list of addresses keep the databases that any of them already has."""

import ctypes
import itertools
import os
import select
import shutil
import sqlite3
import struct

import child
from existing_data import ExistingDataTest, application
from nodes import NODES, ProcessExited
from processes import IS_LONG, wait_until
from retries import RESERVED


def without_busy_handler(path, statement):
    child.db = sqlite3.connect(path, timeout=0, isolation_level=None)
    return child.sql(statement)


def wait_for_search(directory):
    """Waits until a new node has searched its directory again, which it does ten times a second."""
    libc, in_open, in_isdir = ctypes.CDLL(None), 0x20, 0x40000000
    with open(libc.inotify_init(), "rb", buffering=0) as events:
        assert libc.inotify_add_watch(events.fileno(), os.fsencode(directory), in_open) >= 0

        def was_listed():
            # An event of the directory itself has no name.
            return select.select([events], [], [], 0)[0] and struct.pack("III", in_open | in_isdir, 0, 0) in events.read(65536)
        for _ in range(3):  # a search may list the directory twice
            wait_until(was_listed, f"a search of {directory}")


class OneServerTest(ExistingDataTest):
    def test_the_machine_with_data_founds_in_every_order(self):
        cases = list(itertools.product(itertools.permutations(NODES), (["--serve"], [])))
        for order, options in cases if IS_LONG else (cases[0], cases[-1]):
            self.reset()
            inode = self.make("n1/app.db", "old", in_wal=bool(options))
            for name, following in zip(order, order[1:]):
                self.launch(name, *options)
                self.expect_error_output(name, self.addresses[following])
            self.launch(order[-1], *options)

            self.expect_rows(["old"])
            self.assertEqual(1, self.programs["n1"].status("node_id"))
            self.assertEqual((inode, []), (self.inode("n1/app.db"), self.files_aside()))
            for program in self.programs.values():
                program.exit()

    def test_a_waiting_open_outlasts_its_hosts(self):
        self.make("n1/app.db", "old")
        host = self.launch("n1")
        for _ in range(2):
            self.expect_error_output("n1", f"process {host.pid}: waiting for")
            guest = self.launch("n1")
            self.expect_error_output("n1", f"process {guest.pid}: waiting for")
            host.kill()
            host = guest

        self.launch("n2")
        self.launch("n3")
        self.expect_rows(["old"])

    def test_a_waiting_open_outlasts_the_exit_of_its_host(self):
        self.make("n1/app.db", "old")
        host = self.idle().enter(self.cluster.uri("n1", f"join={self.join()}", timeout="2s").replace("app.db", "other.db"))
        self.launch("n1")
        self.expect_error_output("n1", "waiting for")
        host.exit()

        self.launch("n2")
        self.launch("n3")
        self.expect_rows(["old"])

    def test_a_machine_is_killed_at_any_step(self):
        for victim in ("n1", "n2") if IS_LONG else ("n1",):
            for sync in itertools.count(1) if IS_LONG else (18, 26, 34):
                self.reset()
                self.make("n1/app.db", "old")
                self.make("n1/unopened.db", "unopened")
                for name in NODES:
                    self.launch(name, database="", prefix=self.killed_at(sync) if name == victim else ())

                try:
                    self.expect_rows(["old"], [victim])
                    self.assertGreater(sync, 14)
                    break
                except ProcessExited:
                    self.launch(victim, database="")

                self.expect_rows(["old"])
                self.assertEqual(["unopened"], self.programs["n3"].run(application, "n3/unopened.db"))
                self.assertEqual([], self.files_aside())

    def test_a_file_that_arrives_during_the_wait_counts(self):
        self.launch("n1", database="", opens="other.db")
        self.launch("n2")
        self.expect_error_output("n1", "waiting for")
        self.make("n1/app.db", "late")
        wait_for_search(self.directory / "n1")
        self.make("n3/app.db", "different")
        self.launch("n3")
        self.expect_error_output("n3", "existing databases differ")

        shutil.copyfile(self.directory / "n3/app.db", self.directory / "n1/app.db")
        self.expect_rows(["different"], ["n2", "n3"])

    def test_data_on_a_standby_comes_before_files_without_tables(self):
        self.make("n3/app.db", "old")
        for name in ("n1", "n2"):
            self.stock(f"{name}/app.db", "PRAGMA user_version = 1")
            self.launch(name)
        self.launch("n3", "--role", "standby")
        self.expect_rows(["old"])

    def test_found_on_an_empty_machine_keeps_the_data(self):
        self.make("n1/app.db", "old")
        for name in ("n1", "n2"):
            self.launch(name)
        for name in ("n1", "n2"):
            self.expect_error_output(name, "waiting for")

        self.assertEqual(0, self.ctl("n2", "found", "--yes")[0])
        self.expect_rows(["old"], ["n1", "n2"])

    def test_restore_from_an_empty_archive_keeps_the_data(self):
        (self.directory / "archive").mkdir()
        self.make("n2/app.db", "old")
        for name in NODES:
            self.launch(name, "--archive", self.directory / "archive", "--restore", "latest")

        self.expect_rows(["old"])
        for program in self.programs.values():
            program.exit()

    def make_archive(self):
        for directory in ("archive", "lost"):
            (self.directory / directory).mkdir()
        lost = self.idle().enter(f"file:lost/app.db?vfs=dqlite&timeout=60s&archive={self.directory}/archive")
        lost.sql("CREATE TABLE t AS SELECT 'archived' AS x")
        lost.sql("SELECT dqlite_archive_now()")
        lost.exit()

    def test_the_only_machine_that_restores_founds(self):
        self.make_archive()
        self.make("n1/unselected.db", "local")
        self.launch("n1")
        self.launch("n2")
        self.launch("n3", "--archive", self.directory / "archive", "--restore", "required")
        self.expect_rows(["archived"])
        for program in self.programs.values():
            program.exit()

    def test_an_archive_does_not_replace_a_file_of_the_same_name(self):
        self.make_archive()
        self.make("n2/app.db", "old")
        for name in NODES:
            self.launch(name, "--archive", self.directory / "archive", "--restore", "latest")
        self.expect_error_output("n2", "restore=none")
        self.assertEqual((["old"], []), (self.stock("n2/app.db", "SELECT x FROM t"), self.files_aside()))


class SeveralServersTest(ExistingDataTest):
    def test_equal_files_leave_no_copy_and_no_warning(self):
        for name in NODES:
            self.make(f"{name}/app.db", "same", in_wal=True)
            self.make(f"{name}/unopened.db", "same", in_wal=True)
            self.launch(name, database="")
        self.expect_rows(["same"])

        for name, program in self.programs.items():
            self.assertEqual(["same"], program.run(application, f"{name}/unopened.db"))
        for program in self.programs.values():
            wait_until(lambda: not program.status("warning"), "no warning")
        self.assertEqual([], self.files_aside())

    def test_different_names_are_all_kept(self):
        for name in NODES:
            self.make(f"{name}/{name}.db", name)
        wanted = dict(zip(NODES, NODES[1:] + NODES[:1]))
        for name in NODES:
            self.launch(name, database="", opens=f"{wanted[name]}.db")
            if name == "n1":
                self.expect_error_output(name, "waiting for")  # its open has returned, and its first statement waits

        for name in NODES:
            self.expect_rows([wanted[name]], [name])
        self.assertEqual([], self.files_aside())
        wait_until(lambda: not list(self.directory.glob("n?/dqlite-node/reserved*")), "the end of the reservations")

    def test_different_files_wait_for_a_choice(self):
        for name in ("n1", "n2"):
            self.make(f"{name}/app.db", name)
            self.make(f"{name}/unopened.db", name)
        for name in NODES:
            self.launch(name, database="")

        for name in NODES:
            status = self.expect_status(name, "existing databases differ")
            for text in ("app.db on", self.addresses["n1"] + " (8192", self.addresses["n2"] + " (8192", "dqlite-ctl found"):
                self.assertIn(text, " ".join(status.split()))
        self.assertIn("existing databases differ", self.ctl("n3", "found", "--yes")[1])
        self.assertEqual([], select.select([each.process.stdout for each in self.programs.values()], [], [], 0)[0])

        self.assertEqual(0, self.ctl("n2", "found", "--yes")[0])
        self.expect_rows(["n2"])
        self.assertEqual([3], self.programs["n2"].sql("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'"))
        self.assertEqual(["n2"], self.programs["n1"].run(application, "n1/unopened.db"))
        wait_until(lambda: self.files_aside() == ["n1/app.db.aside-1", "n1/unopened.db.aside-1"], "the files that were not chosen")

    def test_a_machine_that_ran_alone_replaces_no_different_file(self):
        self.make("n1/app.db", "old")
        for name in ("n2", "n3"):
            self.make(f"{name}/app.db", "migrated")
        self.program(child.enter, "file:n2/app.db?vfs=dqlite&timeout=60s")
        for name in NODES:
            self.launch(name)

        self.expect_error_output("n1", "existing databases differ")
        self.expect_rows(["migrated"], ["n2", "n3"])
        self.assertEqual([], self.files_aside())

        self.programs["n2"].sql("SELECT dqlite_found()")
        self.expect_rows(["migrated"], ["n1"])

    def test_a_founder_without_the_list_replaces_no_different_file(self):
        self.make("n1/app.db", "old")
        self.make("n2/app.db", "new")
        founder = self.idle().enter(f"file:n2/app.db?vfs=dqlite&timeout=60s&listen={self.addresses['n2']}")
        for name in ("n1", "n3"):
            self.launch(name)

        self.expect_error_output("n1", "existing databases differ")
        self.assertEqual([], self.files_aside())

        founder.sql("SELECT dqlite_found()")
        self.expect_rows(["new"], ["n1", "n3"])

    def test_no_advice_prefers_a_database_without_tables(self):
        self.make("n1/app.db", "old")
        alone = self.idle().enter("file:n2/app.db?vfs=dqlite&timeout=60s")
        alone.sql("PRAGMA user_version = 1")
        alone.exit()
        for name in NODES:
            self.launch(name)

        self.expect_error_output("n1", "existing databases differ")
        self.assertIn("no tables on " + self.addresses["n2"], self.errors("n1"))

    def test_a_machine_that_has_not_begun_to_join_is_awaited(self):
        self.cluster.node("n1")
        for name in ("n2", "n3"):
            self.launch(name)
        self.expect_status("n2", "still checking")

    def test_a_machine_that_ran_alone_reserves_the_files_of_others(self):
        self.make("n1/app.db", "old")
        self.make("n1/unopened.db", "unopened")
        self.make("n2/other.db", "other")
        self.program(child.enter, "file:n2/other.db?vfs=dqlite&timeout=60s")
        for name in reversed(NODES):
            self.launch(name, database="", opens="other.db" if name == "n3" else "app.db")

        self.expect_rows(["old"], ["n1"])
        for name in ("n2", "n3"):
            self.programs[name].outcome()  # a statement that began before the reservation fails
            self.assertEqual(["unopened"], self.programs[name].insist(application, f"{name}/unopened.db"))
        self.assertEqual([], self.files_aside())

    def test_size_does_not_decide_between_unselected_files(self):
        self.make("n1/app.db", "app")
        self.make("n1/users.db", "")
        self.make("n2/users.db", "x" * 9000)
        self.cluster.form()
        third = self.cluster.guest("n3").enter("file:n3/users.db?vfs=dqlite&timeout=300ms", 0)
        wait_until(lambda: "existing databases differ" in third.fails("SELECT * FROM t")[1], "the conflict")

        self.cluster.node("n1").sql("SELECT dqlite_found()")
        self.assertEqual([0], third.insist("SELECT length(x) FROM t"))


class UnopenedFilesTest(ExistingDataTest):
    def test_a_name_stays_reserved_while_its_machine_is_down(self):
        for name in ("app", "acme", "deleted", "lost"):
            self.make(f"n1/{name}.db", name)
        for number in range(10000 if IS_LONG else 0):
            shutil.copyfile(self.directory / "n1/acme.db", self.directory / f"n1/{number:0100}.db")
        for name in NODES:
            self.launch(name, database="")
        self.expect_rows(["app"])

        for name in ("n1", "n2"):
            self.programs[name].kill()
        self.launch("n2", database="").answer()
        second = self.programs["n2"]
        self.assertEqual([], second.insist(application, "n2/new.db"))
        for statement in ("SELECT * FROM t", "CREATE TABLE t(x)"):
            code, message = second.fails(without_busy_handler, "n2/acme.db", statement)
            self.assertEqual(sqlite3.SQLITE_BUSY, code & 0xff)
            self.assertIn("still a plain file on " + self.addresses["n1"], message)

        (self.directory / "n1/deleted.db").unlink()
        self.launch("n1", database="").answer()
        self.assertEqual(["acme"], second.run(application, "n2/acme.db"))
        self.assertEqual([], second.insist(application, "n2/deleted.db", also=RESERVED))

        self.programs["n1"].kill()
        second.insist("SELECT dqlite_remove(?)", self.addresses["n1"])
        self.assertEqual([], second.insist(application, "n2/lost.db"))

    def test_a_founder_without_a_list_reserves_its_files(self):
        self.make("n1/app.db", "app")
        self.make("n1/acme.db", "acme")
        self.make("n1/corrupt.db", "corrupt")
        with open(self.directory / "n1/corrupt.db", "r+b") as corrupt:
            corrupt.truncate(4096)
        self.cluster.node("n1")
        self.cluster.node("n2")

        guest = self.cluster.guest("n2")
        self.assertEqual(["acme"], guest.enter("file:n2/acme.db?vfs=dqlite&timeout=60s").rows())
        guest.enter("file:n2/corrupt.db?vfs=dqlite&timeout=300ms", 0)
        wait_until(lambda: "truncated" in guest.fails("CREATE TABLE t(x)")[1], "the cause")
