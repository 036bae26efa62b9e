"""The checks of history.py notice every kind of violation."""

import pathlib
import sqlite3
import tempfile
import unittest

from history import Histories, Judge

# The kinds are 0 INSERT, 1 TRANSFER, 2 BOTH, 3 ROWS, 4 COUNT and 7 READ_ONLY. support/pipeline/history.h has the formats.
WRITER = """\
commit 1 0 10 0 0 0 0 0 0
end 1 0 10 20 0 1
commit 2 1 30 1 0 1 5 100 100
end 2 1 30 40 0 2
commit 3 2 50 2 0 0 0 0 0
end 3 2 50 60 10506 0
commit 4 3 70 3 0 0 0 3 0
end 4 3 70 80 0 4
commit 5 4 90 4 0 0 0 0 0
commit 6 0 100 0 0 0 0 0 0
end 6 0 100 110 10762 0
end 7 7 120 130 0 5
"""
READER = """\
read 21 22 1 1 0 200
read 131 132 5 5 1 200
"""
DATABASE = """
ATTACH ':memory:' AS second;
CREATE TABLE journal(position INTEGER PRIMARY KEY, id, kind, a, b, amount);
INSERT INTO journal VALUES(1, 1, 0, 0, 0, 0), (2, 2, 1, 0, 1, 5), (3, 3, 2, 0, 0, 0), (4, 4, 3, 0, 0, 0), (5, 5, 4, 0, 0, 0);
CREATE TABLE account(key, balance);
INSERT INTO account VALUES(0, 95), (1, 105);
CREATE TABLE counter(value);
INSERT INTO counter VALUES(1);
CREATE TABLE part(id, part);
INSERT INTO part VALUES(4, 1), (4, 2), (4, 3);
CREATE TABLE second.journal(position, id);
INSERT INTO second.journal VALUES(3, 3);
"""


class HistoryTest(unittest.TestCase):
    def problems(self, change="", writer=("", ""), reader=("", ""), linearizable="", warnings="", timeout=1000):
        """Returns the problems that are found after a change of the final state, or of a thread's history."""
        database = sqlite3.connect(":memory:")
        self.addCleanup(database.close)
        database.executescript(DATABASE + change)
        with tempfile.TemporaryDirectory() as name:
            directory = pathlib.Path(name)
            (directory / "n1-1-w0").write_text(WRITER.replace(*writer))
            (directory / "n1-1-r").write_text(READER.replace(*reader))
            (directory / "n1-1-warnings").write_text(warnings)
            (directory / "n2-2-l").write_text(linearizable)
            return "\n".join(Judge(Histories(directory), database, {0: 100, 1: 100}, {"n1-1": timeout}).problems)

    def test_nothing_is_wrong_where_all_is_as_it_was_told(self):
        self.assertEqual("", self.problems())

    def test_only_a_commit_that_outlasts_its_timeout_and_says_so_may_be_missing_in_the_next_read(self):
        stale = ("read 21 22 1 1 0 200", "read 41 42 1 1 0 200")
        self.assertEqual("", self.problems(reader=stale, timeout=10, warnings="unshown 41"))
        self.assertIn("went back", self.problems(reader=stale, timeout=11, warnings="unshown 41"))
        self.assertIn("went back", self.problems(reader=stale, timeout=10))
        self.assertIn("went back", self.problems(reader=stale, timeout=10, warnings="unshown 39"))

    def test_each_change_of_what_is_there_is_noticed(self):
        for change, message in (
                ("DELETE FROM journal WHERE id = 1", "committed, and not there"),
                ("UPDATE journal SET id = 1 WHERE id = 5", "there twice"),
                ("INSERT INTO journal VALUES(6, 6, 0, 0, 0, 0)", "refused, and there"),
                ("INSERT INTO journal VALUES(6, 8, 0, 0, 0, 0)", "nobody committed"),
                ("UPDATE journal SET amount = 6 WHERE id = 2", "changed"),
                ("UPDATE account SET balance = 100", "balances differ"),
                ("UPDATE counter SET value = 2", "counter differs"),
                ("DELETE FROM part WHERE part = 2", "parts differ"),
                ("DELETE FROM second.journal", "one of its two databases")):
            with self.subTest(change):
                self.assertIn(message, self.problems(change))

    def test_each_word_that_does_not_fit_is_noticed(self):
        for before, after, message in (
                ("2 1 30 1 0 1 5 100 100", "2 1 30 0 0 1 5 100 100", "depended on another state"),
                ("2 1 30 1 0 1 5 100 100", "2 1 30 1 0 1 5 100 99", "balances were"),
                ("5 4 90 4 0 0 0 0 0", "5 4 90 4 0 0 0 1 0", "the counter was"),
                ("4 3 70 3 0 0 0 3 0", "4 3 70 3 0 0 0 0 0", "the other database was"),
                ("end 6 0 100 110 10762 0", "end 6 0 100 110 11 0", "unknown last word"),
                ("end 7 7 120 130 0 5", "end 7 7 120 130 0 3", "was known, and depended on")):
            with self.subTest(after):
                self.assertIn(message, self.problems(writer=(before, after)))
        for before, after, message in (
                ("read 21 22 1 1 0 200", "read 21 22 1 1 0 199", "never committed"),
                ("read 131 132 5 5 1 200", "read 131 132 6 6 1 200", "never committed"),
                ("read 131 132 5 5 1 200", "read 131 132 4 4 0 200", "went back"),
                ("read 21 22 1 1 0 200", "unread 21 22 10", "was refused")):
            with self.subTest(after):
                self.assertIn(message, self.problems(reader=(before, after)))
        self.assertEqual("", self.problems(linearizable="read 85 86 4 4 0 200\nunread 87 88 11530\n"))
        self.assertIn("was known, and depended on", self.problems(linearizable="read 85 86 3 3 0 200\n"))
