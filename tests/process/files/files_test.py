"""dqlite-run --single --files: barriers, failovers, the first content, and the commands of the operator."""

import json
import os
import signal
import socket

from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import PYTHON, SUPPORT, free_port
from replicated_files import FilesTest, write
from single import CTL, NOT_COMMITTED
from supervising import stop_process, until
from web import fetch


class FailoverTest(FilesTest):
    def test_existing_files_survive_a_killed_machine_its_return_and_a_switchover(self):
        self.stock("n2/app.db", "CREATE TABLE t(x)")
        write(self.directory / "n2/keys/secret", "existing")
        write(self.directory / "n1/keys/secret", "of a fresh installation")
        active, program = self.start_machines(NODES, takeover="3s")
        self.assertEqual("n2", active)
        self.assertEqual(["of a fresh installation"], self.contents_aside("n1"))
        self.expect_status("n2", "were moved to")

        program.run(write, "n2/uploads/1", "committed")
        program.insert(1)
        stop_process(self.files_process("n2"))
        program.run(write, "n2/uploads/2", "never acknowledged")
        self.kill_machine("n2")

        successor, program = self.program_of_run(2)
        self.assertEqual([1], program.rows())
        self.assertEqual(["existing", "committed", None], [self.content(f"{successor}/{path}") for path in ("keys/secret", "uploads/1", "uploads/2")])

        program.run(os.remove, f"{successor}/uploads/1")
        self.launch_with_files("n2", takeover="3s")
        self.wait_for_waiters(successor, 2)
        program.run(write, f"{successor}/last", "written just before the exit")
        self.assertEqual(0, self.ctl("n2", "switchover", self.addresses["n2"]).returncode)

        self.assertEqual("n2", self.run_number(3).launcher)
        self.assertEqual(["written just before the exit", None], [self.content("n2/last"), self.content("n2/uploads/1")])
        self.assertEqual(["never acknowledged"], self.contents_aside("n2"))

    def test_a_commit_waits_for_earlier_files_and_a_dead_watcher_ends_the_run(self):
        _, program = self.start_machines(["n1"], "--timeout", "1s", alone=True)
        program.run(write, "n1/first", "stored")
        program.insert(1)

        watcher = self.files_process("n1")
        program.sql("BEGIN IMMEDIATE")
        program.insert(2)
        stop_process(watcher)
        program.run(write, "n1/second", "not stored")
        code, message = program.fails("COMMIT")
        self.assertEqual(NOT_COMMITTED, code, message)

        os.kill(watcher, signal.SIGKILL)
        self.run_number(2)
        self.assertIn("its files can no longer be stored", self.errors())
        self.assertEqual([{"x": 1}], self.rows("n1", "ATTACH 'file:n1/app.db?vfs=dqlite' AS app; SELECT x FROM t"))
        self.assertEqual(["not stored"], self.contents_aside("n1"))  # because the kill may have interrupted a save

    def test_a_run_fails_if_its_last_changes_are_not_stored(self):
        beyond_the_total = "mkdir huge; cd huge; truncate --size 4G $(seq 9); mv ../huge ../n1"
        done = self.execute(RUN, "--single", "--database", "n1/app.db", "--files", "n1", "--forward=off", "--", "sh", "-ec", beyond_the_total)
        self.assertEqual(1, done.returncode, done.stderr)
        self.assertIn("the last changes of the files may not be stored", done.stderr)

    def test_an_answer_waits_for_earlier_files(self):
        port, program_port = free_port(), free_port()
        self.launch_with_files("n1", "--forward", f"{port}:{program_port}", alone=True,
                               program=[PYTHON, "-S", SUPPORT / "files_server.py", "n1", "127.0.0.1", str(program_port)])
        self.run_number(1)
        self.assertNotIn("only COMMITs wait", self.errors())

        with socket.create_connection((self.hosts["n1"], port), TIMEOUT_S) as client:
            client.sendall(b"first\n")
            self.assertEqual(b"first\n", client.recv(100))
            self.assertIn("first", self.ctl("n1", "files").stdout)

            watcher = self.files_process("n1")
            stop_process(watcher)
            client.sendall(b"second\n")
            self.expect_content("n1/second", "second\n")
            os.kill(watcher, signal.SIGKILL)
            self.assertRaises(ConnectionResetError, client.recv, 100)


