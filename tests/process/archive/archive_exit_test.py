"""The end of a node with an archive: its last transactions reach the store, or it says that they have not."""

import ctypes
import os
import re
import signal
import sqlite3
import subprocess
import sys
import threading
import time

from archiving import end_unarchived
from calls import python_command
from controlling import CTL
from launching import RUN
from processes import free_port, wait_until
from s3_servers import MockHandler, MockServer
from sharing import TIMEOUT_S, URI, SharingTest, acknowledged_count, begin_writing, end_writing

CONTAINER = ["unshare", *([] if os.getuid() == 0 else ["--user", "--map-root-user"]), "--pid", "--fork", "--kill-child"]
ARCHIVED = URI + "&archive=settings"
EMPTY_ARCHIVE = "^dqlite-run: warning( in process [0-9]+)?: restore=latest restores nothing.*$"  # and no other line


def without_slow_store_warning(text):
    """Whether an upload to the slow store takes two seconds depends on the machine's load."""
    return re.sub(r".*still waiting for the archive.*\n", "", text)


def commit(row):
    with sqlite3.connect(os.environ["DQLITE_DATABASE"], timeout=60) as db:
        db.execute("CREATE TABLE IF NOT EXISTS t(x)")
        db.execute("INSERT INTO t VALUES(?)", (row,))


def pause():
    print("ready")
    os.read(0, 1)


def commit_and_pause(row):
    commit(row)
    pause()


def job(row, then, *arguments):
    """Returns the command of an unmodified program that commits a row, and then calls a function."""
    def program():
        commit(row)
        then(*arguments)
    return python_command(program)


def job_with_uri(parameters):
    """A program with parameters in its own URI. It must be the host, commits a row, prints all rows, and runs no exit handler."""
    db = sqlite3.connect(f"file:{os.environ['DQLITE_DATABASE']}?vfs=dqlite&{parameters}", uri=True, timeout=60, isolation_level=None)
    assert db.execute("SELECT value FROM dqlite_status WHERE name = 'host_process'").fetchone() == (os.getpid(),)
    db.execute("CREATE TABLE IF NOT EXISTS t(x)")
    db.execute("INSERT INTO t SELECT count(*) + 1 FROM t")
    print(*(x for x, in db.execute("SELECT x FROM t")))
    os._exit(0)


class SlowHandler(MockHandler):
    """Each request takes `delay_s`, and a write also waits until `accepts_writes` is set."""

    def serve(self):
        time.sleep(self.server.delay_s)
        if self.command == "PUT":
            self.server.write_began.set()
            self.server.accepts_writes.wait()
        elif "?" in self.path and self.server.is_write_only:
            return self.refuse(403, "AccessDenied")
        super().serve()

    do_GET = do_PUT = do_DELETE = serve


class SlowStoreTest(SharingTest):
    def setUp(self):
        super().setUp()
        self.server = server = MockServer()
        server.RequestHandlerClass, server.delay_s, server.is_write_only = SlowHandler, 0.15, False
        server.write_began, server.accepts_writes = threading.Event(), threading.Event()
        server.accepts_writes.set()
        self.addCleanup(server.end)
        self.addCleanup(server.accepts_writes.set)
        self.configure()

    def configure(self, exit_wait="100s"):
        (self.directory / "settings").write_text(self.server.settings(every="1h", exit_wait=exit_wait))

    def execute(self, *command):
        done = subprocess.run(command, cwd=self.directory, capture_output=True, text=True, stdin=subprocess.DEVNULL)
        done.stderr = without_slow_store_warning(done.stderr)
        return done

    def archived(self):
        (self.directory / "old.db").unlink(missing_ok=True)
        done = self.execute(CTL, "restore", "--at", "latest", "--to", "old.db", "--archive", "settings")
        self.assertEqual(0, done.returncode, done.stderr)
        return self.stock("old.db", "SELECT x FROM t")

    def host(self):
        """Returns a host that has archived the row 1, and writes no further piece unasked."""
        host = self.found(ARCHIVED)
        host.insert(1)
        host.sql("SELECT dqlite_archive_now()")
        wait_until(lambda: any("/drill/" in name for name in self.server.objects.copy()), "the drill", TIMEOUT_S)
        host.sql("CREATE TABLE other(x)")  # the first piece after a start is due at once
        host.sql("SELECT dqlite_archive_now()")
        return host

    def hold_writes(self):
        self.server.accepts_writes.clear()
        self.server.write_began.clear()


