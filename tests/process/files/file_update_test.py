"""The database file after the first COMMIT and after the last close, as programs that measure or copy it find it."""

import sqlite3

from archiving import compiled
from processes import C_SOURCES, free_port, wait_until
from sharing import URI, SharingTest

# Returns the rows of a copy that is taken right after the close.
CLOSE_AND_COPY = "(node.close(), shutil.copy({!r}, 'copy.db'), sqlite3.connect('copy.db').execute('SELECT x FROM t').fetchall())[2]"


class FileUpdateTest(SharingTest):
    def enter(self, uri=URI, **how):
        return super().enter(uri, before="import shutil\n", **how)

    def create_close_and_copy(self, program, path="n1/app.db"):
        self.assertGreater(program.do(f"(sql('CREATE TABLE t(x)'), os.path.getsize({path!r}))[1]"), 0)
        program.insert(1)
        self.assertEqual([(1,)], program.do(CLOSE_AND_COPY.format(path)))

    def cluster(self):
        """Returns the leader and a follower, both without a connection to app.db, and the follower's URI."""
        (self.directory / "n2").mkdir()
        address = f"127.0.0.1:{free_port()}"
        leader = self.found(f"file:n1/other.db?vfs=dqlite&timeout=60000&listen={address}")
        follower = self.enter(f"file:n2/other.db?vfs=dqlite&timeout=60000&listen=127.0.0.1:{free_port()}&join={address}")
        return leader, follower, URI.replace("n1", "n2")

    def test_a_host_finds_its_first_commit_and_all_rows_after_its_close(self):
        self.create_close_and_copy(self.enter())

    def test_a_guest_of_a_follower_finds_them_too_and_the_leader_has_content(self):
        _, _, uri = self.cluster()
        self.create_close_and_copy(self.enter(uri), "n2/app.db")
        wait_until(lambda: (self.directory / "n1" / "app.db").stat().st_size, "content on the leader")

    def test_a_guest_waits_for_the_slow_disk_of_its_host(self):
        self.enter(prefix=["env", f"LD_PRELOAD={compiled(C_SOURCES / 'slow_disk.c')}"])
        self.create_close_and_copy(self.enter())

    def test_a_follower_has_content_when_it_shows_the_table_and_gets_what_the_leader_wrote_alone(self):
        leader, follower, uri = self.cluster()
        leader.do(f"enter({URI!r})")
        follower.do(f"enter({uri + '&read=linearizable'!r})")
        leader.sql("CREATE TABLE t(x)")
        self.assertGreater(follower.do("(sql('SELECT x FROM t'), os.path.getsize('n2/app.db'))[1]"), 0)
        leader.insert(1)
        leader.do("node.close()")
        wait_until(lambda: self.stock("n2/app.db", "SELECT x FROM t") == ["1"], "the row in the follower's file")

    def test_only_the_last_writer_uses_the_allowance(self):
        host = self.found()
        host.do(f"(other := connect({URI!r}), other.execute('INSERT INTO t VALUES(1)'), other.close())[2]")
        host.insert(2)
        self.assertEqual([(1,), (2,)], host.do(CLOSE_AND_COPY.format("n1/app.db")))

    def test_a_connection_for_each_request_pays_for_one_checkpoint_a_second(self):
        versions, seconds = self.program("""
def request(sql):
    node = connect(sys.argv[1]); node.execute(sql); node.close()
    return os.stat("n1/app.db").st_mtime_ns
begin = time.monotonic()
request("CREATE TABLE t(x)")
print(len({request("INSERT INTO t VALUES(1)") for _ in range(100)}), time.monotonic() - begin)
""", URI).split()
        # A checkpoint writes the file in up to three steps. The cluster may add one checkpoint a second.
        self.assertLessEqual(int(versions), 1 + 6 * (int(float(seconds)) + 1))

    def test_a_stock_reader_delays_the_file_and_fails_nothing(self):
        host = self.found()
        reader = sqlite3.connect(self.directory / "n1" / "app.db", isolation_level=None)
        self.addCleanup(reader.close)
        reader.execute("BEGIN")
        self.assertEqual([], reader.execute("SELECT x FROM t").fetchall())
        host.insert(1)
        self.assertEqual([], host.do(CLOSE_AND_COPY.format("n1/app.db")))
        reader.execute("COMMIT")
        wait_until(lambda: self.stock("n1/app.db", "SELECT x FROM t") == ["1"], "the row")
