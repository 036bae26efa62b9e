"""SQL functions and tables in a guest whose host is stopped, killed or replaced, and dqlite_serve().

What they answer while all is well is in sql-tests, whose scripts also run in guests.
"""

import os
import pathlib
import signal
import subprocess
import threading

from child import connect, refusal
from cluster import Cluster
from processes import ScratchTest, wait_until

ROWS = "INSERT INTO t SELECT randomblob(3000) FROM generate_series(1, 100);"


class Guests(ScratchTest):
    """A shell `host`, which runs the node of n1."""

    def setUp(self):
        super().setUp()
        (self.directory / "n1").mkdir()
        self.cluster = Cluster(self.directory, timeout=60)
        self.addCleanup(self.cluster.end)
        self.host = self.enter("host", f"&listen={self.cluster.address('n1')}&timeout=60s")
        self.assertEqual([], self.host.run("CREATE TABLE t(x);"))

    def enter(self, name, parameters=""):
        self.cluster.start_shell(name)
        self.assertEqual([], self.cluster.run(name, f".open 'file:n1/app.db?vfs=dqlite{parameters}'"))
        return self.cluster.shells[name]

    def status(self, shell, *names):
        values = dict(line.split("|", 1) for line in shell.run("SELECT * FROM dqlite_status;"))
        return [values[name] for name in names] if names else values

    def add_member(self):
        self.cluster.open("n2", f"listen={self.cluster.address('n2')}&join={self.cluster.address('n1')}&timeout=60s")
        return self.cluster.shells["n2"]

    def begin(self, shell, sql):
        """Returns when the shell is within the statement, which calls `{mark}` first."""
        mark = self.directory / "mark"
        mark.unlink(missing_ok=True)
        shell.send(sql.format(mark="writefile('mark', '')"))
        wait_until(mark.exists, "the statement to begin")


class GuestCallsTest(Guests):
    def test_the_status_tells_host_from_guest(self):
        names = ("process", "host_process", "guests", "host_changes", "state")
        guest = self.enter("guest")
        self.assertEqual(["host", str(self.host.pid), "1", "0", "leader"], self.status(self.host, *names))
        self.assertEqual(["guest", str(self.host.pid), "1", "0", "leader"], self.status(guest, *names))
        self.assertEqual(["real"], guest.run("SELECT typeof(value) FROM dqlite_status WHERE name = 'transactions_per_sync';"))
        self.cluster.kill("host")
        wait_until(lambda: self.status(guest, *names) == ["host", str(guest.pid), "0", "1", "leader"], "the guest to take over")

    def test_the_status_names_a_long_writer(self):
        guest = self.enter("guest")
        self.assertEqual([""], self.status(guest, "writer"))
        guest.run("BEGIN IMMEDIATE;")
        self.assertRegex(wait_until(lambda: self.status(self.host, "writer")[0], "a writer"), rf"^app.db: process {guest.pid}, for \d+ s$")

    def test_a_stopped_host_is_named_and_later_runs_nothing_that_was_given_up(self):
        self.add_member()
        guest = self.enter("guest")
        self.assertEqual([], guest.run(".open 'file:n1/app.db?vfs=dqlite&timeout=100ms'"))
        names = set(self.status(self.host))
        self.host.hold()
        status = self.status(guest)
        self.assertEqual(names, set(status))
        self.assertEqual(["guest", str(self.host.pid), ""], [status[name] for name in ("process", "host_process", "state")])
        self.assertRegex(status["fault"], f"^process {self.host.pid}, .* is suspended")
        self.assertRegex(guest.run(f"SELECT dqlite_remove('{self.cluster.address('n2')}');")[0], "is suspended.* may or may not")
        self.host.resume()
        wait_until(lambda: self.status(guest, "fault", "state") == ["", "leader"], "the host to answer")
        self.assertEqual(["2"], self.host.run("INSERT INTO t VALUES(1); SELECT count(*) FROM dqlite_cluster;"))

    def test_the_next_host_answers_what_a_killed_one_was_asked(self):
        guests = [self.enter("first"), self.enter("second")]
        self.host.hold()
        for guest in guests:
            self.begin(guest, "SELECT {mark}, (SELECT count(*) FROM dqlite_cluster);")
        self.cluster.kill("host")
        self.assertEqual([["0|1"], ["0|1"]], [guest.answer() for guest in guests])

    def test_a_long_argument_is_refused(self):
        self.assertIn("limit for dqlite_join is 64 KB", self.enter("guest").run("SELECT dqlite_join(hex(zeroblob(1000000)));")[0])

    def test_a_guest_that_has_left_says_so_and_the_node_keeps_running(self):
        guest = self.enter("guest")
        self.assertEqual(["|"], guest.run("SELECT dqlite_stop(), dqlite_leader();"))
        self.assertEqual(["stopped", "", ""], self.status(guest, "state", "process", "fault"))
        self.assertIn("dqlite_stop()", guest.run("SELECT dqlite_checkpoint();")[0])
        self.assertEqual([], self.host.run(ROWS))

    def test_long_calls_end_by_an_interrupt(self):
        self.add_member().hold()

        def program():
            node = connect("file:n1/app.db?vfs=dqlite&timeout=10min")
            node.create_function("soon", 0, lambda: threading.Timer(0.1, node.interrupt).start())
            for sql in ("SELECT count(*) FROM dqlite_verify",
                        "SELECT dqlite_exec('WITH c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c) INSERT INTO t SELECT max(x) FROM c')",
                        "SELECT dqlite_serve()"):
                print(*refusal(node, f"SELECT soon(), ({sql})"))
            node.create_function("at_once", 0, node.interrupt)
            print(*refusal(node, "SELECT at_once(), dqlite_serve()"))
            print(node.execute("INSERT INTO t VALUES(1) RETURNING rowid").fetchall())

        said = self.program(program)
        self.assertEqual("9 interrupted\n" * 4 + "[(1,)]\n", said)

    def test_sql_on_a_leading_node_continues_when_its_host_is_killed(self):
        self.host.run(ROWS)

        def program(host_pid):
            node = connect("file:n1/app.db?vfs=dqlite")
            rows = node.execute("SELECT c1 FROM dqlite_query(NULL, 'SELECT a.x FROM t a, t b')")
            rows.fetchone()
            os.kill(host_pid, 9)
            print(1 + sum(1 for _ in rows), *node.execute("SELECT dqlite_exec('DELETE FROM t')").fetchone())

        said = self.program(program, self.host.pid)
        self.assertEqual("10000 100\n", said)

    def test_G40_a_guest_writes_its_backup_itself(self):
        """The host is stopped meanwhile, so it cannot have written the file. It cannot confirm the newest data either."""
        guest = self.enter("guest")
        guest.run(f"{ROWS} SELECT dqlite_checkpoint(); DELETE FROM t WHERE rowid % 3 = 0; {ROWS} SELECT dqlite_backup('first.db');")
        index = self.host.run("SELECT dqlite_checkpoint() IS NULL, dqlite_backup('by_host.db');")
        self.host.hold()
        self.assertEqual(index, guest.run("SELECT 0, dqlite_backup('second.db', 'main', 'stale');"))
        for name in ("first.db", "second.db"):
            self.assertEqual((self.directory / "by_host.db").read_bytes(), (self.directory / name).read_bytes(), name)

    def test_backups_of_a_guest_are_whole_beside_commits_and_checkpoints(self):
        self.host.run(ROWS * 5 + "CREATE TABLE total AS SELECT sum(length(x)) AS n FROM t;")

        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            for iteration in range(10 ** 9):
                node.executescript("BEGIN IMMEDIATE; UPDATE t SET x = randomblob(abs(random() % 9000)) WHERE random() % 20 = 0;"
                                   "UPDATE total SET n = (SELECT sum(length(x)) FROM t); COMMIT;" + "SELECT dqlite_checkpoint();" * (iteration % 2))
                print()

        writer = self.start(program)
        guest = self.enter("guest")
        for number in range(10):
            self.assertEqual("\n", writer.stdout.readline())
            self.assertEqual(["1"], guest.run(f"SELECT dqlite_backup('{number}.db') > 0;"))
            self.assertEqual(["ok", "1"], self.stock(f"{number}.db", "PRAGMA integrity_check; SELECT n = sum(length(x)) FROM t, total"))


