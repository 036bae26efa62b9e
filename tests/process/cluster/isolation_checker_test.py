"""The analysis of the isolation checker finds each anomaly in a synthetic history, and accepts what the guarantees allow."""

import itertools
import pathlib
import random
import sqlite3
import tempfile
import threading
import unittest

from history import BUSY_SNAPSHOT, LEADERSHIP_LOST, NOMEM, NOT_COMMITTED, READ_UNCONFIRMED, SNAPSHOT_LOST
from isolation.anomalies import find_anomalies
from isolation.client import Client, Settings
from isolation.conflicts import Conflicts, count_conflicts
from isolation.partitions import MinorityRequests, Partition, Reads, count_minority_requests, count_reads
from isolation.transactions import NO_RESULT, ROLLED_BACK, History, Operation, Transaction
from isolation.unchanged import UnchangedWrites, count_unchanged_writes
from isolation.workload import SCHEMA, Plan, Step, Workload, read_final_lists

KEYS = {"x": "main.t.x", "y": "main.t.y", "z": "second.t.z"}
TIMEOUT = 1000
SAVEPOINT, RELEASE, ROLLBACK_TO = map(Operation, ("savepoint", "release", "rollback"))


def read(name, elements="", at=0):
    return Operation("read", KEYS[name], tuple(elements), at)


def append(name, element, at=0):
    return Operation("append", KEYS[name], (element,), at)


def touch(name, elements=""):
    return Operation("touch", KEYS[name], tuple(elements))


def delete(name, elements, deletion):
    return touch(name, elements), Operation("delete", KEYS[name], (deletion,))


class HistoryTest(unittest.TestCase):
    """Each element is one character. By default, all transactions overlap, and each has its own machine."""

    def setUp(self):
        self.transactions = []

    def add(self, *operations, code=0, mode="deferred", freshness="local", during=(0, 100), commit=None, process=None):
        name = f"T{len(self.transactions) + 1}"
        process = process or f"{name}-1"
        begin, end = during
        self.transactions.append(Transaction(name, process.partition("-")[0], process, mode, freshness, TIMEOUT, begin,
                                             begin if commit is None else commit, end, code, operations))

    def anomalies(self, **final):
        return find_anomalies(self.transactions, {KEYS[name]: tuple(elements) for name, elements in final.items()})

    def expect(self, *kinds, **final):
        """Checks the kinds of the anomalies, and begins a new history."""
        anomalies = self.anomalies(**final)
        self.assertEqual(set(kinds), {anomaly.kind for anomaly in anomalies}, "\n".join(map(str, anomalies)))
        self.transactions = []


class SingleAnomaliesTest(HistoryTest):
    def test_a_serial_history_is_valid(self):
        self.add(read("x"), append("x", "a"), read("x", "a"), append("x", "b"), during=(0, 1), freshness="linearizable")
        self.add(read("x", "ab"), append("z", "c"), append("x", "d"), during=(2, 3), freshness="linearizable")
        self.add(read("x", "abd"), read("y"), read("z", "c"), during=(4, 5), freshness="linearizable")
        self.expect(x="abd", z="c")

    def test_aborted_read(self):
        for code in (ROLLED_BACK, BUSY_SNAPSHOT, NOT_COMMITTED, LEADERSHIP_LOST):
            self.add(append("x", "a"), code=code)
            self.add(read("x", "a"))
            self.expect("aborted read")

    def test_a_failed_commit_must_have_no_effect(self):
        self.add(append("x", "a"), code=NOT_COMMITTED)
        self.expect("aborted read", x="a")

    def test_an_element_of_a_transaction_that_was_killed_before_its_commit(self):
        self.expect("aborted read", x="a")

    def test_intermediate_read(self):
        self.add(append("x", "a"), append("x", "b"))
        self.add(read("x", "a"))
        self.expect("intermediate read", x="ab")

    def test_a_read_must_have_the_earlier_appends_of_its_transaction_and_no_later_one(self):
        self.add(append("x", "a"), read("x"))
        self.expect("inconsistent read", x="a")
        self.add(read("x", "a"), append("x", "a"))
        self.expect("inconsistent read", x="a")

    def test_a_read_must_be_repeatable(self):
        self.add(append("x", "a"))
        self.add(read("x"), read("x", "a"))
        self.expect("inconsistent read", x="a")

    def test_lost_append(self):
        self.add(append("x", "a"))
        self.add(append("x", "b"))
        self.expect("lost append", x="b")

    def test_duplicated_append(self):
        self.add(append("x", "a"))
        self.expect("duplicated append", x="aa")
        self.add(append("x", "a"))
        self.add(read("x", "aa"))
        self.expect("duplicated append", x="a")

    def test_incompatible_order(self):
        self.add(append("x", "a"))
        self.add(append("x", "b"))
        self.add(read("x", "ba"))
        self.expect("incompatible order", x="ab")
        self.add(append("x", "a"), append("x", "b"))
        self.expect("incompatible order", x="ba")


