"""The service of a machine: a web server with a database and uploads. It imports little, because some cases start it every second.

    GET /up     succeeds
    PUT /ID     inserts a row and then writes a file. Returns `brief` if this run is going to crash, and otherwise `lasting`
    GET /all    returns the IDs of the rows in one line, and those of the intact files in another

The file `fault` names a misbehavior, and the file `failed` is created as soon as that has shown.
"""

import _thread
import os
import signal
import socket
import sqlite3
import time

UPLOADS = "/srv/second/uploads"
SLOW_START_S = 25
BRIEF_RUN_S = 3


def read(path: str) -> str:
    with open(path) as file:
        return file.read()


def write(path: str, text: str) -> None:
    with open(path, "w") as file:
        file.write(text)


def exit_with(status: int) -> None:
    write("failed", "")
    os._exit(status)


def wait_while(fault: str) -> None:
    while read("fault") == fault:
        write("failed", "")
        time.sleep(0.5)


def crash_later() -> None:
    time.sleep(BRIEF_RUN_S)
    exit_with(1)


class Site:
    def __init__(self, is_brief: bool):
        self.is_brief = is_brief
        self.mutex = _thread.allocate_lock()
        self.database = sqlite3.connect("/srv/first/data/app.db", timeout=30, isolation_level=None, check_same_thread=False)
        self.database.execute("CREATE TABLE IF NOT EXISTS upload(name)")

    def store(self, name: str) -> str:
        with self.mutex:
            self.database.execute("INSERT INTO upload VALUES(?)", [name])
        write(f"{UPLOADS}/{name}", name)
        return "brief" if self.is_brief else "lasting"

    def contents(self) -> str:
        with self.mutex:
            rows = [name for name, in self.database.execute("SELECT name FROM upload")]
        files = [name for name in os.listdir(UPLOADS) if os.path.isfile(f"{UPLOADS}/{name}") and read(f"{UPLOADS}/{name}") == name]
        return f"{' '.join(rows)}\n{' '.join(files)}"

    def respond(self, method: str, path: str) -> str:
        wait_while("hang")
        try:
            body = self.store(path[1:]) if method == "PUT" else self.contents() if path == "/all" else ""
        except (OSError, sqlite3.Error) as error:
            return f"HTTP/1.0 500 Error\r\n\r\n{error}"
        return f"HTTP/1.0 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}"

    def serve(self, connection: socket.socket) -> None:
        try:
            with connection, connection.makefile() as stream:
                request = stream.readline().split()
                while stream.readline().strip():
                    pass
                if request:
                    connection.sendall(self.respond(*request[:2]).encode())
        except ConnectionError:
            pass


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    write("program.pid", str(os.getpid()))

    fault = read("fault")
    if fault == "crash":
        exit_with(1)
    if fault == "exit":
        exit_with(0)
    if fault == "crash later":
        _thread.start_new_thread(crash_later, ())
    if fault == "slow":
        time.sleep(SLOW_START_S)
    wait_while("closed")

    site = Site(is_brief=fault == "crash later")
    try:
        listener = socket.create_server(("127.0.0.1", 8000))
    except OSError:
        exit_with(1)
    while True:
        _thread.start_new_thread(site.serve, (listener.accept()[0],))


if __name__ == "__main__":
    main()
