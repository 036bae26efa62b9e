"""The process that runs a node exits, and another process of the machine takes over."""

import ctypes
import fcntl
import os
import shutil
import socket
import struct
import subprocess
import time

import child
from nodes import Node
from processes import IS_LONG, PYTHON, free_port, wait_until
from sharing import NOT_COMMITTED, SNAPSHOT_LOST, TIMEOUT_S, URI, SharingTest, acknowledged_count, begin_writing, end_writing

ROUNDS = 100 if IS_LONG else 5
FILL = "WITH n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT 200) INSERT INTO t SELECT printf('%.3000c', 'a') FROM n"
CHANGE = "UPDATE t SET x = replace(x, 'a', 'b')"
LETTERS = "SELECT DISTINCT substr(x, 1, 1) FROM t"
FLOCK = struct.Struct("hhqqi4x")
SERVING, NICE = 0, 3  # extension::Rank


def make_sqlite_single_threaded():
    library = ctypes.CDLL("libsqlite3.so.0")
    assert library.sqlite3_shutdown() == library.sqlite3_config(1) == 0


def answer_and_serve():
    """Answers the command that has replaced the previous program of this process."""
    print((0, None))
    child.serve()


class TakingOver(SharingTest):
    def change_hosts_under_load(self, end):
        """Returns the errors of all writers, after checking that the rows are the acknowledged ones."""
        def writing(program):
            program.run(begin_writing, URI)
            return program

        def finish(program):
            rows, failures = program.run(end_writing)
            acknowledged.extend(rows)
            errors.extend(failures)
        acknowledged, errors = [], []
        programs = [writing(self.found()), writing(self.enter()), writing(self.enter())]
        for _ in range(ROUNDS):
            host = self.host_among(*programs)
            finish(host)
            end(host)
            programs.remove(host)
            programs.append(writing(self.enter()))
            wait_until(lambda: programs[-1].run(acknowledged_count) >= 5, "rows under the next host")
        for each in programs:
            finish(each)
        self.assertEqual(sorted(acknowledged), sorted(programs[0].rows()), errors)
        self.assertEqual(["ok"], programs[0].sql("PRAGMA integrity_check"))
        return errors

    def test_recycled_hosts_cause_no_error(self):
        def end(host):
            begin = time.monotonic()
            host.end()
            if time.monotonic() > begin + 1:  # a host waits no longer for a writer that the machine has paused
                excused.add(NOT_COMMITTED)
        excused = set()
        errors = self.change_hosts_under_load(end)
        self.assertEqual([], [error for error in errors if error[0] not in excused])

    def test_killed_hosts_lose_and_double_nothing(self):
        self.assertEqual([], [error for error in self.change_hosts_under_load(Node.kill) if error[0] != NOT_COMMITTED])

    def test_hosts_that_live_for_a_moment_still_make_checkpoints(self):
        hosts = [self.found()]
        hosts[0].sql(FILL.replace("200", "1500"))

        def is_in_the_file():
            hosts.append(self.enter())
            hosts.pop(0).end()
            if hosts[0].sql(LETTERS) == ["a"]:
                hosts[0].sql(CHANGE)
            self.host_among(hosts[0])
            return self.stock("n1/app.db", LETTERS) == ["b"]
        wait_until(is_in_the_file, "a checkpoint")

    def test_G38_one_of_many_guests_takes_over(self):
        host, guests = self.found(), [self.enter() for _ in range(max(12, ROUNDS))]
        host.kill()
        for each in guests:
            each.insert(1)
        self.assertEqual({(len(guests), 1)}, {(len(each.rows()), int(each.status("host_changes"))) for each in guests})

    def test_G7_G8_an_open_read_keeps_its_pages_over_the_checkpoints_of_the_next_host(self):
        host = self.found()
        host.sql(FILL)
        host.sql("SELECT dqlite_checkpoint()")
        reader = self.enter()
        reader.sql("BEGIN")
        reader.sql("SELECT 1 FROM sqlite_schema")
        host.kill()
        self.host_among(reader)
        writer = self.enter()
        writer.sql(CHANGE)
        writer.sql("SELECT dqlite_checkpoint()")
        self.assertEqual(["a"], reader.sql(LETTERS))
        reader.sql("COMMIT")
        self.assertEqual(["b"], reader.sql(LETTERS))

    def test_a_read_that_was_open_at_the_takeover_keeps_nothing_after_its_end(self):
        def keeps_nothing():
            writer.insert(1)
            writer.sql("SELECT dqlite_checkpoint()")
            return writer.status("wal_bytes") == 0
        host, reader = self.found(), self.enter()
        reader.sql("BEGIN")
        reader.rows()
        host.end()
        self.host_among(reader)
        writer = self.enter()
        for _ in range(20):  # the reader's process moves to its own node meanwhile
            writer.insert(1)
            writer.sql("SELECT dqlite_checkpoint()")
        reader.sql("COMMIT")  # its connection stays idle from now on
        wait_until(keeps_nothing, "the old pages to be freed")

    def test_G26_G27_stock_sqlite_gets_no_exclusive_lock_between_two_hosts(self):
        host, guest = self.found(), self.enter()
        host.sql("SELECT dqlite_checkpoint()")
        guest.stop()
        host.kill()
        for sql in ("INSERT INTO t VALUES(1)", "BEGIN EXCLUSIVE"):
            self.assertIn("database is locked", self.stock("n1/app.db", sql)[0])
        self.assertEqual(["0"], self.stock("n1/app.db", "SELECT count(*) FROM t"))
        guest.resume()
        guest.insert(2)
        self.assertEqual([2], guest.rows())

    def test_G37_a_guest_whose_sqlite_has_one_thread_takes_over_and_serves_no_clients(self):
        host = self.found(f"{URI}&listen=127.0.0.1:{free_port()}")
        guest = self.enter(before=make_sqlite_single_threaded)
        host.kill()
        guest.insert(1)
        self.host_among(guest)
        self.assertIn("single-threaded", str(guest.sql("SELECT value FROM dqlite_status")))

    def test_G39_a_guest_gets_the_data_of_a_join_that_the_last_host_began(self):
        target = f"127.0.0.1:{free_port()}"
        host = self.enter(f"{URI.replace('60000', '200ms')}&listen=127.0.0.1:{free_port()}&join={target}")
        wait_until(lambda: target.encode() in (self.node_directory / "identity").read_bytes(), "the join to be stored")
        guests = [self.enter(), self.enter()]
        host.kill()
        (self.directory / "n2").mkdir()
        self.stock("n2/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")  # an adopted file travels as a snapshot
        self.enter(f"{URI.replace('n1', 'n2')}&listen={target}")
        self.assertEqual([[1], [1]], [each.rows() for each in guests])

    def test_G61_a_host_that_replaces_itself_comes_in_again(self):
        host, guest = self.found(), self.enter()
        host.insert(1)
        host.run(os.execv, PYTHON, self.command(answer_and_serve))
        guest.insert(2)
        host.enter(URI)
        self.assertEqual(([1, 2], "guest"), (host.rows(), host.status("process")))

    def test_a_process_becomes_a_guest_although_the_lock_file_was_deleted(self):
        host = self.found()
        (self.node_directory / "lock").unlink()
        guest = self.enter()
        self.assertEqual("guest", guest.status("process"))
        host.kill()
        guest.insert(1)

    def test_a_deleted_or_truncated_generation_file_is_rewritten(self):
        self.found().end()
        (self.node_directory / "life").write_bytes(b"x")
        host, guests = self.enter(), [self.enter(), self.enter()]
        (self.node_directory / "life").unlink()
        host.kill()
        for each in guests:
            each.insert(1)
        self.assertEqual([[1, 1]] * 2, [each.rows() for each in guests])


