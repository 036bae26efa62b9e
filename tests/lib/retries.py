"""Which errors a test may retry. A busy machine can cause an election at any time, but any other error is a fault.

The errors of a failover are those that "Retrying" in docs/applications.md tells an application to retry. They are recognized
by their text, because the sqlite3 shell prints no extended result codes.
"""

import re

# SQLite's own messages. Only after these is dqlite_last_error() about this error, and not about an earlier one.
_WITHOUT_CAUSE = re.compile("database is locked|disk I/O error|readonly database|unable to open database|out of memory")
_FAILOVER = re.compile("|".join((
    "database is locked", "transaction not committed", "transaction outcome unknown", "read snapshot lost", "read=linearizable: ",
    "could not confirm its leadership", "has moved from this process to another", "cannot confirm that this machine's data is current",
    # SQL functions
    "no leader is known", "the leader is unreachable", "the leader has changed", "lost leadership", "just elected leader",
    "leadership is being transferred", "leadership transfer (failed|timed out|is already)", "no other voter is reachable",
    r"connection to member \d+ was lost", "timed out waiting for the (leader|membership change)")))

# The line that the library prints at the first failed read of a process.
REFUSED_READ = re.compile(r"\S+ error dqlite: a read failed: ")

# Other errors that several tests expect.
# SQLite does not retry if the schema changes while it connects to a virtual table (17 is SQLITE_SCHEMA).
LAG = r"no such table|vtable constructor failed: \w+ \(17\)"
REPAIR = "fetched (again|the pages) from"
RESERVED = "database not replicated yet"


def check_retry(error: str, cause: str | None, *also: str) -> None:
    """Fails the test unless the error is that of a failover, or matches one of the regular expressions in `also`.
    `cause` is the result of dqlite_last_error()."""
    text = f"{error}: {cause}" if _WITHOUT_CAUSE.search(error) else error
    is_expected = any(pattern and re.search(pattern, text) for pattern in also)
    assert is_expected or _FAILOVER.search(text), f"not the error of a failover: {text}"
