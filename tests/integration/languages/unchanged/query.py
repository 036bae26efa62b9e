"""Runs SQL and prints the first column of its rows:  query.py FILE SQL

Its connections have no enable_load_extension, as in a Python that was built without.
"""

import sqlite3
import sys


class Connection(sqlite3.Connection):
    enable_load_extension = load_extension = property()


for row in sqlite3.connect(sys.argv[1], factory=Connection).execute(sys.argv[2]):
    print(row[0])
