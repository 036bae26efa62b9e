#!/usr/bin/python3
"""The list of all that is public, in interface.txt: programs that use it keep working if no line of it goes or changes.

    interface.py          says which lines of the list are no longer true; exits 1 if there are any
    interface.py --add    adds what is new to the list

A line is a kind, a name and what belongs to it: functions with their number of arguments, tables with their columns in
order, names in dqlite_status, parameters of the URI, error codes, and the numbers that travel between nodes, to clients
and into the log. What the messages look like is in messages.txt, which tests/codec and tests/raft/net keep.
"""

import pathlib
import re
import sqlite3
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
LIST = HERE / "interface.txt"
sys.path.insert(0, str(HERE.parent / "lib"))
from cluster import EXTENSION, REPOSITORY  # noqa: E402
from wheel_sources import parameter_names  # noqa: E402

SOURCES = ("codec", "raft", "vfs", "extension")
# The types in the sources whose numbers leave the process, and what they are called in the list.
NUMBERS = {
    "FrameType": "frame",
    "Kind": "message or command",
    "JoinCode": "answer to a join",
    "Code": "status between nodes",
    "MemberAction": "change of members",
    "MemberRole": "role between nodes",
    "EntryKind": "entry",
    "PageForm": "form of a page",
    "RequestType": "client request",
    "ResponseType": "client response",
    "ClientRole": "role for clients",
    "ValueType": "value for clients",
}
PRIMARY = {"SQLITE_READONLY": 8, "SQLITE_BUSY": 5, "SQLITE_IOERR": 10, "SQLITE_CANTOPEN": 14}


def from_the_library():
    """Asked of a node that has just written for the first time."""
    loader = sqlite3.connect(":memory:")
    loader.enable_load_extension(True)
    loader.load_extension(str(EXTENSION.with_suffix("")))
    with tempfile.TemporaryDirectory() as directory:
        node = sqlite3.connect(f"file:{directory}/app.db?vfs=dqlite", uri=True, isolation_level=None)
        node.execute("CREATE TABLE t(x)")
        for name, count in node.execute("SELECT name, narg FROM pragma_function_list WHERE name LIKE 'dqlite%'"):
            yield f"function {name} " + ("any number of arguments" if count < 0 else f"{count} arguments")
        for table, in node.execute("SELECT name FROM pragma_module_list WHERE name LIKE 'dqlite%'").fetchall():
            for number, name, hidden in node.execute("SELECT cid, name, hidden FROM pragma_table_xinfo(?)", (table,)):
                yield f"column {table}.{name} at {number}{', hidden' if hidden else ''}"
        for name, in node.execute("SELECT DISTINCT name FROM dqlite_status"):
            yield f"status {name}"
        node.execute("SELECT dqlite_stop()")


def texts():
    for folder in SOURCES:
        for path in sorted((REPOSITORY / folder).rglob("*.[hc]*")):
            yield path.read_text()


def numbers_of(body):
    """(name, number) of each enumerator."""
    number = -1
    for item in re.sub(r"//.*", "", body).split(","):
        if match := re.match(r"\s*(\w+)(?:\s*=\s*(\d+))?\s*$", item):
            number = int(match[2]) if match[2] else number + 1
            yield match[1], number


def from_the_sources():
    found = set()
    for text in texts():
        for name, body in re.findall(r"^enum class (\w+) : uint\d+_t \{(.*?)\};", text, re.M | re.S):
            if name in NUMBERS:
                found.add(name)
                yield from (f"{NUMBERS[name]} {number} {each}" for each, number in numbers_of(body))
        # The number of a Raft message is its position in this variant.
        for body in re.findall(r"^using Body =\s*std::variant<(.*?)>;", text, re.M | re.S):
            yield from (f"{NUMBERS['Kind']} {number + 1} k{each}" for each, number in numbers_of(body))
        for name, primary, extension in re.findall(r"int (k\w+)\s*=\s*(SQLITE_\w+) \| \((\d+) << 8\);", text):
            yield f"error {PRIMARY[primary] | int(extension) << 8} {name}"
    assert found == set(NUMBERS), f"not in the sources: {set(NUMBERS) - found}"
    yield from (f"parameter {name}" for name in parameter_names())


def present():
    return set(from_the_library()) | set(from_the_sources())


def listed():
    return set(LIST.read_text().splitlines()) if LIST.exists() else set()


def main():
    if sys.argv[1:] == ["--add"]:
        LIST.write_text("".join(f"{line}\n" for line in sorted(listed() | present())))
        return 0
    gone = sorted(listed() - present())
    for line in gone:
        print(f"no longer true: {line}")
    return 1 if gone else 0


if __name__ == "__main__":
    sys.exit(main())
