"""A program that takes one row of INSERT ... RETURNING, or closes a blob, gets no error if the commit fails. So the operator is told, and a
guest is killed."""

import contextlib
import os
import signal
import sqlite3
import threading
import time

import child
from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import wait_until
from sharing import NOT_COMMITTED, URI, SharingTest
from supervising import CONTAINER

FAILURE = "commit failed after RETURNING"
ROUNDS = int(os.environ.get("DQLITE_CRASH_ROUNDS", "20"))
FAILOVERS = ROUNDS if ROUNDS >= 20 else min(ROUNDS, 3)  # a short run has time for only a few
KILLED = "this process is killed"
TOO_LARGE = "zeroblob(1200000)"  # for max_transaction=1, but not for SQLite's cache


def take_first_row(value="1"):
    child.kept.cursor = child.db.execute(f"INSERT INTO t VALUES({value}), (2) RETURNING 1")
    child.kept.cursor.fetchone()


def reset():
    with contextlib.suppress(sqlite3.Error):
        child.kept.cursor.close()


def reset_with_stderr_in_file():
    os.dup2(os.open(f"stderr-{os.getpid()}", os.O_WRONLY | os.O_CREAT), 2)
    reset()


def write_to_blob():
    """`reset` then closes the blob."""
    child.sql("INSERT INTO t(rowid, x) VALUES(7, zeroblob(50000))")
    child.kept.cursor = child.db.blobopen("t", "x", 7)
    child.kept.cursor.write(b"first page")


def read_writable_blob():
    child.sql("INSERT INTO t(rowid, x) VALUES(7, zeroblob(10))")
    child.kept.cursor = child.db.blobopen("t", "x", 7)
    child.kept.cursor.read()


def write_to_last_page():
    child.kept.cursor.seek(-10, os.SEEK_END)
    child.kept.cursor.write(b"last page")


def lose_large_row(uri):
    child.enter(uri + "&max_transaction=1")
    child.sql("CREATE TABLE IF NOT EXISTS t(x)")
    take_first_row(TOO_LARGE)
    reset()


def take_ids(uri):
    """Appends each ID that it gets to the file `ids`, with the value of its row, as a driver would return it."""
    ids = os.open("ids", os.O_WRONLY | os.O_APPEND)
    own = child.connect(uri, timeout=60)
    while True:
        value = os.urandom(8).hex()
        # The second row keeps Python from stepping to the end. It ignores the result of the reset in close().
        with contextlib.suppress(sqlite3.Error):
            cursor = own.execute("INSERT INTO t VALUES(?), (NULL) RETURNING rowid", (value,))
            row, = cursor.fetchone()
            time.sleep(0.01)  # so that most failovers interrupt a transaction
            cursor.close()
            os.write(ids, f"{os.getpid()} {row} {value}\n".encode())
        time.sleep(0.01)


def begin_taking_ids(uri):
    os.dup2(os.open("errors", os.O_WRONLY | os.O_APPEND | os.O_CREAT), 2)
    threading.Thread(target=take_ids, args=(uri,), daemon=True).start()


def race_for_keys(count):
    """Returns the number of keys that this process has inserted first. Any error but a duplicate is raised."""
    inserted = 0
    for key in range(1, count + 1):
        child.script("BEGIN IMMEDIATE; SELECT count(*) FROM t; ROLLBACK")
        with contextlib.suppress(sqlite3.IntegrityError):
            child.sql("INSERT INTO t(rowid) VALUES(?)", key)
            inserted += 1
    return inserted


