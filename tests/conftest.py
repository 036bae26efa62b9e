"""The options that the tests add to pytest, and their cleanup after a signal."""

import os
import signal
import unittest

import pytest


def pytest_addoption(parser):
    parser.addoption("--rounds", type=int, default=20, help="how often the crash tests kill a process")
    parser.addoption("--no-skips", action="store_true", help="report a skipped test as failed")


def pytest_configure(config):
    os.environ["DQLITE_CRASH_ROUNDS"] = str(config.getoption("rounds"))
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    if report.skipped and item.config.getoption("no_skips"):
        _, _, reason = report.longrepr
        report.outcome, report.longrepr = "failed", reason


@pytest.fixture(autouse=True)
def clean_up_after_interrupt(request):
    """unittest skips the cleanups of an interrupted test, which would leave its servers running."""
    test = request.instance
    yield
    if isinstance(test, unittest.TestCase):
        test.doCleanups()