class WhoIsNext(SharingTest):
    """A guest holds back only for a time, so these tests check the ranks, and not who wins."""

    def has_rank(self, rank):
        with open(self.node_directory / "life") as file:
            found = fcntl.fcntl(file, fcntl.F_GETLK, FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, rank, 1, 0))
        return FLOCK.unpack(found)[0] != fcntl.F_UNLCK

    def test_G36_a_low_priority_guest_delays_its_takeover_but_not_for_ever(self):
        host, stopped, nice = self.found(), self.enter(), self.enter(prefix=["nice", "-n", "1"])
        wait_until(lambda: self.has_rank(NICE), "its rank")
        stopped.stop()
        host.kill()
        nice.insert(1)
        stopped.resume()
        self.assertEqual([1], stopped.rows())

    def test_the_launcher_without_a_program_ranks_first(self):
        host = self.found()
        with subprocess.Popen([self.extension.parent / "dqlite-run", "--database", "n1/app.db"], cwd=self.directory, stderr=subprocess.DEVNULL) as server:
            try:
                wait_until(lambda: self.has_rank(SERVING), "its rank")
                host.end()
                wait_until(lambda: (self.node_directory / "lock").read_text() == f"{server.pid}\n", "it to take over")
                self.enter().insert(1)
            finally:
                server.terminate()
            self.assertEqual(0, server.wait(TIMEOUT_S))