class ExitTest(SlowStoreTest):
    def test_an_exit_waits_for_the_first_base_and_still_writes_its_checkpoint(self):
        self.server.delay_s = 0.7  # in all, longer than the time for the rest of the stop
        host = self.found(ARCHIVED + "&restore=none")
        host.insert(1)
        host.end()
        self.server.delay_s = 0
        self.assertEqual(["1"], self.archived())
        self.assertEqual(["1"], self.stock("n1/app.db", "SELECT x FROM t"))

    def test_dqlite_stop_waits_for_the_store(self):
        host = self.host()
        host.insert(2)
        self.server.delay_s = 0.7
        host.sql("SELECT dqlite_stop()")
        host.kill()
        self.server.delay_s = 0
        self.assertEqual(["1", "2"], self.archived())

    def test_a_process_that_only_opens_archives_the_log_of_a_killed_one(self):
        host = self.host()
        host.insert(2)
        host.kill()
        self.assertEqual(["1"], self.archived())
        self.enter().end()
        self.assertEqual(["1", "2"], self.archived())

    def test_the_last_guest_archives_the_log_of_a_killed_host(self):
        host = self.host()
        guest = self.enter()
        guest.insert(2)
        host.kill()
        guest.end()
        self.assertEqual(["1", "2"], self.archived())

    def test_a_guest_may_commit_and_exit_while_its_host_waits(self):
        host = self.host()
        guest = self.enter()
        host.insert(2)
        self.hold_writes()
        host.process.stdin.close()
        self.assertTrue(self.server.write_began.wait(TIMEOUT_S))
        guest.insert(3)
        guest.end()
        self.server.accepts_writes.set()
        host.end()
        self.assertEqual(["1", "2", "3"], self.archived())

    def test_the_commits_of_a_thread_that_keeps_writing_are_archived(self):
        host = self.host()
        host.run(begin_writing, URI)
        wait_until(lambda: host.run(acknowledged_count), "a commit", TIMEOUT_S)
        host.sql("SELECT dqlite_stop()")
        acknowledged, _ = host.run(end_writing)
        self.assertEqual(set(), set(acknowledged) - set(self.archived()))

    def test_a_store_that_refuses_is_reported_with_its_error_and_the_next_start_catches_up(self):
        self.configure("1d")
        host = self.host()
        self.server.fault = "refuse"
        host.insert(2)
        self.assertRegex(end_unarchived(host), "transactions of .*/n1: .*403 AccessDenied.*keep that directory")
        self.server.fault = None
        self.enter().end()
        self.assertEqual(["1", "2"], self.archived())

    def test_exit_retries_an_unavailable_store(self):
        host = self.host()
        self.server.delay_s = 0
        self.server.received.clear()
        self.server.intercept = lambda request: len(self.server.received) <= 16 and (503, "")
        host.insert(2)
        host.end()
        self.assertEqual(["1", "2"], self.archived())

    def test_a_store_that_hangs_is_reported_after_exit_wait(self):
        self.configure("200ms")
        host = self.host()
        self.server.fault = "hang"
        host.insert(2)
        self.assertRegex(end_unarchived(host), "exit_wait=")

    def test_a_store_that_fails_is_not_reported_if_it_has_every_transaction(self):
        host = self.host()
        self.server.fault = "refuse"
        host.end()


