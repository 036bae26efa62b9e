"""Chooses the file system for the directories of tests."""

import functools
import os
import tempfile

# The tests that run at the same time, with their disk images, need less than this.
NEEDED_BYTES = 4 << 30


@functools.cache
def memory_directory() -> str | None:
    """Returns a directory in memory, where a sync costs neither time nor processor. Returns None, which `tempfile` takes for its
    default, in the release and long runs, and if that directory is small or lacks programs or extended attributes."""
    if os.environ.get("DQLITE_RELEASE") or os.environ.get("DQLITE_LONG"):
        return None

    directory = os.environ.get("DQLITE_MEMORY_DIR", "/dev/shm")
    try:
        found = os.statvfs(directory)
        with tempfile.TemporaryFile(dir=directory) as probe:
            os.setxattr(probe.fileno(), "user.probe", b"1")
    except OSError:
        return None

    is_usable = found.f_bavail * found.f_frsize >= NEEDED_BYTES and not found.f_flag & os.ST_NOEXEC
    return directory if is_usable else None
