"""The programs that tests/integration/languages/install_newest provides."""

import pathlib
import unittest

from cluster import REPOSITORY

NEWEST = REPOSITORY / "build" / "newest"


def newest(name: str) -> pathlib.Path:
    """Returns the folder of that name, or skips the test."""
    if not (NEWEST / name / "complete").exists():
        raise unittest.SkipTest(f"install_newest has not installed {name}")
    return NEWEST / name


def frameworks_python() -> pathlib.Path:
    """Returns a Python that has the newest Django and SQLAlchemy, and whose connections have `autocommit`."""
    return newest("frameworks") / "bin" / "python"
