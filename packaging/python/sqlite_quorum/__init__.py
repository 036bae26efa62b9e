"""SQLite databases that are replicated to a majority of machines before COMMIT returns.

    import sqlite_quorum

    db = sqlite_quorum.connect("/var/lib/app/app.db", listen="10.0.0.1:9001", join="10.0.0.1,10.0.0.2,10.0.0.3",
                               tls="/etc/dqlite/notes.key")
    db.execute("CREATE TABLE IF NOT EXISTS note(text)")        # an ordinary sqlite3.Connection
    sqlite_quorum.retry(db, lambda db: db.execute("INSERT INTO note VALUES('hello')"))        # repeats the transaction if that is safe

If a framework opens its own connections, call `load()` and give the framework a URI such as
`file:/var/lib/app/app.db?vfs=dqlite&listen=10.0.0.1:9001&tls=/etc/dqlite/notes.key`.

Replication needs Linux. On macOS and Windows, the same calls open a plain file, and raise sqlite3.OperationalError if a parameter or a
variable asks for a cluster or an archive.
"""

import contextlib
import importlib
import logging
import os
import pathlib
import signal
import sqlite3
import sys
import threading
import urllib.parse
from typing import Any, Dict, NoReturn, Optional, Sequence, Set, Union

from . import _parameters, _plain
from ._errors import DROPPED, LEADERSHIP_LOST, NO_QUORUM, NODE_FAILED, NOT_COMMITTED, NOT_LEADER, READ_UNCONFIRMED, SNAPSHOT_LOST, classify
from ._retry import retry

__all__ = ["DROPPED", "LEADERSHIP_LOST", "NO_QUORUM", "NODE_FAILED", "NOT_COMMITTED", "NOT_LEADER", "READ_UNCONFIRMED", "SNAPSHOT_LOST",
           "classify", "connect", "load", "path", "retry", "uri"]

_HERE = pathlib.Path(__file__).resolve().parent
_lock = threading.Lock()
_loaded_with: Optional[Dict[str, Optional[str]]] = None  # the variables that the library has read
_directories: Set[str] = set()  # in which connect() has opened a database with `join`

path = str(_HERE / "dqlite.so")
"""The path of the extension library, for loading it by other means. The file exists only on Linux."""


def load() -> None:
    """Loads the extension into this process. Every connection opened afterward can use it.

    Later calls do nothing unless a DQLITE_* environment variable has changed, in which case the environment is read again.
    This also works in a Python whose sqlite3 module cannot load extensions, such as a default pyenv build.
    """
    global _loaded_with
    if _plain.SYSTEM:
        _plain.check_variables()
        return

    with _lock:
        variables = {name: os.environ.get(name) for name in os.environ if "DQLITE_" in name.upper()}
        if variables == _loaded_with:
            return
        _check_installed(path)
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


def _check_installed(file: str) -> None:
    if not os.path.exists(file):
        raise RuntimeError(f"{file} is missing; install the Linux wheel for this CPU architecture and C library, and do not copy "
                           "packages from macOS or Windows")
    _check_c_library()


def _check_c_library() -> None:
    """pip installs the wheel that fits, but a directory of packages may have been copied from another system."""
    try:
        running = "glibc" if os.confstr("CS_GNU_LIBC_VERSION") else "musl"
    except (OSError, ValueError):
        running = "musl"
    try:
        with open(_HERE / "dqlite-run", "rb") as program:  # it names its dynamic loader near its beginning
            built = "musl" if b"/ld-musl-" in program.read(1024) else "glibc"
    except OSError:
        return  # a bundler has left the command out
    if built != running:
        raise RuntimeError(f"wrong C library: this sqlite-quorum was built for {built}, but Python uses {running}; install the "
                           f"{'musllinux' if running == 'musl' else 'manylinux'} wheel")


def _load_into_library() -> None:
    import ctypes  # here, since a Python may be built without it

    # Symbols are looked up in the module and in the libsqlite3 that it links. A module without a file is part of the program.
    sqlite = ctypes.CDLL(getattr(importlib.import_module("_sqlite3"), "__file__", None))
    # An SQLite without this function gives automatic extensions no routines to call.
    if not hasattr(sqlite, "sqlite3_load_extension"):
        raise RuntimeError("cannot load dqlite: this Python's built-in SQLite does not support extensions; use another build of Python, "
                           "such as the system Python")
    entry_point = ctypes.CDLL(path).sqlite3_dqlite_init
    sqlite.sqlite3_auto_extension(entry_point)
    try:
        sqlite3.connect(":memory:").close()  # SQLite calls the entry point for it
    finally:
        sqlite.sqlite3_cancel_auto_extension(entry_point)


