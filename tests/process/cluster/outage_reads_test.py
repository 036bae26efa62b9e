"""What programs, tools and opens get without a majority: a wait up to their limit, and then an error that says so."""

import os
import pathlib
import signal
import sqlite3
import subprocess
import threading

import child
from application_database import QUERIES, READERS, read_once
from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import ScratchTest, wait_until
from sharing import open_paths
from single import CTL, open_plainly

NO_QUORUM, READ_UNCONFIRMED = 5 | 40 << 8, 10 | 45 << 8
WAITS = "wait until this node has reached a majority"
THREADS = 60
# For a write that is to succeed after the outage. Its timeout also limits its COMMIT, for which 300 ms are too few on a busy machine.
LATE_TIMEOUT = "timeout=3s"


def exit_at_sigterm():
    signal.signal(signal.SIGTERM, lambda *_: os._exit(7))


def begin_reads(uri):
    """Returns when each thread has its connection, and is about to read."""
    child.kept.counts = []
    begin = threading.Barrier(THREADS + 1)

    def read(connection):
        begin.wait()
        child.kept.counts.append(connection.execute("SELECT count(*) FROM t").fetchone()[0])

    connections = [child.connect(uri) for _ in range(THREADS)]
    for connection in connections:
        connection.execute("SELECT count(*) FROM t").fetchall()
    child.kept.readers = [threading.Thread(target=read, args=(each,)) for each in connections]
    child.kept.begin = begin
    for thread in child.kept.readers:
        thread.start()


def end_reads():
    for thread in child.kept.readers:
        thread.join()
    return child.kept.counts


def write_and_count_busy_calls(calls):
    """Returns the error code of an INSERT whose busy handler sleeps that often for 10 ms, and whether all those calls were made."""
    import ctypes
    import time
    library = ctypes.CDLL("libsqlite3.so.0")
    made = []

    @ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_void_p, ctypes.c_int)
    def handler(_, count):
        made.append(count)
        time.sleep(0.01)
        return count < calls

    handle = ctypes.c_void_p.from_address(id(child.db) + object.__basicsize__)
    library.sqlite3_busy_handler(handle, handler, None)
    code = child.refusal(child.db, "INSERT INTO t VALUES('refused')")[0]
    library.sqlite3_busy_timeout(handle, 60000)
    return code, made == list(range(calls + 1))


class OutageTest(ScratchTest):
    """The tests use n1, and suspend or kill the other nodes."""

    def setUp(self):
        super().setUp()
        self.cluster.form_application()
        self.host = self.cluster.node("n1")
        self.host.insist("REPLACE INTO t(rowid, x) VALUES(1, 'kept')")

    def suspend_others(self):
        for name in NODES[1:]:
            self.cluster.node(name).stop()
        wait_until(lambda: self.host.status("state") == "leaderless", "the loss of the leader")

    def resume_others(self):
        for name in NODES[1:]:
            self.cluster.node(name).resume()

    def uri(self, database="app.db", parameters="timeout=300ms"):
        return f"file:n1/{database}?vfs=dqlite&{parameters}"


