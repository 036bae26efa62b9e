"""Helpers for tests of databases in subdirectories."""

import contextlib
import os
import sqlite3

from child import connect, last_error

ACME = "acme/main.sqlite3"


def run_in(path, *statements):
    """Runs statements on a new connection of the calling process, and returns the values of the last."""
    with contextlib.closing(connect(f"file:{path}?vfs=dqlite&timeout=60s", timeout=60)) as db:
        return [[row[0] for row in db.execute(each)] for each in statements][-1]


def use_here(path, *statements):
    try:
        db = connect(f"file:{path}{'&' if '?' in path else '?'}vfs=dqlite&timeout=60000", timeout=60)
    except sqlite3.Error:
        return last_error()
    try:
        return [[row[0] for row in db.execute(each)] for each in statements][-1]
    except sqlite3.Error as error:
        return f"{error}: {last_error(db)}"
    finally:
        db.close()


def use(program, path, *statements):
    """Runs statements on a connection of their own. Returns the values of the last, or the message of an error."""
    return program.run(use_here, path, *statements)


def create(program, path, row=1):
    return use(program, path, f"CREATE TABLE IF NOT EXISTS t AS SELECT {row!r} AS x")


def rows(program, path):
    return use(program, path, "SELECT x FROM t")


def make_plain(path, megabytes=0):
    path.parent.mkdir(parents=True, exist_ok=True)
    with contextlib.closing(sqlite3.connect(path)) as plain:
        plain.executescript(f"CREATE TABLE t AS SELECT 'plain' AS x; CREATE TABLE filler AS SELECT randomblob({megabytes} << 20)")


def tree(directory):
    """Returns the relative paths of all files and directories, but for those of the node and of a running checkpoint."""
    found = []
    for parent, directories, files in os.walk(directory):
        if parent == str(directory) and "dqlite-node" in directories:
            directories.remove("dqlite-node")
        found += [os.path.relpath(f"{parent}/{name}", directory) for name in directories + files if not name.endswith("-journal")]
    return sorted(found)
