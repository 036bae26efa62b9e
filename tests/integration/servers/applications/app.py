"""The application for gunicorn. It has one connection, which with --preload the workers inherit."""

import json
import os
import pathlib
import re
import sqlite3

STATEMENTS = json.loads(pathlib.Path("statements.json").read_text())
database = sqlite3.connect("app.db", timeout=60, isolation_level=None)


def run(name, number):
    values = [int(number)]
    for sql in STATEMENTS[name]:
        try:
            for row in database.execute(re.sub(r"\$(\d)", lambda found: str(values[int(found[1])]), sql)):
                values += row
        except sqlite3.Error as error:
            database.rollback()
            return {"code": error.sqlite_errorcode, "sql": sql, "message": database.execute("SELECT dqlite_last_error()").fetchone()[0]}
    return {"code": 0, "values": values}


def application(environ, start_response):
    answer = run(*environ["PATH_INFO"].split("/")[1:])
    start_response("200 OK", [])
    return [json.dumps({"pid": os.getpid(), **answer}).encode()]
