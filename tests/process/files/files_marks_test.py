"""dqlite-run --single --files with changes that cannot be stored: no machine starts from the stale copy without an order."""

import ctypes
import mmap
import os
import re
import shlex
import shutil
import signal

import child
from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import NOBODY
from replicated_files import TOO_LARGE_BYTES, FilesTest, write
from single import CTL
from static_machines import StaticMachinesTest
from static_program import dynamic_server
from supervising import SCRIPT, until

INSERT = "INSERT INTO t VALUES('row')"
COUNT = "SELECT count(*) FROM t"


def grow_sparsely(path, size):
    """Adds unused pages to a closed database. Its header has their number."""
    with open(path, "r+b") as file:
        page_bytes = int.from_bytes(file.read(18)[16:], "big")
        file.seek(28)
        file.write((size // page_bytes).to_bytes(4, "big"))
        file.truncate(size)


class MarksTest(StaticMachinesTest):
    def outgrow(self, client, name="n1"):
        """Has a file stored, and then makes it too large. Its last bytes are 'answered'."""
        client.ask(f"SELECT append_file('{name}/video', 'stored'), append_file('{name}/photo', 'small')")
        os.truncate(self.directory / name / "video", TOO_LARGE_BYTES)
        client.ask(f"{INSERT}; SELECT append_file('{name}/video', 'answered')")

    def assert_has_video(self, name="n1"):
        with open(self.directory / name / "video", "rb") as file:
            file.seek(TOO_LARGE_BYTES)
            self.assertEqual(b"answered", file.read())
        self.assertEqual([], self.names_aside(name))

    def refusal(self, name, *words):
        done = self.ctl(name, *words)
        self.assertEqual(1, done.returncode, done.stdout + done.stderr)
        return done.stderr

    def succeed(self, name, *words):
        done = self.ctl(name, *words)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)

    def only_on(self, name, path):
        return f"only {self.addresses[name]} has the latest changes of {self.directory}/{name}/{path}"

    def expect_waiters_to_know(self):
        """A waiter that got the lock a moment before would keep it until it expires, although it starts nothing."""
        until(lambda: [lock["waiting"] for lock in self.status("n1").get("single", [])] == [0], "no waiter to be ready")

    def expect_no_run(self, name):
        """Waits until the lock is free, and this machine has said why it does not take it."""
        until(lambda: [lock["address"] for lock in self.status(name).get("single", [])] == [None], "the lock to be free")
        self.expect_error_output(name, "the program cannot start on this machine")
        self.assertEqual(1, self.ctl(name, "status").returncode)

    def run_printed(self, text):
        """Runs the order that a message ends with in a shell, as a user who pastes it and confirms."""
        command = re.search("run: (dqlite-ctl files accept-loss .*)", text)[1]
        self.output("sh", "-c", f"cd / && {command} --yes", PATH=f"{CTL.parent}:{os.environ['PATH']}")


class MarkedFileTest(MarksTest):
    def test_the_marked_machine_serves_and_restarts_and_commands_say_what_is_stale(self):
        client = self.start_servers(takeover="4s")
        unmarked_format = self.store_format("n1")
        self.outgrow(client)
        self.assertEqual(3, self.store_format("n1"))

        cause = self.only_on("n1", "video")
        for name in NODES:
            until(lambda: self.ctl(name, "status").returncode == 1, "the status to fail")
            self.expect_status(name, cause)
            self.expect_status(name, "it is too large")
            self.expect_status(name, "failover: no")
        self.expect_waiters_to_know()
        for successor in ([], [self.addresses["n2"]], [self.addresses["n2"], "--force"]):
            self.assertIn(cause, self.refusal("n2", "switchover", *successor))

        for path in ([], ["video"], ["./video"], ["."]):
            self.assertIn(cause, self.refusal("n2", "files", "extract", "refused", *path))
        self.assertIn(cause, self.refusal("n2", "backup", "--all", "all"))
        self.succeed("n2", "backup", "copy.db")
        self.succeed("n2", "files", "extract", "other", "photo")
        self.succeed("n2", "files", "extract", "forced", "--force")
        self.assertEqual(["small", "stored"], [self.content("other/photo"), self.content("forced/video")])

        for row_count, stop in enumerate((self.stop_machines, self.kill_machine), 2):
            self.connect("n2").ask(INSERT)
            stop("n1")
            self.launch_server("n1", takeover="4s")
            self.assert_intact(self.connect("n1"), row_count)
            self.assertEqual("n1", self.holder("n1"))
            self.assert_has_video()

        os.remove(self.directory / "n1/video")
        self.connect("n1").ask(INSERT)
        self.assertEqual(unmarked_format, self.store_format("n1"))
        self.wait_until_ready("n1")
        until(lambda: self.ctl("n2", "status").returncode == 0, "the status to succeed")
        self.assert_intact(self.switch_over("n2"), 4)
        self.assertIsNone(self.content("n2/video"))

    def test_the_printed_order_brings_the_site_back_without_the_marked_machine_and_is_remembered(self):
        self.outgrow(self.start_servers(server=dynamic_server(), takeover="3s"))
        self.kill_machine("n1")
        self.expect_no_run("n2")
        self.assertIn(self.only_on("n1", "video"), self.refusal("n2", "files", "choose", "--yes"))

        self.run_printed(self.ctl("n2", "status").stdout)
        client = self.connect("n2")
        successor = self.holder("n2")
        self.assert_intact(client, 1)
        self.assertEqual("stored", self.content(f"{successor}/video"))

        self.launch_server("n1", server=dynamic_server())
        self.outgrow(client, successor)
        self.expect_status("n1", f"{successor}/video is not protected")
        self.wait_until_ready(successor)
        self.assertIn("video", self.names_aside("n1"))
        until(lambda: self.ctl("n1", "status").returncode == 0, "the status to succeed")
        self.succeed("n1", "switchover", self.addresses["n1"])

    def test_an_emptied_machine_does_not_start_and_another_one_can_be_forced(self):
        self.outgrow(self.start_servers())
        self.expect_waiters_to_know()
        self.stop_machines("n1")
        self.succeed("n2", "remove", self.addresses["n1"], "--yes")  # or the empty node would wait for a minute
        shutil.rmtree(self.directory / "n1")
        (self.directory / "n1").mkdir()
        self.launch_server("n1")
        self.expect_no_run("n1")
        self.assertIn("--force", self.refusal("n1", "files", "choose", "--yes"))

        self.succeed("n2", "files", "choose", "--force", "--yes")
        self.assert_intact(self.connect("n1"), 1)
        self.assertEqual(("n2", 2), (self.holder("n1"), self.store_format("n1")))
        self.expect_content("n1/video", "stored")

    def test_excluding_the_path_as_advised_lifts_the_mark_and_keeps_the_file(self):
        self.launch_server("n1", alone=True)
        client = self.connect("n1")
        client.ask("CREATE TABLE t(x)")
        self.outgrow(client)
        self.stop_machines("n1")

        self.launch_server("n1", "--files-exclude", "video", alone=True)
        self.expect_error_output("n1", "run: dqlite-ctl files choose")
        self.succeed("n1", "files", "choose", "--yes")
        self.assert_intact(self.connect("n1"), 1)
        self.assertEqual(2, self.store_format("n1"))
        self.assert_has_video()

    def test_a_marked_database_has_no_backup(self):
        self.launch_server("n1", alone=True)
        client = self.connect("n1")
        client.ask(f"CREATE TABLE t(x); {INSERT}")
        client.ask(".close")
        grow_sparsely(self.directory / "n1/app.db", 33 << 30)
        client.ask(INSERT)

        for words in (["backup", "copy.db"], ["backup", "--all", "all"], ["files", "extract", "stored", "app.db"]):
            self.assertIn(self.only_on("n1", "app.db"), self.refusal("n1", *words))
        self.assertIsNone(self.content("copy.db"))

        self.stop_machines("n1")
        self.launch_server("n1", alone=True)
        self.assertEqual(["2"], self.connect("n1").ask(COUNT))

    def test_a_container_with_only_an_archive_starts_with_the_option_that_it_names(self):
        options = ["--archive", "store", "--restore", "latest"]
        self.launch_server("n1", *options, alone=True)
        client = self.connect("n1")
        client.ask("CREATE TABLE t(x)")
        self.outgrow(client)

        def replace_container(*more):
            self.stop_machines("n1")
            shutil.rmtree(self.directory / "n1")
            (self.directory / "n1").mkdir()
            self.launch_server("n1", *options, *more, alone=True)

        replace_container()
        self.expect_error_output("n1", "the program cannot start on this machine")
        replace_container(*shlex.split(re.search(r"--accept-loss \S+", self.errors())[0]))
        self.assert_intact(self.connect("n1"), 1)
        self.assertEqual("stored", self.content("n1/video"))


class FirstStartTest(MarksTest):
    def attempt(self, *options):
        return self.execute(RUN, "--single", "--database", "n1/app.db", "--files", "n1", "--forward", "off", *options, "--", CTL, "--version")

    def check_refusal(self, cause, option_count):
        """Each option that the message offers must allow a first start."""
        checked, started = self.attempt("--check"), self.attempt()
        self.assertEqual((1, 1, ""), (checked.returncode, started.returncode, started.stdout))
        message = re.search("a failover would lose .*", started.stderr)[0]
        self.assertIn(cause, message)
        self.assertIn(message, checked.stderr)

        options = re.findall(r"--[a-z-]+ (?:'[^']*'|\S+)", message)
        self.assertEqual(option_count, len(options), message)
        for option in options:
            for more in (["--check"], []):
                done = self.attempt(*shlex.split(option), *more)
                self.assertEqual(0, done.returncode, f"{option}: {done.stderr}")
                self.assertNotIn("no other machine may run", done.stderr)
                self.assertNotIn("may miss files", done.stderr)
            self.output("sh", "-c", "rm -r n1/dqlite-*")

    def test_a_link_to_an_outside_directory_is_refused(self):
        write(self.directory / "other disk/photo", "precious")
        (self.directory / "n1/uploads").symlink_to(self.directory / "other disk")
        self.check_refusal("n1/uploads: it is a link to", 3)

    def test_a_check_lists_the_links_that_a_write_would_mark(self):
        write(self.directory / "other disk/settings", "existing")
        (self.directory / "empty").mkdir()
        (self.directory / "n1/settings").symlink_to(self.directory / "other disk/settings")
        (self.directory / "n1/uploads").symlink_to(self.directory / "empty")

        checked = self.attempt("--check")
        self.assertEqual(0, checked.returncode, checked.stderr)
        for option in ("--files", "--files-exclude", "--accept-loss"):
            remedies = re.findall(rf"no failover after the first write .*?({option} (?:'[^']*'|\S+))", checked.stderr)
            self.assertEqual(2, len(remedies), checked.stderr)
            done = self.attempt(*shlex.split(" ".join(remedies)), "--check")
            self.assertEqual(0, done.returncode, done.stderr)
            self.assertNotIn("no failover", done.stderr)

    def test_a_file_that_is_too_large_is_refused(self):
        write(self.directory / "n1/media/video [1]", "")
        os.truncate(self.directory / "n1/media/video [1]", TOO_LARGE_BYTES)
        self.check_refusal("video [1]: it is too large", 2)


class UnreachedDatabaseTest(MarksTest):
    def test_a_database_that_is_written_without_the_library_is_marked_until_it_is_paged(self):
        write(self.directory / "n1/settings", "existing")
        for name in NODES:
            self.launch_server(name, wrapper=SCRIPT)
        self.connect("n1").ask(f"CREATE TABLE t(x); {INSERT}")
        self.assertEqual(3, self.store_format("n1"))
        self.expect_status("n2", self.only_on("n1", "app.db"))
        self.expect_status("n2", "add --paged to dqlite-run")
        self.assertNotIn("--files-exclude", self.ctl("n2", "status").stdout)
        self.expect_waiters_to_know()

        self.stop_machines("n1")
        self.expect_no_run("n2")
        self.launch_server("n1", wrapper=SCRIPT)
        self.assert_intact(self.connect("n2"), 1)
        self.assertEqual(3, self.store_format("n1"))
        self.assertIn(self.only_on("n1", "app.db"), self.refusal("n2", "switchover"))

        for name in NODES:
            self.stop_machines(name)
            self.launch_server(name, "--paged", wrapper=SCRIPT)
            self.connect(name).ask(INSERT)
        self.wait_until_ready("n1")
        self.assert_intact(self.switch_over("n2"), 4)

    def test_the_adoption_of_a_copied_seed_lifts_the_mark(self):
        self.stock("seed.db", f"CREATE TABLE t(x); {INSERT}")
        entry_point = ["sh", "-c", 'cp seed.db n1/app.db; until [ -e go ]; do sleep 0.05; done; exec "$@"', "sh"]
        self.launch_server("n1", alone=True, server=dynamic_server(), wrapper=entry_point)
        self.expect_error_output("n1", "so no other machine may run the program")
        self.stop_machines("n1")
        self.launch_server("n1", alone=True, server=dynamic_server(), wrapper=entry_point)
        until(lambda: self.errors().count("so no other machine may run the program") == 2, "the next run to be marked")

        write(self.directory / "go", "")
        self.assert_intact(self.connect("n1"), 1)
        self.expect_error_output("n1", "other machines may run the program again")
        self.assertEqual(1, self.store_format("n1"))

    def test_a_program_with_the_library_is_never_marked(self):
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        for name, sql in (("n1", INSERT), ("n2", "CREATE TABLE t(x)")):
            self.launch_server(name, alone=True, server=dynamic_server(), wrapper=SCRIPT)
            self.connect(name).ask(f"{sql}; PRAGMA wal_checkpoint(TRUNCATE)")
            self.assertEqual(1, self.store_format(name))
            self.stop_machines(name)
            self.assertNotIn("latest changes", self.errors(name))


def map_file(path, size):
    """The descriptor stays open, as LMDB's does."""
    with open(path, "w+b") as file:
        file.truncate(size)
        child.mapping = mmap.mmap(file.fileno(), size)


def map_existing_file(path):
    child.mapping = mmap.mmap(os.open(path, os.O_RDWR), 0)


def write_mapped(text):
    child.mapping[:len(text)] = text.encode()


def map_as_nobody(path, size):
    """Leaves the mapping to a child of another user, which root cannot inspect without CAP_SYS_PTRACE."""
    reader, writer = os.pipe()
    if os.fork() == 0:
        with open(path, "w+b") as file:
            os.setgid(NOBODY)
            os.setuid(NOBODY)
            ctypes.CDLL(None).prctl(4, 1)  # PR_SET_DUMPABLE, as after an exec
            file.truncate(size)
            with mmap.mmap(file.fileno(), size):
                os.write(writer, b".")
                signal.pause()
    os.read(reader, 1)


class LinkedFileTest(FilesTest):
    def test_the_commit_after_a_write_stores_a_hard_link_and_marks_a_symbolic_one(self):
        for name in ("hard", "symbolic"):
            write(self.directory / "other disk" / name, "old")
        os.link(self.directory / "other disk/hard", self.directory / "n1/hard")
        (self.directory / "n1/symbolic").symlink_to(self.directory / "other disk/symbolic")
        _, program = self.start_machines(["n1"], alone=True)

        program.run(write, "other disk/hard", "answered")
        program.insert(1)
        self.assertEqual(0, self.ctl("n1", "files", "extract", "stored").returncode)
        self.assertEqual("answered", self.content("stored/hard"))

        program.run(write, "n1/symbolic", "answered")
        program.insert(2)
        self.assertEqual(3, self.store_format("n1"))
        self.expect_status("n1", f"has the latest changes of {self.directory}/n1/symbolic")


class MappedFileTest(FilesTest):
    def test_a_small_mapped_file_survives_a_killed_machine(self):
        active, program = self.start_machines(NODES, takeover="3s")
        program.run(map_file, f"{active}/counter", 4096)
        for number in range(20):
            program.run(write_mapped, f"{number:4}")
            program.insert(number)
        self.assertEqual(1, self.store_format(active))

        self.kill_machine(active)
        self.assertEqual("  19", self.content(f"{self.run_number(2).launcher}/counter")[:4])

    def test_the_first_commit_stores_an_existing_file_that_was_mapped_without_an_event(self):
        write(self.directory / "n1/counter", "    ")
        _, program = self.start_machines(["n1"], alone=True)
        program.run(map_existing_file, "n1/counter")
        program.run(write_mapped, "once")
        program.insert(1)

        self.assertEqual(0, self.ctl("n1", "files", "extract", "stored").returncode)
        self.assertEqual("once", self.content("stored/counter"))

    def test_a_large_mapped_file_is_marked_until_its_mapping_ends(self):
        _, program = self.start_machines(["n1"], alone=True)
        program.run(map_file, "n1/index", 1 << 20)
        program.run(write_mapped, "answered")
        program.insert(1)
        self.expect_status("n1", f"has the latest changes of {self.directory}/n1/index")

        program.run(lambda: child.mapping.close())
        until(lambda: self.store_format("n1") == 1, "the mark to be lifted")
        self.assertEqual(0, self.ctl("n1", "files", "extract", "stored").returncode)
        self.assertEqual("answered", self.content("stored/index")[:8])

    def test_a_large_mapped_file_is_marked_only_once_it_is_written_where_the_ctime_shows_that(self):
        shows_writes = self.output("stat", "--file-system", "--format=%T", "n1").strip() in ("btrfs", "ext2/ext3", "f2fs", "xfs")
        write(self.directory / "n1/index", " " * (1 << 20))
        _, program = self.start_machines(["n1"], alone=True)
        program.run(map_existing_file, "n1/index")
        program.insert(1)
        self.assertEqual(1 if shows_writes else 3, self.store_format("n1"))

        program.run(write_mapped, "answered")
        program.insert(2)
        self.assertEqual(3, self.store_format("n1"))

    def test_root_sees_the_mapping_of_another_user_without_the_capability_to_trace(self):
        without_ptrace = ["setpriv", "--bounding-set=-all,+chown,+setuid,+setgid,+dac_override", "--inh-caps=-all"]  # CAP_PERFMON would do too
        if os.geteuid() != 0 or self.execute(*without_ptrace, "true").returncode != 0:
            self.skipTest("only root can run a program as another user")

        _, program = self.start_machines(["n1"], alone=True, prefix=without_ptrace)
        program.run(map_as_nobody, "n1/index", 1 << 20)
        program.insert(1)
        self.expect_status("n1", f"has the latest changes of {self.directory}/n1/index")


class SharedStorageTest(FilesTest):
    """The directory `shared` is mounted at NAME/uploads for the launchers that get `mounted(NAME)`."""

    def setUp(self):
        super().setUp()
        write(self.directory / "shared/page", "first")
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        for name in NODES:
            (self.directory / name / "uploads").mkdir()
        if self.execute(*self.mounted("n1"), "true").returncode != 0:
            self.skipTest("no bind mount can be made here")

    def mounted(self, name):
        as_root = ["--user", "--map-root-user"] * (os.geteuid() != 0)
        return ["unshare", *as_root, "--mount", "sh", "-c", f'mount --bind shared {name}/uploads && exec "$@"', "sh"]

    def test_a_first_start_is_refused_with_the_option_that_excludes_it(self):
        for name in NODES:
            self.launch_with_files(name, prefix=self.mounted(name))
        for name in ("n2", "n3"):
            self.assertEqual(1, self.launchers[name].process.wait(TIMEOUT_S))
        self.assertEqual({"page": "first"}, {path.name: path.read_text() for path in (self.directory / "shared").iterdir()})
        option = re.search("shares that storage with another one; add (.*) on all machines", self.errors("n2"))[1]

        self.stop_machines("n1")
        for name in NODES:
            self.launch_with_files(name, *shlex.split(option.replace("/n2/", f"/{name}/")), prefix=self.mounted(name))
        self.expect_error_output("n1", "dqlite-ctl files choose")
        self.assertEqual(0, self.ctl("n1", "files", "choose", "--yes").returncode)
        self.run_number(2)
        self.wait_for_waiters("n1", 2)

    def test_later_sharing_only_warns_and_the_waiter_undoes_no_save(self):
        for name in NODES:
            self.launch_with_files(name, prefix=self.mounted(name) if name == "n1" else ())
        _, program = self.program_of_run(1)
        self.wait_for_voters("n1")
        self.wait_for_waiters("n1", 2)
        self.expect_content("n2/uploads/page", "first")

        self.stop_machines("n2")
        self.launch_with_files("n2", prefix=self.mounted("n2"))
        self.expect_status("n1", "n2/uploads is not protected: it is storage that this machine shares")
        inode = os.stat(self.directory / "shared/page").st_ino
        for number in range(3):
            program.run(write, "n1/uploads/page", f"save {number}")
            program.run(write, "n1/progress", str(number))
            program.insert(number)
            program.run(write, "n1/uploads/page", f"draft {number}")
            self.expect_content("n2/progress", str(number))
            self.assertEqual((f"draft {number}", inode), (self.content("shared/page"), os.stat(self.directory / "shared/page").st_ino))
        self.assertEqual((["page"], []), (os.listdir(self.directory / "shared"), self.contents_aside("n2")))
        self.assertEqual(0, self.ctl("n1", "status").returncode)
