"""Runs a transaction, and repeats it after the errors of a failover or a conflict."""

import collections.abc
import contextlib
import random
import sqlite3
import sys
import time
from typing import Callable, Iterator, Optional, TypeVar

from . import _errors, _transaction_mode

_Result = TypeVar("_Result")

# This savepoint disappears with the transaction. `in_transaction` would miss that, because `work` may have begun another.
_MARK = "sqlite_quorum_retry"
_FIRST_PAUSE_S = 0.01
_LONGEST_PAUSE_S = 0.2


@contextlib.contextmanager
def _noting_cause(db: sqlite3.Connection) -> Iterator[None]:
    """Adds the library's explanation to an error, whose own message may only be "disk I/O error"."""
    try:
        yield
    except sqlite3.OperationalError as error:
        # After any other error, dqlite_last_error() may describe an earlier one.
        is_from_library = (_errors.code_of(error) or 0) >= _errors.NO_QUORUM
        if is_from_library and sys.version_info >= (3, 11):
            with contextlib.suppress(sqlite3.Error):
                cause, = sqlite3.Cursor(db).execute("SELECT dqlite_last_error()").fetchone()
                if cause:
                    error.add_note(str(cause))
        raise


def _check_same_transaction(db: sqlite3.Connection) -> None:
    try:
        db.execute(f"RELEASE {_MARK}")
    except sqlite3.OperationalError as error:
        if "no such savepoint" not in str(error):
            raise
        raise sqlite3.ProgrammingError("the transaction ended inside `work`, which may have committed part of its changes; `work` must not call "
                                       "commit(), rollback() or executescript(), use `with db`, or ignore an error that rolls back") from None


def _run_work(db: sqlite3.Connection, work: Callable[[sqlite3.Connection], _Result]) -> _Result:
    db.execute(f"SAVEPOINT {_MARK}")
    try:
        result = work(db)
    except Exception as error:
        # SQLite may roll back by itself after the other transient errors, but not after this one.
        if _errors.is_busy(error):
            _check_same_transaction(db)
        raise

    if isinstance(result, (collections.abc.Awaitable, collections.abc.Generator, collections.abc.AsyncGenerator)):
        raise TypeError(f"`work` returned an object of type {type(result).__name__}, whose code would run after the COMMIT; pass an ordinary function")
    _check_same_transaction(db)
    return result


def _attempt(db: sqlite3.Connection, work: Callable[[sqlite3.Connection], _Result], ignored: Optional[BaseException]) -> _Result:
    try:
        with _noting_cause(db):
            db.execute("BEGIN IMMEDIATE")
        result = _run_work(db, work)
        with _noting_cause(db):
            db.commit()
        return result
    except BaseException as error:
        try:
            db.rollback()
        except Exception:
            # A failed ROLLBACK means that `error` may stem from unconfirmed reads, so its own error counts instead.
            # That error would cause a retry, which must not follow an interruption, a misuse or an unknown outcome.
            is_final = not isinstance(error, Exception) or isinstance(error, sqlite3.ProgrammingError)
            if not is_final and not _errors.has_unknown_outcome(error, ignored):
                raise
        raise


def retry(db: sqlite3.Connection, work: Callable[[sqlite3.Connection], _Result], idempotent: bool = False, timeout: float = 30) -> _Result:
    """Runs `work(db)` between BEGIN IMMEDIATE and COMMIT, and returns its result. Needs Python 3.11.

    After an error that classify() calls "retry", the transaction is rolled back and repeated. So `work` must have no effects outside the
    database, and must not end the transaction. `db` must not be inside a transaction; with autocommit=False, it must not have written.

    idempotent  True if `work` may be committed twice. The transaction is then also repeated after an unknown outcome.
    timeout     the seconds after which no further attempt begins. The last error is then raised.

    If no attempt succeeds and one had an unknown outcome, the error of that attempt is raised, whatever errors followed.
    """
    _errors.check_python("retry")
    if not isinstance(db, sqlite3.Connection):
        raise TypeError(f"cannot retry on an object of type {type(db).__name__}; pass a sqlite3.Connection, or use classify() with a framework")
    if not isinstance(idempotent, bool):
        raise TypeError(f"invalid value {idempotent!r} for `idempotent`; pass True or False")
    if not isinstance(timeout, (int, float)) or not timeout >= 0:
        raise ValueError(f"invalid value {timeout!r} for `timeout`; pass a number of seconds that is not negative")

    deadline = time.monotonic() + timeout
    pause_s = _FIRST_PAUSE_S
    unknown: Optional[Exception] = None
    # An error that the caller is handling becomes the context of every error here, but belongs to another transaction.
    ignored = sys.exc_info()[1]

    with _transaction_mode.legacy_mode(db):
        while True:
            try:
                return _attempt(db, work, ignored)
            except Exception as error:
                is_unknown = _errors.has_unknown_outcome(error, ignored)
                if is_unknown:
                    unknown = error

                may_repeat = idempotent if is_unknown else _errors.is_transient(error)
                remaining_s = deadline - time.monotonic()
                if not may_repeat or remaining_s <= 0 or db.in_transaction:
                    if unknown is None or is_unknown:
                        raise
                    raise unknown from error

            time.sleep(min(random.uniform(pause_s / 2, pause_s), remaining_s))
            pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)
