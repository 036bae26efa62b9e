"""dqlite-run --single runs a program on one machine at a time."""

import contextlib
import os
import signal
import socket
import sqlite3

import child
from launching import RUN
from nodes import NODES
from processes import IS_LONG
from single import SingleTest, open_plainly
from supervising import CONTAINER, SERVICE, stat_of, stop_process, until

IDLE = ["sleep", "1000"]


def is_gone(pid):
    return stat_of(pid)[0] in "XZ"


def create_and_count(path):
    """Returns whether the file had content before the open, and the number of starts that the database has seen."""
    had_content = os.path.exists(path) and os.path.getsize(path) > 0
    open_plainly(path)
    if not had_content:
        child.sql("CREATE TABLE t(x)")
    child.sql("INSERT INTO t VALUES(1)")
    return had_content, child.sql("SELECT count(*) FROM t")[0]


class OneMachineTest(SingleTest):
    def single(self, *program, options=()):
        return self.execute(RUN, "--single", "--files=off", "--database", "n1/app.db", *options, "--", *program)

    def test_exits_like_its_program_and_frees_the_lock(self):
        self.assertEqual(7, self.single("sh", "-c", "exit 7", options=["--takeover", "1h"]).returncode)
        self.assertEqual(-signal.SIGUSR1, self.single("sh", "-c", "kill -USR1 $$", options=["--takeover", "1h"]).returncode)
        self.assertEqual("1\n", self.single("sqlite3", "n1/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1); SELECT x FROM t").stdout)

    def test_a_program_that_cannot_run_gets_the_status_of_a_shell(self):
        self.assertEqual([126, 127], [self.single(program).returncode for program in ("./runs", "missing-program")])

    def test_the_file_exists_only_if_the_cluster_has_the_database(self):
        for _ in range(2):
            self.assertEqual(1, self.single("test", "-e", "n1/app.db").returncode)

        self.single("sqlite3", "n1/app.db", "CREATE TABLE t(x)")
        self.assertEqual(0, self.single("test", "-s", "n1/app.db").returncode)

    def test_an_existing_file_is_adopted(self):
        self.stock("n1/app.db", "CREATE TABLE t AS SELECT 'old' AS x")
        inode = self.database.stat().st_ino
        self.assertEqual("old\n", self.single("sqlite3", "n1/app.db", "SELECT x FROM t").stdout)
        self.assertEqual(inode, self.database.stat().st_ino)

    def test_a_restore_precedes_the_program(self):
        options = ["--archive", "store", "--restore", "latest"]
        self.single("sqlite3", "n1/app.db", "CREATE TABLE t AS SELECT 'archived' AS x", options=options)
        os.rename(self.directory / "n1", self.directory / "lost")
        os.mkdir(self.directory / "n1")
        done = self.single("sh", "-c", "test -s n1/app.db && sqlite3 n1/app.db 'SELECT x FROM t'", options=options)
        self.assertEqual("archived\n", done.stdout, done.stderr)

    def test_remaining_processes_end_before_the_release(self):
        script = "setsid sleep 1000 >/dev/null 2>&1 & echo $! >daemon; until test -e exit; do sleep 0.05; done"
        self.launch("n1", program=["sh", "-c", script], alone=True)
        self.run_number(1)
        self.launch("n1", program=["sh", "-c", "! kill -0 $(cat daemon)"], tag="second", alone=True)
        self.expect_error_output("second", "another launcher on this machine")

        (self.directory / "exit").touch()
        self.assertEqual([0, 0], [self.launchers[tag].process.wait() for tag in ("n1", "second")])

    def test_each_name_is_a_lock_of_its_own(self):
        self.launch("n1", program=IDLE, alone=True)
        self.launch("n1", program=IDLE, tag="scheduler", single="--single=scheduler", alone=True)
        self.run_number(2)
        until(lambda: self.rows("n1", "SELECT name FROM dqlite_single WHERE is_self") == [{"name": "default"}, {"name": "scheduler"}], "both locks")

    def test_sigterm_keeps_the_lock_during_the_shutdown(self):
        script = "trap 'touch stopping' TERM; touch trapped; until test -e exit; do sleep 0.05; done; exit 3"
        first = self.launch("n1", program=["sh", "-c", script], alone=True)
        until((self.directory / "trapped").exists, "the program")
        waiter = self.launch("n1", program=IDLE, tag="waiter", alone=True)
        self.wait_for_waiters("n1", 1)

        first.process.terminate()
        until((self.directory / "stopping").exists, "the signal")
        waiter.process.terminate()
        self.assertEqual(-signal.SIGTERM, waiter.process.wait())
        self.assertEqual((1, 0), (self.lock("n1")["is_self"], self.lock("n1")["waiting"]))

        (self.directory / "exit").touch()
        self.assertEqual(3, first.process.wait())
        self.assertEqual(1, len(self.runs()))

    def test_sigwinch_from_a_process_is_a_stop_signal(self):
        holder = self.launch("n1", program=IDLE, alone=True)
        self.run_number(1)
        waiter = self.launch("n1", program=IDLE, tag="waiter", alone=True)
        self.wait_for_waiters("n1", 1)

        for number in (signal.SIGHUP, signal.SIGWINCH):
            waiter.process.send_signal(number)
        self.assertEqual(128 + signal.SIGWINCH, waiter.process.wait())
        holder.process.send_signal(signal.SIGWINCH)
        until(lambda: self.lock("n1").get("state") == "stopping", "the report of the stop")

    def test_stop_timeout_limits_a_switchover_and_a_stop(self):
        program = ["sh", "-c", "trap '' TERM; touch trapped-$$; sleep 1000"]
        for tag in ("n1", "second"):
            self.launch("n1", "--stop-timeout", "1s", program=program, tag=tag, alone=True)
            until((self.directory / f"trapped-{self.run_number(1).pid}").exists, "the program")
        self.wait_for_waiters("n1", 1)

        self.assertEqual(0, self.ctl("n1", "switchover").returncode)
        self.assertIn("raise --stop-timeout", self.errors())
        until((self.directory / f"trapped-{self.run_number(2).pid}").exists, "the successor")
        self.launchers["second"].process.terminate()
        self.assertEqual(-signal.SIGKILL, self.launchers["second"].process.wait())
        self.assertEqual("n1", self.run_number(3).launcher)

    def test_a_switchover_reaches_the_foreground_server_of_a_script(self):
        self.launch("n1", program=["sh", "-c", "trap 'touch cleaned' TERM; sh -c 'touch started; exec sleep 1000'; exit"], alone=True)
        until((self.directory / "started").exists, "the server")
        self.launch("n1", program=IDLE, tag="second", alone=True)
        self.wait_for_waiters("n1", 1)

        self.assertEqual(0, self.ctl("n1", "switchover").returncode)
        self.assertTrue((self.directory / "cleaned").exists())

    def test_a_killed_launcher_ends_its_workers_and_frees_the_lock(self):
        first = self.launch("n1", program=["sh", "-c", "sleep 1000 & echo $! >worker; wait"], takeover="1h", alone=True)
        worker = int(until(lambda: (self.directory / "worker").exists() and (self.directory / "worker").read_text(), "the worker"))
        self.launch("n1", program=IDLE, tag="second", alone=True)
        self.wait_for_waiters("n1", 1)

        first.kill()
        self.assertEqual("second", self.run_number(2).launcher)
        self.assertTrue(is_gone(worker))

    def test_a_full_pipe_on_standard_error_does_not_delay_a_switchover(self):
        os.mkfifo(self.directory / "n1.err")
        pipe = os.open(self.directory / "n1.err", os.O_RDWR | os.O_NONBLOCK)
        self.addCleanup(os.close, pipe)
        self.launch("n1", program=IDLE, alone=True)
        first = self.run_number(1)
        self.launch("n1", program=IDLE, tag="second", alone=True)
        self.wait_for_waiters("n1", 1)
        with contextlib.suppress(BlockingIOError):
            while os.write(pipe, b"x"):
                pass

        self.assertEqual(0, self.ctl("n1", "switchover").returncode)
        self.assertEqual("second", self.run_number(2).launcher)
        self.assertTrue(is_gone(first.pid))

    def test_a_program_cannot_replace_its_fence_by_a_second_lock(self):
        done = self.single(RUN, "--single=job", "--", "touch", "ran")
        self.assertEqual(2, done.returncode)
        self.assertIn("already runs under --single", done.stderr)
        self.assertFalse((self.directory / "ran").exists())

    def test_the_options_are_not_inherited(self):
        variables = self.single("env", options=["--takeover", "5s"]).stdout
        self.assertNotRegex(variables, "(?im)^_?dqlite.*(single|takeover|claims)")

    def test_a_waiting_service_is_ready(self):
        manager = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.addCleanup(manager.close)
        manager.bind(str(self.directory / "notify"))
        self.launch("n1", program=IDLE, alone=True)
        self.run_number(1)

        self.launch("n1", program=IDLE, tag="service", alone=True, prefix=[*SERVICE, "env", f"NOTIFY_SOCKET={self.directory}/notify"])
        self.assertEqual(b"READY=1", manager.recv(1000))
        self.assertIn(b"STATUS=waiting for the lock", manager.recv(1000))

    def test_runs_as_process_1(self):
        if self.execute(*CONTAINER, "true").returncode != 0:
            self.skipTest("no PID namespace can be made here")
        done = self.execute(*CONTAINER, RUN, "--single", "--files=off", "--database", "n1/app.db", "--", "sh", "-c", "sleep 1000 & exit 5")
        self.assertEqual(5, done.returncode, done.stderr)

    def test_a_check_names_the_lock(self):
        done = self.execute(RUN, "--check", "--single=jobs", "--forward", "8080", "--database", "n1/app.db")
        self.assertRegex(done.stdout, "holds the lock 'jobs'.* :8080 would be forwarded")

    def test_wrong_options_get_the_right_form(self):
        cases = {
            "--single": "requires a program",
            "--single= -- true": "--single=scheduler",
            "--single=a/b -- true": "letters, digits",
            "--single scheduler -- true": "write --single=scheduler",
            "--single --takeover 10 -- true": "--takeover 10s",
            "--single --stop-timeout 30 -- true": "--stop-timeout 10s",
            "--stop-timeout 30s -- true": "requires --single",
            "--single --takeover 2h -- true": "--takeover 10s",
            "--single --takeover 3600 -- true": "--takeover 10s",
            "--single --listen 127.0.0.1:9001 --forward 9001 -- true": "the node uses that port for --listen",
            "--single=a --single=b -- true": "give it once\n",
            "--takeover 5s -- true": "requires --single",
            "--forward 80 -- true": "requires --single",
            "--singel -- true": "did you mean --single",
        }
        for words, advice in cases.items():
            done = self.execute(RUN, "--database", "n1/app.db", *words.split())
            self.assertEqual(2, done.returncode, words)
            self.assertIn(advice, done.stderr, words)

        self.assertEqual(127, self.single("./missing").returncode)
        self.assertFalse(self.has_node("n1"))


