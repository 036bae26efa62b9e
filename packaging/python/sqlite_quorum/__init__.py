"""SQLite databases that are replicated to a majority of machines before COMMIT returns.

    import sqlite_quorum

    db = sqlite_quorum.connect("/var/lib/app/app.db", listen="10.0.0.1:9001", join="10.0.0.1,10.0.0.2,10.0.0.3")
    db.execute("CREATE TABLE IF NOT EXISTS note(text)")        # an ordinary sqlite3.Connection

`load()` alone is for frameworks that open their connections themselves, with a name such as
`file:/var/lib/app/app.db?vfs=dqlite&listen=10.0.0.1:9001`.
"""

import contextlib
import importlib
import os
import pathlib
import signal
import sqlite3
import sys
import threading
import urllib.parse
from typing import Any, Dict, NoReturn, Optional, Sequence, Union

__all__ = ["connect", "load", "path", "uri"]

_HERE = pathlib.Path(__file__).resolve().parent
# URI parameters that connect() finds among its options. `timeout` is left to sqlite3.connect().
_PARAMETERS = ("commit_timeout", "read", "voters", "standbys", "grace", "failure_domain", "weight", "clients", "idle", "page_size",
               "max_transaction", "tls", "plaintext", "advertise", "url", "http", "log", "may_host")
_lock = threading.Lock()
_loaded_with: Optional[Dict[str, Optional[str]]] = None  # the variables that the library has read

path = str(_HERE / "dqlite.so")
"""The library, for other ways to load it."""


def load() -> None:
    """Loads the library into this process: each connection that is opened from then on can use it.

    A later call does nothing, unless a variable DQLITE_* has changed: then the library reads the environment again.
    This also works in a Python whose sqlite3 module cannot load extensions, as pyenv builds it.
    """
    global _loaded_with
    with _lock:
        variables = {name: os.environ.get(name) for name in os.environ if "DQLITE_" in name.upper()}
        if variables == _loaded_with:
            return
        connection = sqlite3.connect(":memory:")
        try:
            if hasattr(connection, "enable_load_extension"):
                connection.enable_load_extension(True)
                connection.load_extension(path)
            else:
                _load_into_library()
        finally:
            connection.close()
        _loaded_with = variables


def _load_into_library() -> None:
    import ctypes  # here, since a Python may be built without it

    # Symbols are looked up in the module and in the libsqlite3 that it links. A module without a file is part of the program.
    sqlite = ctypes.CDLL(getattr(importlib.import_module("_sqlite3"), "__file__", None))
    # An SQLite without this function gives automatic extensions no routines to call.
    if not hasattr(sqlite, "sqlite3_load_extension"):
        raise RuntimeError("this Python has an SQLite inside that no extension can reach: use another build of Python, "
                           "such as the system's")
    entry_point = ctypes.CDLL(path).sqlite3_dqlite_init
    sqlite.sqlite3_auto_extension(entry_point)
    try:
        sqlite3.connect(":memory:").close()  # SQLite calls the entry point for it
    finally:
        sqlite.sqlite3_cancel_auto_extension(entry_point)


def _quote(value: object) -> str:
    text = ",".join(value) if isinstance(value, (list, tuple)) else str(value)
    if "\0" in text:
        raise ValueError(f"{text!r} has a null byte, where SQLite would cut it off")
    return urllib.parse.quote(os.fsencode(text), safe=":,/[]")


def uri(database: Union[str, "os.PathLike[str]"], **parameters: Any) -> str:
    """Returns the name under which the replicated database file is opened: `file:/srv/app.db?vfs=dqlite&listen=db1:9001`.

    `parameters` are those of docs/reference.md: listen, join, timeout, read, voters and others. None leaves one out.
    """
    file = _quote(os.fsdecode(database))
    authority = "//" if file.startswith("//") else ""  # an empty one, or the first directory would be taken for a host
    query = "&".join(f"{_quote(name)}={_quote(value)}" for name, value in {"vfs": "dqlite", **parameters}.items() if value is not None)
    return f"file:{authority}{file}?{query}"


def connect(database: Union[str, "os.PathLike[str]"], *, listen: Optional[str] = None,
            join: Union[str, Sequence[str], None] = None, **options: Any) -> sqlite3.Connection:
    """Opens the replicated database file, whose directory must exist, and starts this machine's node with the first call.

    listen   where the other machines reach this one: "10.0.0.1:9001". Without it the database is on this machine alone.
    join     all machines of the cluster, or any one member
    options  other URI parameters of docs/reference.md, such as tls="/etc/app/cluster.key", and those of sqlite3.connect().
             `timeout` is that of sqlite3.connect(); the cluster's is `commit_timeout`.
    """
    load()
    parameters = {name: options.pop(name, None) for name in _PARAMETERS}
    try:
        return sqlite3.connect(uri(database, listen=listen, join=join, **parameters), uri=True, **options)
    except sqlite3.OperationalError as error:
        with contextlib.closing(sqlite3.connect(":memory:")) as other:
            error.args = (other.execute("SELECT dqlite_last_error()").fetchone()[0] or str(error),)
        raise


def run() -> NoReturn:
    """The command dqlite-run."""
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):  # the program would inherit that
        signal.signal(ignored_by_python, signal.SIG_DFL)
    program = str(_HERE / "dqlite-run")
    os.execv(program, [program, *sys.argv[1:]])
