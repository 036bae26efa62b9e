"""Finds the violations of guarantees 2, 3 and 5 in a history. README.md lists the rules. Pure functions of their input.

The final lists give the order of all appends. So each read shows which append it follows and which one it precedes.
They include the deleted elements, and an element for each deletion. A read returns only the elements after the last deletion.
"""

import collections
import copy
import itertools
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from history import LEADERSHIP_LOST
from isolation.graph import Graph
from isolation.transactions import ROLLED_BACK, Elements, Key, Operation, Transaction, database_of, remaining_appends, show

FRESHNESS = "freshness: its COMMIT returned before the begin of the fresh"


class Anomaly(NamedTuple):
    kind: str
    text: str

    def __str__(self) -> str:
        return f"{self.kind}: {self.text}"


class Part(NamedTuple):
    """What a transaction did in the databases in which it takes effect at one moment. These are the vertices of the graph."""

    transaction: Transaction
    databases: frozenset[str]
    is_commit: bool  # True if the transaction has the write lock of these databases, and its COMMIT has validated its reads


def parts_of(transaction: Transaction) -> list[Part]:
    """A transaction has a separate snapshot of each database, except those that it has locked when it commits."""
    used = frozenset(database_of(operation.key) for operation in transaction.operations if operation.key)
    locked = frozenset(database_of(operation.key) for operation in transaction.operations if operation.takes_lock)
    if transaction.mode == "immediate":
        locked = used
    if transaction.code == ROLLED_BACK:
        locked = frozenset()

    snapshots = [Part(transaction, frozenset([database]), is_commit=False) for database in sorted(used - locked)]
    return [Part(transaction, locked, is_commit=True), *snapshots] if locked else snapshots


def is_applied(transaction: Transaction) -> bool:
    """Returns true if the transaction has ended, and its node has everything that it has read and written."""
    if not transaction.is_write:
        return True
    return transaction.code == 0 and transaction.end_ns - transaction.commit_ns < transaction.timeout_ns


def find_anomalies(transactions: Sequence[Transaction], final: Mapping[Key, Elements]) -> list[Anomaly]:
    """`final` has all lists after the last transaction. The result has at most one cycle, which comes first."""
    analysis = Analysis(transactions, final)
    anomalies = [*analysis.check_final_lists(), *analysis.check_appends(), *analysis.check_reads()]

    # A cycle of dependencies alone is the clearer report.
    analysis.add_write_order()
    if cycle := analysis.find_cycle("not serializable"):
        return [cycle, *anomalies]

    if cycle := analysis.with_snapshot_order().find_cycle("older snapshot"):
        return [cycle, *anomalies]

    analysis.add_real_time_order()
    analysis.add_fresh_order()
    analysis.add_process_order()
    analysis.add_machine_order()
    if cycle := analysis.with_snapshot_order().find_cycle("stale read"):
        return [cycle, *anomalies]

    # A COMMIT without effect binds later readers only in its own databases. The order of snapshots would extend that to the others.
    analysis.add_fresh_order_without_effect()
    analysis.add_writer_order()
    analysis.add_unknown_outcome_order()
    cycle = analysis.find_cycle("stale read")
    return [cycle, *anomalies] if cycle else anomalies


