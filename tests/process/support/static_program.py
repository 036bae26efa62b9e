"""Builds c/sql_server.c, whose head describes its commands, and talks to it."""

import socket

from processes import C_SOURCES, compiled_once

# Values for the server's SETUP
WAL = "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL"
ROLLBACK_JOURNAL = "PRAGMA journal_mode = DELETE"


class SqlError(Exception):
    """The server has answered with an error."""


def static_server() -> str:
    """Returns the path of a server that dqlite-run cannot reach. It lasts as long as this process."""
    return compiled_once(C_SOURCES / "sql_server.c", "-O1", "-s", "-static", "-l:libsqlite3.a", "-lm")


def dynamic_server() -> str:
    """Returns the path of the same server with the system's SQLite, which the VFS reaches."""
    return compiled_once(C_SOURCES / "sql_server.c", "-O1", "-lsqlite3")


def insert_rows(count: int, size_bytes: int, table="t") -> str:
    """Returns a statement that adds rows of random bytes to a table with one column."""
    return f"WITH RECURSIVE n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n LIMIT {count}) INSERT INTO {table} SELECT randomblob({size_bytes}) FROM n"


class Client:
    """A connection to the server, directly or through a forwarder. Every method raises OSError if the connection fails."""

    def __init__(self, host: str, port: int, timeout_s: float = 60):
        self.socket = socket.create_connection((host, port), timeout_s)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.answers = self.socket.makefile()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.answers.close()
        self.socket.close()

    def send(self, line: str):
        self.socket.sendall(f"{line}\n".encode())

    def receive(self) -> list[str]:
        """Returns the columns of the last row of the next answer."""
        answer = self.answers.readline()
        if not answer.endswith("\n"):
            raise ConnectionError("the connection was closed before the answer")
        result, *columns = answer[:-1].split("\t")
        if result != "ok":
            raise SqlError(*columns)
        return columns

    def ask(self, line: str) -> list[str]:
        self.send(line)
        return self.receive()
