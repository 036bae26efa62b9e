"""dqlite-run --single --files beside an administrator, who edits files, stops machines and restores backups."""

import json
import os
import random
import shutil
import signal
import sqlite3
import unittest
from unittest import mock

import child
from encrypted import make_key
from nodes import NODES
from processes import AS_NOBODY, EXTENSION, IS_LONG, NOBODY, PYTHON, SUPPORT
from replicated_files import FilesTest, write
from single import CTL, open_plainly
from supervising import stop_process, until

IDLE = ["sleep", "1000"]


def fill_second_database(path):
    child.second = sqlite3.connect(path, isolation_level=None)
    child.second.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; CREATE TABLE page(body)")
    for _ in range(16):
        child.second.execute("INSERT INTO page VALUES(zeroblob(1000000))")


class EditTest(FilesTest):
    def test_edits_during_a_stop_count_on_the_last_holder_and_are_reported_elsewhere(self):
        for path in ("config", "plugins/old"):
            write(self.directory / "n1" / path, "original")
        self.start_machines(NODES)
        self.stop_machines("n3", "n2", "n1")
        for name in NODES:
            write(self.directory / name / "config", name)
            (self.directory / name / "plugins/old").unlink()
        (self.directory / "n2/plugins").rmdir()
        for name in NODES:
            self.launch_with_files(name)

        self.assertEqual("n1", self.run_number(2).launcher)
        self.assertEqual(["n1", None], [self.content("n1/config"), self.content("n1/plugins/old")])
        self.assertIn("plugins/old", self.ctl("n1", "files", "deleted").stdout)
        self.expect_content("n2/config", "n1")
        self.assertEqual(["n2"], self.contents_aside("n2"))
        self.expect_error_output("n2", f"restoring {self.directory}/n2/plugins")
        self.expect_error_output("n2", "n2/config; to use them on all machines, run: dqlite-ctl files choose")

    def test_edits_do_not_count_after_a_restore_of_the_same_files(self):
        write(self.directory / "n1/config", "original")
        self.start_machines(["n1"], alone=True)
        self.output(CTL, "backup", "backup.db", "--database", "n1/dqlite-files")
        self.stop_machines("n1")
        write(self.directory / "n1/config", "edited")
        self.output(CTL, "restore", "backup.db", "--database", "n1/dqlite-files", "--yes")

        self.launch_with_files("n1", alone=True)
        self.run_number(2)
        self.assertEqual(("original", ["edited"]), (self.content("n1/config"), self.contents_aside("n1")))

    def test_a_remembered_key_is_not_stored_and_stays_on_every_machine(self):
        make_key(self.directory / "key")
        for name in NODES:
            shutil.copy(self.directory / "key", self.directory / name)
            self.sidecar(name, "--tls", f"{name}/key")
        self.wait_for_voters("n1")
        write(self.directory / "n2/settings", "configured")
        self.start_machines(NODES, alone=True)

        self.assertNotIn("key", self.ctl("n1", "files").stdout)
        self.assertEqual([self.content("key")] * 3, [self.content(f"{name}/key") for name in NODES])


class FirstFilesTest(FilesTest):
    def test_empty_machines_with_the_database_wait_for_the_one_with_the_files(self):
        self.stock("n3/app.db", "CREATE TABLE t(x)")
        write(self.directory / "n3/uploads/photo", "existing")
        for name in ("n1", "n2"):
            shutil.copy(self.directory / "n3/app.db", self.directory / name)
            self.launch_with_files(name)
        self.sidecar("n3")
        self.expect_status("n1", "files choose")
        self.assertEqual([], self.runs())

        self.launch_with_files("n3", alone=True)
        self.assertEqual("n3", self.run_number(1).launcher)
        self.expect_content("n1/uploads/photo", "existing")

    def test_a_node_without_a_launcher_and_a_database_does_not_block_the_first_start(self):
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        for name in ("n1", "n2"):
            self.launch_with_files(name)
        self.sidecar("n3", database="app.db")
        self.assertEqual("n1", self.run_number(1).launcher)

    def test_an_empty_last_holder_does_not_provide_the_files(self):
        last = self.launch_all()
        others = sorted(set(NODES) - {last})
        self.stop_machines(*others, last)
        for name in NODES:
            (self.directory / name / "uploads").mkdir()
        write(self.directory / others[0] / "uploads/photo", "existing")
        for name in NODES:
            self.launch(name, "--files", f"{name}/uploads")

        self.assertEqual(others[0], self.run_number(2).launcher)
        self.expect_content(f"{last}/uploads/photo", "existing")


