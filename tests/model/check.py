#!/usr/bin/python3
"""Checks the models with spin: each protocol has no violation, and each planted fault has one.

    tests/model/check.py            all models with their faults
    tests/model/check.py NAME...    only these: a model with its faults (unchanged_writes), or one fault (ONE_ANSWER)

The last line is 'N passed, N failed'.
"""

import pathlib
import re
import subprocess
import sys
import tempfile
from typing import NamedTuple

# The members of the reader and the writer. Members 1 and 2 are alike, so these are all the cases.
PLACES = [(1, 2), (0, 1), (1, 0), (1, 1), (0, 0)]
COMPILE = ["gcc", "-O1", "-w", "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", "-DMEMLIM=3800", "pan.c", "-o", "pan"]
SEARCH = ["./pan", "-m200000", "-w25", "-n", "-E"]


class Model(NamedTuple):
    name: str
    cases: list[list[str]]  # the options of spin for each search

    @property
    def path(self) -> pathlib.Path:
        return pathlib.Path(__file__).resolve().with_name(self.name + ".pml")


class Check(NamedTuple):
    model: Model
    name: str
    fault: int  # 0 for the protocol itself
    description: str


class Search(NamedTuple):
    is_violated: bool
    states: int


MODELS = [
    Model("read_leases", [[f"-DREADER={reader}", f"-DWRITER={writer}"] for reader, writer in PLACES]),
    Model("unchanged_writes", [[]]),
]


def checks_of(model: Model) -> list[Check]:
    lines = re.findall(r"^#define (\w+) +\(FAULT == (\d+)\) +/\* (.*) \*/$", model.path.read_text(), re.MULTILINE)
    faults = [Check(model, name, int(number), description) for name, number, description in lines]
    return [Check(model, model.name, 0, "the protocol"), *faults]


def search(model: Model, options: list[str]) -> Search:
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["spin", *options, "-a", model.path], cwd=folder, check=True)
        subprocess.run(COMPILE, cwd=folder, check=True)
        output = subprocess.run(SEARCH, cwd=folder, capture_output=True, text=True).stdout

    # Spin reports an invalid array index as a violated assertion, too.
    is_violated = "assertion violated" in output and "invalid array index" not in output
    is_complete = "errors: 0" in output and "not completed" not in output and "too small" not in output
    states = re.search(r"(\S+) states, stored", output)
    if states is None or not (is_violated or is_complete):
        sys.exit("the search is incomplete:\n" + output)
    return Search(is_violated, int(float(states[1])))


def run(check: Check) -> bool:
    """Returns True if there is a violation exactly when a fault is planted."""
    states = 0
    outcome = None
    for case in check.model.cases:
        options = [f"-DFAULT={check.fault}", *case]
        result = search(check.model, options)
        states += result.states
        if result.is_violated:
            outcome = f"an assertion fails with {' '.join(options)} {check.model.path.name}"
            break

    has_passed = (outcome is not None) == (check.fault != 0)
    print(f"{'ok' if has_passed else 'FAILED'} {check.name} ({check.description}): {outcome or f'no violation in {states:,} states'}", flush=True)
    return has_passed


def main(names: list[str]) -> int:
    checks = [check for model in MODELS for check in checks_of(model)]
    if unknown := set(names) - {check.name for check in checks}:
        sys.exit("there is no model or fault " + ", ".join(sorted(unknown)))

    results = [run(check) for check in checks if not names or check.name in names or check.model.name in names]
    print(f"{results.count(True)} passed, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
