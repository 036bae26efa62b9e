"""A program that asks for a shared cache gets one for its plain files only."""

import os
import sqlite3
import subprocess

from calls import python_command
from launching import LaunchingTest


def print_cache_mode(path, parameters):
    reader, writer = (sqlite3.connect(f"file:{path}?{parameters}", uri=True, isolation_level=None) for _ in range(2))
    writer.executescript("CREATE TABLE IF NOT EXISTS t(x); BEGIN; INSERT INTO t VALUES(1)")
    reader.execute("PRAGMA read_uncommitted = true")
    print("shared" if reader.execute("SELECT * FROM t").fetchall() else "private")
    for db in (reader, writer):
        assert db.execute("PRAGMA database_list").fetchone()[2] == os.path.realpath(path)
    warning, = sqlite3.connect("n1/app.db").execute("SELECT value FROM dqlite_status WHERE name = 'warning'").fetchone()
    print("warned" if "read_uncommitted" in (warning or "") else "silent")


def host(*command):
    """Runs the node, and its arguments as a guest."""
    db = sqlite3.connect("n1/app.db")
    db.execute("CREATE TABLE h(x)")
    subprocess.run(command, check=True)


class SharedCacheTest(LaunchingTest):
    def observe(self, path, parameters):
        return self.launched(*python_command(print_cache_mode, path, parameters)).split()

    def test_a_replicated_database_has_a_private_cache(self):
        for parameters in ("cache=shared", "cache=shared&vfs=dqlite"):
            self.assertEqual(["private", "warned"], self.observe("n1/app.db", parameters))

    def test_a_guest_causes_the_warning_too(self):
        guest = python_command(print_cache_mode, "n1/app.db", "cache=shared")
        self.assertEqual(["private", "warned"], self.launched(*python_command(host, *guest)).split())

    def test_read_uncommitted_alone_causes_no_warning(self):
        self.assertEqual(["private", "silent"], self.observe("n1/app.db", ""))

    def test_a_plain_file_keeps_its_shared_cache(self):
        def program():
            sqlite3.connect("n1/app.db")
            print_cache_mode("plain.db", "cache=shared")

        self.assertEqual("shared\nsilent\n", self.launched(*python_command(program)))
