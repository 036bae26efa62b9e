"""The options that the tests add to pytest."""

import os


def pytest_addoption(parser):
    parser.addoption("--rounds", type=int, default=20, help="how often the crash tests kill a process")


def pytest_configure(config):
    os.environ["DQLITE_CRASH_ROUNDS"] = str(config.getoption("rounds"))
