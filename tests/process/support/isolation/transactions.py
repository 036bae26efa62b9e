"""The history of a run: what each transaction did and what SQLite answered.

Each thread writes its own file, with one line of JSON for each transaction. A write transaction also gets a line before its
COMMIT, so that it is known if the process is killed. All times are those of the monotonic clock, which the processes share.
"""

import json
import pathlib
import sys
from typing import Literal, NamedTuple

from history import LEADERSHIP_LOST

# Results beside SQLite's extended result codes.
ROLLED_BACK = -1
NO_RESULT = -2  # the COMMIT has not returned

Key = str  # DATABASE.TABLE.NUMBER
Elements = tuple[str, ...]  # each element is appended only once in a run
Mode = Literal["deferred", "immediate", "autocommit"]


def database_of(key: Key) -> str:
    return key.partition(".")[0]


class Operation(NamedTuple):
    is_append: bool
    key: Key
    elements: Elements  # the appended element, or the list that was read
    end_ns: int = 0

    def __str__(self) -> str:
        if self.is_append:
            return f"append {self.elements[0]} to {self.key}"
        return f"read {self.key} = {show(self.elements)}"


class Transaction(NamedTuple):
    id: str
    machine: str
    process: str
    mode: Mode
    is_linearizable: bool  # True if its connection has read=linearizable
    timeout_ns: int
    begin_ns: int
    commit_ns: int  # when its COMMIT began, or 0
    end_ns: int
    code: int
    operations: tuple[Operation, ...]  # includes an append that has failed

    @property
    def appends(self) -> list[Operation]:
        return [operation for operation in self.operations if operation.is_append]

    @property
    def is_write(self) -> bool:
        return self.mode == "immediate" or bool(self.appends)

    @property
    def is_unknown(self) -> bool:
        return self.code in (LEADERSHIP_LOST, NO_RESULT)

    def __str__(self) -> str:
        outcome = {0: "committed", ROLLED_BACK: "rolled back", NO_RESULT: "no result"}.get(self.code, f"error {self.code}")
        read = "linearizable" if self.is_linearizable else "local"
        end = "" if self.code == NO_RESULT else f"{self.end_ns / 1e9:.6f}"
        operations = "; ".join(map(str, self.operations))
        return f"{self.id} ({self.process}, {self.mode}, read={read}, {self.begin_ns / 1e9:.6f}..{end} s, {outcome}): {operations}"

    def encode(self) -> bytes:
        return json.dumps(self).encode() + b"\n"


def show(elements: Elements) -> str:
    """Returns the end of a list as text."""
    omitted = [f"({len(elements) - 4} more)"] if len(elements) > 4 else []
    return "[" + " ".join([*omitted, *elements[-4:]]) + "]"


def decode(line: bytes) -> Transaction:
    stored = Transaction(*json.loads(line))
    # Many reads have the same elements, which would otherwise take most of the memory.
    operations = (Operation(is_append, key, tuple(map(sys.intern, elements)), end_ns) for is_append, key, elements, end_ns in stored.operations)
    return stored._replace(operations=tuple(operations))


class History:
    """Reads the files of a directory while they grow."""

    def __init__(self, directory: pathlib.Path) -> None:
        self._directory = directory
        self._offsets: dict[pathlib.Path, int] = {}
        self._by_id: dict[str, Transaction] = {}
        self.last_commit_ns: dict[str, int] = {}  # by process: the begin of its newest transaction that has committed an append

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

    def transactions(self) -> list[Transaction]:
        self.update()
        return list(self._by_id.values())
