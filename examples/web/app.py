"""A web application that runs on every machine of a cluster, with nothing but Python's own modules.

    DQLITE_URI='file:/var/lib/app/app.db?vfs=dqlite&listen=...&join=...' gunicorn --workers 4 app

GET / shows the notes, and POST / adds its body as one. The balancer of haproxy.cfg asks for /leader and /up.
GET /status shows this node's dqlite_status: keep it from the public.
"""

import contextlib
import os
import sqlite3
import sys
from collections.abc import Callable, Iterable

URI = os.environ["DQLITE_URI"]
# With these codes nothing was written, so another node may be asked: NOT_LEADER, NO_QUORUM, NOT_COMMITTED, SQLITE_BUSY.
WITHOUT_EFFECT = (10248, 10245, 10762, 5)
# What the balancer asks. A node that is new takes writes, too, and leads from the first one on.
GOOD_STATES = {"/leader": ("leader", "new"), "/up": ("leader", "follower", "new")}


def run(sql: str, *values: str) -> list[tuple]:
    with contextlib.closing(sqlite3.connect(URI, uri=True)) as database, database:
        return database.execute(sql, values).fetchall()


def node_status() -> dict[str, str]:
    return {name: value for name, value in run("SELECT name, value FROM dqlite_status")}


def answer(method: str, path: str, body: str) -> tuple[str, str]:
    if path in GOOD_STATES:
        state = node_status()["state"]
        return ("200 OK" if state in GOOD_STATES[path] else "503 Service Unavailable"), state
    if path == "/status":
        return "200 OK", "".join(f"{name} {value}\n" for name, value in node_status().items())
    if method == "POST":
        run("INSERT INTO note(text) VALUES(?)", body)
        return "201 Created", ""
    return "200 OK", "".join(f"{number} {text}\n" for number, text in run("SELECT id, text FROM note ORDER BY id"))


def application(environ: dict, start_response: Callable) -> Iterable[bytes]:
    body = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0)).decode()
    try:
        status, text = answer(environ["REQUEST_METHOD"], environ["PATH_INFO"], body)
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
    if warning := node_status()["warning"]:
        print(warning, file=sys.stderr)
except sqlite3.OperationalError:
    raise SystemExit(loader.execute("SELECT dqlite_last_error()").fetchone()[0]) from None