class FirstContentTest(FilesTest):
    def wait_until_stored_as_last_holder(self, holder, name):
        lock = until(lambda: (row := self.lock(name)).get("address") == self.addresses[holder] and row, "the grant")
        record = f"default {lock['holder']} {lock['epoch']} ".encode()
        until(lambda: record in (self.directory / name / "dqlite-node/parameters").read_bytes(), f"{name} to store the holder")

    def test_the_last_holder_provides_the_files_of_a_running_cluster(self):
        active = self.launch_all()
        others = [name for name in NODES if name != active]
        for name in NODES:
            write(self.directory / name / "file", name)
        for name in others:
            self.launchers[name].process.terminate()
            self.launchers[name].process.wait()
            self.launch_with_files(name)
            self.expect_error_output(name, f"must come from {self.addresses[active]}")

        self.launchers[active].process.terminate()
        self.launchers[active].process.wait()
        self.launch_with_files(active)
        self.assertEqual(active, self.run_number(2).launcher)
        for name in others:
            self.expect_content(f"{name}/file", active)
            self.assertEqual([name], self.contents_aside(name))

    def test_a_machine_that_has_missed_a_takeover_does_not_provide_the_files(self):
        stale = self.launch_all(takeover="3s")
        self.wait_until_stored_as_last_holder(stale, stale)
        self.kill_machine(stale)
        last = self.run_number(2).launcher
        witness, = set(NODES) - {stale, last}
        for name in (witness, last):
            self.wait_until_stored_as_last_holder(last, name)
        for name in (witness, last):
            self.kill_machine(name)
        for name in NODES:
            write(self.directory / name / "file", name)

        self.sidecar(witness)
        self.launch_with_files(stale, takeover="3s")
        self.expect_error_output(stale, "too few machines confirm")
        self.launch_with_files(witness, takeover="3s", alone=True)
        self.expect_error_output(stale, "the machine that ran the program after this one")
        self.launch_with_files(last, takeover="3s")
        self.assertEqual(last, self.run_number(3).launcher)
        self.expect_content(f"{stale}/file", last)

    def test_a_founder_that_has_never_run_the_program_does_not_provide_the_files(self):
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        for name in NODES:
            write(self.directory / name / "file", name)
            self.sidecar(name)
        self.wait_for_voters("n1")
        self.assertEqual(0, self.execute(RUN, "--single", "--files=off", "--database", "n2/app.db", "--", "true").returncode)

        self.launch_with_files("n2", alone=True)
        self.expect_error_output("n2", "too few machines confirm")
        self.launch_with_files("n1", alone=True)
        self.assertEqual("n2", self.run_number(1).launcher)
        self.expect_content("n1/file", "n2")

    def test_a_database_of_the_application_may_have_the_name_of_the_store(self):
        self.output(RUN, "--database", "n1/", "--", "sqlite3", "n1/dqlite-files", "CREATE TABLE t AS SELECT 7")
        done = self.execute(RUN, "--single", "--files=off", "--database", "n1/", "--", "sqlite3", "n1/dqlite-files", "SELECT * FROM t")
        self.assertEqual("7\n", done.stdout, done.stderr)

    def test_without_a_database_the_only_machine_with_files_provides_them(self):
        write(self.directory / "n3/settings", "configured")
        self.assertEqual("n3", self.start_machines(NODES)[0])
        self.assertEqual("configured", self.content("n1/settings"))

    def test_a_founder_waits_for_the_files_of_a_machine_that_has_not_joined_yet(self):
        del self.addresses["n3"]
        write(self.directory / "n2/settings", "configured")
        self.launch_with_files("n1", prefix=["DQLITE_VOTERS=1"])  # so that the founder can commit alone
        self.launch_with_files("n2", prefix=["DQLITE_ROLE=standby"])  # so that n1 is the founder
        self.assertEqual("n2", self.run_number(1).launcher)
        self.expect_content("n1/settings", "configured")

    def test_a_database_that_is_not_imported_yet_is_not_stored_as_a_file(self):
        self.stock("n1/other.db", "CREATE TABLE t(x)")
        write(self.directory / "n1/settings", "configured")
        self.start_machines(NODES, database="")
        self.assertEqual(["settings"], [each["path"] for each in json.loads(self.ctl("n1", "files", "--json").stdout) if each["bytes"]])

    def test_the_operator_chooses_among_different_files(self):
        for name in NODES:
            write(self.directory / name / "file", name)
            self.launch_with_files(name)
        self.expect_status("n1", "dqlite-ctl files choose")
        self.assertEqual([], self.runs())

        self.assertEqual(0, self.ctl("n3", "files", "choose", "--yes").returncode)
        self.assertEqual("n3", self.run_number(1).launcher)
        self.expect_content("n1/file", "n3")

    def test_other_options_get_no_lock_until_they_are_chosen(self):
        write(self.directory / "n1/app.log", "log")
        first = self.start_machines(["n1"], alone=True)[1]
        self.launch("n1", tag="plain", alone=True)
        self.expect_error_output("plain", "this launcher has no --files")
        self.launch_with_files("n1", "--files-exclude", "*.log", tag="other", alone=True)
        first.process.terminate()
        self.expect_error_output("other", "but the cluster stores --files ./;")
        self.assertEqual(1, len(self.runs()))

        self.ctl("n1", "files", "choose", "--yes")
        self.assertEqual("other", self.run_number(2).launcher)
        self.assertEqual("log", self.content("n1/app.log"))
        self.assertNotIn("app.log", self.ctl("n1", "files").stdout)

    def test_a_needless_choice_does_not_apply_to_later_options(self):
        first = self.start_machines(["n1"], alone=True)[1]
        self.ctl("n1", "files", "choose", "--yes")
        until(lambda: not list((self.directory / "n1/dqlite-node/files").glob("*.chosen")), "the end of the choice")
        first.process.terminate()
        self.launch_with_files("n1", "--files-exclude", "*.log", tag="other", alone=True)
        self.expect_error_output("other", "but the cluster stores --files ./;")

    def test_other_options_cannot_be_chosen_on_a_machine_with_old_files(self):
        active, program = self.start_machines(NODES)
        stale = next(name for name in NODES if name != active)
        self.launchers[stale].process.terminate()
        self.launchers[stale].process.wait()
        program.run(write, f"{active}/new", "acknowledged")
        program.insert(1)

        self.launch_with_files(stale, "--files-exclude", "*.log")
        self.expect_status(stale, "begin with the one that ran it last")
        self.assertEqual(0, self.ctl(stale, "files", "choose", "--yes").returncode)
        until(lambda: not list((self.directory / stale).glob("dqlite-node/files/*.chosen")), "the end of the choice")
        self.expect_status(stale, "begin with the one that ran it last")

    def test_two_locks_cannot_share_a_directory(self):
        self.start_machines(["n1"], alone=True)
        self.launch_with_files("n1", single="--single=worker", tag="worker", alone=True)
        self.expect_error_output("worker", "another launcher replicates")
        self.assertEqual(1, len(self.runs()))

    def test_a_check_names_a_missing_directory(self):
        check = [RUN, "--check", "--single", "--database", "n1/app.db", "--files", "uploads", "--forward=off", "--", "sqlite3"]
        done = self.execute(*check)
        self.assertEqual(1, done.returncode)
        self.assertIn("uploads of --files does not exist", done.stderr)

        write(self.directory / "uploads/file", "")
        self.assertIn("would be replicated", self.output(*check))

    def test_wrong_options_are_refused(self):
        write(self.directory / "file", "")
        for options, cause in ((["--files", "n1"], "requires --single"), (["--single", "--files-exclude", "x"], "requires --files"),
                               (["--single", "--files", "file"], "not a directory"), (["--single", "--files", ".", "--files", "n1"], "overlaps"),
                               (["--single", "--files", "n1", "--archive", "n1/store"], "add --files-exclude"),
                               (["--single", "--files", "n1", "--log", "n1/node.log"], "add --files-exclude")):
            done = self.execute(RUN, "--database", "n1/app.db", *options, "--", "true")
            self.assertEqual(2, done.returncode)
            self.assertIn(cause, done.stderr)


