"""Positions, and the outcomes of COMMITs that were cut off. What a user types is in sql-tests: positions.test."""

import collections
import os
import random
import signal
import sqlite3
import threading
import time

import child
from child import connect, refusal
from nodes import NODES
from processes import IS_LONG, free_port, wait_until
from protocol_client import Client
from sharing import LEADERSHIP_LOST, NOT_COMMITTED, TIMEOUT_S, URI, SharingTest

INTERRUPT = 9
INSERT_NAME = "INSERT INTO t VALUES(dqlite_transaction()) RETURNING x"


def outcome(program, name):
    return program.sql(f"SELECT dqlite_outcome('{name}')")[0]


def open_named(program):
    """Begins a transaction whose row is its name, and returns that."""
    program.sql("BEGIN IMMEDIATE")
    return program.sql(INSERT_NAME)[0]


def rows_at(position):
    """Waits for a position, and reads without a pause."""
    child.sql("SELECT dqlite_wait(?)", position)
    return child.sql("SELECT x FROM t")


def interrupted_wait(uri):
    node = connect(uri.replace("60000", "600000"))
    node.execute("CREATE TABLE IF NOT EXISTS t(x)")
    far = node.execute("SELECT dqlite_position()").fetchone()[0] + "00000"

    def interrupt():
        while True:
            time.sleep(0.05)
            node.interrupt()
    threading.Thread(target=interrupt, daemon=True).start()
    print(refusal(node, f"SELECT dqlite_wait('{far}')")[0])
    os._exit(0)


def stress(uri):
    """Writes named transactions and asks about the newest names of all processes, which are often still open."""
    told = os.open("told", os.O_WRONLY | os.O_APPEND)

    def tell(name, what):
        os.write(told, f"{name} {what}\n".encode())

    def ask():
        node = connect(uri, timeout=60)
        while True:
            time.sleep(random.random() * 0.03)
            names = [line.split()[0] for line in open("told").readlines()[-4:] if line.endswith("\n")]
            try:
                for name in names[-1:] + names[:1]:
                    tell(name, node.execute("SELECT dqlite_outcome(?)", (name,)).fetchone()[0])
            except sqlite3.Error:
                pass
    threading.Thread(target=ask, daemon=True).start()
    node = connect(uri, timeout=60)
    while True:
        name = None
        try:
            node.execute("BEGIN IMMEDIATE")
            (name,), = node.execute(INSERT_NAME).fetchall()
            tell(name, "unknown")
            time.sleep(random.choice([0, 0, 0, 0.001, 0.01]))
            end = random.choice(["COMMIT"] * 9 + ["ROLLBACK"])
            if end == "COMMIT":
                node.execute(end)
            else:
                child.roll_back(node)
            tell(name, "committed" if end == "COMMIT" else "not committed")
        except sqlite3.Error as error:
            if name and error.sqlite_errorcode == NOT_COMMITTED:
                tell(name, "not committed")
            child.roll_back(node)
        time.sleep(0.01)


class PositionsOnOneNode(SharingTest):
    def test_a_wait_can_be_interrupted_in_host_and_guest(self):
        self.assertEqual(f"{INTERRUPT}\n", self.program(interrupted_wait, URI))
        self.enter()
        self.assertEqual(f"{INTERRUPT}\n", self.program(interrupted_wait, URI))

    def test_a_guest_whose_name_was_asked_for_cannot_commit_under_the_next_host(self):
        host, guest = self.found(), self.enter()
        name = open_named(guest)
        self.assertEqual("not committed", outcome(host, name))
        host.kill()
        self.assertEqual(NOT_COMMITTED, guest.fails("COMMIT")[0])
        self.assertEqual([], guest.rows())

    def test_a_named_transaction_of_a_guest_outlives_its_host(self):
        host, guest = self.found(), self.enter()
        name = open_named(guest)
        host.kill()
        guest.sql("COMMIT")
        self.assertEqual(("committed", [name]), (outcome(guest, name), guest.rows()))

    def test_a_large_transaction_is_named_and_fenced_like_a_small_one(self):
        host, guest = self.found(), self.enter()
        for is_asked in (True, False):
            name = open_named(host)
            host.sql("WITH n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT 1500) INSERT INTO t SELECT randomblob(4000) FROM n")
            if is_asked:
                self.assertEqual("not committed", outcome(guest, name))
            self.assertEqual(NOT_COMMITTED if is_asked else 0, host.attempt("COMMIT")[0])
        self.assertEqual(("committed", [1501]), (outcome(guest, name), guest.sql("SELECT count(*) FROM t")))

    def test_what_the_log_has_dropped_is_unknown_after_a_restart(self):
        host = self.found()
        name = open_named(host)
        host.sql("COMMIT")
        host.sql("SELECT dqlite_checkpoint()")
        self.assertEqual("committed", outcome(host, name))
        host.end()
        host = self.enter()
        self.assertEqual("unknown", outcome(host, name))
        self.assertIn("older than this node's Raft log", host.sql("SELECT dqlite_last_error()")[0])

    def test_clients_may_call_all_four_functions(self):
        address = f"127.0.0.1:{free_port()}"
        self.found(f"{URI}&listen={address}")
        with Client(address) as client:
            client.open("app.db")
            client.execute("BEGIN IMMEDIATE")
            (name,), = client.query("SELECT dqlite_transaction()")
            client.execute("INSERT INTO t VALUES(1)")
            client.execute("COMMIT")
            (position,), = client.query("SELECT dqlite_position()")
            self.assertEqual([[1, "committed"]], client.query("SELECT dqlite_wait(?), dqlite_outcome(?)", position, name))