def _quote(value: object) -> str:
    text = ",".join(value) if isinstance(value, (list, tuple)) else str(value)
    if "\0" in text:
        raise ValueError(f"{text!r} contains a null byte, at which SQLite would truncate it")
    return urllib.parse.quote(os.fsencode(text), safe=":,/[]")


def uri(database: Union[str, "os.PathLike[str]"], **parameters: Any) -> str:
    """Returns the URI that opens a replicated database, such as `file:/srv/app.db?vfs=dqlite&listen=127.0.0.1:9001`.

    `parameters` are the URI parameters in docs/reference.md, such as listen, join, timeout, read and voters.
    A parameter whose value is None is omitted. On macOS and Windows, the URI opens a plain file.
    """
    file = _quote(_plain.with_slashes(os.fsdecode(database)))
    if _plain.SYSTEM:
        _plain.check_parameters(parameters)
        _plain.check_variables()
        _plain.check_no_node(os.fsdecode(database))
    else:
        parameters = {"vfs": "dqlite", **parameters}

    authority = "//" if file.startswith("//") else ""  # an empty one, or the first directory would be taken for a host
    query = "&".join(f"{_quote(name)}={_quote(value)}" for name, value in parameters.items() if value is not None)
    return f"file:{authority}{file}?{query}"


def _warn_if_joining(connection: sqlite3.Connection, database: Union[str, "os.PathLike[str]"]) -> None:
    """Logs what a new node is waiting for, because its writes can only say "database is locked"."""
    directory = os.path.dirname(os.path.realpath(database))
    if directory in _directories:
        return
    _directories.add(directory)
    # Another connection asks for the health, because this one would read its schema first.
    with contextlib.suppress(sqlite3.Error), contextlib.closing(sqlite3.connect(":memory:")) as other:
        if not sqlite3.Cursor(connection).execute("SELECT 1 WHERE dqlite_leader() IS NULL").fetchall():
            return
        for problem, in other.execute("SELECT problem FROM dqlite_health(?) WHERE is_self AND state = 'joining'", (directory,)):
            logging.getLogger(__name__).warning("sqlite_quorum: %s", problem)


def connect(database: Union[str, "os.PathLike[str]"], *, listen: Optional[str] = None,
            join: Union[str, Sequence[str], None] = None, **options: Any) -> sqlite3.Connection:
    """Opens a replicated database. Its directory must exist. The first call starts this machine's node.

    listen   the address at which other machines reach this node, such as "10.0.0.1:9001".
             Without it, the database exists only on this machine.
    join     the addresses of all machines in the cluster, or the address of any one member.
    options  other URI parameters (see docs/reference.md), and arguments of sqlite3.connect().
             `tls` is the path of the cluster key, which every address but loopback requires. tls="off" admits everyone.
             `timeout` is the busy timeout of sqlite3.connect(); the cluster's timeout is `commit_timeout`, such as "30s".
    """
    load()
    parameters = {name: options.pop(name) for name in _parameters.NAMES if name in options and name != "timeout"}
    try:
        connection: sqlite3.Connection = sqlite3.connect(uri(database, listen=listen, join=join, **parameters), uri=True, **options)
    except sqlite3.OperationalError as error:
        if _plain.SYSTEM:
            raise
        with contextlib.closing(sqlite3.connect(":memory:")) as other:
            error.args = (other.execute("SELECT dqlite_last_error()").fetchone()[0] or str(error),)
        raise
    if join is not None:
        _warn_if_joining(connection, database)
    return connection


def _become(command: str) -> NoReturn:
    if _plain.SYSTEM:
        sys.exit(f"{command}: cannot run on {_plain.SYSTEM}: the command needs Linux; use a Linux container, or work on a plain file without it")

    program = str(_HERE / command)
    try:
        _check_installed(program)
    except RuntimeError as error:
        sys.exit(f"{command}: {error}")

    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):  # the program would inherit that
        signal.signal(ignored_by_python, signal.SIG_DFL)
    os.execv(program, [program, *sys.argv[1:]])


def run() -> NoReturn:
    """The entry point of the dqlite-run command."""
    _become("dqlite-run")


def ctl() -> NoReturn:
    """The entry point of the dqlite-ctl command."""
    _become("dqlite-ctl")
