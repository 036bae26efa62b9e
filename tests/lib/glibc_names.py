#!/usr/bin/python3
"""Finds headers, functions and macros in the product that glibc has and musl lacks, outside `#ifdef __GLIBC__`.

It compares names in the headers of the two libraries, and compiles nothing. So it misses a differing type or member of a structure, and
a name that musl declares in another header. tests/musl/run finds those. Needs Debian's package musl-dev.
"""

import os
import pathlib
import re
import sys

from source_names import free_names, identifiers, only_code, own_names, product_files, system_includes_in, system_names

INCLUDE = pathlib.Path("/usr/include")
QUALIFIED_NAME = re.compile(r"\w+(?:::\w+)+|(?<=>)::\w+")  # such as std::min, which the C library does not declare


def portable_text(path):
    """Returns the lines of a file that a build for musl compiles."""
    kept, conditions = [], []
    for line in pathlib.Path(path).read_text().splitlines():
        if line.startswith("#if"):
            conditions.append({"#ifdef __GLIBC__": "glibc", "#ifndef __GLIBC__": "musl"}.get(line, "both"))
        elif line.startswith("#else"):
            conditions[-1] = {"glibc": "musl", "musl": "glibc"}.get(conditions[-1], "both")
        elif line.startswith("#endif"):
            conditions.pop()
        elif "glibc" not in conditions:
            kept.append(line)
    return "\n".join(kept)


def is_of_glibc(header):
    copies = [INCLUDE / header, *INCLUDE.glob(f"*-linux-gnu/{header}")]
    return any(path.is_file() and re.search(r"GNU C\s+Library", path.read_text(errors="replace")) for path in copies)


def main():
    os.chdir(pathlib.Path(__file__).resolve().parents[2])
    musl = next(INCLUDE.glob("*-linux-musl"), None)
    if musl is None:
        print(f"not checked: {INCLUDE} has no headers of musl, which Debian's package musl-dev provides")
        return 0

    texts = {path: portable_text(path) for path in product_files((".h", ".cc", ".c"))}
    headers = set().union(*map(system_includes_in, texts.values()))
    glibc_headers = set(filter(is_of_glibc, headers))
    kernel_headers = {header for header in headers if header.startswith(("linux/", "asm/"))}

    glibc_only = {name for header in glibc_headers for name in system_names(header, "c") if not name.startswith("__builtin_")}
    glibc_only = glibc_only.difference(*(identifiers(path.read_text()) for path in musl.rglob("*.h")))
    glibc_only = glibc_only.difference(*map(system_names, kernel_headers), *map(own_names, texts))

    problems = []
    for path, text in texts.items():
        missing_headers = {f"<{header}>" for header in system_includes_in(text) & glibc_headers if not (musl / header).exists()}
        missing_names = free_names(QUALIFIED_NAME.sub("", only_code(text))) & glibc_only
        problems += [f"{path}: error: musl has no {name}; use a portable form, or #ifdef __GLIBC__" for name in sorted(missing_headers | missing_names)]
    print(*problems, f"{len(problems)} names that musl lacks in {len(texts)} files", sep="\n")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
