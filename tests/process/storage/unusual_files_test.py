"""Legal but unusual SQLite files, adopted by a new node or taken over by a node that is alone."""

import shutil
import sqlite3
import subprocess

from child import connect
from processes import ScratchTest

FILL = ("CREATE TABLE t(x); WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < 300) "
        "INSERT INTO t SELECT zeroblob(400) FROM s")
CHECK = "SELECT count(*) FROM t; PRAGMA integrity_check"


def with_header(content, counter, pages):
    """Returns the file with another change counter (None: the same), and another size in its header."""
    counter = content[24:28] if counter is None else counter.to_bytes(4, "big")
    return content[:24] + counter + pages.to_bytes(4, "big") + content[32:]


def write_and_check():
    try:
        node = connect("file:n1/app.db?vfs=dqlite")
        node.execute("INSERT INTO t VALUES(zeroblob(200000))")
        print(*node.execute("SELECT count(*) FROM t").fetchone(), *node.execute("PRAGMA integrity_check").fetchone())
    except sqlite3.Error:
        print(*sqlite3.connect(":memory:").execute("SELECT dqlite_last_error()").fetchone())


class UnusualFilesTest(ScratchTest):
    def content(self, *before):
        """Returns the bytes of a database with 300 rows. `before` are commands of the shell."""
        subprocess.run(["sqlite3", self.directory / "plain.db", *before, FILL], check=True, capture_output=True)
        content = (self.directory / "plain.db").read_bytes()
        (self.directory / "plain.db").unlink()
        return content

    def install(self, content, over_a_node):
        shutil.rmtree(self.directory / "n1", ignore_errors=True)
        (self.directory / "n1").mkdir()
        if over_a_node:
            self.program(lambda: connect("file:n1/app.db?vfs=dqlite").execute("CREATE TABLE old(x)"))
        (self.directory / "n1" / "app.db").write_bytes(content)

    def test_what_stock_sqlite_reads_stays_whole(self):
        plain = self.content()
        reserved = self.content(".filectrl reserve_bytes 32")
        self.assertEqual(32, reserved[20])
        files = {
            "a stale size that is too small": with_header(plain, 77, 20),
            "a stale size that is too large": with_header(plain, 77, 2000),
            "no size": with_header(plain, None, 0),
            "trailing bytes": plain + b"signature",
            "trailing pages": plain + b"x" * 3 * 4096,
            "reserved bytes": reserved,
            "the largest pages": with_header(self.content("PRAGMA page_size = 65536;"), 77, 1),
        }
        for what, content in files.items():
            for over_a_node in (False, True):
                with self.subTest(what, over_a_node=over_a_node):
                    self.install(content, over_a_node)
                    self.assertEqual(["300", "ok"], self.stock("n1/app.db", CHECK))
                    self.assertEqual("301 ok\n", self.program(write_and_check))
                    self.assertEqual(["301", "ok"], self.stock("n1/app.db", CHECK))

    def test_a_truncated_file_is_refused_and_left_as_it_is(self):
        plain = self.content()
        for content in (plain[:-4096], plain[:-1], plain[:100]):
            for over_a_node, reason in ((False, "it is truncated"), (True, "another program changed")):
                with self.subTest(size=len(content), over_a_node=over_a_node):
                    self.install(content, over_a_node)
                    self.assertIn(reason, self.program(write_and_check))
                    self.assertEqual(content, (self.directory / "n1" / "app.db").read_bytes())
