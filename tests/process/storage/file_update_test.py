"""The database file after the first COMMIT and after the last close, as programs that measure or copy it find it."""

import os
import shutil
import sqlite3
import time

import child
from archiving import compiled
from child import connect
from processes import C_SOURCES, free_port, wait_until
from sharing import URI, SharingTest
from tenants import run_in


def close_and_copy(path):
    """Returns the rows of a copy that is taken right after the close."""
    child.close()
    shutil.copy(path, "copy.db")
    return sqlite3.connect("copy.db").execute("SELECT x FROM t").fetchall()


def size_after(sql, path):
    child.sql(sql)
    return os.path.getsize(path)


class FileUpdateTest(SharingTest):
    def create_close_and_copy(self, program, path="n1/app.db"):
        self.assertGreater(program.run(size_after, "CREATE TABLE t(x)", path), 0)
        program.insert(1)
        self.assertEqual([(1,)], program.run(close_and_copy, path))

    def form(self):
        """Returns the leader and a follower, both without a connection to app.db, and the follower's URI."""
        (self.directory / "n2").mkdir()
        address = f"127.0.0.1:{free_port()}"
        leader = self.found(f"file:n1/other.db?vfs=dqlite&timeout=60000&listen={address}")
        follower = self.enter(f"file:n2/other.db?vfs=dqlite&timeout=60000&listen=127.0.0.1:{free_port()}&join={address}")
        return leader, follower, URI.replace("n1", "n2")

    def test_a_host_finds_its_first_commit_and_all_rows_after_its_close(self):
        self.create_close_and_copy(self.enter())

    def test_a_guest_of_a_follower_finds_them_too_and_the_leader_has_content(self):
        _, _, uri = self.form()
        self.create_close_and_copy(self.enter(uri), "n2/app.db")
        wait_until(lambda: (self.directory / "n1" / "app.db").stat().st_size, "content on the leader")

    def test_a_guest_waits_for_the_slow_disk_of_its_host(self):
        self.enter(prefix=["env", f"LD_PRELOAD={compiled(C_SOURCES / 'slow_disk.c')}"])
        self.create_close_and_copy(self.enter())

    def test_a_follower_has_content_when_it_shows_the_table_and_gets_what_the_leader_wrote_alone(self):
        leader, follower, uri = self.form()
        leader.enter(URI)
        follower.enter(uri + "&read=linearizable")
        leader.sql("CREATE TABLE t(x)")
        self.assertGreater(follower.run(size_after, "SELECT x FROM t", "n2/app.db"), 0)
        leader.insert(1)
        leader.run(child.close)
        wait_until(lambda: self.stock("n2/app.db", "SELECT x FROM t") == ["1"], "the row in the follower's file")

    def test_only_the_last_writer_uses_the_allowance(self):
        host = self.found()
        host.run(run_in, "n1/app.db", "INSERT INTO t VALUES(1)")
        host.insert(2)
        self.assertEqual([(1,), (2,)], host.run(close_and_copy, "n1/app.db"))

    def test_a_connection_for_each_request_pays_for_one_checkpoint_a_second(self):
        def program(uri):
            def request(sql):
                node = connect(uri)
                node.execute(sql)
                node.close()
                return os.stat("n1/app.db").st_mtime_ns
            begin = time.monotonic()
            request("CREATE TABLE t(x)")
            print(len({request("INSERT INTO t VALUES(1)") for _ in range(100)}), time.monotonic() - begin)

        versions, seconds = self.program(program, URI).split()
        # A checkpoint writes the file in up to three steps. The cluster may add one checkpoint a second.
        self.assertLessEqual(int(versions), 1 + 6 * (int(float(seconds)) + 1))

    def test_a_stock_reader_delays_the_file_and_fails_nothing(self):
        host = self.found()
        reader = sqlite3.connect(self.directory / "n1" / "app.db", isolation_level=None)
        self.addCleanup(reader.close)
        reader.execute("BEGIN")
        self.assertEqual([], reader.execute("SELECT x FROM t").fetchall())
        host.insert(1)
        self.assertEqual([], host.run(close_and_copy, "n1/app.db"))
        reader.execute("COMMIT")
        wait_until(lambda: self.stock("n1/app.db", "SELECT x FROM t") == ["1"], "the row")

    def test_file_delay_is_remembered_and_another_value_for_a_running_node_is_a_warning(self):
        self.enter(prefix=["env", "DQLITE_FILE_DELAY=30s"]).end()
        for is_guest in False, True:
            host = self.enter()
            program = self.enter(URI + "&file_delay=30000")
            self.assertIsNone(program.status("warning"))
            program.end()

            program = self.idle() if is_guest else host
            program.enter(URI + "&file_delay=1s")
            self.assertIn("already running with file_delay=30s", host.status("warning"))
            program.kill()
            host.kill()

        self.assertIsNone(self.enter(URI + "&file_delay=1s").enter(URI + "&file_delay=1s").status("warning"))

    def test_an_invalid_file_delay_fails_the_open(self):
        host = self.found(URI + "&idle_delay=1")
        self.assertIsNone(host.status("warning"))
        for rest in "=", "=soon", "=30", "=1h", "=-1", "=a=b", "=2s;join=x":
            self.assertIn("file_delay", self.idle().fails(child.enter, f"{URI}&file_delay{rest}")[1])
        for rest in "=2s&file_delay=3s", "s=2s":
            self.assertIn("file_delay", host.enter(f"{URI}&file_delay{rest}").status("warning"))

        _, message = self.idle(["env", "DQLITE_FILE_DELAY=soon"]).fails(child.enter, URI)
        self.assertIn("DQLITE_FILE_DELAY", message)
