"""What CMake chose for the build in build/, for tests whose expectations depend on the machine's libraries."""

import platform
import re
import unittest

from cluster import EXTENSION


def linked_dynamically() -> set[str]:
    """Returns the libraries that are not inside the extension, by their names in packaging/static/libraries.cmake."""
    cache = EXTENSION.with_name("CMakeCache.txt").read_text()
    return set(re.findall(r"^DQLITE_LINKED_DYNAMICALLY:INTERNAL=(.*)", cache, re.M)[0].split(";")) - {""}


def require_static(*libraries: str) -> None:
    """Skips the test unless these libraries, or by default all, are inside the extension."""
    shared = {name for name in linked_dynamically() if name in libraries or not libraries}
    if shared:
        raise unittest.SkipTest(f"this build links {', '.join(sorted(shared))} dynamically")


def runs_on_old_glibc() -> bool:
    """True if this machine's builds must run on glibc 2.31."""
    return platform.libc_ver()[1] in ("2.35", "2.36", "2.37") and not linked_dynamically()
