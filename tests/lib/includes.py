#!/usr/bin/python3
"""Compiles each source by itself, as a plain cmake build does: it must include everything that it needs.

The same headers would take most of the time, so the COMMON ones are precompiled. This hides no missing
include: a source gets a precompiled header only if its first header includes that one, and what comes before
it there is checked, too.
"""

import concurrent.futures
import functools
import os
import pathlib
import re
import subprocess
import sys
import tempfile

COMMON = ["vfs/database/database.h", "raft/state_machine.h", "codec/bytes.h"]  # the first one that fits is used
MODULES = ["codec", "raft", "vfs", "extension"]


@functools.cache
def included(path):
    """Returns the project's headers that a file includes, in their order."""
    return re.findall(r'^#include "([^"]+)"', pathlib.Path(path).read_text(), re.MULTILINE)


@functools.cache
def reached(path):
    """Returns a header and all that it includes, directly or not."""
    return {path}.union(*map(reached, included(path)))


def units():
    """Yields each source, and each header with which no source begins, together with a common header
    that may precede it."""
    files = {str(path) for module in MODULES for path in pathlib.Path(module).rglob("*.*") if path.suffix in (".h", ".cc")}
    beginnings = {path: included(path)[0] for path in files if path.endswith(".cc") and included(path)}
    for path in sorted(files - set(beginnings.values()) - set(COMMON)):
        yield path, next((common for common in COMMON if common in reached(beginnings.get(path, path))), None)


def main():
    os.chdir(pathlib.Path(__file__).resolve().parents[2])
    libraries = subprocess.run(["pkg-config", "--cflags", "libuv", "liblz4", "expat", "openssl", "libxxhash", "sqlite3"], check=True,
                               capture_output=True, text=True).stdout.split()
    compiler = ["clang++", "-std=c++20", "-I.", *libraries, '-DDQLITE_VERSION=""', '-DDQLITE_LIBRARY_FOLDER=""', "-Wno-pragma-once-outside-header"]

    with tempfile.TemporaryDirectory() as folder, concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        compiled = {common: f"{folder}/{number}.pch" for number, common in enumerate(COMMON)}

        def compile_common(common):
            subprocess.run([*compiler, "-fpch-instantiate-templates", "-xc++-header", common, "-o", compiled[common]],
                           check=True)

        def compiles(unit):
            path, common = unit
            before = ["-include-pch", compiled[common]] if common else []
            return subprocess.run([*compiler, *before, "-fsyntax-only", "-xc++", path]).returncode == 0

        list(pool.map(compile_common, COMMON))
        results = list(pool.map(compiles, units()))
    print(f"{results.count(True)} of {len(results)} files include all that they need")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
