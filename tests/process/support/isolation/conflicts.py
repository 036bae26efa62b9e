"""Counts how often the deferred writers of a history met other commits. A history with few such cases proves little."""

import bisect
import collections
from collections.abc import Sequence
from typing import NamedTuple

from history import BUSY_SNAPSHOT
from isolation.transactions import Transaction, database_of


class Conflicts(NamedTuple):
    overtaken_and_committed: int
    refused_at_first_write: int
    refused_at_commit: int

    def reach(self, wanted: "Conflicts") -> bool:
        return all(count >= minimum for count, minimum in zip(self, wanted))


class Commits:
    """The successful COMMITs that changed one database."""

    def __init__(self, intervals: list[tuple[int, int]]) -> None:
        intervals = sorted(intervals)
        self._begins = [begin for begin, _ in intervals]
        self._earliest_ends = [end for _, end in intervals]  # of each COMMIT and all that began later
        for index in reversed(range(len(intervals) - 1)):
            self._earliest_ends[index] = min(self._earliest_ends[index:index + 2])

    def has_one_within(self, begin_ns: int, end_ns: int) -> bool:
        index = bisect.bisect_right(self._begins, begin_ns)
        return index < len(self._begins) and self._earliest_ends[index] < end_ns


def was_overtaken(transaction: Transaction, commits: dict[str, Commits]) -> bool:
    """Returns true if a whole COMMIT lies between the results of its first read and of its first write in one database."""
    for database in {database_of(append.key) for append in transaction.appends}:
        operations = [operation for operation in transaction.operations if database_of(operation.key) == database]
        first_write = next(operation for operation in operations if operation.takes_lock)
        if commits[database].has_one_within(operations[0].end_ns, first_write.end_ns):
            return True
    return False


def count_conflicts(transactions: Sequence[Transaction]) -> Conflicts:
    intervals = collections.defaultdict(list)
    for each in transactions:
        if each.code == 0:
            for database in {database_of(append.key) for append in each.appends}:
                intervals[database].append((each.commit_ns, each.end_ns))
    commits = {database: Commits(of_database) for database, of_database in intervals.items()}

    deferred = [each for each in transactions if each.mode == "deferred"]
    refused = [each for each in deferred if each.code == BUSY_SNAPSHOT]
    return Conflicts(sum(each.code == 0 and was_overtaken(each, commits) for each in deferred),
                     sum(each.commit_ns == 0 for each in refused),
                     sum(each.commit_ns != 0 for each in refused))