class RunningNodeTest(OutageTest):
    def test_new_connections_can_ask_for_the_status_and_each_way_to_read_fails(self):
        guest = self.cluster.guest("n1")
        self.suspend_others()
        for program in self.host, guest:
            program.enter(self.uri())
            self.assertEqual("leaderless", program.status("state"))
            for query in "SELECT x FROM t", "SELECT count(*) FROM app_billing_overview", "PRAGMA user_version":
                self.assertEqual(READ_UNCONFIRMED, program.fails(query)[0], query)
            for query in QUERIES:
                self.assertIn("no leader is known", program.fails(query)[1], query)
            for reader in READERS:
                self.assertIn(program.fails(read_once, self.uri(), reader, "SELECT x FROM t", 0.1)[0], (READ_UNCONFIRMED, NO_QUORUM), reader)

            self.assertEqual(1, len(program.refused_reads))
            self.assertIn("no leader is known", program.refused_reads[0])

    def test_a_write_outlasts_its_timeout_in_the_busy_handler(self):
        guest = self.cluster.guest("n1")
        for program in self.host, guest:
            program.enter(self.uri()).insist("SELECT x FROM t")
        writer, reader = (self.idle().enter(self.uri(parameters=LATE_TIMEOUT)) for _ in range(2))
        for program in writer, reader:
            program.insist("SELECT x FROM t")
        self.suspend_others()
        for program in self.host, guest:
            self.assertEqual((NO_QUORUM, True), program.run(write_and_count_busy_calls, 60))
            self.assertIn("no leader is known", program.run(lambda: child.last_error(child.db)))
            self.assertEqual([], program.refused_reads)

        writer.send("INSERT INTO t VALUES('late')")
        self.assertEqual(READ_UNCONFIRMED, reader.fails("SELECT x FROM t")[0])
        self.resume_others()
        writer.answer()
        self.assertEqual(["kept", "late"], self.host.insist("SELECT x FROM t"))

    def test_a_write_outlasts_its_timeout_while_its_host_is_dead(self):
        writer, reader = (self.idle().enter(self.uri(parameters="timeout=300ms&may_host=0")) for _ in range(2))
        late_writer, late_reader = (self.idle().enter(self.uri(parameters=f"{LATE_TIMEOUT}&may_host=0")) for _ in range(2))
        for guest in writer, reader, late_writer, late_reader:
            guest.insist("SELECT x FROM t")
        self.host.kill()
        wait_until(lambda: reader.attempt("SELECT x FROM t")[0] == READ_UNCONFIRMED, "the end of the lease")
        self.assertEqual((NO_QUORUM, True), writer.run(write_and_count_busy_calls, 60))
        self.assertNotIn("leader", writer.run(lambda: child.last_error(child.db)))

        late_writer.send("INSERT INTO t VALUES('late')")
        self.assertEqual(READ_UNCONFIRMED, late_reader.fails("SELECT x FROM t")[0])
        self.cluster.start("n1")
        late_writer.answer()
        self.assertEqual(["kept", "late"], self.cluster.node("n1").insist("SELECT x FROM t"))

    def test_the_waiting_threads_of_a_guest_share_their_connections_to_the_host(self):
        guest = self.cluster.guest("n1")
        guest.run(begin_reads, self.cluster.uri("n1"))
        self.suspend_others()
        before = len(open_paths(self.host.pid))

        guest.run(lambda: child.kept.begin.wait())
        probe = self.idle().enter(self.uri())
        for _ in range(20):
            self.assertEqual(READ_UNCONFIRMED, probe.fails("SELECT x FROM t")[0])
            self.assertLess(len(open_paths(self.host.pid)), before + THREADS // 3)

        self.resume_others()
        self.assertEqual([1] * THREADS, guest.run(end_reads))

    def test_an_open_cannot_tell_whether_a_database_exists(self):
        guest = self.cluster.guest("n1")
        for program in self.host, guest:
            self.assertEqual(sqlite3.SQLITE_CANTOPEN, program.fails(child.enter, self.uri("none.db", "mode=rw&timeout=60s"))[0])

        self.host.enter(self.uri())
        self.suspend_others()
        for program in self.host, guest:
            for mode in "rw", "ro":
                code, message = program.fails(child.enter, self.uri("none.db", f"mode={mode}&timeout=300ms"))
                self.assertEqual(READ_UNCONFIRMED, code)
                self.assertIn("cannot tell whether none.db exists: no leader is known", message)
            self.assertEqual(sqlite3.SQLITE_CANTOPEN, program.fails(child.enter, self.uri("none.db", "mode=rw&read=local"))[0])
            program.enter(self.uri(parameters="mode=rw&timeout=300ms"))

        refusal = subprocess.run([CTL, "sql", "--database", "n1/none.db", "SELECT 1"], cwd=self.directory, capture_output=True, text=True).stderr
        self.assertIn("this node has no database none.db, and no leader is known", refusal)

    def test_a_spare_cannot_tell_whether_a_database_exists(self):
        self.host.insist("SELECT dqlite_role(?, 'spare')", self.cluster.addresses["n3"], also="under way|transfer")
        self.host.enter(self.uri("new.db", "timeout=60s")).insist("CREATE TABLE IF NOT EXISTS t(x)")

        code, message = self.cluster.node("n3").fails(child.enter, "file:n3/new.db?vfs=dqlite&mode=rw&timeout=1s")
        self.assertEqual(READ_UNCONFIRMED, code)
        self.assertIn("cannot tell whether new.db exists", message)

    def run_tool(self, *words):
        return subprocess.run([CTL, "run", "--database", "n1/app.db", "--", *words], cwd=self.directory, capture_output=True, text=True,
                              stdin=subprocess.DEVNULL, timeout=TIMEOUT_S, env={**os.environ, "DQLITE_TIMEOUT": "300ms"})

    def test_a_tool_fails_if_any_of_its_processes_ignores_a_failed_read(self):
        wait_until(lambda: self.run_tool("sqlite3", "n1/app.db", ".dump").returncode == 0, "a dump")
        self.suspend_others()
        for tool in ["sqlite3", "n1/app.db", ".dump"], ["sh", "-c", "env -i sqlite3 n1/app.db .dump | cat"]:
            done = self.run_tool(*tool)
            self.assertEqual(1, done.returncode, done.stderr)
            self.assertRegex(done.stderr, "(?s)a read failed: .*no leader is known.*the tool's result may be incomplete")

        done = self.run_tool("sqlite3", "n1/app.db", "SELECT value FROM dqlite_status WHERE name = 'state'")
        self.assertEqual((0, "leaderless\n", ""), (done.returncode, done.stdout, done.stderr))


class StartingNodeTest(OutageTest):
    def setUp(self):
        super().setUp()
        for node in self.cluster.nodes.values():
            node.kill()

    def expect_wait(self, program, statement="SELECT x FROM t"):
        program.send(statement)
        self.assertIn(WAITS, program.process.stdout.readline())

    def test_a_signal_ends_the_wait_for_the_schema_and_for_the_rows(self):
        host = self.idle(before=exit_at_sigterm).enter(self.cluster.uri("n1", timeout="1h"))
        host.send("SELECT x FROM t")
        # The main thread has no other reason to wait on a futex.
        wait_until(lambda: "futex" in pathlib.Path(f"/proc/{host.pid}/wchan").read_text(), "the wait")
        host.process.terminate()
        self.assertEqual(7, host.process.wait(TIMEOUT_S))

    def test_the_status_does_not_wait_for_the_timeout(self):
        self.assertEqual("leaderless", self.idle().enter(self.cluster.uri("n1", timeout="1h")).status("state"))

    def test_only_a_process_whose_exit_may_stop_the_node_waits_beyond_the_timeout(self):
        self.host = self.idle().enter(self.cluster.uri("n1", timeout="500ms"))
        self.expect_wait(self.host)
        worker = self.idle().enter(self.uri(parameters=""))
        self.expect_wait(worker)

        for prefix, parameters in ((), "timeout=300ms"), ((), "may_host=0"), (["setsid"], ""):
            guest = self.idle(prefix).enter(self.uri(parameters=parameters))
            self.assertEqual(READ_UNCONFIRMED, guest.fails("SELECT x FROM t")[0], parameters)
            guest.end()
        tool = subprocess.run([CTL, "run", "--database", "n1/app.db", "--", "sqlite3", "n1/app.db", "SELECT x FROM t"], cwd=self.directory,
                              capture_output=True, text=True, timeout=TIMEOUT_S)
        self.assertRegex(tool.stderr, "(?s)a read failed.*disk I/O error")

        self.cluster.start("n2")
        for program in self.host, worker:
            self.assertEqual(["kept"], program.answer())

    def test_a_write_has_its_timeout_unless_it_may_only_read(self):
        self.host = self.idle().enter(self.cluster.uri("n1", timeout="300ms"), busy_s=0.1)
        self.assertEqual(NO_QUORUM, self.host.fails("INSERT INTO t VALUES('early')")[0])
        self.expect_wait(self.host, "CREATE TABLE IF NOT EXISTS t(x)")

        self.cluster.start("n2")
        self.host.answer()

    def test_a_program_waits_beyond_its_timeout_if_its_launcher_runs_the_node(self):
        programs = []
        for name in NODES[:2]:
            programs.append(self.idle(["sh", "-c", f'exec "$@" 2>{name}.err', "sh", RUN, "--serve", "--database", f"{name}/app.db", "--timeout", "1s", "--"]))
            programs[-1].run(open_plainly, f"{name}/app.db")
            if name == "n1":
                self.assertEqual("guest", programs[0].status("process"))
                programs[0].send("SELECT x FROM t")
                wait_until(lambda: WAITS in (self.directory / "n1.err").read_text(), "a wait beyond the timeout")
        self.assertEqual(["kept"], programs[0].answer())
