"""A node for the tests of disks that are full or refuse writes."""

import sqlite3

import child
from nodes import Node


def insert_rows(first, last):
    for row in range(first, last + 1):
        try:
            child.sql("INSERT OR REPLACE INTO t VALUES(?, randomblob(20000))", row)
        except sqlite3.Error as error:
            code = error.sqlite_errorname if error.sqlite_errorcode < 256 else error.sqlite_errorcode
            return f"{code} at {row}"
    return "done"


class DiskNode(Node):
    """A node that sees the file systems of a test."""

    def __init__(self, test, uri):
        super().__init__(test.start(child.serve, prefix=test.inside))
        self.enter(uri, busy_s=5)

    def write_rows(self, first, last):
        """Writes rows of 20 kB. Returns "done", or the error code and the number of the first row that is refused."""
        return self.run(insert_rows, first, last)

    def ask(self, text):
        """Returns all values as one line, or the error code."""
        code, rows = self.attempt(child.query, text)
        if code != 0:
            return f"error {code}"
        return " ".join(str(value) for row in rows for value in row)
