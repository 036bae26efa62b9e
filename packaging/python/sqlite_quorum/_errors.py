"""The extended result codes of the library, and what an application may do after each. docs/reference.md describes the codes."""

import sqlite3
import sys
from typing import TYPE_CHECKING, List, Optional

if TYPE_CHECKING:
    from typing import Literal

NO_QUORUM = 10245
NOT_LEADER = 10248
DROPPED = 10254
LEADERSHIP_LOST = 10506
NOT_COMMITTED = 10762
NODE_FAILED = 11018
SNAPSHOT_LOST = 11274
READ_UNCONFIRMED = 11530

# The module sqlite3 has these two only from Python 3.11 on.
SQLITE_BUSY = 5
SQLITE_NOMEM = 7


def check_python(function: str) -> None:
    """Raises an error if this Python hides result codes, because an unknown outcome would then look like an ordinary error."""
    if sys.version_info < (3, 11):
        raise RuntimeError(f"cannot use sqlite_quorum.{function}(): this Python's sqlite3 module reports no result codes; use Python 3.11 or later")


def _wrapped(error: BaseException) -> Optional[BaseException]:
    """Returns the error that `error` wraps. SQLAlchemy keeps it in `orig`, and Django in `__cause__`."""
    original = getattr(error, "orig", None)
    return original if isinstance(original, BaseException) else error.__cause__


def code_of(error: BaseException) -> Optional[int]:
    """Returns the extended result code of the SQLite error that `error` is or wraps."""
    seen = set()
    current: Optional[BaseException] = error
    while current is not None and id(current) not in seen:
        if isinstance(current, MemoryError):
            return SQLITE_NOMEM
        if isinstance(current, sqlite3.Error):
            return getattr(current, "sqlite_errorcode", None)
        seen.add(id(current))
        current = _wrapped(current)
    return None


def is_busy(error: BaseException) -> bool:
    """True if the primary result code is SQLITE_BUSY, as it is for NO_QUORUM."""
    return (code_of(error) or 0) & 0xFF == SQLITE_BUSY


def is_transient(error: BaseException) -> bool:
    """True if the statement that raised `error` has committed nothing, and may succeed on this machine later."""
    return is_busy(error) or code_of(error) in (NOT_COMMITTED, SNAPSHOT_LOST, READ_UNCONFIRMED, SQLITE_NOMEM)


def has_unknown_outcome(error: BaseException, ignored: Optional[BaseException] = None) -> bool:
    """True if `error` is LEADERSHIP_LOST, contains it, or was raised while it was being handled. The search stops at `ignored`."""
    seen = {id(ignored)}
    pending: List[object] = [error]
    while pending:
        current = pending.pop()
        if not isinstance(current, BaseException) or id(current) in seen:
            continue
        if getattr(current, "sqlite_errorcode", None) == LEADERSHIP_LOST:
            return True

        seen.add(id(current))
        pending += [_wrapped(current), current.__cause__, current.__context__]
        group = getattr(current, "exceptions", None)
        if isinstance(group, tuple):
            pending += group
    return False


def classify(error: BaseException) -> "Optional[Literal['retry', 'unknown', 'elsewhere']]":
    """Returns what to do about an error of sqlite3, Django or SQLAlchemy. Needs Python 3.11.

    "retry"      The transaction was not committed. Roll back, and repeat all of it.
    "unknown"    The transaction may have been committed. Repeat it only if it is idempotent.
                 This is also the answer for an error that was raised while such an error was being handled.
    "elsewhere"  The transaction was not committed, and this machine cannot write. Send the request to another machine.
    None         Handle the error as you would with SQLite.
    """
    check_python("classify")
    if not isinstance(error, BaseException):
        raise TypeError(f"cannot classify an object of type {type(error).__name__}; pass the exception itself")

    if has_unknown_outcome(error):
        return "unknown"
    if is_transient(error):
        return "retry"
    if code_of(error) in (NOT_LEADER, NODE_FAILED):
        return "elsewhere"
    return None