class OutcomesTest(HistoryTest):
    def test_an_unknown_outcome_is_all_or_nothing(self):
        for code, (kinds, x, z) in itertools.product((LEADERSHIP_LOST, NO_RESULT), [((), "a", "b"), ((), "", ""), (["partial transaction"], "a", "")]):
            self.add(append("x", "a"), append("z", "b"), code=code)
            self.expect(*kinds, x=x, z=z)

    def test_an_unknown_outcome_may_take_effect_after_its_error(self):
        self.add(append("x", "a"), code=LEADERSHIP_LOST, during=(0, 1), process="n1-1")
        self.add(read("x"), during=(2, 3), freshness="linearizable", process="n1-1")
        self.expect(x="a")

    def test_the_reads_of_an_unknown_outcome_count_if_it_took_effect(self):
        for kinds, y in ((), ""), (["aborted read"], "b"):
            self.add(read("x", "a"), append("y", "b"), code=LEADERSHIP_LOST)
            self.expect(*kinds, y=y)

    def test_a_write_transaction_that_fails_may_have_read_anything(self):
        self.add(append("x", "a"), code=NOT_COMMITTED)
        self.add(append("y", "b"), read("x", "a"), code=NOT_COMMITTED)
        self.add(read("x", "a"), mode="immediate", code=NOMEM)
        self.expect()

    def test_a_successful_rollback_confirms_the_reads(self):
        self.add(append("x", "a"), code=NOT_COMMITTED)
        self.add(read("x", "a"), mode="immediate", code=ROLLED_BACK)
        self.expect("aborted read")
        self.add(append("x", "a"), read("x", "a"), code=ROLLED_BACK)
        self.add(append("x", "b"))
        self.expect(x="b")

    def test_a_read_transaction_that_fails_must_have_read_committed_data(self):
        self.add(append("x", "a"), code=NOT_COMMITTED)
        self.add(read("x", "a"), code=SNAPSHOT_LOST)
        self.expect("aborted read")


class CyclesTest(HistoryTest):
    def test_cycle_of_writes(self):
        self.add(append("x", "a"), append("y", "b"))
        self.add(append("x", "c"), append("y", "d"))
        self.expect("not serializable", x="ac", y="db")

    def test_each_reads_the_append_of_the_other(self):
        self.add(append("x", "a"), read("y", "b"))
        self.add(append("y", "b"), read("x", "a"))
        self.expect("not serializable", x="a", y="b")

    def test_an_append_that_is_based_on_a_stale_read(self):
        self.add(read("x"), append("x", "a"))
        self.add(read("x"), append("x", "b"))
        self.expect("not serializable", x="ab")

    def test_a_reader_sees_half_of_a_transaction(self):
        self.add(append("x", "a"), append("y", "b"))
        self.add(read("x"), read("y", "b"))
        self.expect("not serializable", x="a", y="b")

    def test_two_readers_see_different_orders(self):
        self.add(append("x", "a"))
        self.add(append("y", "b"))
        self.add(read("x", "a"), read("y"))
        self.add(read("x"), read("y", "b"))
        self.expect("not serializable", x="a", y="b")

    def test_write_skew_is_reported_with_its_cycle(self):
        self.add(read("x"), append("y", "a"))
        self.add(read("y"), append("x", "b"))
        anomaly, = self.anomalies(x="b", y="a")
        for text in ("not serializable: a cycle of 2", "read main.t.x = []; append a to main.t.y",
                     "rw: it read main.t.x without the append b of T2", "rw: it read main.t.y without the append a of T1"):
            self.assertIn(text, str(anomaly))


