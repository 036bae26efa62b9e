"""The analysis of the isolation checker finds each anomaly in a synthetic history, and accepts what the guarantees allow."""

import itertools
import pathlib
import tempfile
import unittest

from history import BUSY_SNAPSHOT, LEADERSHIP_LOST, NOT_COMMITTED, SNAPSHOT_LOST
from isolation.anomalies import find_anomalies
from isolation.conflicts import Conflicts, count_conflicts
from isolation.transactions import NO_RESULT, ROLLED_BACK, History, Operation, Transaction

KEYS = {"x": "main.t.x", "y": "main.t.y", "z": "second.t.z"}
TIMEOUT = 1000


def read(name, elements="", at=0):
    return Operation(False, KEYS[name], tuple(elements), at)


def append(name, element, at=0):
    return Operation(True, KEYS[name], (element,), at)


class HistoryTest(unittest.TestCase):
    """Each element is one character. By default, all transactions overlap, and each has its own machine."""

    def setUp(self):
        self.transactions = []

    def add(self, *operations, code=0, mode="deferred", linearizable=False, during=(0, 100), commit=None, process=None):
        name = f"T{len(self.transactions) + 1}"
        process = process or f"{name}-1"
        begin, end = during
        self.transactions.append(Transaction(name, process.partition("-")[0], process, mode, linearizable, TIMEOUT, begin,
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
        self.add(read("x"), append("x", "a"), read("x", "a"), append("x", "b"), during=(0, 1), linearizable=True)
        self.add(read("x", "ab"), append("z", "c"), append("x", "d"), during=(2, 3), linearizable=True)
        self.add(read("x", "abd"), read("y"), read("z", "c"), during=(4, 5), linearizable=True)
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
        self.add(read("x"), during=(2, 3), linearizable=True, process="n1-1")
        self.expect(x="a")

    def test_the_reads_of_an_unknown_outcome_count_if_it_took_effect(self):
        for kinds, y in ((), ""), (["aborted read"], "b"):
            self.add(read("x", "a"), append("y", "b"), code=LEADERSHIP_LOST)
            self.expect(*kinds, y=y)

    def test_a_write_transaction_that_fails_may_have_read_anything(self):
        self.add(append("x", "a"), code=NOT_COMMITTED)
        self.add(append("y", "b"), read("x", "a"), code=NOT_COMMITTED)
        self.add(read("x", "a"), mode="immediate", code=ROLLED_BACK)
        self.expect()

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
    def test_only_a_linearizable_read_must_see_an_earlier_commit(self):
        for kinds, linearizable, begin in ((), False, 11), ((), True, 9), (["stale read"], True, 11):
            self.add(append("x", "a"), during=(0, 10))
            self.add(read("x"), during=(begin, 20), linearizable=linearizable)
            self.expect(*kinds, x="a")

    def test_a_linearizable_read_must_see_what_an_earlier_read_saw(self):
        self.add(append("x", "a"))
        self.add(read("x", "a"), during=(1, 2))
        self.add(read("x"), during=(3, 4), linearizable=True)
        self.expect("stale read", x="a")

    def test_the_cycle_omits_the_transactions_in_between(self):
        self.add(append("x", "a"), during=(0, 1))
        for time in range(2, 2000, 2):
            self.add(read("x", "a"), during=(time, time + 1), linearizable=True)
        self.add(read("x"), during=(3000, 3001), linearizable=True)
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
