"""The options that the scripts add to pytest."""

from cluster import EXTENSION


def pytest_addoption(parser):
    parser.addoption("--dqlite", default=str(EXTENSION), help="the library that the SQL scripts load")
    parser.addoption("--keep", action="store_true", help="keep the directory of an SQL script that failed")
