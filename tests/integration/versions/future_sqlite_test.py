"""Runs a node in the newest tested SQLite, which is given a later version number and, on request, another way to commit."""

import os
import re
import subprocess

import pytest

from cluster import EXTENSION, REPOSITORY

NEWEST = re.search(r"^NEWEST=(\S+)", (REPOSITORY / "tests/integration/versions/run").read_text(), re.MULTILINE)[1]
SOURCES = REPOSITORY / "build" / "versions" / NEWEST
PHASE_TWO = "sqlite3OsFileControl(pPager->fd, SQLITE_FCNTL_COMMIT_PHASETWO, 0)"
CHANGED_PHASE_TWO = f'getenv("OMITS_CALL") ? 0 : getenv("IGNORES_ERROR") ? ({PHASE_TWO}, 0) : {PHASE_TWO}'


@pytest.fixture(scope="module")
def future(tmp_path_factory):
    """Returns a directory with the changed library."""
    if NEWEST not in os.environ["DQLITE_TEST_VERSIONS"].split():
        pytest.skip(f"needs SQLite {NEWEST}")

    source, numbers = re.subn(r"(#define SQLITE_VERSION_NUMBER) \d+", r"\1 3999000", (SOURCES / "sqlite3.c").read_text())
    assert numbers == 1 and source.count(PHASE_TWO) == 1
    directory = tmp_path_factory.mktemp("future")
    (directory / "sqlite3.c").write_text(source.replace(PHASE_TWO, CHANGED_PHASE_TWO))
    subprocess.run(["cc", "-w", "-shared", "-fPIC", "-DSQLITE_USE_URI", "-o", "libsqlite3.so.0", "sqlite3.c"], cwd=directory, check=True)
    return directory


def run_shell(future, directory, script, *variables):
    environment = dict(os.environ, LD_LIBRARY_PATH=str(future), **dict.fromkeys(variables, "1"))
    script = f".load {EXTENSION}\n.open file:app.db?vfs=dqlite\n{script}\n"
    done = subprocess.run([SOURCES / "bin" / "sqlite3"], input=script, cwd=directory, env=environment, text=True, timeout=60,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    return done.stdout


def test_every_later_version_is_probed():
    _, minor, patch = map(int, NEWEST.split("."))
    assert f"kNewestTestedSqlite = 3{minor:03}{patch:03};" in (REPOSITORY / "vfs/sqlite/commit_probe.h").read_text()


@pytest.mark.parametrize("change", ["OMITS_CALL", "IGNORES_ERROR"])
def test_only_a_sqlite_that_commits_differently_is_refused_its_writes(future, tmp_path, change):
    assert run_shell(future, tmp_path, "CREATE TABLE t AS SELECT 'kept' AS x;") == ""

    output = run_shell(future, tmp_path, "DELETE FROM t;\nDELETE FROM t;\nSELECT dqlite_last_error();\nSELECT x FROM t;", change)
    assert output.count("readonly database") == 2 and "transactions could be lost" in output and output.endswith("kept\n"), output

    assert run_shell(future, tmp_path, "SELECT x FROM t;") == "kept\n"