class SeveralDatabasesTest(HistoryTest):
    def test_a_deferred_reader_has_a_snapshot_of_each_database(self):
        for kinds, mode in ((), "deferred"), (["not serializable"], "immediate"):
            self.add(append("x", "a"), append("z", "b"))
            self.add(read("x"), read("z", "b"), mode=mode)
            self.expect(*kinds, x="a", z="b")

    def test_a_later_snapshot_must_have_the_transaction_that_an_earlier_one_has(self):
        for freshness in ("local", "fresh", "linearizable"):
            self.add(append("x", "a"), append("z", "b"))
            self.add(read("x", "a"), read("z"), freshness=freshness)
            self.expect("older snapshot", x="a", z="b")

    def test_a_later_snapshot_must_have_what_precedes_an_earlier_one(self):
        self.add(append("z", "a"))
        self.add(touch("z", "a"), append("x", "b"))
        self.add(read("x", "b"), read("z"))
        self.expect("older snapshot", x="b", z="a")

    def test_a_second_read_of_a_database_takes_no_new_snapshot(self):
        self.add(append("y", "a"), append("z", "b"))
        self.add(read("x"), read("z", "b"), read("y"))
        self.expect(y="a", z="b")

    def test_only_an_immediate_writer_is_serialized_with_a_database_that_it_only_reads(self):
        for kinds, mode in ((), "deferred"), (["not serializable"], "immediate"):
            self.add(read("x"), append("z", "a"), mode=mode)
            self.add(read("z"), append("x", "b"), mode=mode)
            self.expect(*kinds, x="b", z="a")

    def test_writers_of_both_databases_have_one_order(self):
        self.add(append("x", "a"), append("z", "b"))
        self.add(append("x", "c"), append("z", "d"))
        self.expect("not serializable", x="ac", z="db")

    def test_a_database_that_a_writer_only_reads_is_one_snapshot(self):
        self.add(append("x", "a"), append("y", "b"))
        self.add(read("x"), append("z", "c"), read("y", "b"))
        self.expect("not serializable", x="a", y="b", z="c")


