"""Counts the requests of a history on both sides of its partitions.

A history proves little about partitions if the minority made few requests, and little about reads if most of them failed.
"""

from collections.abc import Sequence
from typing import NamedTuple

from isolation.transactions import Read, Transaction


class Partition(NamedTuple):
    """A time during which one machine was cut off from the others, or ran after its removal."""

    machine: str
    begin_ns: int
    stale_ns: int  # by this time, the majority had committed without it
    led_ns: int  # the last time at which it was seen to lead, or 0
    end_ns: int

    def affects(self, transaction: Transaction) -> bool:
        return transaction.machine == self.machine and transaction.begin_ns < self.end_ns and transaction.end_ns > self.begin_ns


class MinorityRequests(NamedTuple):
    """The requests on a machine that was cut off, whatever their results. Reads count only once its data was stale."""

    fresh_reads: int = 0
    linearizable_reads: int = 0
    local_reads: int = 0
    reads_on_deposed_leader: int = 0  # the fresh and linearizable ones that began while it still led
    commits_on_deposed_leader: int = 0  # the COMMITs with changes that began while it still led

    def reach(self, wanted: "MinorityRequests") -> bool:
        return all(count >= minimum for count, minimum in zip(self, wanted))


def count_minority_requests(transactions: Sequence[Transaction], partitions: Sequence[Partition]) -> MinorityRequests:
    reads: list[Read] = []
    reads_on_leader = commits_on_leader = 0
    for partition in partitions:
        for each in transactions:
            if each.machine != partition.machine:
                continue

            if partition.begin_ns < each.commit_ns < partition.led_ns and each.appends:
                commits_on_leader += 1
            if partition.stale_ns < each.begin_ns < partition.end_ns and not each.is_write:
                reads.append(each.read)
                reads_on_leader += each.read != "local" and each.begin_ns < partition.led_ns
    return MinorityRequests(reads.count("fresh"), reads.count("linearizable"), reads.count("local"), reads_on_leader, commits_on_leader)


class Reads(NamedTuple):
    succeeded: int
    failed: int

    def reach(self, share: float) -> bool:
        return self.succeeded > 0 and self.succeeded >= share * (self.succeeded + self.failed)


def count_reads(transactions: Sequence[Transaction], partitions: Sequence[Partition], read: Read) -> Reads:
    """Counts the read transactions that should succeed. On a machine that is cut off, only local reads should."""
    readers = [each for each in transactions if each.read == read and not each.is_write]
    if read != "local":
        readers = [each for each in readers if not any(partition.affects(each) for partition in partitions)]

    succeeded = sum(each.code == 0 for each in readers)
    return Reads(succeeded, len(readers) - succeeded)
