"""The module's behavior on macOS and Windows, where the library does not run and a database is a plain file.

A database that was meant to be replicated, archived or restored is refused there. packaging/node/plain.js has the same rules.
"""

import os
import pathlib
import re
import sqlite3
import sys
from typing import Mapping, Optional

SYSTEM: Optional[str] = {"darwin": "macOS", "win32": "Windows"}.get(sys.platform)
"""The name of this system if it opens plain files. On all others, a missing library is an error."""

_REFUSED = ("listen", "advertise", "join", "role", "archive", "restore", "restore_from")
_HAVE_OFF = ("archive", "restore_from")
_OFF = ("off", "none", "no", "false", "0")
_PADDING = " \t\r\n\ufeff\xa0\u200b\"'"  # the library ignores or refuses these around a setting


def _is_refused(name: str, value: str) -> bool:
    is_off = name in _HAVE_OFF and value.strip(_PADDING).lower() in _OFF
    return name in _REFUSED and not is_off


def _refusal(what: str) -> sqlite3.OperationalError:
    return sqlite3.OperationalError(f"cannot use {what} on {SYSTEM}: replication and archives need Linux; "
                                    "remove the setting to open a plain file, or run the program on Linux")


def check_parameters(parameters: Mapping[str, object]) -> None:
    """Raises an error if a URI parameter needs the library."""
    for name, value in parameters.items():
        if value is not None and _is_refused(name.lower(), str(value)):
            raise _refusal(f"the parameter '{name}'")


def check_variables() -> None:
    """Raises an error if a variable needs the library, or names the database of a node. An empty variable counts as unset."""
    for variable, padded in os.environ.items():
        found = re.match(r"(?:export\s+)?dqlite_(.*)", variable.strip(_PADDING).lower())
        value = padded.strip(_PADDING)
        if not found or not value:
            continue

        name = found[1]
        if _is_refused(name, value):
            raise _refusal(f"the variable {variable}")
        if name == "database":
            check_no_node(os.path.expanduser(value))


def check_no_node(database: str) -> None:
    """Raises an error if the file or directory belongs to a node, for example to one in a container that shares the directory."""
    path = pathlib.Path(os.path.realpath(database))
    own = path if os.path.isdir(path) else path.parent
    for directory in (own, *own.parents):
        node = directory / "dqlite-node"
        if not os.path.exists(node):
            continue
        has_subdirectories = any(os.path.exists(node / marker) for marker in ("subdirectories", "subdirectories.copy"))
        if directory != own and not has_subdirectories:
            return
        raise sqlite3.OperationalError(f"cannot open {database} on {SYSTEM}: it belongs to the node in {node}, and replication needs Linux; "
                                       "open a backup in another directory")


def with_slashes(file: str) -> str:
    r"""Returns a path as SQLite expects it in a URI: /C:/data/app.db for C:\data\app.db."""
    if SYSTEM != "Windows":
        return file
    file = file.replace("\\", "/")
    return f"/{file}" if file[1:3] == ":/" else file
