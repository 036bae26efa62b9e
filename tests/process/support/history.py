"""Checks the histories that the threads of pipeline_node wrote (pipeline/history.h) against the rows that are
there in the end.

Every transaction has a row in `journal`, and the row's position is its rank in the order of all transactions. So
the whole run can be replayed. A transaction that was reported as committed must be there, and one that was reported
as not committed must not. What each transaction and each reader saw must be the state at its position.
"""

import collections
import math

INSERT, TRANSFER, BOTH, ROWS, COUNT, UNDONE, REFUSED, READ_ONLY = range(8)
WITHOUT_ROW = (UNDONE, REFUSED, READ_ONLY)

BUSY, BUSY_SNAPSHOT, NOMEM, CONSTRAINT = 5, 5 | 2 << 8, 7, 19
NOT_LEADER, NO_QUORUM = 8 | 40 << 8, 5 | 40 << 8
LEADERSHIP_LOST, NOT_COMMITTED = 10 | 41 << 8, 10 | 42 << 8
SNAPSHOT_LOST, READ_UNCONFIRMED = 10 | 44 << 8, 10 | 45 << 8
REFUSALS = {BUSY, BUSY_SNAPSHOT, NOT_LEADER, NO_QUORUM, NOT_COMMITTED, READ_UNCONFIRMED}

Intent = collections.namedtuple("Intent", "id kind begin before a b amount read_a read_b")
End = collections.namedtuple("End", "id kind begin end code position")
Read = collections.namedtuple("Read", "begin end position id counter total")


class Histories:
    """The histories of a run. `reads_of` and `ends_of` have those of each process, by the name of its files."""

    def __init__(self, directory):
        self.intents = {}
        self.ends = {}
        self.unread = []
        self.reads_of = collections.defaultdict(list)
        self.linearizable = []  # the reads that were linearizable
        self.ends_of = collections.defaultdict(list)
        self.warned_at = {}  # when each process last logged that it does not show a committed transaction
        for path in sorted(directory.glob("*-[lrw]*")):
            process, _, thread = path.name.rpartition("-")
            for line in path.read_text().splitlines():
                word, *numbers = line.split()
                self._add(process, thread, word, tuple(map(int, numbers)))

    def _add(self, process, thread, word, numbers):
        if word == "commit":
            self.intents[numbers[0]] = Intent(*numbers)
        elif word == "end":
            self.ends[numbers[0]] = End(*numbers)
            self.ends_of[process].append(End(*numbers))
        elif word == "read":
            self.reads_of[process].append(Read(*numbers))
            if thread == "l":
                self.linearizable.append(Read(*numbers))
        elif word == "unshown":
            self.warned_at[process] = numbers[0]
        elif thread == "r" or numbers[2] != READ_UNCONFIRMED:
            self.unread.append((process, numbers))


