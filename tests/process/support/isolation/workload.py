"""The tables that hold the lists, and the random transactions on them."""

import itertools
import operator
import random
import sqlite3
import string
from collections.abc import Iterable
from typing import NamedTuple

from isolation.transactions import Elements, Key, Kind, Mode, database_of

DATABASES = ("main", "second")  # in the order in which BEGIN IMMEDIATE locks them

SLOTS = 150  # the number of lists that each table has in a period
HOT_SLOTS = 3
PERIODS = 1000  # the list in slot S of period P has the number S * PERIODS + P
LONGEST_RANGE = 8  # in slots
SCRIPTED_LIST = f"plain.{PERIODS - 2}"  # no random transaction uses it, so it is never deleted
PAIRED_LIST = f"plain.{PERIODS - 3}"  # only `plan_paired_write` changes it

# An append to `plain` usually changes one page and allocates none, so it can commit on an older snapshot. An append to
# `covered` also changes an index, and allocates or frees overflow pages. `item` has a row for each element, and grows.
# Rows with an empty list keep the slots apart, so that each slot of `plain` begins with its own page.
# `deleted` keeps each deleted list, so that the order of its appends is still known in the end.
SCHEMA = "".join(f"""
CREATE TABLE {database}.plain(key INTEGER PRIMARY KEY, elements TEXT, padding BLOB);
CREATE TABLE {database}.covered(key INTEGER PRIMARY KEY, elements TEXT, padding BLOB);
CREATE INDEX {database}.covering ON covered(key, elements, substr(padding, 1, 300));
CREATE TABLE {database}.item(key INTEGER, position INTEGER, elements TEXT, padding BLOB);
CREATE UNIQUE INDEX {database}.by_position ON item(key, position);
CREATE TABLE {database}.deleted(list TEXT, elements TEXT);
CREATE TABLE {database}.barrier(x);
WITH RECURSIVE slot(number) AS (VALUES(1) UNION ALL SELECT number + 1 FROM slot WHERE number < {SLOTS})
  INSERT INTO {database}.plain SELECT number * {PERIODS} - 1, '', zeroblob(2100) FROM slot;
INSERT INTO {database}.covered SELECT key, '', zeroblob(600) FROM {database}.plain;
""" for database in DATABASES)
# Changes a page for each slot, and no list. A node then needs longer from publishing the first database to publishing the second.
CHANGE_MANY_PAGES = f"UPDATE second.plain SET padding = CAST(hex(randomblob(4)) || zeroblob(2092) AS BLOB) WHERE key % {PERIODS} = {PERIODS - 1}"


class Table(NamedTuple):
    share: int  # of the operations, in percent
    paddings: tuple[int, ...]  # in bytes
    sources: tuple[str, ...]  # the ways to read it
    position: str  # the column that orders the rows of a list
    append: str


UPSERT = "VALUES(?1, ?2, randomblob(?3)) ON CONFLICT DO UPDATE SET elements = elements || ' ' || ?2, padding = excluded.padding"
TABLES = {
    "plain": Table(70, (0,), ("plain",), "key", "plain " + UPSERT),
    "covered": Table(15, (0, 100, 5000), ("covered NOT INDEXED", "covered INDEXED BY covering"), "key", "covered " + UPSERT),
    "item": Table(15, (0, 300, 5000), ("item",), "position",
                  "item SELECT ?1, count(*), ?2, randomblob(?3) FROM {database}.item WHERE key = ?1"),
}

PLANS_PER_LABEL = 100
# Longest pauses of a deferred transaction before its first write. The library treats transactions differently by this time.
THINK_TIMES_S = (0.0, 0.01, 0.03)


class Step(NamedTuple):
    """One statement."""

    kind: Kind
    key: Key = ""
    slots: int = 1  # with more, it uses a range: the lists of the key's period, from the key's slot on

    @property
    def takes_lock(self) -> bool:
        return self.kind in ("touch", "append", "delete")


class Plan(NamedTuple):
    mode: Mode
    steps: list[Step]
    label: str = "a"  # is part of the text of each SELECT
    think_s: float = 0.0
    commits: bool = True


def plan_crossing(read_database: str) -> Plan:
    """Reads a list of one database, and appends to a list of the other. Two such plans with opposite directions must not overlap."""
    changed_database, = set(DATABASES) - {read_database}
    return Plan("immediate", [Step("read", f"{read_database}.{SCRIPTED_LIST}"), Step("append", f"{changed_database}.{SCRIPTED_LIST}")])


