#!/usr/bin/python3
"""Prints, in few lines, which tests of a step failed and why. tests/run.sh ends with these lines.

    tests/lib/failures.py LOG [LINES]      LINES: at most so many; default 40
"""

import itertools
import pathlib
import re
import sys

WIDTH = 300
# A line that reports a failure, and how many of the following ones belong to it.
REPORTS = [
    (r"error: Failure in TEST", 3),  # CppUTest
    (r"^seed \d+: ", 1),
    (r"(ERROR|WARNING): \w+Sanitizer|ERROR: libFuzzer|^SUMMARY: |runtime error: |Assertion .* failed", 0),
    (r"#\d+ .*::testBody", 0),  # the test in a sanitizer's stack
    (r"\*\*\*(Timeout|Exception|Not Run)|Subprocess aborted", 0),  # ctest
    (r":\d+:(\d+:)? (fatal )?error: \S", 0),  # compilers and checkers
]
PYTEST_HEADING = r"_+ \S.* _+"


def pytest_report(lines):
    """Returns the heading of a failure in Python, the last frame in the test's file, and both ends of its message."""
    heading, *rest = lines
    body = list(itertools.takewhile(lambda line: not re.fullmatch(rf"{PYTEST_HEADING}|=+ .* =+", line), rest))
    frames = [line for line in body if re.match(r"\S+_test\.py:\d+: in ", line)]
    message = [line for line in body if line.startswith("E ")] or body
    if len(message) > 8:
        message = message[:5] + message[-3:]
    return [heading.strip("_ "), *frames[-1:], *message]


def reports(lines):
    for at, line in enumerate(lines):
        if re.fullmatch(PYTEST_HEADING, line):
            yield pytest_report(lines[at:])
        elif (following := next((count for pattern, count in REPORTS if re.search(pattern, line)), None)) is not None:
            yield lines[at:at + 1 + following]


def main():
    limit = int(sys.argv[2]) if len(sys.argv) > 2 else 40
    lines = pathlib.Path(sys.argv[1]).read_text(errors="replace").splitlines()
    # ctest puts the number of a program before each of its lines, and mixes the programs.
    numbered = [re.fullmatch(r"(?:(\d+): )?(.*)", line, re.DOTALL).groups("") for line in lines]
    ordered = [text for _, text in sorted(numbered, key=lambda each: each[0])]
    found = [line for report in dict.fromkeys(map(tuple, reports(ordered))) for line in report if line.strip()]
    for line in found[:limit] or lines[-min(limit, 10):]:
        print("    " + line[:WIDTH])
    if len(found) > limit:
        print(f"    and {len(found) - limit} more lines")


if __name__ == "__main__":
    main()
