"""A node without an address, an archive, guests or connections creates no files, and ends if resources are short. A stopped node
starts on request."""

import os
import random
import resource
import shutil
import sqlite3
import subprocess
from concurrent.futures import ThreadPoolExecutor

import child
from controlling import CTL
from processes import IS_LONG, free_port, wait_until
from sharing import URI, SharingTest, open_paths

KEPT = 3  # the unused nodes that stay if descriptors are short


def uri_of(name):
    os.makedirs(name, exist_ok=True)
    return f"file:{name}/app.db?vfs=dqlite&timeout=60s"


def write(name, value=0, parameters=""):
    connection = child.connect(uri_of(name) + parameters, timeout=60)
    connection.execute("CREATE TABLE IF NOT EXISTS t(x)")
    connection.execute("INSERT INTO t VALUES(?)", (value,))
    connection.close()


def read(name):
    connection = child.connect(uri_of(name), timeout=60)
    rows = [row[0] for row in connection.execute("SELECT x FROM t ORDER BY x")]
    connection.close()
    return rows


def write_others(count=KEPT + 2):
    for number in range(count):
        write(f"other-{number}")


def limit_descriptors(count):
    resource.setrlimit(resource.RLIMIT_NOFILE, (count, count))


def make_descriptors_short():
    limit_descriptors(len(os.listdir("/proc/self/fd")) + 120)


def write_in_threads(first, threads, rounds, directories):
    """Returns the values that were committed in each directory."""
    def work(thread):
        chance = random.Random(thread)
        done = []
        for number in range(rounds):
            name, value = f"d{chance.randrange(directories)}", thread * rounds + number
            write(name, value)
            assert value in read(name), (name, value)
            done.append((name, value))
        return done

    with ThreadPoolExecutor(threads) as pool:
        return [each for done in pool.map(work, range(first, first + threads)) for each in done]


