"""A SELECT that is still open while its own connection commits, where the write lock is leased. The `sqlite3` shell
cannot keep one open."""

from child import connect
from cluster import Cluster
from processes import ScratchTest


def copy_rows(uri):
    node = connect(uri)
    node.execute("PRAGMA cache_size = 2")
    node.execute("DELETE FROM copy")
    for id, body in node.execute("SELECT id, body FROM t ORDER BY id"):
        node.execute("INSERT INTO copy VALUES(?, ?)", (id, body))
        node.execute("UPDATE t SET seen = seen + 1 WHERE id = ?", (id,))
    print(*node.execute("SELECT count(*), min(seen), max(seen) FROM t JOIN copy USING(id, body)").fetchone())


class OpenCursorTest(ScratchTest):
    def test_G50_a_cursor_survives_its_connections_commits_on_a_follower_and_in_guests(self):
        cluster = Cluster(self.directory)
        self.addCleanup(cluster.end)
        cluster.open("n1", f"listen={cluster.address('n1')}&timeout=60s")
        cluster.run("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, body, seen); CREATE TABLE copy(id, body);"
                          "INSERT INTO t SELECT value, randomblob(5000), 0 FROM generate_series(1, 40);")
        (self.directory / "n2").mkdir()
        follower = f"file:n2/app.db?vfs=dqlite&listen={cluster.address('n2')}&join={cluster.address('n1')}&timeout=60s"
        self.assertEqual("40 1 1\n", self.program(copy_rows, follower))
        cluster.open("n2")
        self.assertEqual("40 2 2\n", self.program(copy_rows, follower))
        self.assertEqual("40 3 3\n", self.program(copy_rows, "file:n1/app.db?vfs=dqlite"))
        self.assertEqual(["ok", "ok"], cluster.run("n2", "PRAGMA integrity_check; SELECT DISTINCT result FROM dqlite_verify;"))