class Judge:
    """Finds violations. `problems` has a message for each."""

    def __init__(self, histories, database, balances, timeouts=None):
        """`database` is an sqlite3 connection to the final state, with `second` attached. `balances` are
        the initial ones. `timeouts` has the `timeout` of each process, in the unit of the histories."""
        self.histories = histories
        self.journal = database.execute("SELECT position, id, kind, a, b, amount FROM journal ORDER BY position").fetchall()
        self.problems = []
        self._database = database
        self._timeouts = timeouts or {}
        self._balances = dict(balances)
        self._total = sum(self._balances.values())
        self._counters = [0]  # value of the counter after each position
        self._check_ends()
        self._replay()
        self._check_state()
        self._check_reads()
        self._check_order()

    def _check(self, is_right, *what):
        if not is_right:
            self.problems.append(" ".join(map(str, what)))

    def _check_ends(self):
        """Checks that every result code is documented, and that its promise is kept."""
        ids = {row[1]: row[0] for row in self.journal}
        self._check(len(ids) == len(self.journal), "a transaction is there twice")
        for end in self.histories.ends.values():
            if end.kind in WITHOUT_ROW:
                fitting = end.code & 0xff == CONSTRAINT if end.kind == REFUSED else end.code == 0
                fitting |= end.code == NOMEM and end.kind != READ_ONLY  # a rollback after unconfirmed reads
                self._check(fitting or end.code in REFUSALS, "an end that does not fit", end)
                self._check(end.id not in ids, "without effect, and there:", end)
            elif end.code == 0:
                self._check(ids.get(end.id) == end.position, "committed, and not there at its position:", end)
            elif end.code & 0xff == CONSTRAINT:
                # The conflicting row may be one of a transaction that was lost: such an answer is final only with a
                # COMMIT.
                self._check(end.id not in self.histories.intents, "a constraint failed in a COMMIT:", end)
                self._check(end.id not in ids, "refused, and there:", end)
            elif end.code == LEADERSHIP_LOST:
                self._check(end.id in self.histories.intents, "of unknown outcome before its COMMIT:", end)
            else:
                self._check(end.code in REFUSALS, "an unknown last word", end)
                self._check(end.id not in ids, "refused, and there:", end)
        for process, numbers in self.histories.unread:
            self._check(False, "a reader was refused in", process, numbers)

    def _replay(self):
        """Checks that every committed transaction has read the state just before its position."""
        newest_in_second = 0
        for expected, (position, name, kind, a, b, amount) in enumerate(self.journal, 1):
            intent = self.histories.intents.get(name)
            self._check(position == expected, "a gap before position", position)
            if intent is None:
                self._check(False, "nobody committed what is at", position, name)
                self._counters.append(self._counters[-1])
                continue
            self._check((kind, a, b, amount) == (intent.kind, intent.a, intent.b, intent.amount), "changed:", intent)
            self._check(kind == INSERT or intent.before == position - 1, "depended on another state than that before",
                        position, intent)
            counter = self._counters[-1]
            if kind in (BOTH, ROWS):
                self._check(intent.read_a in (-1, newest_in_second), "the other database was at", newest_in_second,
                            "before", position, intent)
                newest_in_second = position if kind == BOTH else newest_in_second
            elif kind == COUNT:
                self._check(intent.read_a == counter, "the counter was", counter, "before", position, intent)
                counter += 1
            elif kind == TRANSFER:
                self._check((intent.read_a, intent.read_b) == (self._balances[a], self._balances[b]), "balances were",
                            self._balances[a], self._balances[b], "before", position, intent)
                self._balances[a] -= amount
                self._balances[b] += amount
            self._counters.append(counter)

    def _check_state(self):
        """Checks that all tables of both databases have what the journal says."""
        def rows(sql):
            return self._database.execute(sql).fetchall()
        self._check(dict(rows("SELECT key, balance FROM account")) == self._balances, "balances differ")
        self._check(rows("SELECT value FROM counter") == [(self._counters[-1],)], "the counter differs")
        parts = [(row[1], part) for row in self.journal if row[2] == ROWS for part in (1, 2, 3)]
        self._check(rows("SELECT id, part FROM part ORDER BY id, part") == sorted(parts), "parts differ")
        both = [row[:2] for row in self.journal if row[2] == BOTH]
        self._check(rows("SELECT position, id FROM second.journal ORDER BY position") == both,
                    "a transaction is in one of its two databases only")

    def _check_reads(self):
        """Checks that every reader saw a whole state that was committed, and none older than its process had seen."""
        for process, reads in self.histories.reads_of.items():
            for read in reads:
                seen = (read.id, read.counter, read.total)
                there = read.position <= len(self.journal) and (
                    self.journal[read.position - 1][1], self._counters[read.position], self._total)
                self._check(seen == there, process, "read what was never committed:", read, "is", there)
            known = [(end.end, end.position) for end in self.histories.ends_of[process]
                     if witnesses(end) and not self._may_be_unshown(process, end)]
            known += [(read.end, read.position) for read in reads]
            for began, position, newest in in_time(known, [(read.begin, read.position) for read in reads]):
                self._check(position >= newest, process, "went back from", newest, "to", position, "at", began)

    def _may_be_unshown(self, process, end):
        """Returns true for a COMMIT that may have returned before its node showed it. A follower's does so after
        `timeout`, and says so in the log [G47]."""
        overdue = end.begin + self._timeouts.get(process, math.inf)
        return end.kind != READ_ONLY and overdue <= end.end and overdue <= self.histories.warned_at.get(process, 0)

    def _check_order(self):
        """Checks that whatever began after a transaction had ended, on any node, comes after it in the order. This
        includes transactions that only read, and linearizable reads."""
        ends = [end for end in self.histories.ends.values() if witnesses(end)]
        known = [(end.end, end.position) for end in ends]
        known += [(read.end, read.position) for reads in self.histories.reads_of.values() for read in reads]
        # A writer's own position is new, while a transaction that only reads may see the newest one.
        begun = [(end.begin, end.position - (end.kind != READ_ONLY)) for end in ends]
        begun += [(read.begin, read.position) for read in self.histories.linearizable]
        for began, position, newest in in_time(known, begun):
            self._check(position >= newest, "began at", began, "after", newest, "was known, and depended on", position)


def witnesses(end):
    """Returns true if this end proves that a position is committed."""
    return end.code == 0 and end.kind not in (UNDONE, REFUSED)


def in_time(known, begun):
    """Yields each (time, position) of `begun` with the newest position that was known before that time."""
    known = sorted(known)
    index = newest = 0
    for time, position in sorted(begun):
        while index < len(known) and known[index][0] < time:
            newest = max(newest, known[index][1])
            index += 1
        yield time, position, newest
