"""Where the tests of real processes keep their files, and in which order parallel workers run them."""

import compileall
import zlib

import pytest

from processes import REPOSITORY, ScratchTest

# Each of these files has a test or a group that takes more than 15 seconds.
SLOW_FILES = {"crash_test.py", "ctl_contact_test.py", "ctl_timeout_test.py", "disposable_container_test.py", "files_test.py", "first_start_test.py",
              "isolation_test.py", "lock_campaign_test.py", "lock_test.py", "own_sqlite_test.py", "pipeline_test.py", "restored_nodes_test.py",
              "sick_member_test.py", "single_faults_test.py", "single_reality_test.py", "single_service_test.py"}


@pytest.fixture(autouse=True)
def files_in_memory(monkeypatch):
    monkeypatch.setattr(ScratchTest, "IN_MEMORY", True)


@pytest.hookimpl(optionalhook=True)
def pytest_xdist_setupnodes():
    """Otherwise each worker would compile every file, and with PYTHONDONTWRITEBYTECODE so would some programs of the tests."""
    for folder in ("lib", "process"):
        compileall.compile_dir(REPOSITORY / "tests" / folder, quiet=2)


def pytest_collection_modifyitems(config, items):
    """Mixes the tests that compute with those that wait, in a fixed order. Slow tests are in the first half, so that none ends the run alone."""
    def position(item):
        number = zlib.crc32(item.name.encode())
        return number // 2 if item.path.name in SLOW_FILES else number

    if config.getoption("loadgroup", False):
        items.sort(key=position)
