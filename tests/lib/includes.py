#!/usr/bin/python3
"""Compiles each source by itself, as a plain cmake build does: it must include everything that it needs.

The same headers would take most of the time, so the COMMON ones are precompiled. This hides no missing
include: a source gets a precompiled header only if its first header includes that one, and what comes before
it there is checked, too.

With --suspects it takes a small part of the time, because it compiles only the files that seem to use a name which none of their
includes provides. That misses a missing overload, and a class that is only declared where its definition is needed.
"""

import concurrent.futures
import functools
import os
import pathlib
import re
import subprocess
import sys
import tempfile

from source_names import code_of, declared_names, free_names, identifiers, own_names, product_files, system_includes, system_names

COMMON = ["vfs/database/database.h", "raft/state_machine.h", "codec/bytes.h"]  # the first one that fits is used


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
    files = set(product_files())
    beginnings = {path: included(path)[0] for path in files if path.endswith(".cc") and included(path)}
    for path in sorted(files - set(beginnings.values()) - set(COMMON)):
        yield path, next((common for common in COMMON if common in reached(beginnings.get(path, path))), None)


def suspects():
    """Returns the files that use a name which another file or a system header provides, but none of their own includes."""
    files = product_files()
    all_system_headers = set().union(*map(system_includes, files))
    provided = set().union(*map(declared_names, files), *map(system_names, all_system_headers))

    def is_suspect(path):
        headers = reached(path) - {path}
        system_headers = set().union(*map(system_includes, reached(path)))
        missing = (free_names(code_of(path)) & provided) - own_names(path)
        return bool(missing.difference(*(identifiers(code_of(header)) for header in headers), *map(system_names, system_headers)))

    return [path for path in files if is_suspect(path)]


def main():
    os.chdir(pathlib.Path(__file__).resolve().parents[2])
    libraries = subprocess.run(["pkg-config", "--cflags", "libuv", "liblz4", "expat", "openssl", "libxxhash", "sqlite3"], check=True,
                               capture_output=True, text=True).stdout.split()
    compiler = ["tests/lib/clang++", "-std=c++23", "-I.", *libraries,
                '-DDQLITE_VERSION=""', '-DDQLITE_LIBRARY_FOLDER=""', "-Wno-pragma-once-outside-header"]

    with tempfile.TemporaryDirectory() as folder, concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        compiled = {common: f"{folder}/{number}.pch" for number, common in enumerate(COMMON)}

        def compile_common(common):
            subprocess.run([*compiler, "-fpch-instantiate-templates", "-xc++-header", common, "-o", compiled[common]],
                           check=True)

        def compiles(unit):
            path, common = unit
            before = ["-include-pch", compiled[common]] if common else []
            return subprocess.run([*compiler, *before, "-fsyntax-only", "-xc++", path]).returncode == 0

        if sys.argv[1:] == ["--suspects"]:
            selected = [(path, None) for path in suspects()]
        else:
            list(pool.map(compile_common, COMMON))
            selected = list(units())
        results = list(pool.map(compiles, selected))
    print(f"{results.count(True)} of {len(results)} compiled files include all that they need")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