class TimeTest(HistoryTest):
    def test_a_linearizable_read_must_see_an_earlier_commit_and_a_local_one_need_not(self):
        for kinds, freshness, begin in ((), "local", 11), ((), "linearizable", 9), (["stale read"], "linearizable", 11):
            self.add(append("x", "a"), during=(0, 10))
            self.add(read("x"), during=(begin, 20), freshness=freshness)
            self.expect(*kinds, x="a")

    def test_a_linearizable_read_must_see_what_an_earlier_read_saw(self):
        self.add(append("x", "a"))
        self.add(read("x", "a"), during=(1, 2))
        self.add(read("x"), during=(3, 4), freshness="linearizable")
        self.expect("stale read", x="a")

    def test_the_cycle_omits_the_transactions_in_between(self):
        self.add(append("x", "a"), during=(0, 1))
        for time in range(2, 2000, 2):
            self.add(read("x", "a"), during=(time, time + 1), freshness="linearizable")
        self.add(read("x"), during=(3000, 3001), freshness="linearizable")
        anomaly, = self.anomalies(x="a")
        self.assertIn("a cycle of 2", anomaly.text)
        self.assertIn("real time: it ended before the begin of the linearizable T1001", anomaly.text)

    def test_reads_go_back_in_time_only_in_another_process(self):
        for kinds, process in ((), "n1-2"), (["stale read"], "n1-1"):
            self.add(append("x", "a"))
            self.add(read("x", "a"), during=(1, 2), process="n1-1")
            self.add(read("x"), during=(3, 4), process=process)
            self.expect(*kinds, x="a")

    def test_a_commit_is_visible_on_its_machine_unless_it_timed_out(self):
        for kinds, end, process in (["stale read"], 3, "n1-2"), ((), 2 + TIMEOUT, "n1-2"), ((), 3, "n2-2"):
            self.add(append("y", "a"), during=(0, 1), process=process)
            self.add(append("x", "b"), during=(2, end), process="n1-1")
            self.add(read("x"), during=(end + 1, end + 2), process=process)
            self.expect(*kinds, x="b", y="a")

    def test_a_new_process_may_read_an_older_state(self):
        self.add(append("x", "a"), during=(0, 1), process="n1-1")
        self.add(read("x"), during=(2, 3), process="n1-2")
        self.expect(x="a")


class FreshnessTest(HistoryTest):
    def test_a_fresh_read_must_see_a_commit_that_has_returned(self):
        for kinds, begin in ((), 9), (["stale read"], 11):
            self.add(append("x", "a"), during=(0, 10))
            self.add(read("x"), during=(begin, 20), freshness="fresh")
            self.expect(*kinds, x="a")

    def test_a_commit_that_took_longer_than_the_timeout_is_no_exception(self):
        self.add(append("x", "a"), during=(0, 2 * TIMEOUT))
        self.add(read("x"), during=(3 * TIMEOUT, 4 * TIMEOUT), freshness="fresh")
        self.expect("stale read", x="a")

    def test_a_fresh_read_need_not_see_what_an_earlier_read_saw(self):
        self.add(append("x", "a"))
        self.add(read("x", "a"), during=(1, 2), freshness="fresh")
        self.add(read("x"), during=(3, 4), freshness="fresh")
        self.expect(x="a")

    def test_a_fresh_read_need_not_see_an_unknown_outcome(self):
        self.add(append("x", "a"), code=LEADERSHIP_LOST, during=(0, 1))
        self.add(read("x"), during=(2, 3), freshness="fresh")
        self.expect(x="a")

    def test_a_fresh_read_must_see_what_a_commit_without_effect_saw(self):
        undone = SAVEPOINT, append("y", "b"), ROLLBACK_TO, read("x", "a")
        for mode, operations in ("autocommit", [touch("x", "a")]), ("immediate", [read("x", "a")]), ("deferred", undone):
            for kinds, code in (["stale read"], 0), ((), ROLLED_BACK):
                self.add(append("x", "a"))
                self.add(*operations, mode=mode, code=code, during=(1, 2))
                self.add(read("x"), during=(3, 4), freshness="fresh")
                self.expect(*kinds, x="a")

    def test_only_a_commit_with_effect_is_ordered_before_the_reads_of_another_database(self):
        for kinds, write, x in ((), touch("x"), ""), (["stale read"], append("x", "b"), "b"):
            self.add(append("z", "a"))
            self.add(read("z", "a"), during=(1, 2))
            self.add(write, during=(3, 4), freshness="linearizable")
            self.add(read("z"), during=(5, 6), freshness="fresh")
            self.expect(*kinds, x=x, z="a")

    def test_a_database_that_a_deferred_writer_only_reads_counts_as_a_read(self):
        self.add(append("z", "a"))
        self.add(read("z", "a"), append("x", "b"), during=(1, 2))
        self.add(read("z"), during=(3, 4), freshness="fresh")
        self.expect(x="b", z="a")

    def test_the_reads_of_a_writer_must_be_fresh_even_if_it_changes_nothing(self):
        for code in 0, ROLLED_BACK:
            self.add(append("x", "a"), during=(0, 1))
            self.add(read("x"), mode="immediate", code=code, during=(2, 3), freshness="fresh")
            self.expect("stale read", x="a")


