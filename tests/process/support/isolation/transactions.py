"""The history of a run: what each transaction did and what SQLite answered.

Each thread writes its own file, with one line of JSON for each transaction. A write transaction also gets a line before its
COMMIT, so that it is known if the process is killed. All times are those of the monotonic clock, which the processes share.
"""

import json
import pathlib
import sys
from collections.abc import Iterable
from typing import Literal, NamedTuple

from history import LEADERSHIP_LOST

# Results beside SQLite's extended result codes.
ROLLED_BACK = -1  # the ROLLBACK has succeeded
NO_RESULT = -2  # the COMMIT has not returned

Key = str  # DATABASE.TABLE.NUMBER
Elements = tuple[str, ...]  # each element is appended only once in a run
Mode = Literal["deferred", "immediate", "autocommit"]
Read = Literal["fresh", "linearizable", "local"]  # the parameter of a connection
READS: tuple[Read, ...] = ("fresh", "linearizable", "local")

# A "touch" is a read by a statement that takes the write lock. A "delete" empties a list, and counts as the append of an element
# that no read returns. "release" and "rollback" end the innermost savepoint.
Kind = Literal["read", "touch", "append", "delete", "savepoint", "release", "rollback"]


def database_of(key: Key) -> str:
    return key.partition(".")[0]


class Operation(NamedTuple):
    kind: Kind
    key: Key = ""
    elements: Elements = ()  # the appended element, or the list that was read
    end_ns: int = 0

    @property
    def is_read(self) -> bool:
        return self.kind in ("read", "touch")

    @property
    def is_append(self) -> bool:
        return self.kind in ("append", "delete")

    @property
    def takes_lock(self) -> bool:
        return self.kind == "touch" or self.is_append

    def __str__(self) -> str:
        if self.is_read:
            return f"{self.kind} {self.key} = {show(self.elements)}"
        if self.kind == "append":
            return f"append {self.elements[0]} to {self.key}"
        if self.kind == "delete":
            return f"delete {self.key} as {self.elements[0]}"
        return self.kind


def remaining_appends(operations: Iterable[Operation]) -> list[Operation]:
    """Returns the appends that no ROLLBACK TO has undone."""
    appends: list[Operation] = []
    savepoints: list[int] = []
    for operation in operations:
        if operation.is_append:
            appends.append(operation)
        elif operation.kind == "savepoint":
            savepoints.append(len(appends))
        elif operation.kind == "release":
            savepoints.pop()
        elif operation.kind == "rollback":
            del appends[savepoints.pop():]
    return appends


class Transaction(NamedTuple):
    id: str
    machine: str
    process: str
    mode: Mode
    read: Read
    timeout_ns: int
    begin_ns: int
    commit_ns: int  # when its COMMIT began, or 0
    end_ns: int
    code: int
    operations: tuple[Operation, ...]  # includes a write that has failed

    @property
    def appends(self) -> list[Operation]:
        return remaining_appends(self.operations)

    @property
    def is_write(self) -> bool:
        """True if it may write, even if it has no effect."""
        return self.mode == "immediate" or any(operation.takes_lock for operation in self.operations)

    @property
    def is_unknown(self) -> bool:
        return self.code in (LEADERSHIP_LOST, NO_RESULT)

    def __str__(self) -> str:
        outcome = {0: "committed", ROLLED_BACK: "rolled back", NO_RESULT: "no result"}.get(self.code, f"error {self.code}")
        end = "" if self.code == NO_RESULT else f"{self.end_ns / 1e9:.6f}"
        operations = "; ".join(map(str, self.operations))
        return f"{self.id} ({self.process}, {self.mode}, read={self.read}, {self.begin_ns / 1e9:.6f}..{end} s, {outcome}): {operations}"

    def encode(self) -> bytes:
        return json.dumps(self).encode() + b"\n"


def show(elements: Elements) -> str:
    """Returns the end of a list as text."""
    omitted = [f"({len(elements) - 4} more)"] if len(elements) > 4 else []
    return "[" + " ".join([*omitted, *elements[-4:]]) + "]"


def decode(line: bytes) -> Transaction:
    stored = Transaction(*json.loads(line))
    # Many reads have the same elements, which would otherwise take most of the memory.
    operations = (Operation(kind, key, tuple(map(sys.intern, elements)), end_ns) for kind, key, elements, end_ns in stored.operations)
    return stored._replace(operations=tuple(operations))


class History:
    """Reads the files of a directory while they grow."""

    def __init__(self, directory: pathlib.Path) -> None:
        self._directory = directory
        self._offsets: dict[pathlib.Path, int] = {}
        self._by_id: dict[str, Transaction] = {}
        self.last_commit_ns: dict[str, int] = {}  # by process: the begin of its newest transaction that has committed an append
        self.last_read_ns: dict[tuple[str, Read], int] = {}  # likewise for successful read transactions

    def update(self) -> None:
        for path in self._directory.iterdir():
            with open(path, "rb") as file:
                file.seek(self._offsets.get(path, 0))
                *lines, incomplete = file.read().split(b"\n")
                self._offsets[path] = file.tell() - len(incomplete)

            for transaction in map(decode, lines):
                self._by_id[transaction.id] = transaction
                if transaction.code == 0 and transaction.appends:
                    self.last_commit_ns[transaction.process] = max(transaction.begin_ns, self.last_commit_ns.get(transaction.process, 0))
                if transaction.code == 0 and not transaction.is_write:
                    reader = transaction.process, transaction.read
                    self.last_read_ns[reader] = max(transaction.begin_ns, self.last_read_ns.get(reader, 0))

    def transactions(self) -> list[Transaction]:
        self.update()
        return list(self._by_id.values())
