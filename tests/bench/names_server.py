"""The program that names.py measures. For each connection, it writes a file, commits a row, and answers with its directory.

    names_server.py DIRECTORY PORT
"""

import os
import pathlib
import signal
import socket
import sqlite3
import sys


def main() -> None:
    directory, port = pathlib.Path(sys.argv[1]), int(sys.argv[2])
    database = sqlite3.connect(directory / "app.db", isolation_level=None, timeout=30)
    database.execute("CREATE TABLE IF NOT EXISTS requests(id INTEGER PRIMARY KEY)")

    # SIGTERM ends the program between two requests.
    is_stopping = False

    def stop(*_: object) -> None:
        nonlocal is_stopping
        is_stopping = True

    signal.signal(signal.SIGTERM, stop)
    listener = socket.create_server(("127.0.0.1", port))
    listener.settimeout(0.01)
    while not is_stopping:
        try:
            client = listener.accept()[0]
        except TimeoutError:
            continue

        with client:
            if client.recv(1):
                (directory / "files" / "last").write_bytes(os.urandom(100))
                database.execute("INSERT INTO requests DEFAULT VALUES")
                client.sendall(bytes(directory))


if __name__ == "__main__":
    main()