class PositionsInACluster(SharingTest):
    LONGEST_S = 1200 if IS_LONG else 300

    def setUp(self):
        super().setUp()
        self.cluster.form()

    def try_named(self, program):
        """Opens a transaction with a row, and returns its name; None if an election is in the way."""
        code, names = program.attempt("BEGIN IMMEDIATE")
        if code == 0:
            code, names = program.attempt(INSERT_NAME)
        if code == 0:
            return names[0]
        program.attempt("ROLLBACK")

    def commit_named(self, program, end="COMMIT"):
        def attempt():
            name = self.try_named(program)
            return name and program.attempt(end)[0] == 0 and name
        return wait_until(attempt, end, TIMEOUT_S)

    def test_G71_a_read_on_the_leader_needs_no_position_to_see_the_commit_of_a_follower(self):
        leader, followers = self.cluster.roles()
        term = self.cluster.node(leader).status("term")
        missed = []
        for number in range(300):
            self.cluster.node(followers[number % 2]).insist(f"INSERT INTO t VALUES({number})")
            if self.cluster.node(leader).sql("SELECT max(x) FROM t") != [number] and self.cluster.node(leader).status("term") == term:
                missed.append(number)
        self.assertEqual([], missed)

    def cut_off(self, leader, followers):
        """Lets a COMMIT of the leader run out of time. Returns its name and code; the followers are left stopped."""
        host = self.cluster.node(leader)
        host.enter(self.cluster.uri(leader, timeout="300ms"))
        name = wait_until(lambda: self.try_named(host), "the write lock", TIMEOUT_S)
        for each in followers:
            self.cluster.node(each).stop()
        code, _ = host.attempt("COMMIT")
        if code == LEADERSHIP_LOST:
            self.assertEqual("unknown", outcome(host, name))
        host.enter(self.cluster.uri(leader))
        return name, code

    def agreed_outcome(self, name):
        """Returns what all nodes say, after checking it against their rows."""
        (answer, rows), = {(outcome(host, name), host.rows().count(name)) for host in self.cluster.running().values()}
        self.assertIn((answer, rows), [("committed", 1), ("not committed", 0)])
        return answer

    def test_every_process_reads_what_any_other_has_written(self):
        programs = [*self.cluster.running().values(), *(self.cluster.guest(name) for name in NODES)]
        for writer in programs:
            for reader in programs:
                name = self.commit_named(writer)
                position, = writer.sql("SELECT dqlite_position()")
                self.assertIn(name, reader.run(rows_at, position))

    def test_a_node_that_was_down_waits_until_it_has_the_position(self):
        leader, (behind, _) = self.cluster.roles()
        self.cluster.node(behind).kill()
        name = self.commit_named(self.cluster.node(leader))
        position, = self.cluster.node(leader).sql("SELECT dqlite_position()")
        others = [host for each, host in self.cluster.running().items() if each != behind]
        for host in others:
            host.stop()
        host = self.enter(self.cluster.uri(behind, timeout="200ms"))
        self.assertIn("timed out waiting for position", host.fails(rows_at, position)[1])
        host.enter(self.cluster.uri(behind))
        host.send(rows_at, position)
        for each in others:
            each.resume()
        self.assertIn(name, host.answer())

    def test_a_commit_that_was_cut_off_is_committed_when_a_follower_comes_back(self):
        def attempt():
            leader, followers = self.cluster.roles()
            name, code = self.cut_off(leader, followers)
            self.cluster.node(followers[0]).resume()
            outcome(self.cluster.node(followers[0]), name)
            self.cluster.node(followers[1]).resume()
            return (self.agreed_outcome(name), code) == ("committed", LEADERSHIP_LOST)
        wait_until(attempt, "a COMMIT that is cut off and committed", TIMEOUT_S)

    def test_a_commit_that_only_a_killed_leader_has_is_not_committed(self):
        def attempt():
            leader, followers = self.cluster.roles()
            name, code = self.cut_off(leader, followers)
            for host in self.cluster.running().values():  # the followers lose what waits in their sockets
                host.kill()
            self.cluster.start(*followers)
            before = outcome(self.cluster.node(followers[0]), name)
            self.cluster.start(leader)
            self.assertEqual(before, self.agreed_outcome(name))
            return (before, code) == ("not committed", LEADERSHIP_LOST)
        wait_until(attempt, "a COMMIT that is cut off and lost", TIMEOUT_S)

    def test_a_follower_does_not_retry_a_commit_that_was_reported_as_not_committed(self):
        leader, (writer, other) = self.cluster.roles()
        name = open_named(self.cluster.node(writer))
        self.cluster.node(writer).stop()
        self.assertEqual("not committed", outcome(self.cluster.node(other), name))
        self.cluster.node(leader).kill()
        self.cluster.node(writer).resume()
        self.assertEqual(NOT_COMMITTED, self.cluster.node(writer).attempt("COMMIT")[0])
        self.assertEqual("not committed", self.agreed_outcome(name))

    def test_outcomes_are_found_in_the_log_after_a_checkpoint_and_a_restart_of_all(self):
        names = [self.commit_named(host, end) for host in self.cluster.running().values() for end in ("COMMIT", "ROLLBACK")]
        self.assertEqual("not committed", outcome(self.cluster.node("n1"), names[1]))
        for host in self.cluster.running().values():
            host.insist("SELECT dqlite_checkpoint()")
        for host in self.cluster.running().values():
            host.kill()
        self.cluster.start(*NODES)
        self.assertEqual(["committed", "not committed"] * 3, [self.agreed_outcome(name) for name in names])

    def test_every_outcome_agrees_with_the_rows_while_processes_are_killed_and_stopped(self):
        def told():
            lines = (self.directory / "told").read_text().split("\n")[:-1]
            return [line.split(" ", 1) for line in lines]

        def wait_for_names():
            before = len(dict(told()))
            wait_until(lambda: len(dict(told())) >= before + 30, "more transactions", TIMEOUT_S)

        def end_all(programs):
            for each in programs:
                each.kill()
                each.wait()
        (self.directory / "told").touch()
        stressing = {name: [self.start(stress, self.cluster.uri(name))] for name in NODES}
        for iteration in range(40 if IS_LONG else 4):
            wait_for_names()
            leader, followers = self.cluster.roles()
            name = leader if iteration % 2 == 0 else random.choice(followers)
            if iteration % 4 < 2:  # the whole machine; else its guest takes over
                end_all(stressing.pop(name))
            self.cluster.node(name).kill()
            self.cluster.start(name)
            if name not in stressing:
                stressing[name] = [self.start(stress, self.cluster.uri(name))]
            elif IS_LONG:
                stressing[name][0].send_signal(signal.SIGSTOP)
                wait_for_names()
                stressing[name][0].send_signal(signal.SIGCONT)
        wait_for_names()
        end_all(each for programs in stressing.values() for each in programs)
        answers = collections.defaultdict(set)
        for name, answer in told():
            answers[name].add(answer)
        host = self.cluster.node("n1")
        for name in answers:
            if answers[name] == {"unknown"} or random.random() < 0.1:
                answers[name].add(outcome(host, name))
        host.insist("INSERT INTO t VALUES('last')")
        rows = collections.Counter(host.rows())
        expected = {0: {"not committed"}, 1: {"committed"}}
        self.assertEqual({}, {name: said for name, said in answers.items() if said - {"unknown"} != expected.get(rows[name])})
