"""Makes the calls of portable_test.py, which its argument lists in JSON, and prints their results or errors."""

import json
import os
import sqlite3
import sys

import sqlite_quorum


def call(function, file, parameters):
    if function == "uri":
        return sqlite_quorum.uri(file, **parameters)
    if function == "load":
        sqlite_quorum.load()
        return "loaded"
    sqlite_quorum.connect(file, isolation_level=None, **parameters).execute("CREATE TABLE t AS SELECT 7 AS x")
    return "written"


answers = []
for function, file, parameters, variables in json.loads(sys.argv[1]):
    os.environ.update(variables)
    try:
        answers.append(call(function, file, parameters))
    except (sqlite3.OperationalError, RuntimeError) as error:
        answers.append(str(error))
    for name in variables:
        del os.environ[name]
print(json.dumps(answers))