def plan_scripted_read(database: str) -> Plan:
    """Reads the list that a crossing transaction changes."""
    return Plan("autocommit", [Step("read", f"{database}.{SCRIPTED_LIST}")])


def plan_poll(steps: Iterable[Step]) -> Plan:
    """Reads the lists of these steps under the write locks, and changes nothing. That is how an application checks an unknown outcome."""
    return Plan("immediate", [step._replace(kind="read") for step in steps])


def plan_scripted_write(database: str, appends: bool) -> Plan:
    """Locks only this database, and may then append to the list that a crossing transaction changes."""
    kinds: list[Kind] = ["touch", "append"] if appends else ["touch"]
    return Plan("deferred", [Step(kind, f"{database}.{SCRIPTED_LIST}") for kind in kinds])


def plan_paired_write() -> Plan:
    """Replaces the element of one list in each database."""
    kinds: list[Kind] = ["delete", "append"]
    return Plan("immediate", [Step(kind, f"{database}.{PAIRED_LIST}") for database in DATABASES for kind in kinds])


def plan_paired_read(databases: Iterable[str]) -> Plan:
    """Reads both lists of a paired write, in this order."""
    return Plan("deferred", [Step("read", f"{database}.{PAIRED_LIST}") for database in databases], "paired")


def letters(number: int) -> str:
    return "".join(string.ascii_lowercase[int(digit)] for digit in str(number))


