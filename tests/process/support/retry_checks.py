"""Checks classify() and retry() with simulated errors, in whichever Python and with whichever sqlite_quorum it is run.

It uses the current directory, and prints nothing but the summary of unittest if all is well.
"""

import itertools
import sqlite3
import sys
import unittest
import warnings
from unittest import mock

import sqlite_quorum
from sqlite_quorum import LEADERSHIP_LOST, NOT_COMMITTED, NOT_LEADER, classify, retry

MODES = [{"isolation_level": level} for level in ("", None, "IMMEDIATE")]
if sys.version_info >= (3, 12):
    MODES += [{"autocommit": value, "isolation_level": level} for value in (True, False) for level in ("", None)]


def error_with(code):
    error = sqlite3.OperationalError(f"code {code}")
    error.sqlite_errorcode = code
    return error


def raised_during(later, earlier):
    later.__context__ = earlier
    return later


class Failing(sqlite3.Connection):
    """Each commit() takes the next of `failures`, which are pairs of an error and whether the transaction is committed."""

    failures = ()
    rollback_error = None

    def commit(self):
        if not self.failures:
            return super().commit()
        error, is_committed = self.failures.pop(0)
        if is_committed:
            super().commit()
        raise error

    def rollback(self):
        super().rollback()
        error, self.rollback_error = self.rollback_error, None
        if error:
            raise error


class ClassifyTest(unittest.TestCase):
    def test_each_code(self):
        expected = {"retry": (5, 261, 517, 10245, 10762, 11274, 11530), "unknown": (10506,), "elsewhere": (10248, 11018),
                    None: (1, 6, 8, 10, 13, 14, 2067, 10254)}
        for result, codes in expected.items():
            self.assertEqual([result] * len(codes), [classify(error_with(code)) for code in codes])
        self.assertEqual(["retry", None, None], [classify(error) for error in (MemoryError(), ValueError(), sqlite3.ProgrammingError())])

    def test_only_an_unknown_outcome_shows_through_a_later_error(self):
        self.assertEqual("unknown", classify(raised_during(MemoryError(), error_with(LEADERSHIP_LOST))))
        self.assertEqual("unknown", classify(ExceptionGroup("", [error_with(5), error_with(LEADERSHIP_LOST)])))  # noqa: F821
        self.assertIsNone(classify(raised_during(ValueError(), error_with(5))))

    def test_an_error_that_is_its_own_cause(self):
        error = ValueError()
        error.__cause__ = error
        self.assertIsNone(classify(error))

    def test_a_code_or_an_old_python_is_refused(self):
        self.assertRaisesRegex(TypeError, "pass the exception", classify, LEADERSHIP_LOST)
        with mock.patch("sys.version_info", (3, 10)):
            self.assertRaisesRegex(RuntimeError, "Python 3.11", classify, ValueError())
            self.assertRaisesRegex(RuntimeError, "Python 3.11", retry, None, None)