class LauncherTest(SlowStoreTest):
    def line(self, *program, disk="n1", options=("--restore", "latest")):
        (self.directory / disk).mkdir(exist_ok=True)
        return [RUN, "--database", f"{disk}/app.db", "--archive", "settings", "--timeout", "60s", *options, "--", *program]

    def begin(self, *command):
        process = subprocess.Popen(command, cwd=self.directory, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.enterContext(process)
        self.addCleanup(process.kill)
        self.assertEqual("ready\n", process.stdout.readline())
        return process

    def test_each_job_on_an_empty_disk_has_the_rows_of_the_earlier_ones_however_they_end(self):
        ends = ((lambda: None, 0), (lambda: os._exit(3), 3), (os.abort, -signal.SIGABRT))
        for number, (end, status) in enumerate(ends):
            done = self.execute("prlimit", "--core=0", *self.line(*job(str(number), end), disk=f"disk-{number}"))
            self.assertEqual(status, done.returncode)
            self.assertRegex(done.stderr, "^$" if number else EMPTY_ARCHIVE)
        self.assertEqual(["0", "1", "2"], self.archived())

    def test_a_signal_loses_nothing_whether_or_not_the_program_handles_it(self):
        def commit_and_exit(*_):
            commit("late")
            os._exit(7)

        def wait_for_signal(row, number, handler):
            if handler is not None:
                signal.signal(number, handler)
            commit_and_pause(row)

        for row, handler, number, status in (("a", None, signal.SIGTERM, -signal.SIGTERM),
                                             ("b", signal.SIG_DFL, signal.SIGINT, -signal.SIGINT),
                                             ("c", commit_and_exit, signal.SIGTERM, 7)):
            process = self.begin(*self.line(*job(row, wait_for_signal, f"{row}2", number, handler)))
            process.send_signal(number)
            self.assertEqual(status, process.wait(TIMEOUT_S))
            self.assertIn(f"{row}2", self.archived())
        self.assertIn("late", self.archived())

    def test_a_forking_server_in_a_container_loses_nothing(self):
        if self.execute(*CONTAINER, "true").returncode != 0:
            self.skipTest("process namespaces are not available")

        # The worker is still a guest when the container ends.
        def then():
            if os.fork():
                os.wait()
                return
            commit("worker")
            print("ready")
            os.kill(1, signal.SIGTERM)
            pause()

        container = self.begin(*CONTAINER, *self.line(*job("master", then)))
        self.assertEqual(128 + signal.SIGTERM, container.wait(TIMEOUT_S))
        self.assertEqual(["master", "worker"], self.archived())

    def test_the_node_outlives_a_program_whose_service_manager_signals_all_processes(self):
        def host():
            return sqlite3.connect("n1/app.db").execute("SELECT value FROM dqlite_status WHERE name = 'host_process'").fetchone()[0]

        def then():
            node = host()
            os.kill(node, signal.SIGTERM)
            for row in range(100):
                commit(row)
            os._exit(node != host())

        # This waits for the node, too, which holds standard error.
        done = self.execute("env", "NOTIFY_SOCKET=", *self.line(*job("first", then), options=("--restore", "latest", "--serve")))
        self.assertEqual(0, done.returncode)
        self.assertRegex(done.stderr, EMPTY_ARCHIVE[:-1] + "\n.* is running$")
        self.assertEqual(101, len(self.archived()))

    def test_nothing_is_lost_if_a_service_manager_signals_all_processes_of_a_program_that_hosts(self):
        # The manager adopts the orphan of dqlite-run, signals its two children, and waits for them.
        def manager(*command):
            ctypes.CDLL(None).prctl(36, 1, 0, 0, 0)  # PR_SET_CHILD_SUBREAPER
            program = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            program.stdout.readline()

            def is_child(pid):
                try:
                    return os.waitpid(pid, os.WNOHANG) == (0, 0)
                except ChildProcessError:
                    return False
            children = [int(name) for name in os.listdir("/proc") if name.isdigit() and is_child(int(name))]
            for pid in children:
                os.kill(pid, signal.SIGTERM)
            print(*sorted(os.waitpid(pid, 0)[1] for pid in children))

        done = self.execute(*python_command(manager, "env", "NOTIFY_SOCKET=", *self.line(*job("first", commit_and_pause, "last"))))
        self.assertEqual("0 15\n", done.stdout, done.stderr)
        self.assertEqual(["first", "last"], self.archived())

    def test_a_host_that_outlives_the_program_archives_its_transactions(self):
        self.host()
        done = self.execute(*self.line(*job("guest", os._exit, 0)))
        self.assertEqual((0, ""), (done.returncode, done.stderr))
        self.assertEqual(["1", "guest"], self.archived())

    def test_hanging_store_is_reported_before_exit_wait(self):
        self.configure("1d")
        self.host().end()
        for row, end in (("2", os._exit), ("3", sys.exit)):
            self.hold_writes()
            process = self.enterContext(subprocess.Popen(self.line(*job(row, end, 0)), cwd=self.directory, text=True, stderr=subprocess.PIPE))
            self.addCleanup(self.server.accepts_writes.set)
            self.assertIn("still waiting for the archive", process.stderr.readline())

            self.server.accepts_writes.set()
            self.assertEqual(0, process.wait(TIMEOUT_S))
            self.assertIn(row, self.archived())

    def test_a_store_that_refuses_after_the_program_is_reported_once(self):
        self.host().end()
        self.server.fault = "refuse"
        for end in (os._exit, sys.exit):
            done = self.execute(*self.line(*job("2", end, 3)))
            self.assertEqual(3, done.returncode)
            self.assertRegex(done.stderr, "^.*may lack the last transactions.*403 AccessDenied.*$")

    def run_with_uri(self, parameters, disk):
        self.server.delay_s = 0
        done = self.execute(*self.line(*python_command(job_with_uri, parameters), disk=disk))
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertNotIn("may lack", done.stderr)
        return done.stdout.split()

    def restore_only(self, disk):
        self.server.delay_s = 0
        self.host().end()
        self.assertEqual(0, self.execute(*self.line("test", "-s", f"{disk}/app.db", disk=disk)).returncode)

    def test_the_program_hosts_the_node_with_the_address_and_the_key_of_its_own_uri(self):
        self.enter(":memory:").sql("SELECT dqlite_key('key')")
        secure, rows = f"listen=127.0.0.1:{free_port()}&tls={self.directory}/key", []
        for parameters, disk in ((secure, "n1"), (secure, "n1"), (secure, "n2"), ("", "n3")):
            rows.append(str(len(rows) + 1))
            self.assertEqual(rows, self.run_with_uri(parameters, disk))
        self.assertEqual(rows, self.archived())

    def test_a_program_with_join_in_its_own_uri_joins_although_the_archive_was_restored(self):
        address = f"127.0.0.1:{free_port()}"
        leader = self.found(f"{ARCHIVED}&listen={address}")
        leader.insert(1)
        leader.sql("SELECT dqlite_archive_now()")
        self.assertEqual(["1", "2"], self.run_with_uri(f"listen=127.0.0.1:{free_port()}&join={address}", "n2"))
        self.assertEqual([1, 2], leader.sql("SELECT x FROM t"))
        self.assertEqual(["1", "2"], self.archived())

    def test_a_job_that_only_reads_writes_no_object_and_one_that_commits_writes_no_base(self):
        self.restore_only("n2")
        objects = set(self.server.objects)

        def reader():
            os._exit(*sqlite3.connect("n3/app.db", timeout=60).execute("SELECT x + 1 FROM t").fetchone())

        done = self.execute(*self.line(*python_command(reader), disk="n3"))
        self.assertEqual((2, "", objects), (done.returncode, done.stderr, set(self.server.objects)))
        self.assertEqual(["1", "2"], self.run_with_uri("", "n3"))
        self.assertEqual(["1", "2"], self.archived())
        self.assertEqual(1, sum("/base/" in name for name in self.server.objects))

    def test_a_position_can_be_restored_again_by_a_node_with_an_address(self):
        self.server.delay_s = 0
        host = self.host()
        position, = host.sql("SELECT dqlite_archive_now()")
        host.insert(2)
        host.end()
        options = "--restore", position, "--listen", f"127.0.0.1:{free_port()}"
        done = self.execute(*self.line(*job("3", os._exit, 0), disk="n2", options=options))
        self.assertEqual((0, ""), (done.returncode, done.stderr))
        self.assertEqual(["1", "3"], self.archived())

    def test_a_restore_is_not_undone_after_another_start_even_if_that_left_its_marker(self):
        self.restore_only("n2")
        marker = self.directory / "n2/dqlite-node/provisional"
        content = marker.read_bytes()
        host = self.enter(URI.replace("n1", "n2") + "&archive=off")
        host.insert(7)
        host.kill()
        marker.write_bytes(content)
        self.assertEqual(["1", "7", "3"], self.run_with_uri(f"listen=127.0.0.1:{free_port()}", "n2"))

    def test_a_restored_file_that_was_changed_is_not_removed(self):
        self.restore_only("n2")
        self.stock("n2/app.db", "INSERT INTO t VALUES('plain')")
        later = time.time() + 10  # the times of a file system may be coarse
        os.utime(self.directory / "n2/app.db", (later, later))
        done = self.execute(*self.line(*python_command(job_with_uri, f"listen=127.0.0.1:{free_port()}"), disk="n2"))
        self.assertIn("move the file away", done.stderr)
        self.assertEqual(["1", "plain"], self.stock("n2/app.db", "SELECT x FROM t"))

    def test_the_interrupted_removal_of_a_restore_is_completed(self):
        self.restore_only("n2")
        node = self.directory / "n2/dqlite-node"
        (node / "provisional").rename(node / "discarding")
        for path in (node.parent / "app.db", *node.glob("state-*")):
            path.unlink()
        self.assertEqual(["1", "2"], self.run_with_uri("", "n2"))

    def test_a_node_without_a_program_waits_for_the_store(self):
        node = subprocess.Popen(self.line(), cwd=self.directory, text=True, stderr=subprocess.PIPE)
        self.enterContext(node)
        self.addCleanup(node.kill)
        self.assertRegex(node.stderr.readline(), EMPTY_ARCHIVE)
        self.assertIn("is running", node.stderr.readline())
        guest = self.found()
        guest.insert(1)
        guest.end()
        node.terminate()
        self.assertEqual(("", 0), (without_slow_store_warning(node.stderr.read()), node.wait(TIMEOUT_S)))
        self.assertEqual(["1"], self.archived())

    def test_the_program_starts_after_the_restore_and_finds_no_file_if_the_archive_is_empty(self):
        self.assertEqual(0, self.execute(*self.line("test", "!", "-e", "n2/app.db", disk="n2")).returncode)
        self.assertEqual({}, self.server.objects)
        self.host().end()
        self.server.delay_s = 0.4
        for disk, options in (("n3", ()), ("n4", ("--serve",))):
            done = self.execute(*self.line("test", "-s", f"{disk}/app.db", disk=disk, options=("--restore", "latest", *options)))
            self.assertEqual(0, done.returncode, done.stderr)

    def test_a_refused_restore_is_printed_and_the_program_is_not_started(self):
        self.server.fault, self.server.delay_s = "refuse", 1.5  # longer than --serve waits without an archive
        done = self.execute(*self.line("echo", "started"))
        self.assertEqual((1, ""), (done.returncode, done.stdout))
        self.assertIn("403 AccessDenied", done.stderr)

    def test_without_an_archive_the_command_becomes_the_program(self):
        for variable, options, is_same in (("", (), True), ("settings", (), False), ("settings", ("--archive", "off"), True)):
            process = self.begin("env", f"DQLITE_ARCHIVE={variable}", RUN, "--database", "n1/app.db", *options, "--", "sh", "-c", "echo ready; echo $$")
            self.assertEqual(is_same, int(process.stdout.readline()) == process.pid)
            self.assertEqual(0, process.wait(TIMEOUT_S))


class RepairTest(SlowStoreTest):
    def test_a_killed_restore_can_be_repeated_and_a_running_one_is_not_disturbed(self):
        self.host().end()
        restore = CTL, "restore", "--at", "latest", "--to", "old.db", "--archive", "settings"
        self.server.fault = "hang"
        with subprocess.Popen(restore, cwd=self.directory) as first:
            try:
                wait_until(lambda: self.server.requests[-1][1] == "hang", "the first request", TIMEOUT_S)
                self.server.fault = None
                self.assertIn("another backup or restore is writing it", self.execute(*restore).stderr)
            finally:
                first.kill()
        self.assertTrue((self.directory / "old.db.part").exists())
        self.assertEqual(["1"], self.archived())
        self.assertEqual([("old.db", 0o100600)], [(path.name, path.stat().st_mode) for path in self.directory.glob("old.db*")])

    def test_a_restore_leaves_a_part_file_of_the_user_alone(self):
        (self.directory / "old.db.part").write_text("mine")
        done = self.execute(CTL, "restore", "--at", "latest", "--to", "old.db", "--archive", "settings")
        self.assertIn("old.db.part already exists", done.stderr)
        self.assertEqual("mine", (self.directory / "old.db.part").read_text())

    def test_a_command_on_a_dropped_database_names_the_cause_and_a_remedy_that_works(self):
        host, tenant = self.found(), self.found(URI.replace("app.db", "tenant.db"))
        tenant.insert(1)
        tenant.sql("SELECT dqlite_backup('backup.db')")
        tenant.end()
        host.sql("SELECT dqlite_drop('tenant.db')")
        where = "--database", "n1/tenant.db"
        for command in (("backup", "other.db"), ("sql", "SELECT 1")):
            self.assertRegex(self.execute(CTL, *command, *where).stderr, "no database tenant.db: it was dropped.*restore FILE --database .*/n1/tenant.db")
        self.assertEqual("", self.execute(CTL, "restore", "backup.db", "--yes", *where).stderr)
        self.assertEqual(["x", "1"], self.execute(CTL, "sql", "SELECT x FROM t", *where).stdout.split())

    def test_a_write_only_key_fails_the_first_write_with_its_cause(self):
        self.server.is_write_only = True
        host = self.enter(ARCHIVED)
        for program in (host, self.enter()):
            code, message = program.fails("CREATE TABLE t(x)")
            self.assertNotEqual(sqlite3.SQLITE_BUSY, code & 0xff)
            self.assertIn("403 AccessDenied", message)
