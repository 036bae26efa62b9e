"""The binaries of the releases, which `tests/released/build` provides."""

import unittest

from cluster import REPOSITORY
from states import HERE

*OLDER, PREVIOUS = (HERE / "commits.txt").read_text().split()
FIRST = "ab23dff"  # has no guests, no lists of machines and no TLS
SECOND = "ea8df26"  # has no drops and no archive
THIRD = "d088f451"  # has no subdirectories, and writes archives of format 1
FOURTH = "c117ef97"  # has no --single, and knows nothing of the data on other new machines
FIFTH = "261f0b8d"  # has no --files, and passes no reservations on
SIXTH = "d2e9bfed"  # stores no database page by page, and stores a cluster key that is among the files
SEVENTH = "aa9492e6"  # has no read leases and no marks, stores no ACLs, and needs no key on a network


def released(commit):
    """Returns the library of a released commit. Its commands are in the same directory."""
    path = REPOSITORY / "build" / "released" / commit / "dqlite.so"
    if not path.exists():
        raise unittest.SkipTest(f"there is no build of {commit}: tests/released/build {commit} makes it")
    return path
