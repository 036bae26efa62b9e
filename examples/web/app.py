"""A web application that runs on every machine of a cluster, using Python's standard sqlite3 module.

    dqlite-run --serve --database /var/lib/app/app.db --listen ... --join ... --tls /etc/dqlite/notes.key -- gunicorn --workers 4 app

GET / lists the notes, and POST / adds the request body as a note. GET /up shows that the application has started.
examples/deploy has configuration files for deploying it.
"""

import contextlib
import os
import sqlite3
from collections.abc import Callable, Iterable

DATABASE = os.environ.get("DQLITE_DATABASE", "/var/lib/app/app.db")  # a plain path, which dqlite-run sets from --database
# These errors mean that nothing was written, so a retry is safe: NOT_LEADER, NO_QUORUM, NOT_COMMITTED, NODE_FAILED, SNAPSHOT_LOST,
# READ_UNCONFIRMED, SQLITE_BUSY and SQLITE_BUSY_SNAPSHOT. A program that has the module sqlite_quorum can call its classify() instead.
WITHOUT_EFFECT = (10248, 10245, 10762, 11018, 11274, 11530, 5, 517)


def run(sql: str, *values: str) -> list[tuple]:
    with contextlib.closing(sqlite3.connect(DATABASE)) as database, database:
        return database.execute(sql, values).fetchall()


# Like most applications, this one reads its database when it starts. That waits until the node has caught up with a majority.
run("SELECT count(*) FROM sqlite_master")


def answer(method: str, path: str, body: str) -> tuple[str, str]:
    if path == "/up":
        return "200 OK", ""

    run("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT)")  # only reads if the table exists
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
