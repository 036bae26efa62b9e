"""The checks of compatibility fail for a test that fails or is skipped."""

import os
import shutil
import subprocess
import sys

import pytest

from states import HERE

SAMPLE = """
import os, unittest
class Sample(unittest.TestCase):
    def test_passes(self): pass
    def test_fails(self): self.fail()
    def test_skips(self): self.skipTest("a program is missing")
    @unittest.skipUnless(os.getenv("DQLITE_LONG"), "slow")
    def test_long(self): pass
"""
PREFIX = "tests/process/sample_test.py::Sample::"


@pytest.fixture
def python(tmp_path):
    """Returns a function that runs Python in a tree with the sample, and returns the exit status and the last line."""
    (tmp_path / "tests/process").mkdir(parents=True)
    (tmp_path / "tests/process/sample_test.py").write_text(SAMPLE)
    shutil.copy(HERE.parent / "conftest.py", tmp_path / "tests")

    def run(*arguments):
        done = subprocess.run([sys.executable, *arguments], cwd=tmp_path, env=os.environ | {"PYTEST_ADDOPTS": ""}, text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.returncode, done.stdout.splitlines()[-1]
    return run


@pytest.mark.parametrize("accepted, expected_code, expected_text", [
    ([], 1, "2 passed, 2 failed"),
    (["test_fails a wrong result", "test_skips another architecture"], 0, "2 passed, 0 failed"),
    (["test_fails"], 1, "it has no reason"),
])
def test_only_listed_differences_are_accepted(python, tmp_path, accepted, expected_code, expected_text):
    (tmp_path / "list").write_text("".join(f"{PREFIX}{line}\n" for line in accepted))
    code, last_line = python(HERE / "differences.py", "--accepted", "list", "-n", "0")
    assert code == expected_code and expected_text in last_line, (code, last_line)


def test_no_skips_fails_a_skipped_test(python):
    code, last_line = python("-m", "pytest", "--no-skips", f"{PREFIX}test_skips")
    assert code == 1 and "1 failed" in last_line, (code, last_line)