class Analysis:
    def __init__(self, transactions: Sequence[Transaction], final: Mapping[Key, Elements]) -> None:
        self._final = final
        self._positions = {(key, element): position for key, elements in final.items() for position, element in enumerate(elements)}
        self._writers = {(append.key, append.elements[0]): each for each in transactions for append in each.appends}
        self._deletions = {(append.key, append.elements[0]) for each in transactions for append in each.appends if append.kind == "delete"}
        self._committed = {each.id: each for each in transactions if self._has_committed(each)}

        # The reads of a write transaction count only if it has committed, or if its ROLLBACK has succeeded.
        self._valid = [each for each in transactions if not each.is_write or each.id in self._committed or each.code == ROLLED_BACK]
        self._parts = [part for each in self._valid for part in parts_of(each)]
        self._vertices = {(part.transaction.id, database): vertex for vertex, part in enumerate(self._parts) for database in part.databases}
        self._graph = Graph()

    def _has_committed(self, transaction: Transaction) -> bool:
        if transaction.is_unknown:
            return any((append.key, append.elements[0]) in self._positions for append in transaction.appends)
        return transaction.code == 0

    def _writer_vertex(self, key: Key, element: str) -> int | None:
        writer = self._writers.get((key, element))
        if writer is None or writer.id not in self._committed:
            return None
        return self._vertices[writer.id, database_of(key)]

    def _is_intermediate(self, key: Key, element: str) -> bool:
        """Returns true if the element's transaction has appended another element to this list afterwards."""
        writer = self._writers.get((key, element))
        return writer is not None and [append.elements[0] for append in writer.appends if append.key == key][-1] != element

    # Anomalies without a cycle

    def _check_elements(self, key: Key, elements: Elements, seen_by: str) -> Iterator[Anomaly]:
        for element, count in collections.Counter(elements).items():
            writer = self._writers.get((key, element))
            if count > 1:
                yield Anomaly("duplicated append", f"{key} has {element} {count} times in\n  {seen_by}")
            if writer is None:
                yield Anomaly("aborted read", f"{key} has {element}, which no COMMIT has appended to it, in\n  {seen_by}")
            elif writer.id not in self._committed:
                yield Anomaly("aborted read", f"{key} has {element} in\n  {seen_by}\n  but this did not take effect: {writer}")

    def check_final_lists(self) -> Iterator[Anomaly]:
        for key, elements in self._final.items():
            yield from self._check_elements(key, elements, "the final state")

    def check_appends(self) -> Iterator[Anomaly]:
        for transaction in self._committed.values():
            previous: dict[Key, int] = {}
            for _, key, (element,), _ in transaction.appends:
                position = self._positions.get((key, element))
                if position is None:
                    kind = "partial transaction" if transaction.is_unknown else "lost append"
                    yield Anomaly(kind, f"the final state of {key} lacks {element} of\n  {transaction}")
                    continue

                if position < previous.get(key, 0):
                    yield Anomaly("incompatible order", f"the final state of {key} reverses the appends of\n  {transaction}")
                previous[key] = position

    def check_reads(self) -> Iterator[Anomaly]:
        """Also adds the dependencies of the reads that are correct by themselves."""
        for transaction in self._valid:
            yield from self._check_reads_of(transaction)

    def _check_reads_of(self, transaction: Transaction) -> Iterator[Anomaly]:
        own_elements = {operation.elements[0] for operation in transaction.operations if operation.is_append}
        snapshots: dict[Key, Elements] = {}
        for index, operation in enumerate(transaction.operations):
            if not operation.is_read:
                continue

            key, elements = operation.key, operation.elements
            appended: Elements = ()
            has_deleted = False
            for append in remaining_appends(transaction.operations[:index]):
                if append.key == key:
                    has_deleted |= append.kind == "delete"
                    appended = () if append.kind == "delete" else appended + append.elements

            # After its own deletion, a transaction sees nothing of its snapshot.
            if has_deleted and elements == appended:
                continue

            of_others = elements[:len(elements) - len(appended)]
            is_repeatable = snapshots.setdefault(key, of_others) == of_others
            if has_deleted or of_others + appended != elements or not is_repeatable or not own_elements.isdisjoint(of_others):
                yield Anomaly("inconsistent read", f"'{operation}' contradicts the other operations of\n  {transaction}")
            else:
                yield from self._check_snapshot(transaction, operation._replace(elements=of_others))

    def _start_of(self, reader: Transaction, read: Operation) -> int:
        """Returns the position in the final list at which the result of a read begins.

        An empty result may precede the first append, or follow any deletion whose COMMIT began before the reader ended. That includes
        deletions after the read itself, because a writer's reads need to be valid only at its COMMIT. The result gets the last of
        these positions, because the append at that position follows the reader in every case."""
        key = read.key
        final = self._final.get(key, ())
        if read.elements:
            first = self._positions.get((key, read.elements[0]), 0)
            return max((position + 1 for position in range(first) if (key, final[position]) in self._deletions), default=0)

        def may_have_seen(element: str) -> bool:
            if (key, element) not in self._deletions or self._is_intermediate(key, element):
                return False
            return reader.is_unknown or self._writers[key, element].commit_ns <= reader.end_ns
        return max((position + 1 for position, element in enumerate(final) if may_have_seen(element)), default=0)

    def _check_snapshot(self, reader: Transaction, read: Operation) -> Iterator[Anomaly]:
        key, seen = read.key, read.elements
        final = self._final.get(key, ())
        start = self._start_of(reader, read)
        end = start + len(seen)
        if final[start:end] != seen:
            same = sum(1 for _ in itertools.takewhile(lambda pair: pair[0] == pair[1], zip(seen, final[start:])))
            difference = f"from position {start + same}, {key} has {show(final[start + same:][:4])} in the end, but {show(seen[same:][:4])} in"
            yield from list(self._check_elements(key, seen, str(reader))) or [Anomaly("incompatible order", f"{difference}\n  {reader}")]
            return

        if seen and self._is_intermediate(key, seen[-1]):
            writer = self._writers[key, seen[-1]]
            yield Anomaly("intermediate read", f"{key} ends with {seen[-1]} in\n  {reader}\n  which is not the last append of {writer}")
            return

        vertex = self._vertices[reader.id, database_of(key)]
        if seen and (before := self._writer_vertex(key, seen[-1])) is not None:
            self._graph.add(before, vertex, f"wr: its append {seen[-1]} to {key} was read by")
        if end < len(final) and (after := self._writer_vertex(key, final[end])) is not None:
            self._graph.add(vertex, after, f"rw: it read {key} without the append {final[end]} of")

    # Orders

    def add_write_order(self) -> None:
        for key, elements in self._final.items():
            for first, second in itertools.pairwise(elements):
                before, after = self._writer_vertex(key, first), self._writer_vertex(key, second)
                if before is not None and after is not None:
                    self._graph.add(before, after, f"ww: its append {first} to {key} precedes the append {second} of")

    def with_snapshot_order(self) -> "Analysis":
        """Returns a copy with this order. A reader takes its snapshot of each database at its first read there, and a later snapshot
        is never older."""
        extended = copy.copy(self)
        extended._graph = self._graph.copy()
        for reader in self._valid:
            if reader.is_write:
                continue

            databases = dict.fromkeys(database_of(operation.key) for operation in reader.operations)
            for earlier, later in itertools.pairwise(databases):
                label = f"snapshots: it read {earlier} before {later}, in"
                extended._graph.add(self._vertices[reader.id, earlier], self._vertices[reader.id, later], label)
        return extended

    def add_real_time_order(self) -> None:
        """A transaction with read=linearizable follows all that have ended. A COMMIT with an unknown outcome may take effect later.
        A writer confirms its reads only in its COMMIT, so one that is rolled back is exempt."""
        transactions = [part.transaction for part in self._parts]
        ends = [(each.end_ns, vertex) for vertex, each in enumerate(transactions) if not each.is_unknown]
        begins = [(each.begin_ns, vertex) for vertex, each in enumerate(transactions) if each.read == "linearizable" and each.code != ROLLED_BACK]
        self._graph.add_time_order(ends, begins, "real time: it ended before the begin of the linearizable")

    def add_fresh_order(self) -> None:
        """A transaction with read=fresh follows the write transactions whose COMMIT has succeeded, but no read."""
        ends = [(each.end_ns, vertex) for vertex, each in self._commits() if each.code == 0 and each.appends]
        begins = [(each.begin_ns, vertex) for vertex, (each, _, _) in enumerate(self._parts) if each.read == "fresh"]
        self._graph.add_time_order(ends, begins, FRESHNESS)

    def add_fresh_order_without_effect(self) -> None:
        """A COMMIT without effect has no position in the Raft log. It waits only for what it may have read in its own databases."""
        for database in self._databases():
            ends = [(each.end_ns, vertex) for vertex, each in self._commits(database) if each.code == 0 and not each.appends]
            begins = [(each.begin_ns, vertex) for vertex, (each, databases, _) in enumerate(self._parts) if each.read == "fresh" and database in databases]
            self._graph.add_time_order(ends, begins, FRESHNESS)

    def add_writer_order(self) -> None:
        """A write transaction that has committed follows all that have ended, with any value of `read`, and even if it has no effect."""
        ends = [(each.end_ns, vertex) for vertex, (each, _, _) in enumerate(self._parts) if not each.is_unknown]
        begins = [(each.begin_ns, vertex) for vertex, each in self._commits()]
        self._graph.add_time_order(ends, begins, "real time: it ended before the begin of the writer")

    def add_unknown_outcome_order(self) -> None:
        """After LEADERSHIP_LOST, the next writer of the database sees the transaction, or else that never takes effect [A7]."""
        for database in self._databases():
            commits = self._commits(database)
            ends = [(each.end_ns, vertex) for vertex, each in commits
                    if each.code == LEADERSHIP_LOST and any(database_of(append.key) == database for append in each.appends)]
            begins = [(each.begin_ns, vertex) for vertex, each in commits]
            self._graph.add_time_order(ends, begins, "unknown outcome: it took effect, and had failed before the begin of the writer")

    def add_process_order(self) -> None:
        """Within a process, reads never go back in time."""
        for group in self._group_by("process"):
            ends = [(each.end_ns, vertex) for vertex, each in group if is_applied(each)]
            begins = [(each.begin_ns, vertex) for vertex, each in group]
            self._graph.add_time_order(ends, begins, "process: it ended before its process began")

    def add_machine_order(self) -> None:
        """Once a COMMIT has returned, every process on the machine sees it. A new process is exempt until its first COMMIT shows
        that there is a leader."""
        first_commit_ns: dict[str, int] = {}
        for each in self._committed.values():
            if each.is_write and is_applied(each):
                first_commit_ns[each.process] = min(each.end_ns, first_commit_ns.get(each.process, each.end_ns))

        for group in self._group_by("machine"):
            ends = [(each.end_ns, vertex) for vertex, each in group if each.appends and is_applied(each)]
            begins = [(each.begin_ns, vertex) for vertex, each in group if each.begin_ns > first_commit_ns.get(each.process, each.begin_ns)]
            self._graph.add_time_order(ends, begins, "machine: its COMMIT returned before a process on its machine began")

    def _databases(self) -> list[str]:
        return sorted({database for part in self._parts for database in part.databases})

    def _commits(self, database: str | None = None) -> list[tuple[int, Transaction]]:
        """Returns the vertices of the write transactions that have committed, with the lock of this database if one is given."""
        return [(vertex, each) for vertex, (each, databases, is_commit) in enumerate(self._parts) if is_commit and database in (None, *databases)]

    def _group_by(self, field: str) -> list[list[tuple[int, Transaction]]]:
        """Returns the vertices and their transactions for each database and each value of the field."""
        groups = collections.defaultdict(list)
        for vertex, (transaction, databases, _) in enumerate(self._parts):
            for database in sorted(databases):
                groups[getattr(transaction, field), database].append((vertex, transaction))
        return list(groups.values())

    def find_cycle(self, kind: str) -> Anomaly | None:
        cycle = self._graph.find_cycle()
        if not cycle:
            return None

        lines = [f"a cycle of {len(cycle)} transactions"]
        for source, target, label in cycle:
            lines += [f"  {self._parts[source].transaction}", f"    {label} {self._parts[target].transaction.id}"]
        return Anomaly(kind, "\n".join(lines))
