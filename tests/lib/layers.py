#!/usr/bin/env python3
"""Checks that includes lead in one direction only, between the modules and inside each of them.

A folder may include itself, the folders before it in its module, and the modules that its module uses. Admin commands run
on threads that must not call SQLite, so extension/server/admin must not include SQLite's API, not even through another header.
The programs load the library at run time, so they may include only the listed headers of raft, vfs and extension.
In the programs, the units (a header and the source of the same name) must not include each other in a circle.
"""

import functools
import graphlib
import pathlib
import re
import sys

FOLDERS = {
    "codec": ("codec/base", "codec/base/text", "codec/base/threads", "codec/base/io", "codec/base/system", "codec/base/net",
              "codec/base/log", "codec", "codec/options", "codec/node"),
    "raft": ("raft/core", "raft/log", "raft/tls", "raft/net", "raft", "raft/loop", "raft/recovery", "raft/pipeline",
             "raft/membership", "raft/locks", "raft/reads", "raft/bootstrap", "raft/node"),
    "vfs": ("vfs/os", "vfs/pages", "vfs/file", "vfs/lock", "vfs/database", "vfs/commit", "vfs/replica", "vfs/link", "vfs/access",
            "vfs/sharing", "vfs/options", "vfs/sqlite"),
    "extension": ("extension/client", "extension/archive/store", "extension/archive", "extension/archive/history",
                  "extension/node/advice", "extension/node/report", "extension/node/health", "extension/node/start", "extension/node/formation",
                  "extension/node/import", "extension/node",
                  "extension/server/admin", "extension/server/gateway", "extension/server/http", "extension/server/sharing",
                  "extension/server/process", "extension/sql", "extension",
                  "extension/programs/common/binaries", "extension/programs/common", "extension/programs/preload",
                  *(f"extension/programs/files/{part}" for part in ("tree", "store", "local", "holder", "waiter")),
                  "extension/programs/run",
                  *(f"extension/programs/ctl{part}" for part in ("/terminal", "/setup/record", "/contact", "", "/setup", "/shell", "/commands")),
                  "extension/programs"),
}
# The holder's code comes before the waiter's only because the order needs one. Neither may include the other.
# raft/tls is linked without the rest of raft.
INDEPENDENT = {"extension/programs/files/waiter": {"extension/programs/files/holder"}, "raft/tls": {"raft/core", "raft/log"}}
USES = {"codec": (), "raft": ("codec",), "vfs": ("codec",), "extension": ("codec", "raft", "vfs")}
# These folders count as a part of another one.
PART_OF = {
    "extension/archive/settings": "extension/archive/store",
    **{f"extension/programs/run/{part}": "extension/programs/run" for part in ("supervisor", "single", "unit", "files", "tool")},
}
# The programs link only codec and extension_support, so they can use only what is inline in the other headers. dqlite-run also links raft/tls.
HEADERS_FOR_RUN = {"raft/tls/secure_channel.h"}
HEADERS_FOR_PROGRAMS = {
    "extension/application_sqlite.h",
    "extension/archive/settings/settings.h",
    "extension/archive/settings/utc_time.h",
    "extension/archive/settings/variable_names.h",
    "extension/client/port_probe.h",
    "extension/node/advice/advice.h",
    "extension/node/advice/files_status.h",
    "extension/node/report/cluster_report.h",
    "extension/node/report/report_rows.h",
    "extension/node/report/verdict.h",
    "extension/open_plan.h",
    "extension/server/admin/commands.h",
    "extension/sql/program_functions.h",
    "extension/sql/restore_file.h",
    "extension/sql/script_foreign_keys.h",
    "extension/sql/start_wait.h",
}


def allowed_for(folder: str) -> set[str]:
    """Returns the folders that files in `folder` may include."""
    module = folder.split("/")[0]
    own = FOLDERS[module][:FOLDERS[module].index(folder) + 1]
    return {*own, *(part for used in USES[module] for part in FOLDERS[used])} - INDEPENDENT.get(folder, set())


def folder_of(name: str) -> str:
    folder = name.rpartition("/")[0]
    return PART_OF.get(folder, folder)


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
    if folder.startswith("extension/programs"):
        linked = HEADERS_FOR_RUN if folder == "extension/programs/run" else set()
        library = [name for name in own if not name.startswith(("codec/", "extension/programs/")) and name not in linked]
        found += [f"{path} must not include {name}, which is not in HEADERS_FOR_PROGRAMS" for name in library if name not in HEADERS_FOR_PROGRAMS]
    if folder == "extension/server/admin":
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
    found = [line for path in sources for line in violations(path)] + circle_in("extension/programs")
    print("\n".join(found) or "all includes lead in one direction")
    sys.exit(bool(found))


if __name__ == "__main__":
    main()
