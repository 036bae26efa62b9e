"""Repeats tests with each SQLite that `run` has installed. The script three_nodes/no_majority has the COMMIT without a majority."""

import argparse
import os
import re
import subprocess

import pytest

from cluster import EXTENSION, REPOSITORY, Cluster
from scripts_test import REPEATS, SCRIPTS, run_script

PREFIXES = [REPOSITORY / "build" / "versions" / name for name in os.environ["DQLITE_TEST_VERSIONS"].split()]
UNIT_TESTS = REPOSITORY / "build" / "tests" / "test_vfs"
FILES_TESTS = UNIT_TESTS.with_name("test_files")
ASSUMPTIONS = re.findall(r"`([A-Z]\w+)\.(\w+)`", (REPOSITORY / "vfs" / "sqlite" / "README.md").read_text())
assert ASSUMPTIONS, "vfs/sqlite/README.md names no tests"


def version_of(prefix):
    return (prefix / "version").read_text().strip()


@pytest.fixture(autouse=True, scope="module", params=PREFIXES, ids=version_of)
def sqlite(request, tmp_path_factory):
    """Makes child processes use this SQLite, and fails all its tests if they do not."""
    prefix = request.param
    links = tmp_path_factory.mktemp("sqlite")  # hides the other programs and libraries of a conda environment
    (links / "sqlite3").symlink_to(prefix / "bin" / "sqlite3")
    (links / "libsqlite3.so.0").symlink_to(prefix / "lib" / "libsqlite3.so.0")

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(links), prepend=os.pathsep)
        patch.setenv("LD_LIBRARY_PATH", str(links))
        cluster = Cluster(links)
        try:
            answer = cluster.open("n1") + cluster.run("n1", "SELECT sqlite_version();")
        finally:
            cluster.end()
        assert answer == [version_of(prefix)], answer

        for program in UNIT_TESTS, FILES_TESTS:
            libraries = subprocess.check_output(["ldd", program], text=True)
            assert f"libsqlite3.so.0 => {links}/" in libraries, libraries
        yield


@pytest.mark.parametrize("name, setting", [pytest.param(name, Cluster, id=name) for name in SCRIPTS] + REPEATS)
def test_script(name, setting):
    run_script(name, setting, argparse.Namespace(dqlite=EXTENSION, keep=False))


@pytest.mark.parametrize("group, name", ASSUMPTIONS)
def test_assumption(group, name):
    done = subprocess.run([UNIT_TESTS, "-sg", group, "-sn", name], capture_output=True, text=True, timeout=600)
    assert done.returncode == 0 and " 1 ran," in done.stdout, done.stdout + done.stderr


@pytest.mark.parametrize("group", ["FilesDatabases", "FilesDatabasePatches", "FilesDatabaseFailover"])
def test_databases_under_files(group):
    done = subprocess.run([FILES_TESTS, "-sg", group], capture_output=True, text=True, timeout=7200)
    assert done.returncode == 0 and " 0 ran," not in done.stdout, done.stdout + done.stderr
