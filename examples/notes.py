#!/usr/bin/python3
"""A small application that uses a replicated database through Python's standard sqlite3 module.

    notes.py DIRECTORY HOST:PORT [--join HOST:PORT] [--tls KEY] [TEXT]

Run it three times on 127.0.0.1 with different directories and ports, or on three machines with the same key from
`dqlite-ctl key`. Give the second and third process `--join` with the address of the first. Each process adds TEXT as a note,
if given, and prints all notes. It then waits for Enter, because a node runs only as long as its process.
"""

import argparse
import pathlib
import sqlite3
import sys

EXTENSION = pathlib.Path(__file__).resolve().parents[1] / "build" / "dqlite"
LEADERSHIP_LOST = 10506  # the outcome of the COMMIT is unknown


def connect(directory, address, join, key):
    """Loads the extension through a temporary connection, and opens the database by its URI."""
    loader = sqlite3.connect(":memory:")
    loader.enable_load_extension(True)
    loader.load_extension(str(EXTENSION))
    directory.mkdir(exist_ok=True)
    uri = f"file:{directory}/notes.db?vfs=dqlite&listen={address}"
    uri += (f"&join={join}" if join else "") + (f"&tls={key}" if key else "")
    try:
        return sqlite3.connect(uri, uri=True)
    except sqlite3.OperationalError:  # SQLite's own message lacks the cause
        sys.exit(loader.execute("SELECT dqlite_last_error()").fetchone()[0])
    finally:
        loader.close()


def add(database, text):
    try:
        with database:  # a transaction, which is committed on a majority at the end of the block
            database.execute("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT, at TEXT)")
            database.execute("INSERT INTO note(text, at) VALUES(?, datetime('now'))", (text,))
    except sqlite3.OperationalError as error:
        reason, = database.execute("SELECT dqlite_last_error()").fetchone()
        if error.sqlite_errorcode == LEADERSHIP_LOST:
            return f"the note may or may not have been added: {reason}"
        return f"cannot add the note: {reason}"
    return "note added"


def main():
    options = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    options.add_argument("directory", type=pathlib.Path)
    options.add_argument("address")
    options.add_argument("--join")
    options.add_argument("--tls")
    options.add_argument("text", nargs="?")
    given = options.parse_intermixed_args()
    database = connect(given.directory, given.address, given.join, given.tls)
    if given.text:
        print(add(database, given.text))
    if database.execute("SELECT 1 FROM sqlite_schema WHERE name = 'note'").fetchone():
        for number, text, at in database.execute("SELECT id, text, at FROM note ORDER BY id"):
            print(f"{number:4}  {at}  {text}")
    print("Press Enter to stop this node.", flush=True)
    sys.stdin.readline()


if __name__ == "__main__":
    main()
