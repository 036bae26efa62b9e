#!/usr/bin/python3
"""Prints, in few lines, which tests of a step failed and why. tests/run.sh ends with these lines.

    tests/lib/failures.py LOG [LINES]      LINES: at most so many; default 40
"""

import pathlib
import re
import sys

WIDTH = 300
# A line that reports a failure, and how many of the following ones belong to it.
REPORTS = [
    (r"error: Failure in TEST", 3),  # CppUTest
    (r"^FAILED  ", 4),  # sql-tests
    (r"^seed \d+: ", 1),
    (r"(ERROR|WARNING): \w+Sanitizer|ERROR: libFuzzer|^SUMMARY: |runtime error: |Assertion .* failed", 0),
    (r"#\d+ .*::testBody", 0),  # the test in a sanitizer's stack
    (r"\*\*\*(Timeout|Exception|Not Run)|Subprocess aborted", 0),  # ctest
    (r":\d+:(\d+:)? (fatal )?error: \S", 0),  # compilers and checkers
]


def unittest_report(lines):
    """Returns the heading of a failure in Python, the last frame in its traceback, and the beginning of its message."""
    heading, _, *rest = lines
    end = next((at for at, line in enumerate(rest) if re.fullmatch(r"[=-]{70}", line)), len(rest))
    frames = [at for at, line in enumerate(rest[:end]) if line.startswith("  File ")]
    own = [at for at in frames if "_test.py" in rest[at]] or frames
    if not own:
        return [heading, *rest[:end][:4]]
    # The first traceback is the test's; its message may quote that of a program.
    message = next((at for at in range(frames[0], end) if not rest[at].startswith(" ")), end)
    frame = max((at for at in own if at < message), default=frames[0])
    text = [line for line in rest[message:end] if line.strip()]
    return [heading, rest[frame], *(text if len(text) <= 5 else text[:3] + text[-2:])]


def reports(lines):
    for at, line in enumerate(lines):
        if re.match(r"(FAIL|ERROR): \w+ \(", line) and at + 1 < len(lines):
            yield unittest_report(lines[at:])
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