class Workload:
    """Each period has its own lists, so that they stay short. The labels change too, because the library learns from
    the first statement of a transaction to lock before it reads, and such a transaction is rarely overtaken."""

    def __init__(self, dice: random.Random) -> None:
        self._dice = dice
        self._plans = itertools.count()

    def plan_read(self, period: int) -> Plan:
        label, _ = self._kind()
        # A few readers begin like writers. With many, no first statement would predict a write.
        label = label if self._dice.random() < 0.1 else "reader"
        keys = self._keys(period, self._dice.randint(1, 5))
        steps = [self._step("read", key) for key in keys]
        return Plan("autocommit" if len(steps) == 1 else "deferred", steps, label)

    def plan_write(self, period: int) -> Plan:
        chance = self._dice.random()
        if chance < 0.07:
            return Plan("autocommit", [self._step("append" if chance < 0.05 else "touch", *self._keys(period, 1))])

        if chance < 0.15:
            return plan_poll(self._step("read", key) for key in self._keys(period, self._dice.randint(1, 5)))

        commits = self._dice.random() < 0.95
        keys = self._keys(period, self._dice.randint(2, 5))
        steps = [self._write(key) if self._dice.random() < 0.5 else self._step("read", key) for key in keys]
        if chance < 0.25:
            return Plan("immediate", self._with_savepoints(steps), commits=commits)

        # Most deferred writers read before they write.
        steps[:2] = self._write(keys[0]) if chance < 0.3 else self._step("read", keys[0]), self._write(keys[1])
        label, think_s = self._kind()
        return Plan("deferred", self._with_savepoints(self._avoid_deadlock(steps)), label, think_s, commits)

    def _write(self, key: Key) -> Step:
        kinds: list[Kind] = ["append", "delete", "touch"]
        kind, = self._dice.choices(kinds, [80, 12, 8])
        return self._step(kind, key)

    def _step(self, kind: Kind, key: Key) -> Step:
        is_range = kind != "append" and self._dice.random() < 0.15
        return Step(kind, key, self._dice.randint(2, LONGEST_RANGE) if is_range else 1)

    def _with_savepoints(self, steps: list[Step]) -> list[Step]:
        """Puts some steps into savepoints, which may be nested."""
        while self._dice.random() < 0.15:
            begin, end = sorted(self._dice.sample(range(len(steps) + 1), 2))
            ending = Step("rollback" if self._dice.random() < 0.7 else "release")
            steps = [*steps[:begin], Step("savepoint"), *steps[begin:end], ending, *steps[end:]]
        return steps

    def _kind(self) -> tuple[str, float]:
        """Returns a label and a think time that fits it."""
        kind = self._dice.randrange(len(THINK_TIMES_S))
        is_new = self._dice.random() < 0.1
        number = self._dice.randrange(10**9) if is_new else next(self._plans) // PLANS_PER_LABEL * len(THINK_TIMES_S) + kind
        return letters(number), self._dice.uniform(0, THINK_TIMES_S[kind])

    def _keys(self, period: int, count: int) -> list[Key]:
        databases = DATABASES if self._dice.random() < 0.3 else [self._dice.choice(DATABASES)]
        keys: list[Key] = []
        for _ in range(count):
            is_repeated = keys and self._dice.random() < 0.2
            keys.append(self._dice.choice(keys) if is_repeated else self._key(period, self._dice.choice(databases)))
        return keys

    def _key(self, period: int, database: str) -> Key:
        name, = self._dice.choices(list(TABLES), [table.share for table in TABLES.values()])
        slot = self._dice.randrange(HOT_SLOTS if self._dice.random() < 0.4 else SLOTS)
        if self._dice.random() < 0.03:
            period = self._dice.randint(0, period)
        return f"{database}.{name}.{slot * PERIODS + period}"

    def _avoid_deadlock(self, steps: list[Step]) -> list[Step]:
        """A deadlock stops all writers for a while, so few transactions lock the databases out of order."""
        written = [step for step in steps if step.takes_lock]
        in_main = [step for step in written if database_of(step.key) == "main"]
        if not in_main or written[0] == in_main[0]:
            return steps
        if self._dice.random() < 0.03:
            return [Step("read", in_main[0].key), *steps]  # without this read it would wait for its whole busy timeout

        other = dict(zip(DATABASES, reversed(DATABASES)))
        return [step._replace(key=other[database_of(step.key)] + step.key[step.key.index("."):]) for step in steps]

    def read(self, connection: sqlite3.Connection, step: Step, label: str) -> dict[Key, Elements]:
        """Runs a read, a touch or a deletion. Returns each list of the step's range, including the empty ones."""
        database, name, number = step.key.split(".")
        table = TABLES[name]
        numbers = range(int(number), int(number) + step.slots * PERIODS, PERIODS)
        columns = f"elements AS list_{label}, key, {table.position}"
        condition = "key = ?1" if step.slots == 1 else f"key BETWEEN ?1 AND ?1 + {(step.slots - 1) * PERIODS} AND (key - ?1) % {PERIODS} = 0"

        if step.kind == "delete":
            sql = f"DELETE FROM {database}.{name} WHERE {condition} RETURNING {columns}"
        elif step.kind == "touch":  # SQLite writes no page if a row keeps its content, unless the column is in an index
            sql = f"UPDATE {database}.{name} SET elements = elements WHERE {condition} RETURNING {columns}"
        else:
            sql = f"SELECT {columns} FROM {database}.{self._dice.choice(table.sources)} WHERE {condition}"
        rows = sorted(connection.execute(sql, (numbers[0],)), key=operator.itemgetter(1, 2))

        lists: dict[int, Elements] = dict.fromkeys(numbers, ())
        for text, key, _ in rows:
            lists[key] += tuple(text.split())
        return {f"{database}.{name}.{key}": elements for key, elements in lists.items()}

    def keep_deleted(self, connection: sqlite3.Connection, key: Key, elements: Elements) -> None:
        connection.execute(f"INSERT INTO {database_of(key)}.deleted VALUES(?, ?)", (key, " ".join(elements)))

    def append(self, connection: sqlite3.Connection, key: Key, element: str) -> None:
        database, name, number = key.split(".")
        table = TABLES[name]
        sql = f"INSERT INTO {database}.{table.append.format(database=database)}"
        connection.execute(sql, (int(number), element, self._dice.choice(table.paddings)))


def read_final_lists(connection: sqlite3.Connection) -> dict[Key, list[str]]:
    """Returns all lists, with their deleted elements. It writes to both databases, so that no earlier COMMIT with an unknown outcome
    can take effect later."""
    lists: dict[Key, list[str]] = {}
    connection.execute("BEGIN IMMEDIATE")
    for database in DATABASES:
        connection.execute(f"INSERT INTO {database}.barrier VALUES(NULL)")
        for key, text in connection.execute(f"SELECT list, elements FROM {database}.deleted ORDER BY rowid"):
            lists.setdefault(key, []).extend(text.split())
        for name in TABLES:
            for number, text in connection.execute(f"SELECT key, elements FROM {database}.{name} NOT INDEXED ORDER BY rowid"):
                lists.setdefault(f"{database}.{name}.{number}", []).extend(text.split())
    connection.execute("COMMIT")
    return lists