class SecondDatabaseTest(FilesTest):
    def test_a_plain_database_beside_the_replicated_one_is_stored_and_can_be_imported_later(self):
        for name in ("app.db", "second.db"):
            self.stock(f"n1/{name}", "CREATE TABLE t(x)")
        self.start_machines(NODES)
        self.stock("n1/second.db", "INSERT INTO t VALUES(1)")
        self.assertEqual(0, self.ctl("n1", "switchover", self.addresses["n2"]).returncode)
        _, program = self.program_of_run(2)

        self.stop_machines("n1")
        self.stock("n2/second.db", "INSERT INTO t VALUES(2)")
        program.insert(1)
        self.stop_machines("n3", "n2")
        for name in NODES:
            self.launch_with_files(name, database="")
        active, program = self.program_of_run(3)
        self.wait_for_waiters(active, 2)
        program.run(open_plainly, f"{active}/second.db")
        self.assertEqual([1, 2], program.rows())

    def test_a_large_open_database_is_named_and_survives_an_outage(self):
        active, program = self.start_machines(NODES, "--files-exclude", "*-journal", takeover="4s")  # so it is not stored page by page
        program.run(fill_second_database, f"{active}/second.db")
        program.insert(1)
        self.expect_status(active, "second.db is not protected: it is an open database")

        others = [pid for name in NODES if name != active for pid in self.children_of(self.launchers[name].pid)]
        for pid in others:
            stop_process(pid)
        self.expect_error_output(active, "the last changes of the files may not be stored")
        for pid in others:
            os.kill(pid, signal.SIGCONT)

        # On a slow machine, the lock expires before its holder is ready again.
        pattern = "second.db" if self.run_number(2).launcher == active else "dqlite-node/files-aside/*/second.db"
        kept, = until(lambda: list((self.directory / active).glob(pattern)), "the database")
        self.assertEqual("ok\n16\n", self.output("sqlite3", kept, "PRAGMA integrity_check; SELECT count(*) FROM page"))


@unittest.skipUnless(os.geteuid() == 0, "only root can act as two users")
class TwoUsersTest(FilesTest):
    """The launchers run as the user nobody, and a call of chown() kills them, as under SystemCallFilter=~@privileged."""

    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))
        for name in ("dqlite.so", "dqlite-preload.so", "dqlite-run"):
            shutil.copy(EXTENSION.with_name(name), self.directory)
        for name in NODES:
            (self.directory / name / "files").mkdir()
        write(self.directory / "n1/files/plugins/first", "existing")
        self.output("chown", "-R", f"{NOBODY}:{NOBODY}", ".")

    def start_launcher(self, name, **settings):
        confined = [PYTHON, SUPPORT / "confine.py", json.dumps({"fatal": ["chown", "lchown", "fchown", "fchownat"]})]
        with mock.patch("single.RUN", self.directory / "dqlite-run"):
            self.launch(name, "--files", f"{name}/files", program=IDLE, prefix=[*confined, *AS_NOBODY], **settings)

    def files_of(self, name):
        return {path: content for path in "abc" if (content := self.content(f"{name}/files/{path}")) is not None}