class UnusedNodesTest(SharingTest):
    def runs(self, name):
        return (self.directory / name / "dqlite-node" / "door").exists()

    def test_other_processes_can_use_every_directory_that_the_program_has_opened(self):
        count = 4 * KEPT
        program = self.idle()
        program.run(limit_descriptors, 1024)
        program.run(write_others, count)

        for number in range(count):
            done = subprocess.run([CTL, "backup", f"{number}.db", "--database", f"other-{number}/app.db"], cwd=self.directory,
                                  capture_output=True, text=True)
            self.assertEqual(0, done.returncode, done.stderr)
            self.assertEqual(["0"], self.stock(f"{number}.db", "SELECT x FROM t"))

        self.idle().run(write, "other-0", 1, "&may_host=0")
        self.assertEqual([0, 1], program.run(read, "other-0"))

    def test_nodes_end_when_the_program_needs_their_descriptors(self):
        program = self.idle()
        program.run(limit_descriptors, 400)
        program.run(write_others, 8)
        self.assertTrue(self.runs("other-0"))

        program.run(lambda: [os.open("/dev/null", os.O_RDONLY) for _ in range(200)])
        wait_until(lambda: [n for n in range(8) if self.runs(f"other-{n}")] == [5, 6, 7], "the older nodes to end")

    def test_only_the_most_recent_nodes_stay_if_descriptors_are_short(self):
        program = self.idle()
        program.run(limit_descriptors, 128)
        program.run(write_others, 12)
        wait_until(lambda: [n for n in range(12) if self.runs(f"other-{n}")] == [9, 10, 11], "the older nodes to end")
        self.assertEqual(["0"], self.stock("other-0/app.db", "SELECT x FROM t"))

        program.run(write, "other-0", 1)
        self.assertEqual([0, 1], program.run(read, "other-0"))
        program.end()

    def test_attach_by_plain_path_starts_an_ended_node_again(self):
        def attach_and_write():
            connection = child.connect(uri_of("main"), timeout=60)
            connection.executescript("ATTACH 'other-0/app.db' AS ended; INSERT INTO ended.t VALUES(1)")
            return connection.execute("PRAGMA ended.journal_mode").fetchone()[0]

        program = self.idle()
        program.run(make_descriptors_short)
        program.run(write_others)
        wait_until(lambda: not self.runs("other-0"), "the oldest unused node to end")
        self.assertEqual("wal", program.run(attach_and_write))
        self.assertEqual([0, 1], program.run(read, "other-0"))

    def test_nodes_with_a_purpose_stay(self):
        program = self.enter(":memory:")
        for name in ("started", "archive"):
            (self.directory / name).mkdir()
        program.sql("SELECT dqlite_start('started', 'found')")
        program.run(write, "listening", 0, f"&listen=127.0.0.1:{free_port()}")
        program.run(write, "archived", 0, "&archive=archive")
        program.run(write, "dropping", 0, "&on_delete=drop")
        program.run(write, "n1")
        guest = self.enter()
        program.run(make_descriptors_short)
        program.run(write_others)

        wait_until(lambda: not self.runs("other-0"), "the oldest unused node to end")
        self.assertEqual([], [name for name in ("started", "listening", "archived", "dropping", "n1") if not self.runs(name)])
        self.assertEqual("guest", guest.status("process"))

    def test_a_node_that_was_taken_over_ends_too(self):
        host, guest = self.found(), self.enter()
        host.end()
        self.host_among(guest).insert(1)
        guest.run(child.close)
        guest.run(make_descriptors_short)
        guest.run(write_others)
        wait_until(lambda: not self.runs("n1"), "the node to end", 60)
        self.assertEqual([1], guest.run(read, "n1"))

    def test_the_last_close_leaves_no_checkpoint_for_later(self):
        def program():
            for value in range(4):
                write("n1", value)
                print(sqlite3.connect("file:n1/app.db?immutable=1", uri=True).execute("SELECT max(x) FROM t").fetchone()[0])

        self.assertEqual(["0", "1", "2", "3"], self.program(program).split())

    def test_the_file_follows_a_program_with_a_connection_for_each_request(self):
        program = self.idle()
        program.run(lambda: [write("n1", value) for value in range(30)])

        def is_current():
            program.run(lambda: [read("n1") for _ in range(50)] and None)
            return self.stock("n1/app.db", "SELECT max(x) FROM t") == ["29"]
        wait_until(is_current, "the file to be updated", 60, longest_pause_s=0.02)  # the program must not seem idle

    def test_a_directory_can_be_removed_right_after_the_close(self):
        def program(cases):
            def case(number):
                for value in range(1 + number % 4 * 5):
                    write(f"d{number}", value)
                shutil.rmtree(f"d{number}")

            with ThreadPoolExecutor(4) as pool:
                list(pool.map(case, range(cases)))

        self.program(program, 200 if IS_LONG else 12, timeout=280)
        self.assertEqual([], list(self.directory.glob("d*")))

    def test_a_deleted_file_is_recreated_before_its_node_ends(self):
        program = self.idle()
        program.run(write, "n1", 7)
        (self.directory / "n1/app.db").unlink()
        program.run(make_descriptors_short)
        program.run(write_others)
        wait_until(lambda: not self.runs("n1"), "the node to end", 60)
        self.assertEqual(["7"], self.stock("n1/app.db", "SELECT x FROM t"))

    def test_no_row_is_lost_while_nodes_end_and_start(self):
        """The limit of descriptors keeps the number of unused nodes low. The second process arrives as a guest."""
        programs = [self.idle(), self.idle()]
        for program, first, threads in zip(programs, (0, 4), (4, 1)):
            program.run(limit_descriptors, 300)
            program.run(write, f"first-{first}", 0, f"&log=./events-{first}")
            program.send(write_in_threads, first, threads, 300 if IS_LONG else 15, 20)
        committed = [each for program in programs for each in program.answer()]
        for program in programs:
            program.end()

        self.assertIn("stopping the unused node", (self.directory / "events-0").read_text())
        for name in {name for name, _ in committed}:
            expected = [str(value) for each, value in sorted(committed) if each == name]
            self.assertEqual([*expected, "ok"], self.stock(f"{name}/app.db", "SELECT x FROM t ORDER BY x; PRAGMA integrity_check"))


class RestartTest(SharingTest):
    def test_a_stopped_node_starts_again_only_on_request(self):
        program = self.found()
        program.insert(1)
        program.sql("SELECT dqlite_stop()")
        self.assertIn("close its connections", program.fails("SELECT dqlite_start('n1')")[1])
        program.run(child.close)
        self.assertIn("dqlite_start(", program.fails(child.enter, URI)[1])

        program.enter(":memory:").sql("SELECT dqlite_start('n1')")
        program.enter(URI).insert(2)
        self.assertEqual([1, 2], program.rows())
        program.end()

    def test_a_stopped_guest_attaches_again(self):
        host, guest = self.found(), self.enter()
        guest.sql("SELECT dqlite_stop()")
        guest.run(child.close)
        guest.enter(":memory:").sql("SELECT dqlite_start('n1')")
        guest.enter(URI).insert(1)
        self.assertEqual([1], host.rows())

    def test_a_stopped_node_frees_its_descriptors_and_stays_stopped(self):
        program = self.found()
        program.sql("SELECT dqlite_stop()")
        program.run(child.close)
        program.run(write_others)

        def open_files():
            return program.run(open_paths)
        wait_until(lambda: str(self.directory / "n1/app.db") not in open_files(), "the node to be destroyed")
        self.assertIn("dqlite_stop()", program.fails(child.enter, URI)[1])

        shutil.rmtree(self.directory / "n1")
        program.run(write, "n1", 5)
        self.assertEqual([5], program.run(read, "n1"))
