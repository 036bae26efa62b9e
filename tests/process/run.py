#!/usr/bin/python3
"""Runs the tests of real processes; the last line is 'N passed, N failed'.

    run.py [--rounds N] [--folder F] [--jobs N] [NAME...]

NAME is a part of a test's name. --rounds sets how often the crash test kills, and --folder where the tests
are, if not here. With --jobs, so many files of tests run at a time, since most of them wait.
"""

import argparse
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import unittest

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:1] = [str(HERE / "support"), str(HERE.parent / "lib")]
from sqlite_shell import exit_on_signals  # noqa: E402


class TimedResult(unittest.TextTestResult):
    """Prints how long each test took."""

    def startTest(self, test):
        super().startTest(test)
        self.began = time.monotonic()

    def addSuccess(self, test):
        self.stream.write(f"{time.monotonic() - self.began:.1f} s ")
        super().addSuccess(test)


def tests_of(suite):
    for test in suite:
        if isinstance(test, unittest.TestSuite):
            yield from tests_of(test)
        else:
            yield test


def tests_below(root):
    """Yields the tests of a folder and its subfolders. Their files have distinct names, so the folders are not packages."""
    for folder in sorted({path.parent for path in pathlib.Path(root).rglob("*_test.py")}):
        yield from tests_of(unittest.TestLoader().discover(str(folder), "*_test.py"))


def run_here(tests):
    """Returns how many passed, and how many failed."""
    result = unittest.TextTestRunner(verbosity=2, stream=sys.stdout, resultclass=TimedResult).run(unittest.TestSuite(tests))
    bad = len(result.failures) + len(result.errors)
    return result.testsRun - bad - len(result.skipped), bad


class Job:
    """A process that runs the wanted tests of one file."""

    def __init__(self, module, share):
        self.module = module
        self.output = tempfile.TemporaryFile("w+", errors="replace")
        self.process = subprocess.Popen([sys.executable, __file__, *sys.argv[1:], "--module", module], stdout=self.output,
                                        stderr=subprocess.STDOUT, env={**os.environ, "DQLITE_PORT_SHARE": share})

    def report(self):
        """Prints the output of the ended process. Returns how many passed, and how many failed."""
        with self.output:
            self.output.seek(0)
            text = self.output.read()
        counts = re.search(r"^(\d+) passed, (\d+) failed\n", text, re.MULTILINE)
        good, bad = map(int, counts.groups()) if counts else (0, 0)
        print(text.replace(counts[0], "") if counts else text, flush=True)
        if bad == 0 and (counts is None or self.process.returncode != 0):
            print(f"FAILED  {self.module} ended with {self.process.returncode}", flush=True)
            bad = 1
        return good, bad


def run_in_jobs(modules, count):
    """Returns how many passed, and how many failed."""
    running, results = {}, []
    try:
        while modules or running:
            for share in range(count):
                if share in running and running[share].process.poll() is not None:
                    results.append(running.pop(share).report())
                if share not in running and modules:
                    running[share] = Job(modules.pop(0), f"{share}/{count}")
            if running:
                os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT)
    finally:
        for job in running.values():
            job.process.terminate()
            job.process.wait()
    return sum(good for good, _ in results), sum(bad for _, bad in results)


def module_of(test):
    return type(test).__module__


def main():
    options = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    options.add_argument("--rounds", type=int, default=20)
    options.add_argument("--folder", default=HERE)
    options.add_argument("--jobs", type=int, default=1)
    options.add_argument("--module", help=argparse.SUPPRESS)  # the part of one job
    options.add_argument("names", nargs="*")
    given = options.parse_args()
    exit_on_signals()
    os.environ["DQLITE_CRASH_ROUNDS"] = str(given.rounds)
    wanted = [test for test in tests_below(given.folder) if not given.names or any(name in test.id() for name in given.names)]
    if given.module or given.jobs == 1:
        good, bad = run_here(test for test in wanted if given.module in (None, module_of(test)))
    else:
        good, bad = run_in_jobs(list(dict.fromkeys(map(module_of, wanted))), given.jobs)
    print(f"{good} passed, {bad} failed")
    return 1 if bad or not wanted else 0


if __name__ == "__main__":
    sys.exit(main())
