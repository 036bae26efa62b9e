"""A web application that runs on every machine of a cluster, with nothing but Python's own modules.

    DQLITE_URI='file:/var/lib/app/app.db?vfs=dqlite&listen=...&join=...' gunicorn --workers 4 app

GET / shows the notes, and POST / adds its body as one. examples/deploy has a unit, containers and balancers for it.
"""

import contextlib
import os
import sqlite3
import sys
from collections.abc import Callable, Iterable

URI = os.environ["DQLITE_URI"]
# With these codes nothing was written, so another node may be asked: NOT_LEADER, NO_QUORUM, NOT_COMMITTED, SQLITE_BUSY.
WITHOUT_EFFECT = (10248, 10245, 10762, 5)


def run(sql: str, *values: str) -> list[tuple]:
    with contextlib.closing(sqlite3.connect(URI, uri=True)) as database, database:
        return database.execute(sql, values).fetchall()


def answer(method: str, body: str) -> tuple[str, str]:
    if method == "POST":
        run("INSERT INTO note(text) VALUES(?)", body)
        return "201 Created", ""
    return "200 OK", "".join(f"{number} {text}\n" for number, text in run("SELECT id, text FROM note ORDER BY id"))


def application(environ: dict, start_response: Callable) -> Iterable[bytes]:
    body = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0)).decode()
    try:
        status, text = answer(environ["REQUEST_METHOD"], body)
    except sqlite3.OperationalError as error:
        status = "503 Service Unavailable" if error.sqlite_errorcode in WITHOUT_EFFECT else "500 Internal Server Error"
        text = str(error)
    start_response(status, [("Content-Type", "text/plain; charset=utf-8")])
    return [text.encode()]


loader = sqlite3.connect(":memory:")
loader.enable_load_extension(True)
loader.load_extension(os.environ.get("DQLITE_LIBRARY", "dqlite"))  # for the whole process
try:
    # The node is up from here on, also while nobody asks for anything.
    if warning := run("SELECT value FROM dqlite_status WHERE name = 'warning'")[0][0]:
        print(warning, file=sys.stderr)
except sqlite3.OperationalError:
    raise SystemExit(loader.execute("SELECT dqlite_last_error()").fetchone()[0]) from None