class Unable(SharingTest):
    def wait_for_fault(self, guest, words):
        wait_until(lambda: words in str(guest.status("fault")), words)

    def test_G31_G32_a_guest_that_cannot_listen_says_why_and_takes_over_when_it_can(self):
        port = free_port()
        host, guest = self.found(f"{URI}&listen=127.0.0.1:{port}"), self.enter()
        guest.insert(1)
        guest.sql("SELECT dqlite_checkpoint()")
        guest.stop()
        host.kill()
        with socket.create_server(("127.0.0.1", port)):
            guest.resume()
            self.wait_for_fault(guest, "address already in use")
            with open(self.node_directory / "lock", "a") as lock:
                fcntl.lockf(lock, fcntl.LOCK_EX)  # the guest has given it back
                self.assertEqual([1], guest.rows())
        guest.insert(2)
        self.assertEqual([1, 2], guest.rows())

    def test_G33_taking_over_creates_no_node(self):
        host, guest = self.found(), self.enter()
        guest.stop()
        host.kill()
        shutil.rmtree(self.node_directory)
        guest.resume()
        self.wait_for_fault(guest, "was deleted or replaced")
        self.assertIn("was deleted or replaced", guest.fails("INSERT INTO t VALUES(1)")[1])
        guest.end()
        self.assertFalse(self.node_directory.exists())

    def test_G35_a_guest_that_cannot_read_the_files_leaves_them_as_they_are(self):
        host, guest = self.found(), self.enter()
        guest.stop()
        host.kill()
        identity = self.node_directory / "identity"
        before = identity.read_bytes()
        identity.write_bytes(b"another format")
        guest.resume()
        self.wait_for_fault(guest, "identity")
        self.assertEqual(b"another format", identity.read_bytes())
        identity.write_bytes(before)
        self.enter().insert(1)
        self.assertEqual([1], guest.rows())


class Ending(SharingTest):
    def test_G28_all_exit_at_once_and_leave_every_row_in_the_file(self):
        programs = [self.found(), *(self.enter() for _ in range(4))]
        for each in programs:
            each.insert(1)
        for each in programs:
            each.process.stdin.close()
        for each in programs:
            each.end()
        self.assertEqual(["5"], self.stock("n1/app.db", "SELECT count(*) FROM t"))

    def test_G28_the_last_guest_shuts_down_the_node_that_its_host_has_left(self):
        host, guest = self.found(), self.enter()
        guest.insert(1)
        guest.stop()
        host.end()
        guest.process.stdin.close()
        guest.resume()
        guest.end()
        self.assertEqual(["1"], self.stock("n1/app.db", "SELECT x FROM t"))

    def test_G29_G30_a_former_host_neither_shows_nor_repairs_the_pages_of_the_next(self):
        host, guest = self.found(URI + "&read=local"), self.enter()
        guest.sql(FILL)
        guest.sql("SELECT dqlite_checkpoint()")
        host.sql("SELECT dqlite_stop()")
        guest.sql(CHANGE)
        guest.sql("SELECT dqlite_checkpoint()")
        self.assertEqual(SNAPSHOT_LOST, host.fails(LETTERS)[0])
        host.end()
        self.assertEqual(["b"], self.stock("n1/app.db", LETTERS))
        self.assertEqual(["b"], self.enter().sql(LETTERS))

    def test_a_guest_that_has_stopped_does_not_take_over(self):
        host, guest = self.found(), self.enter()
        guest.sql("SELECT dqlite_stop()")
        self.assertIn("dqlite_stop()", guest.fails("INSERT INTO t VALUES(1)")[1])
        self.assertIn("dqlite_stop()", guest.fails(child.enter, URI)[1])
        host.insert(2)
        host.end()
        self.assertEqual("host", self.enter().status("process"))
