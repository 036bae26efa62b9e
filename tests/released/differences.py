"""Runs the process tests in the current directory for `old_tests`, and compares their outcomes with the accepted differences.

The tests run in their short forms. Those that are skipped then run alone with DQLITE_LONG=1, because some belong only to the
long run, and others skip themselves on a busy machine. The last line is 'N passed, N failed'.
"""

import argparse
import os
import pathlib
import subprocess
import sys
import tempfile
from xml.etree import ElementTree


def read_accepted(path: pathlib.Path) -> dict[str, str]:
    """Returns the reasons by the id of the test."""
    if not path.exists():
        return {}

    accepted = {}
    for line in path.read_text().splitlines():
        test, _, reason = line.strip().partition(" ")
        if not test or test.startswith("#"):
            continue
        if not reason:
            sys.exit(f"cannot accept {test}: it has no reason in {path}; add the reason to its line")
        accepted[test] = reason.strip()
    return accepted


def id_of(case: ElementTree.Element) -> str:
    """Returns the id by which pytest selects a test of a JUnit report, or the name of a module that could not be imported."""
    if not case.get("classname"):
        return case.attrib["name"]

    module, _, classes = case.attrib["classname"].rpartition("_test")
    return f"{module.replace('.', '/')}_test.py{classes.replace('.', '::')}::{case.attrib['name']}"


def run_pytest(arguments: list[str], **variables: str) -> dict[str, str]:
    """Returns "passed", "skipped" or "failed" by the id of the test."""
    environment = {name: value for name, value in os.environ.items() if name not in ("DQLITE_LONG", "DQLITE_RELEASE")}
    with tempfile.NamedTemporaryFile() as report:
        code = subprocess.call([sys.executable, "-m", "pytest", "--rounds=10", f"--junitxml={report.name}", *arguments], env=environment | variables)
        if code not in (0, 1):
            sys.exit(f"the tests did not run to their end: pytest exited with status {code}")
        cases = ElementTree.parse(report.name).iter("testcase")

    outcomes = {}
    for case in cases:
        tags = {element.tag for element in case}
        if tags & {"failure", "error"}:
            outcomes[id_of(case)] = "failed"
        else:
            outcomes.setdefault(id_of(case), "skipped" if "skipped" in tags else "passed")
    return outcomes


def main() -> int:
    parser = argparse.ArgumentParser(prog="old_tests")
    parser.add_argument("--accepted", type=pathlib.Path, required=True)
    parser.add_argument("-k", default="")
    parser.add_argument("-n", default="4")
    parser.add_argument("paths", nargs="*", default=["tests/process"])
    options = parser.parse_args()
    accepted = read_accepted(options.accepted)

    outcomes = run_pytest([*options.paths, "-k", options.k, "-n", options.n, "--dist=loadscope"])
    skipped = [test for test, outcome in outcomes.items() if outcome == "skipped" and test not in accepted]
    if skipped:
        outcomes |= run_pytest(skipped, DQLITE_LONG="1")

    for test in sorted(accepted.keys() & outcomes.keys()):
        print(f"accepted, {outcomes[test]}: {test}: {accepted[test]}")

    rejected = sorted(test for test, outcome in outcomes.items() if outcome != "passed" and test not in accepted)
    for test in rejected:
        print(f"not accepted, {outcomes[test]}: {test}")
    if rejected:
        print(f"If a difference is intended, add the test and the reason to {options.accepted}")

    print(f"{list(outcomes.values()).count('passed')} passed, {len(rejected)} failed")
    return 1 if rejected else 0


if __name__ == "__main__":
    sys.exit(main())
