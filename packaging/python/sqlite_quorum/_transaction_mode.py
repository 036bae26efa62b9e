"""Gives retry() the same transaction control on every connection, whatever its `isolation_level` and `autocommit` are."""

import contextlib
import sqlite3
from typing import Any, Iterator

from . import _errors

_LEGACY_TRANSACTION_CONTROL = -1  # the value of `autocommit` with which `isolation_level` applies, as it always does before Python 3.12


class _BackupStatus(Exception):
    """Ends a backup after its first step, and carries the result code of that step."""


def _is_backup_busy(db: sqlite3.Connection, schema: str) -> bool:
    def stop(status: int, remaining: int, total: int) -> None:
        raise _BackupStatus(status)

    with contextlib.closing(sqlite3.connect(":memory:")) as target:
        try:
            db.backup(target, pages=1, progress=stop, name=schema)
        except _BackupStatus as status:
            return status.args == (_errors.SQLITE_BUSY,)
    return False


def _has_written(db: sqlite3.Connection, schema: str) -> bool:
    """True if the open transaction has written to the database. Python lacks sqlite3_txn_state(), but SQLite refuses to back up such a database."""
    if not _is_backup_busy(db, schema):
        return False

    # Another connection's lock can refuse a backup too, but not once this transaction has read.
    quoted = schema.replace('"', '""')
    try:
        db.execute(f'PRAGMA "{quoted}".schema_version').fetchall()
    except sqlite3.OperationalError as error:
        if _errors.is_busy(error):
            return False
        raise
    return _is_backup_busy(db, schema)


def _is_in_callers_transaction(db: sqlite3.Connection) -> bool:
    """With autocommit=False, a transaction is always open. It counts only if it has written."""
    if not db.in_transaction or getattr(db, "autocommit", None) is not False:
        return db.in_transaction

    # A cursor that is created directly has no row factory. With another text factory, the names may be bytes.
    names = [row[1] for row in sqlite3.Cursor(db).execute("PRAGMA database_list").fetchall()]
    return any(_has_written(db, name if isinstance(name, str) else name.decode()) for name in names)


@contextlib.contextmanager
def legacy_mode(db: sqlite3.Connection) -> Iterator[None]:
    """Switches to the default mode of sqlite3, with no transaction open. Raises an error, and changes nothing, inside a transaction.

    In that mode, commit() and rollback() work, and a write that follows SQLite's own rollback opens a transaction instead of committing.
    """
    if _is_in_callers_transaction(db):
        raise sqlite3.ProgrammingError("cannot retry inside a transaction: its earlier statements would not be repeated; "
                                       "commit or roll back first, or move them into `work`")

    temporary = {"isolation_level": "DEFERRED", "autocommit": _LEGACY_TRANSACTION_CONTROL}
    saved: "dict[str, Any]" = {name: getattr(db, name) for name in temporary if hasattr(db, name)}
    try:
        for name in saved:
            setattr(db, name, temporary[name])
        if db.in_transaction:
            db.rollback()
        yield
    finally:
        # If a rollback has failed, restoring either attribute could commit the transaction. A closed connection has no mode.
        with contextlib.suppress(sqlite3.ProgrammingError):
            if not db.in_transaction:
                for name, value in saved.items():
                    setattr(db, name, value)