class OperatorTest(FilesTest):
    def test_files_are_shown_and_extracted_from_the_cluster_a_backup_and_the_archive(self):
        _, program = self.start_machines(["n1"], "--archive", "store", alone=True)
        self.assertIn("only COMMITs wait", self.errors())
        program.run(write, "n1/uploads/<b>\n.txt", "old")
        program.insert(1)
        position, = program.sql("SELECT dqlite_position()")
        self.assertEqual(0, self.ctl("n1", "backup", "--all", "backup").returncode)
        program.run(write, "n1/uploads/<b>\n.txt", "newer")
        program.insert(2)

        self.expect_status("n1", "lock default: 2 files, 5 bytes, current")
        self.assertIn("2 files, 5 bytes, current", fetch(self.addresses["n1"], "/")[1])
        self.assertIn('dqlite_files_bytes{name="default"} 5', fetch(self.addresses["n1"], "/metrics")[1])
        listed = json.loads(self.ctl("n1", "files", "list", "uploads/", "--json").stdout)
        self.assertEqual([("uploads", 0), ("uploads/<b>\n.txt", 5)], [(each["path"], each["bytes"]) for each in listed])

        sources = {"local": (["--database", "n1"], "newer"), "remote": (["--node", self.addresses["n1"]], "newer"),
                   "copy": (["--backup", "backup"], "old"), "past": (["--database", "n1", "--at", position], "old")}
        (self.directory / "local").mkdir(0o755)
        for name, (options, content) in sources.items():
            self.output(CTL, "files", "extract", name, *options)
            self.assertEqual(0o700, (self.directory / name).stat().st_mode & 0o777)
            self.assertEqual(content, self.content(f"{name}/uploads/<b>\n.txt"))
        self.assertIn("is not empty", self.ctl("n1", "files", "extract", "local").stderr)

        self.assertIn("2", self.output(CTL, "sql", "SELECT max(x) FROM t", "--database", "n1"))
        self.output(CTL, "restore", "--at", "latest", "--to", "latest.db", "--archive", "store")
        self.assertIn("lacks the files", self.execute(CTL, "backup", "one.db", "--database", "n1").stderr)

    def test_a_new_machine_gets_the_files_from_the_archive(self):
        def run(name, script):
            done = self.execute(RUN, "--single", "--database", f"{name}/app.db", "--archive", "store", "--files", name, "--forward=off", "--restore", "latest",
                                "--", "sh", "-ec", script)
            self.assertEqual(0, done.returncode, done.stderr)
            return done.stdout

        run("n1", "sqlite3 n1/app.db 'CREATE TABLE t(x)'; echo kept >n1/key")
        self.assertEqual("kept\n", run("n2", "cat n2/key"))

    def test_a_large_open_file_is_stored(self):
        self.launch_with_files("n1", alone=True, program=["sh", "-c", "exec 3>n1/video; head -c 9000000 /dev/zero >&3; exec sleep 1000"])
        self.run_number(1)
        until(lambda: "9000000" in self.ctl("n1", "files").stdout, "the open file to be stored")
        self.launchers["n1"].process.terminate()
        self.launchers["n1"].process.wait()

        self.launch("n1", tag="plain", alone=True)
        self.expect_error_output("plain", "this launcher has no --files")
        self.assertIn("9000000", self.ctl("n1", "files").stdout)