class UnchangedWritesTest(HistoryTest):
    WITHOUT_CHANGES = ("immediate", read), ("deferred", touch), ("autocommit", touch)

    def test_a_commit_without_changes_must_see_an_earlier_commit_whatever_its_reads_are(self):
        for (mode, look), (kinds, begin) in itertools.product(self.WITHOUT_CHANGES, [((), 9), (["stale read"], 11)]):
            self.add(append("x", "a"), during=(0, 10))
            self.add(look("x"), mode=mode, during=(begin, 20), freshness="local")
            self.expect(*kinds, x="a")

    def test_a_commit_without_changes_must_see_what_an_earlier_read_saw(self):
        for kinds, code in (["stale read"], 0), ((), ROLLED_BACK), ((), NOT_COMMITTED):
            self.add(append("x", "a"))
            self.add(read("x", "a"), during=(1, 2))
            self.add(read("x"), mode="immediate", code=code, during=(3, 4), freshness="fresh")
            self.expect(*kinds, x="a")

    def test_A7_an_unknown_outcome_that_a_later_writer_misses_must_never_take_effect(self):
        for (mode, look), (kinds, seen, x) in itertools.product(self.WITHOUT_CHANGES, [((), "", ""), ((), "a", "a"), (["stale read"], "", "a")]):
            self.add(append("x", "a"), code=LEADERSHIP_LOST, during=(0, 1))
            self.add(look("x", seen), mode=mode, during=(2, 3))
            self.expect(*kinds, x=x)

    def test_A7_an_unknown_outcome_that_a_later_writer_sees_must_take_effect(self):
        self.add(append("x", "a"), code=LEADERSHIP_LOST, during=(0, 1))
        self.add(read("x", "a"), mode="immediate", during=(2, 3))
        self.expect("aborted read")

    def test_a_poll_proves_nothing_if_it_fails_or_the_other_commit_may_still_be_retried(self):
        for outcome, end, code in (LEADERSHIP_LOST, 1, NOT_COMMITTED), (LEADERSHIP_LOST, 3, 0), (NO_RESULT, 0, 0):
            self.add(append("x", "a"), code=outcome, during=(0, end))
            self.add(read("x"), mode="immediate", code=code, during=(2, 4))
            self.expect(x="a")

    def test_a_commit_without_changes_does_not_wait_for_the_readers_of_another_database(self):
        self.add(append("z", "a"))
        self.add(read("z", "a"), read("x"), during=(1, 2), process="n1-1")
        self.add(touch("x"), during=(3, 4), process="n1-1")
        self.add(read("x"), read("z"), during=(5, 6), freshness="fresh")
        self.expect(z="a")

    def test_counts(self):
        partitions = [Partition("n1", begin_ns=10, stale_ns=20, led_ns=30, end_ns=40)]
        for expected, operation, code, begin, commit in (((1, 0, 0), read("x"), 0, 4, 6), ((1, 1, 0), read("x"), 0, 6, 7), ((1, 0, 0), read("y"), 0, 6, 7),
                                                         ((), append("x", "b"), 0, 21, 22), ((0, 0, 1), touch("x"), NOT_COMMITTED, 21, 22),
                                                         ((), read("x"), NOT_COMMITTED, 19, 22), ((), read("x"), NOT_COMMITTED, 21, 31),
                                                         ((), read("x"), NOT_COMMITTED, 21, 0)):
            self.transactions = []
            self.add(append("x", "a"), code=LEADERSHIP_LOST, during=(0, 5))
            self.add(operation, mode="immediate", code=code, during=(begin, 50), commit=commit, process="n1-1")
            self.assertEqual(UnchangedWrites(*expected), count_unchanged_writes(self.transactions, partitions))


