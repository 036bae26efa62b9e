#!/usr/bin/env python3
"""Checks that includes lead in one direction only, between the modules and inside each of them.

A folder may include itself, the folders before it in its module, and the modules that its module uses. Admin commands run
on threads that must not call SQLite, so extension/admin must not include SQLite's API, not even through another header.
In extension/launcher and its subfolders, the units (a header and the source of the same name) must not include each other in a circle.
"""

import functools
import graphlib
import pathlib
import re
import sys

FOLDERS = {
    "codec": ("codec/base", "codec"),
    "raft": ("raft/core", "raft/log", "raft/tls", "raft/net", "raft", "raft/loop", "raft/recovery", "raft/pipeline",
             "raft/membership", "raft/locks", "raft/bootstrap", "raft/node"),
    "vfs": ("vfs/os", "vfs/pages", "vfs/file", "vfs/lock", "vfs/database", "vfs/commit", "vfs/replica", "vfs/link", "vfs/access",
            "vfs/sharing", "vfs/options", "vfs/sqlite"),
    "extension": ("extension/client", "extension/archive/store", "extension/archive", "extension/archive/history",
                  "extension/health", "extension/start", "extension/formation", "extension/import", "extension/node",
                  "extension/admin", "extension/gateway", "extension/http", "extension/sharing",
                  "extension/process", "extension/sql", "extension", "extension/launcher", "extension/ctl"),
}
USES = {"codec": (), "raft": ("codec",), "vfs": ("codec",), "extension": ("codec", "raft", "vfs")}


def allowed_for(folder: str) -> set[str]:
    """Returns the folders that files in `folder` may include."""
    module = folder.split("/")[0]
    own = FOLDERS[module][:FOLDERS[module].index(folder) + 1]
    return {*own, *(part for used in USES[module] for part in FOLDERS[used])}


def folder_of(name: str) -> str:
    """The subfolders of a command are a part of it, and `circle_in` checks the launcher's units."""
    return name.rpartition("/")[0].removesuffix("/supervisor").removesuffix("/single").removesuffix("/setup").removesuffix("/files")


def includes(path: pathlib.Path) -> list[str]:
    return re.findall(r'^\s*#\s*include\s+["<]([^">]+)[">]', path.read_text(), re.MULTILINE)


@functools.cache
def reaches_sqlite(name: str) -> bool:
    """Returns True if `name` is a header of SQLite, or a file of this tree that includes one at any depth."""
    path = pathlib.Path(name)
    return name in ("sqlite3.h", "sqlite3ext.h") or path.is_file() and any(map(reaches_sqlite, includes(path)))


def violations(path: pathlib.Path) -> list[str]:
    folder = folder_of(str(path))
    if folder not in FOLDERS[path.parts[0]]:
        return [f"{path}: {folder} is missing from the order of {__file__}"]
    own = [name for name in includes(path) if re.match(r"(\.\.?|codec|raft|vfs|extension|tests)/", name)]
    found = [f"{path} must not include {name}" for name in own if folder_of(name) not in allowed_for(folder)]
    if folder == "extension/admin":
        found += [f"{path} must not include SQLite's API, but {name} does" for name in includes(path) if reaches_sqlite(name)]
    return found


def circle_in(folder: str) -> list[str]:
    """Returns a message if the units of `folder` include each other in a circle."""
    uses: dict[str, set[str]] = {}
    for path in sorted(pathlib.Path(folder).rglob("*.[ch]*")):
        used = {pathlib.Path(name).stem for name in includes(path) if name.startswith(folder + "/")}
        uses.setdefault(path.stem, set()).update(used - {path.stem})
    try:
        graphlib.TopologicalSorter(uses).prepare()
    except graphlib.CycleError as error:
        return [f"{folder}: these units must not include each other in a circle: " + " -> ".join(reversed(error.args[1]))]
    return []


def main() -> None:
    sources = (path for module in FOLDERS for path in sorted(pathlib.Path(module).rglob("*")) if path.suffix in (".h", ".cc", ".c"))
    found = [line for path in sources for line in violations(path)] + circle_in("extension/launcher")
    print("\n".join(found) or "all includes lead in one direction")
    sys.exit(bool(found))


if __name__ == "__main__":
    main()
