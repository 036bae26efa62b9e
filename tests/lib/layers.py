#!/usr/bin/env python3
"""Checks that the folders of a module include each other in one direction only.

A folder may include itself and the folders before it in its line. Which modules may include each other is stated by
the link lines in CMakeLists.txt.
"""

import pathlib
import re
import sys

LAYERS = (
    ("codec/base", "codec"),
    ("vfs/os", "vfs/pages", "vfs/file", "vfs/database", "vfs/commit", "vfs/replica", "vfs/link", "vfs/access", "vfs/sharing", "vfs/sqlite"),
)


def upward(folders: tuple[str, ...]) -> list[str]:
    """Returns the includes that lead from a folder to a later one."""
    found = []
    for level, folder in enumerate(folders):
        for path in sorted(pathlib.Path(folder).glob("*.*")):
            for name in re.findall(r'^#include "(.+)/[^/]+"$', path.read_text(), re.MULTILINE):
                if name in folders[level + 1:]:
                    found.append(f"{path} includes {name}, which is above {folder}")
    return found


def main() -> None:
    found = [line for folders in LAYERS for line in upward(folders)]
    print("\n".join(found) or "no include leads upwards")
    sys.exit(bool(found))


if __name__ == "__main__":
    main()
