#!/usr/bin/python3
"""Checks read_leases.pml with spin: the protocol has no violation, and each planted fault has one.

    tests/model/check.py            the protocol and all faults
    tests/model/check.py NAME...    only these faults, by their names in the model

The last line is 'N passed, N failed'.
"""

import pathlib
import re
import subprocess
import sys
import tempfile
from typing import NamedTuple

MODEL = pathlib.Path(__file__).resolve().with_name("read_leases.pml")
# The members of the reader and the writer. Members 1 and 2 are alike, so these are all the cases.
PLACES = [(1, 2), (0, 1), (1, 0), (1, 1), (0, 0)]
COMPILE = ["gcc", "-O1", "-w", "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", "-DMEMLIM=3800", "pan.c", "-o", "pan"]
SEARCH = ["./pan", "-m200000", "-w25", "-n", "-E"]


class Fault(NamedTuple):
    name: str
    number: int
    description: str


class Search(NamedTuple):
    is_violated: bool
    states: int


def planted_faults() -> list[Fault]:
    lines = re.findall(r"^#define (\w+) +\(FAULT == (\d+)\) +/\* (.*) \*/$", MODEL.read_text(), re.MULTILINE)
    return [Fault(name, int(number), description) for name, number, description in lines]


def search(fault: int, reader: int, writer: int) -> Search:
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["spin", f"-DFAULT={fault}", f"-DREADER={reader}", f"-DWRITER={writer}", "-a", MODEL], cwd=folder, check=True)
        subprocess.run(COMPILE, cwd=folder, check=True)
        output = subprocess.run(SEARCH, cwd=folder, capture_output=True, text=True).stdout

    # Spin reports an invalid array index as a violated assertion, too.
    is_violated = "assertion violated" in output and "invalid array index" not in output
    is_complete = "errors: 0" in output and "not completed" not in output and "too small" not in output
    states = re.search(r"(\S+) states, stored", output)
    if states is None or not (is_violated or is_complete):
        sys.exit("the search is incomplete:\n" + output)
    return Search(is_violated, int(float(states[1])))


def check(title: str, fault: int) -> bool:
    """Returns True if there is a violation exactly when a fault is planted."""
    states = 0
    outcome = None
    for reader, writer in PLACES:
        result = search(fault, reader, writer)
        states += result.states
        if result.is_violated:
            outcome = f"an assertion fails with -DREADER={reader} -DWRITER={writer}"
            break

    has_passed = (outcome is not None) == (fault != 0)
    print(f"{'ok' if has_passed else 'FAILED'} {title}: {outcome or f'no violation in {states:,} states'}", flush=True)
    return has_passed


def main(names: list[str]) -> int:
    faults = planted_faults()
    if unknown := set(names) - {fault.name for fault in faults}:
        sys.exit("the model has no fault " + ", ".join(sorted(unknown)))

    results = [] if names else [check("the protocol", 0)]
    results += [check(f"{fault.name} ({fault.description})", fault.number) for fault in faults if not names or fault.name in names]
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