class ThreeMachinesTest(SingleTest):
    def test_the_program_moves_with_its_data_at_each_exit(self):
        self.launch_all()
        for number in (1, 2, 3):
            name = self.run_number(number).launcher
            self.assertEqual((number > 1, number), self.launchers[name].run(create_and_count, f"{name}/app.db"))
            self.launchers[name].exit()
            self.launch(name)
            self.wait_for_waiters(name, 2)
        self.assertEqual(set(NODES), {run.launcher for run in self.runs()[:3]})

    def test_the_lowest_weight_is_next_and_there_is_no_failback(self):
        weights = {"n1": "0", "n2": "9", "n3": "5"}
        self.sidecar("n2", "--weight", weights["n2"])
        self.sidecar("n3", "--weight", weights["n3"])
        self.launch("n1", "--weight", weights["n1"])
        self.run_number(1)
        for count, name in enumerate(("n2", "n3"), 1):
            self.launch(name, "--weight", weights[name])
            self.wait_for_waiters("n1", count)

        self.launchers["n1"].exit()
        self.assertEqual("n3", self.run_number(2).launcher)
        self.launch("n1", "--weight", weights["n1"])
        self.expect_error_output("n1", self.addresses["n3"])
        self.assertEqual(2, len(self.runs()))

    def test_an_existing_database_is_there_wherever_the_program_starts(self):
        self.stock("n1/app.db", "CREATE TABLE t AS SELECT 1 AS x")
        self.sidecar("n1", "--import")
        for name in ("n2", "n3"):
            self.launch(name)

        name = self.run_number(1).launcher
        self.assertEqual((True, 2), self.launchers[name].run(create_and_count, f"{name}/app.db"))

    def test_without_a_majority_the_program_runs_nowhere_and_then_again(self):
        others = [self.sidecar(name) for name in ("n2", "n3")]
        launcher = self.launch("n1", program=["sh", "-c", "trap '' TERM; sleep 1000"], takeover="3s")
        first = self.run_number(1)
        self.wait_for_voters("n1")

        for other in others:
            stop_process(other.pid)
        self.expect_error_output("n1", "killed the program")
        until(lambda: self.children_of(launcher.pid) == [self.node_process("n1")] and is_gone(first.pid), "the end of the program")

        count = len(self.runs())
        for other in others:
            other.send_signal(signal.SIGCONT)
        self.run_number(count + 1)

    def test_the_program_leaves_a_node_that_is_not_ready(self):
        for name in ("n2", "n3"):
            self.sidecar(name)
        self.launch("n1", program=IDLE, takeover="3s")
        self.run_number(1)
        self.assertEqual(0, self.ctl("n1", "sql", "CREATE TABLE t(x); SELECT dqlite_checkpoint()").returncode)
        self.launch("n2", program=IDLE)
        self.wait_for_voters("n1")

        self.stock("other.db", "CREATE TABLE other(x)")
        os.rename(self.directory / "other.db", self.directory / "n1/app.db")
        until(lambda: self.runs()[-1].launcher == "n2", "the switchover")

    def test_elections_and_restarts_of_nodes_do_not_disturb_the_program(self):
        active = self.launch_all()
        program = self.launchers[active]
        program.run(open_plainly, f"{active}/app.db", 0.1)
        program.insist("CREATE TABLE t(x)")
        by_address = {address: name for name, address in self.addresses.items()}

        rounds = 50 if IS_LONG else 4
        for number in range(rounds):
            signal.alarm(self.LONGEST_S)
            term = program.status("term")  # read first, in case an election follows
            leader = by_address[until(lambda: program.sql("SELECT dqlite_leader()")[0], "a leader")]
            node = until(lambda: self.node_process(leader), "the node process")
            # A node process that keeps dying would end its launcher.
            is_killed = number % 10 == 1
            if is_killed:
                os.kill(node, signal.SIGKILL)
            else:
                stop_process(node)

            if leader == active and not is_killed:
                other = next(name for name in NODES if name != active)
                # A higher term is not enough: until a candidate has won, the old leader can commit with the third node.
                until(lambda: self.rows(other, f"SELECT 1 WHERE dqlite_leader() != '{self.addresses[leader]}'"), "another leader")
                os.kill(node, signal.SIGCONT)
            program.insert(number)
            if not is_killed:
                os.kill(node, signal.SIGCONT)
            self.assertGreater(program.status("term"), term)
            self.wait_for_waiters(active, 2)

        self.assertEqual(list(range(rounds)), program.rows())
        self.assertEqual(1, len(self.runs()))

    def test_a_holder_that_stops_last_gets_the_lock_back_without_a_takeover(self):
        active = self.launch_all(program=IDLE, takeover="1h")
        order = sorted(NODES, key=active.__eq__)
        for name in order:
            self.launchers[name].process.terminate()
            self.launchers[name].process.wait()

        for name in reversed(order):
            self.launch(name, program=IDLE)
        self.assertEqual(active, self.run_number(2).launcher)

    def test_a_launcher_outlasts_the_rejoin_of_its_node(self):
        self.launch("n1", program=IDLE, alone=True)
        self.run_number(1)
        options = ["--join", self.addresses["n1"], "--role", "standby", "--remove-after", "2s"]
        away = self.launch("n2", *options, program=IDLE, alone=True)
        self.wait_for_waiters("n1", 1)
        away.process.terminate()
        away.process.wait()
        until(lambda: len(self.rows("n1", "SELECT id FROM dqlite_cluster") or []) == 1, "the removal")

        self.launch("n2", *options, program=IDLE, alone=True)
        self.wait_for_waiters("n1", 1)

    def test_an_idle_holder_writes_nothing(self):
        active = self.launch_all()
        status = "SELECT name, value FROM dqlite_status WHERE name IN ('last_index', 'messages_sent', 'term')"

        def counters():
            return {row["name"]: row["value"] for row in self.rows(active, status)}

        def is_quiet_for_many_renewals():
            before = counters()
            after = until(lambda: (now := counters())["messages_sent"] > before["messages_sent"] + 100 and now, "many messages")
            return after["term"] == before["term"] and (before, after)

        before, after = until(is_quiet_for_many_renewals, "a time without an election")
        self.assertEqual(before["last_index"], after["last_index"])

    def test_a_recovery_frees_the_lock(self):
        others = [self.sidecar(name) for name in ("n1", "n2")]
        survivor = self.sidecar("n3")
        holder = self.launch("n1", program=IDLE, takeover="1h")
        self.run_number(1)
        until(lambda: self.lock("n3").get("address") == self.addresses["n1"], "the grant")
        self.wait_for_voters("n3")

        self.kill_at_once(holder.process, *others)
        until(lambda: self.ctl("n3", "recover", "--yes").returncode == 0, "the recovery")
        self.assertIsNone(survivor.poll())

        self.launch("n3", program=IDLE, alone=True)
        self.assertEqual("n3", self.run_number(2).launcher)

    def test_a_given_timeout_applies(self):
        others = [self.sidecar(name) for name in ("n2", "n3")]
        program = self.launch("n1", "--timeout", "1s")
        program.run(open_plainly, "n1/app.db", 0)
        program.insist("CREATE TABLE t(x)")
        self.wait_for_voters("n1")

        for other in others:
            stop_process(other.pid)
        self.assertIn(program.fails("INSERT INTO t VALUES(1)")[0] & 0xff, (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_IOERR))