class DeletionsTest(HistoryTest):
    """Capital letters stand for the deletions."""

    def test_reads_begin_after_the_last_deletion(self):
        self.add(append("x", "a"), during=(0, 1))
        self.add(read("x", "a"), during=(2, 3), freshness="fresh")
        self.add(append("x", "b"), *delete("x", "ab", "D"), read("x"), during=(4, 5))
        self.add(read("x"), during=(6, 7), freshness="fresh")
        self.add(append("x", "c"), *delete("x", "c", "E"), append("x", "d"), read("x", "d"), during=(8, 9))
        self.add(read("x", "d"), during=(10, 11), freshness="fresh")
        self.expect(x="abDcEd")

    def test_a_fresh_read_must_not_find_a_deleted_row(self):
        self.add(append("x", "a"), during=(0, 1))
        self.add(*delete("x", "a", "D"), during=(2, 3))
        self.add(read("x", "a"), during=(4, 5), freshness="fresh")
        self.expect("stale read", x="aD")

    def test_an_empty_read_is_stale_unless_a_deletion_explains_it(self):
        for kinds, deleted_at in ((), 2), (["stale read"], 6):
            self.add(append("x", "a"), during=(0, 1))
            self.add(*delete("x", "a", "D"), during=(deleted_at, 100))
            self.add(read("x"), during=(4, 5), freshness="fresh")
            self.expect(*kinds, x="aD")

    def test_an_empty_read_may_precede_the_first_append_of_a_deleted_list(self):
        self.add(append("x", "a"), append("y", "b"))
        self.add(*delete("x", "a", "D"))
        self.add(read("x"), read("y"))
        self.expect(x="aD", y="b")

    def test_an_empty_read_of_a_writer_stays_valid_if_the_list_is_empty_again_at_its_commit(self):
        for code, end in (0, 5), (NO_RESULT, 0):
            self.add(append("x", "a"), *delete("x", "a", "D"), during=(2, 3))
            self.add(read("x", at=1), append("x", "b", at=4), code=code, during=(0, end))
            self.expect(x="aDb")

    def test_an_empty_read_precedes_the_append_after_the_deletion(self):
        self.add(append("x", "a"))
        self.add(*delete("x", "a", "D"))
        self.add(append("x", "b"), append("y", "c"))
        self.add(read("x"), read("y", "c"))
        self.expect("not serializable", x="aDb", y="c")

    def test_a_deletion_that_is_followed_by_an_append_of_its_transaction_explains_no_empty_read(self):
        self.add(append("x", "a"), append("y", "b"))
        self.add(*delete("x", "a", "D"), append("x", "c"))
        self.add(read("x"), read("y", "b"))
        self.expect("not serializable", x="aDc", y="b")

    def test_a_deleted_element_must_not_return(self):
        self.add(append("x", "a"))
        self.add(*delete("x", "a", "D"))
        self.add(append("x", "b"))
        self.add(read("x", "ab"))
        self.expect("incompatible order", x="aDb")

    def test_an_element_must_not_vanish_without_a_deletion(self):
        self.add(append("x", "a"))
        self.add(append("x", "b"))
        self.add(read("x", "b"))
        self.expect("incompatible order", x="ab")

    def test_a_transaction_must_not_read_what_it_has_deleted(self):
        self.add(append("x", "a"))
        self.add(*delete("x", "a", "D"), read("x", "a"))
        self.expect("inconsistent read", x="aD")

    def test_a_lost_deletion(self):
        self.add(append("x", "a"))
        self.add(*delete("x", "a", "D"))
        self.expect("lost append", x="a")