def fail_with_unread_stderr(is_closed):
    """Returns the number of threads that are still writing."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    os.write(writing, bytes(4 << 20))
    os.set_blocking(writing, True)
    os.dup2(writing, 2)
    if is_closed:
        os.close(reading)

    before = len(os.listdir("/proc/self/task"))
    for _ in range(30):
        take_first_row(TOO_LARGE)
        reset()
    return len(os.listdir("/proc/self/task")) - before


class ReturningTest(SharingTest):
    def check_reported(self, program):
        program.run(reset_with_stderr_in_file)
        output = self.directory / f"stderr-{program.pid}"
        wait_until(lambda: FAILURE in output.read_text(), "the line on standard error")
        wait_until(lambda: FAILURE in (program.status("warning") or ""), "the warning")

    def check_killed(self, program):
        program.send(reset_with_stderr_in_file)
        self.assertEqual(-signal.SIGKILL, program.process.wait(TIMEOUT_S))
        self.assertRegex((self.directory / f"stderr-{program.pid}").read_text(), f"{FAILURE}.*BEGIN.*{KILLED}.*unchecked_commit=report")

    def doomed_guest(self, begin, parameters="&may_host=0"):
        """Returns a guest whose host was killed after it had run `begin`, and the next host."""
        host = self.found()
        guest, other = self.enter(URI + parameters), self.enter()
        guest.run(begin)
        host.kill()
        other.insist("INSERT INTO t VALUES(3)")  # otherwise the next host would commit the transaction
        return guest, other

    def test_a_guest_is_killed_in_its_reset(self):
        guest, host = self.doomed_guest(take_first_row)
        self.check_killed(guest)
        self.assertEqual([3], host.rows())
        wait_until(lambda: FAILURE in (host.status("warning") or ""), "the warning")

    def test_a_guest_is_killed_when_it_closes_a_blob(self):
        guest, _ = self.doomed_guest(write_to_blob)
        self.check_killed(guest)

    def test_a_guest_that_has_only_read_a_blob_is_neither_killed_nor_reported(self):
        guest, host = self.doomed_guest(read_writable_blob)
        guest.run(reset)
        self.assertIsNone(host.status("warning"))
        guest.end()

    def test_a_write_to_a_blob_fails_after_its_lock_is_lost(self):
        guest, _ = self.doomed_guest(write_to_blob)
        self.assertEqual(NOT_COMMITTED, guest.fails(write_to_last_page)[0])
        guest.run(reset)
        self.assertEqual([1], guest.sql("SELECT x = zeroblob(50000) FROM t WHERE rowid = 7"))
        guest.end()

    def test_a_guest_that_steps_to_the_end_gets_the_error(self):
        guest, _ = self.doomed_guest(take_first_row)
        self.assertEqual(NOT_COMMITTED, guest.fails(lambda: child.kept.cursor.fetchall())[0])
        guest.end()

    def test_a_guest_that_hosts_another_node_is_not_killed(self):
        guest, _ = self.doomed_guest(take_first_row)
        guest.run(lambda: os.mkdir("n2") or child.connect("file:n2/app.db?vfs=dqlite").execute("CREATE TABLE u(x)").fetchall())
        self.check_reported(guest)

    def test_a_guest_that_may_host_is_killed_while_there_is_a_host(self):
        self.found()
        guest = self.enter(URI + "&max_transaction=1")
        guest.run(take_first_row, TOO_LARGE)
        self.check_killed(guest)

    def test_a_guest_is_not_killed_for_a_full_disk(self):
        self.mount_all([f"mount -t tmpfs -o size=16m none '{self.directory}/n1'"], "no user namespace with a file system of its own", as_user=True)
        uri = URI.replace("n1", str(self.directory / "n1"))
        self.found(uri, prefix=self.inside)
        guest = self.enter(uri, prefix=self.inside)
        guest.run(os.chdir, str(self.directory))
        guest.sql("PRAGMA cache_size = 10000")
        guest.run(take_first_row, "randomblob(20000000)")
        self.check_reported(guest)

    def test_a_program_is_killed_if_its_launcher_may_not_host(self):
        host = self.found()
        for options in [], ["--single=job"]:
            launcher = self.start(lose_large_row, URI, prefix=[RUN, "--database", "n1/app.db", "--may-host=0", *options, "--"])
            self.assertIn(KILLED, launcher.stdout.read())
            self.assertEqual(-signal.SIGKILL, launcher.wait())
        host.insert(1)

    def test_process_1_is_killed_only_if_the_host_is_outside_its_container(self):
        with_host = ["sh", "-c", f'{RUN} --serve --database n1/app.db >/dev/null 2>&1 & exec "$@"', "sh"]
        container = self.start(lose_large_row, URI + "&may_host=0", prefix=[*CONTAINER, *with_host])
        output = container.stdout.read()
        self.assertEqual(0, container.wait(), output)
        self.assertIn(FAILURE, output)

        self.enter()
        container = self.start(lose_large_row, URI + "&may_host=0", prefix=CONTAINER)
        self.assertIn(KILLED, container.stdout.read())
        self.assertEqual(128 + signal.SIGKILL, container.wait())

    def test_an_invalid_parameter_is_refused(self):
        self.assertIn("expected exit or report", self.idle().fails(child.enter, URI + "&unchecked_commit=never")[1])

    def test_a_guest_that_checks_its_resets_is_only_reported(self):
        guest, _ = self.doomed_guest(take_first_row, "&may_host=0&unchecked_commit=report")
        self.check_reported(guest)

        (self.node_directory / "unchecked-commit").unlink()
        wait_until(lambda: guest.status("warning") is None, "the end of the warning")

    def test_a_follower_whose_leader_is_killed(self):
        leader = self.cluster.node("n1")
        leader.sql("CREATE TABLE t(x)")
        follower = self.cluster.node("n2")
        follower.insist(take_first_row)
        leader.kill()
        self.cluster.node("n1").insist("INSERT INTO t VALUES(3)")  # otherwise the restarted leader would commit the transaction
        self.check_reported(follower)

    def test_only_the_first_commit_by_a_reset_is_in_the_event_log(self):
        for resets, lines in (0, 0), (3, 1):
            program = self.enter(f"{URI}&log={self.directory}/events")
            program.sql("CREATE TABLE IF NOT EXISTS t(x)")
            program.sql("INSERT INTO t VALUES(1) RETURNING x")
            program.sql("BEGIN")
            program.run(take_first_row)
            program.run(reset)
            program.sql("COMMIT")
            for _ in range(resets):
                program.run(take_first_row)
                program.run(reset)

            self.assertIsNone(program.status("warning"))
            program.end()
            self.assertEqual(lines, (self.directory / "events").read_text().count("RETURNING"))

    def test_a_closed_or_full_standard_error_does_not_stop_the_program(self):
        program = self.found(URI + "&max_transaction=1")
        for is_closed in True, False:
            self.assertLess(program.run(fail_with_unread_stderr, is_closed), 20)
        self.assertIn("transaction too large", program.status("warning"))
        program.end()


class DuplicateTest(SharingTest):
    def test_B15_duplicates_and_rollbacks_keep_their_results_without_a_failover(self):
        self.cluster.form()
        programs = [*self.cluster.nodes.values(), *(self.enter(self.cluster.uri(name)) for name in NODES * 2)]
        for program in programs:
            program.send(race_for_keys, 100)
        self.assertEqual(100, sum(program.answer() for program in programs))


class ReturningFailoverTest(SharingTest):
    """Each machine has a host and a guest, which both ignore their resets."""

    LONGEST_S = 3600  # with 200 rounds

    def ids(self):
        """Returns the process, the ID and the value of each row that a process was told of."""
        lines = (self.directory / "ids").read_text().split("\n")[:-1]
        return [(int(pid), int(row), value) for pid, row, value in map(str.split, lines)]

    def load(self, name):
        self.cluster.node(name).run(begin_taking_ids, self.cluster.uri(name))

    def supervise_guests(self):
        """Starts a guest on each machine that has none."""
        for name in NODES:
            if name in self.guests and self.guests[name].process.poll() is None:
                continue

            uri = self.cluster.uri(name, "may_host=0")
            self.guests[name] = self.enter(uri)
            self.guests[name].run(begin_taking_ids, uri)
            self.all_guests.append(self.guests[name])

    def wait_for_ids_of_all_guests(self):
        known = len(self.ids())

        def have_ids():
            self.supervise_guests()
            return {guest.pid for guest in self.guests.values()} <= {pid for pid, _, _ in self.ids()[known:]}
        wait_until(have_ids, "a new ID in each guest", TIMEOUT_S)

    def test_failovers_give_no_guest_a_false_id_and_stop_no_further_node(self):
        (self.directory / "ids").touch()
        self.guests, self.all_guests = {}, []
        self.cluster.form()
        for name in NODES:
            self.load(name)

        for _ in range(FAILOVERS):
            self.wait_for_ids_of_all_guests()
            leader, others = self.cluster.roles()
            self.cluster.nodes[leader].kill()
            self.cluster.node(others[0]).insist("INSERT INTO t VALUES(NULL)")
            self.load(leader)
        self.wait_for_ids_of_all_guests()

        # A host that the test has not killed must still answer.
        self.assertEqual(["host"] * len(NODES), [node.status("process") for node in self.cluster.nodes.values()])
        exits = [guest.process.poll() for guest in self.all_guests]
        self.assertLessEqual(set(exits), {None, -signal.SIGKILL})

        guests = {guest.pid for guest in self.all_guests}
        told = {(row, value) for pid, row, value in self.ids() if pid in guests}
        reader = self.enter(self.cluster.uri("n1", "read=linearizable"))
        stored = set(reader.insist(child.query, "SELECT rowid, x FROM t"))
        self.assertEqual(set(), told - stored)

        failures = (self.directory / "errors").read_text().count(FAILURE)
        print(f"{FAILOVERS} failovers, {len(told)} IDs in guests, {failures} failed commits, {exits.count(-signal.SIGKILL)} guests killed")