def catches_sigterm(pid):
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return any(line.startswith("SigCgt:") and int(line.split()[1], 16) >> (signal.SIGTERM - 1) & 1 for line in lines)


class ServeTest(Guests):
    def test_a_serving_shell_takes_over_and_exits_cleanly_at_sigterm(self):
        server = subprocess.Popen(["sqlite3", ":memory:", f".load '{self.extension}'", ".open file:n1/app.db?vfs=dqlite",
                                   "SELECT dqlite_serve()"], cwd=self.directory, stdout=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        wait_until(lambda: catches_sigterm(server.pid), "dqlite_serve() to begin")
        self.cluster.kill("host")
        wait_until(lambda: "dqlite-loop\n" in subprocess.getoutput(f"cat /proc/{server.pid}/task/*/comm") + "\n", "it to take over")
        guest = self.enter("guest")
        self.assertEqual([], guest.run(ROWS))
        self.assertEqual([str(server.pid)], self.status(guest, "host_process"))
        self.cluster.quit("guest")
        server.terminate()
        self.assertEqual(0, server.wait(60))
        self.assertEqual(["100"], self.enter("later").run("SELECT count(*) FROM t;"))

    def test_the_program_keeps_its_own_handling_of_signals(self):
        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            signal.signal(signal.SIGINT, lambda *_: print("handled"))
            print(node.execute("SELECT dqlite_serve()").fetchall())
            signal.raise_signal(signal.SIGINT)
            signal.raise_signal(signal.SIGTERM)

        program = self.start(program)
        wait_until(lambda: catches_sigterm(program.pid), "dqlite_serve() to begin")
        os.kill(program.pid, signal.SIGINT)
        self.assertEqual("handled\n[(None,)]\nhandled\n", program.stdout.read())
        self.assertEqual(-signal.SIGTERM, program.wait(60))

    def test_it_returns_when_its_process_leaves_the_node(self):
        def program():
            node, other = connect("file:n1/app.db?vfs=dqlite"), connect("file:n1/app.db?vfs=dqlite")
            threading.Timer(0.1, other.execute, ["SELECT dqlite_stop()"]).start()
            print(node.execute("SELECT dqlite_serve()").fetchall())

        said = self.program(program)
        self.assertEqual("[(None,)]\n", said)

    def test_it_is_refused_to_clients_and_within_a_transaction(self):
        self.assertIn("not authorized", self.host.run("SELECT * FROM dqlite_query(NULL, 'SELECT dqlite_serve()');")[0])
        self.assertIn("not authorized", self.host.run("SELECT * FROM dqlite_query(NULL, 'SELECT dqlite_start(''n1'')');")[0])
        self.assertIn("cannot call dqlite_serve() inside a transaction", self.host.run("BEGIN IMMEDIATE; SELECT dqlite_serve();")[0])