class SavepointsTest(HistoryTest):
    def test_an_undone_append_must_have_no_effect(self):
        for kinds, x in ((), "a"), (["aborted read"], "ab"):
            self.add(append("x", "a"), SAVEPOINT, append("x", "b"), read("x", "ab"), ROLLBACK_TO, read("x", "a"))
            self.expect(*kinds, x=x)

    def test_no_transaction_may_read_an_undone_append(self):
        self.add(SAVEPOINT, append("x", "a"), ROLLBACK_TO, read("x", "a"))
        self.expect("inconsistent read")
        self.add(SAVEPOINT, append("x", "a"), ROLLBACK_TO)
        self.add(read("x", "a"))
        self.expect("aborted read")

    def test_a_released_append_counts_unless_an_outer_savepoint_is_rolled_back(self):
        for kinds, ending in (["lost append"], RELEASE), ((), ROLLBACK_TO):
            self.add(SAVEPOINT, append("x", "a"), SAVEPOINT, append("x", "b"), RELEASE, ending)
            self.expect(*kinds)

    def test_an_undone_deletion_restores_the_list(self):
        for kinds, elements in ((), "a"), (["inconsistent read"], ""):
            self.add(append("x", "a"))
            self.add(SAVEPOINT, *delete("x", "a", "D"), read("x"), ROLLBACK_TO, read("x", elements))
            self.expect(*kinds, x="a")

    def test_a_read_within_an_undone_savepoint_is_a_dependency(self):
        self.add(SAVEPOINT, read("x"), ROLLBACK_TO, append("y", "a"))
        self.add(read("y"), append("x", "b"))
        self.expect("not serializable", x="b", y="a")

    def test_a_write_without_effect_serializes_a_deferred_transaction_with_its_database(self):
        for reads_x in [touch("x")], [read("x"), SAVEPOINT, append("y", "c"), ROLLBACK_TO]:
            self.add(*reads_x, append("z", "a"))
            self.add(read("z"), append("x", "b"), mode="immediate")
            self.expect("not serializable", x="b", z="a")


class WorkloadTest(unittest.TestCase):
    """The real workload on stock SQLite, one transaction after the other."""

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.history = History(pathlib.Path(directory.name))
        self.connection = sqlite3.connect(":memory:", isolation_level=None)
        self.connection.executescript(f"ATTACH ':memory:' AS second; {SCHEMA}")

        settings = Settings(pathlib.Path(directory.name, "n1-1"), "1", "seed", 0, TIMEOUT, threading.Event())
        self.client = Client(settings, 0, "fresh", self.connection, random.Random(1))
        self.addCleanup(self.client.close)

    def anomalies(self):
        final = {key: tuple(elements) for key, elements in read_final_lists(self.connection).items()}
        return [anomaly.kind for anomaly in find_anomalies(self.history.transactions(), final)]

    def test_random_transactions_use_every_operation_and_have_no_anomaly(self):
        workload = Workload(random.Random(2))
        for _ in range(400):
            self.client.transact(workload.plan_write(0)._replace(think_s=0))
            self.client.transact(workload.plan_read(0))

        kinds = {operation.kind for each in self.history.transactions() for operation in each.operations}
        self.assertEqual({"read", "touch", "append", "delete", "savepoint", "release", "rollback"}, kinds)
        self.assertGreater(count_unchanged_writes(self.history.transactions(), []).committed, 30)
        self.assertEqual([], self.anomalies())

    def test_a_range_that_misses_a_new_row_is_stale(self):
        self.client.transact(Plan("autocommit", [Step("append", "main.item.2000")]))
        self.connection.execute("UPDATE item SET key = -key")
        self.client.transact(Plan("autocommit", [Step("read", "main.item.1000", slots=3)]))
        self.connection.execute("UPDATE item SET key = -key")
        self.assertEqual(["stale read"], self.anomalies())


