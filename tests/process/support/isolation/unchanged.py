"""Counts the write transactions without changes in a history. A history with few of them proves little about guarantee A7."""

from collections.abc import Sequence
from typing import NamedTuple

from history import LEADERSHIP_LOST
from isolation.partitions import Partition
from isolation.transactions import Key, Transaction


class UnchangedWrites(NamedTuple):
    committed: int = 0
    after_unknown_outcome: int = 0  # those of them that read a list after an append to it had ended with LEADERSHIP_LOST
    on_deposed_leader: int = 0  # those that began on stale data, and reached their COMMIT while the node still led, whatever their results

    def reach(self, wanted: "UnchangedWrites") -> bool:
        return all(count >= minimum for count, minimum in zip(self, wanted))


def count_unchanged_writes(transactions: Sequence[Transaction], partitions: Sequence[Partition]) -> UnchangedWrites:
    unknown_since_ns: dict[Key, int] = {}
    for each in transactions:
        if each.code == LEADERSHIP_LOST:
            for append in each.appends:
                unknown_since_ns[append.key] = min(each.end_ns, unknown_since_ns.get(append.key, each.end_ns))

    def checks_outcome(transaction: Transaction) -> bool:
        keys = {operation.key for operation in transaction.operations} & unknown_since_ns.keys()
        return any(unknown_since_ns[key] < transaction.begin_ns for key in keys)

    def is_on_deposed_leader(transaction: Transaction) -> bool:
        return any(each.machine == transaction.machine and each.stale_ns < transaction.begin_ns <= transaction.commit_ns < each.led_ns
                   for each in partitions)

    unchanged = [each for each in transactions if each.is_write and not any(operation.is_append for operation in each.operations)]
    committed = [each for each in unchanged if each.code == 0]
    return UnchangedWrites(len(committed), sum(map(checks_outcome, committed)), sum(map(is_on_deposed_leader, unchanged)))