class InOneMode:
    """A subclass has `mode`."""

    numbers = itertools.count()

    def connect(self, **options):
        db = sqlite_quorum.connect("app.db", commit_timeout="60s", **{"timeout": 60, **options})
        self.addCleanup(db.close)
        return db

    def setUp(self):
        self.table = f"t{next(self.numbers)}"
        self.other = self.connect(isolation_level=None)
        self.other.execute(f"CREATE TABLE {self.table}(x)")
        self.db = self.connect(factory=Failing, **self.mode)
        self.attempts = 0
        self.state_before = self.state()

    def state(self):
        return self.db.isolation_level, getattr(self.db, "autocommit", None), self.db.in_transaction

    def insert(self, db):
        self.attempts += 1
        db.execute(f"INSERT INTO {self.table} VALUES(1)")
        return self.attempts

    def insert_and_raise(self, *errors):
        pending = list(errors)

        def work(db):
            self.insert(db)
            if pending and (error := pending.pop(0)):
                raise error
        return work

    def check(self, attempts, rows):
        self.assertEqual((attempts, rows), (self.attempts, *self.other.execute(f"SELECT count(*) FROM {self.table}").fetchone()))
        self.assertEqual(self.state_before, self.state())

    def error_of(self, work, **options):
        with self.assertRaises(BaseException) as raised:
            retry(self.db, work, **options)
        return raised.exception

    def test_transient_errors_are_retried(self):
        self.db.failures = [(error_with(NOT_COMMITTED), False)]
        retry(self.db, self.insert_and_raise(error_with(517), MemoryError()))
        self.check(attempts=4, rows=1)
        self.assertEqual(5, retry(self.db, self.insert))

    def test_other_errors_roll_back(self):
        for error in (ValueError(), KeyboardInterrupt(), error_with(NOT_LEADER)):
            self.assertIs(error, self.error_of(self.insert_and_raise(error), idempotent=True))
        self.check(attempts=3, rows=0)

    def test_an_unknown_outcome_is_repeated_only_if_idempotent(self):
        unknown = error_with(LEADERSHIP_LOST)
        self.db.failures = [(unknown, True), (unknown, False)]
        self.assertIs(unknown, self.error_of(self.insert))
        self.check(attempts=1, rows=1)
        retry(self.db, self.insert, idempotent=True)
        self.check(attempts=3, rows=2)

    def test_a_later_error_does_not_hide_an_unknown_outcome(self):
        for later in (ValueError(), error_with(NOT_LEADER)):
            unknown = error_with(LEADERSHIP_LOST)
            self.db.failures = [(unknown, False)]
            self.assertIs(unknown, self.error_of(self.insert_and_raise(None, error_with(5), later), idempotent=True))
            self.assertIs(later, unknown.__cause__)
        self.check(attempts=6, rows=0)

    def test_the_timeout_does_not_hide_an_unknown_outcome(self):
        unknown = error_with(LEADERSHIP_LOST)
        self.db.failures = [(unknown, False), (error_with(NOT_COMMITTED), False)]
        with mock.patch("time.monotonic", side_effect=[0, 1, 31]):
            self.assertIs(unknown, self.error_of(self.insert, idempotent=True))
        self.check(attempts=2, rows=0)

    def test_a_failed_rollback_replaces_only_an_error_that_unconfirmed_reads_can_cause(self):
        def work(db):
            self.insert(db)
            if errors:
                db.rollback_error = MemoryError()
                raise errors.pop()

        for error in (error_with(LEADERSHIP_LOST), KeyboardInterrupt()):
            errors = [error]
            self.assertIs(error, self.error_of(work))
        errors = [sqlite3.IntegrityError()]
        retry(self.db, work)
        self.check(attempts=4, rows=1)

    def test_an_unknown_outcome_that_the_caller_is_handling_prevents_no_retry(self):
        try:
            raise error_with(LEADERSHIP_LOST)
        except sqlite3.Error:
            retry(self.db, self.insert_and_raise(error_with(5)))
        self.check(attempts=2, rows=1)

    def test_a_locked_database_is_retried_until_the_timeout(self):
        self.db.execute("PRAGMA busy_timeout = 0")
        self.other.execute("BEGIN EXCLUSIVE")
        self.assertEqual("retry", classify(self.error_of(self.insert, timeout=0)))
        with mock.patch("time.sleep", side_effect=lambda _: self.other.rollback()):
            retry(self.db, self.insert)
        self.check(attempts=1, rows=1)

    def test_an_open_transaction_is_refused_and_kept(self):
        if not self.db.in_transaction:
            self.db.execute("BEGIN")
        self.insert(self.db)
        self.assertIn("cannot retry inside a transaction", str(self.error_of(self.insert)))
        self.assertEqual([(0,)], self.other.execute(f"SELECT count(*) FROM {self.table}").fetchall())
        self.db.execute("COMMIT")
        self.assertEqual([(1,)], self.other.execute(f"SELECT count(*) FROM {self.table}").fetchall())

    def test_an_earlier_read_or_a_row_factory_does_no_harm(self):
        self.db.row_factory, self.db.text_factory = lambda *_: None, bytes
        self.db.execute(f"SELECT * FROM {self.table}").fetchall()
        retry(self.db, self.insert)
        self.check(attempts=1, rows=1)

    def test_a_nested_call_is_refused(self):
        self.assertIn("cannot retry inside a transaction", str(self.error_of(lambda db: retry(db, self.insert))))
        self.check(attempts=0, rows=0)

    def test_work_that_commits_is_not_repeated(self):
        for error in (None, error_with(5)):
            def work(db):
                self.insert(db)
                db.commit()
                db.execute(f"INSERT INTO {self.table} VALUES(2)")
                if error:
                    raise error
            refusal = self.error_of(work)
            self.assertIn("ended inside `work`", str(refusal))
            self.assertIsNone(classify(refusal))
        self.check(attempts=2, rows=2)

    def test_a_write_after_an_ignored_rollback_is_not_committed(self):
        def work(db):
            db.execute("ROLLBACK")
            self.insert(db)
        self.assertIn("ended inside `work`", str(self.error_of(work)))
        self.check(attempts=1, rows=0)

    def test_wrong_arguments_change_nothing(self):
        async def coroutine(db):
            self.insert(db)

        with warnings.catch_warnings():
            warnings.simplefilter("ignore")  # the coroutine is never awaited
            self.assertIn("ordinary function", str(self.error_of(coroutine)))
        self.assertIn("`timeout`", str(self.error_of(self.insert, timeout=float("nan"))))
        self.assertIn("`idempotent`", str(self.error_of(self.insert, idempotent=10)))
        self.assertRaisesRegex(TypeError, "pass a sqlite3.Connection", retry, self.db.cursor(), self.insert)
        self.check(attempts=0, rows=0)


def load_tests(loader, tests, _):
    for mode in MODES:
        tests.addTests(loader.loadTestsFromTestCase(type(f"RetryTest{mode}", (InOneMode, unittest.TestCase), {"mode": mode})))
    return tests


unittest.main(testRunner=unittest.TextTestRunner(sys.stdout))