class PartitionsTest(HistoryTest):
    PARTITIONS = [Partition("n1", begin_ns=10, stale_ns=20, led_ns=30, end_ns=40)]

    def test_a_read_counts_if_its_machine_is_cut_off_and_stale(self):
        for expected, freshness, process, begin in (((1, 0, 0, 1), "fresh", "n1-1", 25), ((0, 1, 0, 1), "linearizable", "n1-2", 25),
                                                    ((0, 0, 1, 0), "local", "n1-1", 25), ((1, 0, 0, 0), "fresh", "n1-1", 35),
                                                    ((), "fresh", "n1-1", 15), ((), "fresh", "n1-1", 45), ((), "fresh", "n2-1", 25)):
            self.transactions = []
            self.add(code=READ_UNCONFIRMED, freshness=freshness, process=process, during=(begin, 50))
            self.assertEqual(MinorityRequests(*expected), count_minority_requests(self.transactions, self.PARTITIONS))

    def test_a_commit_counts_if_it_has_changes_and_its_node_still_leads(self):
        for count, write, commit in (1, append("x", "a"), 15), (0, append("x", "a"), 5), (0, append("x", "a"), 35), (0, touch("x"), 15):
            self.transactions = []
            self.add(write, code=NOT_COMMITTED, process="n1-1", commit=commit)
            self.assertEqual(MinorityRequests(commits_on_deposed_leader=count), count_minority_requests(self.transactions, self.PARTITIONS))

    def test_only_local_reads_must_succeed_in_a_minority(self):
        for freshness, failed in ("fresh", 2), ("local", 3):
            self.add(read("x"), freshness=freshness, during=(0, 1))
            for process, during in ("n1-1", (5, 15)), ("n1-1", (45, 50)), ("n2-1", (5, 15)):
                self.add(code=SNAPSHOT_LOST, freshness=freshness, process=process, during=during)
            self.assertEqual(Reads(1, failed), count_reads(self.transactions, self.PARTITIONS, freshness))

    def test_too_few_successful_reads_do_not_suffice(self):
        self.assertEqual([True, False, False], [reads.reach(0.9) for reads in (Reads(9, 1), Reads(8, 2), Reads(0, 0))])


class ConflictsTest(HistoryTest):
    def test_a_writer_is_overtaken_by_a_whole_commit_to_its_database(self):
        for count, name, code, during in ((1, "y", 0, (11, 19)), (0, "y", 0, (9, 19)), (0, "y", 0, (11, 21)), (0, "z", 0, (11, 19)),
                                          (0, "y", NOT_COMMITTED, (11, 19))):
            self.transactions = []
            self.add(read("x", at=10), append("x", "a", at=20), commit=30)
            self.add(append(name, "b"), code=code, during=during)
            self.assertEqual(Conflicts(count, 0, 0), count_conflicts(self.transactions))

    def test_refusals_and_other_writers_do_not_count_as_overtaken(self):
        self.add(append("y", "a"), during=(11, 19))
        self.add(read("x", at=10), append("x", "b", at=20), commit=30, mode="immediate")
        self.add(append("x", "c", at=10), append("x", "d", at=20), commit=30)
        self.add(read("x", at=10), append("x", "e"), commit=0, code=BUSY_SNAPSHOT)
        self.add(read("x", at=10), append("x", "f", at=20), commit=30, code=BUSY_SNAPSHOT)
        self.assertEqual(Conflicts(0, 1, 1), count_conflicts(self.transactions))


class FilesTest(HistoryTest):
    def test_the_last_complete_line_of_a_transaction_counts(self):
        self.add(read("x", "ab"), append("x", "c"))
        committed, = self.transactions
        announced = committed._replace(code=NO_RESULT)
        with tempfile.TemporaryDirectory() as directory, open(f"{directory}/n1-1.0", "wb", buffering=0) as file:
            history = History(pathlib.Path(directory))
            file.write(announced.encode() + committed.encode()[:10])
            self.assertEqual([announced], history.transactions())
            file.write(committed.encode()[10:])
            self.assertEqual([committed], history.transactions())