class WaiterTest(TwoUsersTest):
    def test_an_unreadable_directory_is_not_empty(self):
        self.stock("n2/app.db", "CREATE TABLE t(x)")
        self.output("sh", "-ec", f"chown {NOBODY} n2/app.db; chown root n1/files/plugins; chmod 700 n1/files/plugins")
        for name in NODES:
            self.start_launcher(name)
        self.assertEqual("n1", self.run_number(1).launcher)

        os.chown(self.directory / "n1/files/plugins", NOBODY, NOBODY)
        self.expect_content("n2/files/plugins/first", "existing")

    def test_a_waiter_finds_what_would_stop_a_takeover(self):
        for name in NODES:
            self.start_launcher(name, takeover="1s" if name == "n2" else None)
        self.run_number(1)
        self.wait_for_waiters("n1", 2)

        plugins = self.directory / "n2/files/plugins"
        os.chown(plugins, 0, 0)
        write(plugins / "second", "copied by root")
        self.expect_status("n1", "n2/files/plugins/second")
        self.wait_for_waiters("n1", 1)
        until(lambda: not (self.directory / "n2/dqlite-node/files-aside").exists(), "no trace of the failed move")

        os.chown(plugins, NOBODY, NOBODY)
        self.wait_for_waiters("n1", 2)
        self.assertEqual(["copied by root"], self.contents_aside("n2"))


class RandomAdministratorTest(TwoUsersTest):
    """A short form of tests/extension/programs/files/administrator_test.cc. `self.expected` has the files that the program must find."""

    def edit(self, holder, others):
        """Changes one file on the holder, and copies it to some of the others, or writes another content there."""
        self.edit_count += 1
        path, content = self.random.choice("abc"), f"edit {self.edit_count}"
        if path in self.expected and self.random.random() < 0.3:
            (self.directory / holder / "files" / path).unlink()
            del self.expected[path]
            return

        self.expected[path] = content
        for name in [holder, *self.random.sample(others, self.random.randrange(3))]:
            is_copy = name == holder or self.random.random() < 0.5
            new = self.directory / "new"
            new.write_text(content if is_copy else f"{content} on {name}")
            os.chown(new, self.random.choice([0, NOBODY]), -1)
            if not is_copy:
                self.stray.append((name, new.read_text()))
            new.rename(self.directory / name / "files" / (path if is_copy else f"stray-{self.edit_count}"))

    def test_no_edit_is_lost_and_every_current_machine_can_take_over(self):
        self.random, self.expected, self.stray, self.edit_count = random.Random(1), {}, [], 0
        for name in NODES:
            self.start_launcher(name)
        holder = self.run_number(1).launcher
        self.wait_for_voters(holder)

        actions = ["switchover", "stop", "recreate"] * (10 if IS_LONG else 2)
        self.random.shuffle(actions)
        for number, action in enumerate(actions, 2):
            others = self.random.sample(sorted(set(NODES) - {holder}), 2)
            self.edit(holder, others)
            until(lambda: all(self.files_of(name) == self.expected for name in others), "the copies")
            self.wait_for_waiters(holder, 2)

            if action == "switchover":
                until(lambda: self.ctl(holder, "switchover", self.addresses[others[0]]).returncode == 0, "the switchover")
            else:
                until(lambda: self.stored_files(holder) == self.expected, "the stored files")
                self.stop_machines(*others, holder)
                if action == "stop":
                    self.edit(holder, others)
                else:
                    self.output(*AS_NOBODY, "sh", "-ec", f"cd {holder}; rm -rf files; mkdir files; echo image >files/a")
                for name in (holder, *others):
                    self.start_launcher(name)

            holder = self.run_number(number).launcher
            self.assertEqual(self.expected, self.files_of(holder), f"run {number}, after {action}")

        for name, content in self.stray:
            until(lambda: content in self.contents_aside(name) + list(map(self.content, self.directory.glob(f"{name}/files/stray-*"))), content)

    def stored_files(self, name):
        shutil.rmtree(self.directory / "stored", ignore_errors=True)
        self.ctl(name, "files", "extract", "stored")
        return self.files_of("stored")
