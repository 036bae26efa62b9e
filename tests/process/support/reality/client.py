"""The visitors of the site. One thread for each machine uploads through that machine's port. Create it in the network of the switch."""

import http.client
import itertools
import threading
import time

from reality.machines import HOSTS, PUBLIC_PORT

PAUSE_S = 2
REQUEST_TIMEOUT_S = 10


def request(host: str, port: int, method: str, path: str, timeout_s: float = REQUEST_TIMEOUT_S) -> str | None:
    """Returns the body of a successful response."""
    connection = http.client.HTTPConnection(host, port, timeout=timeout_s)
    try:
        connection.request(method, path)
        response = connection.getresponse()
        return response.read().decode() if response.status == 200 else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


class Client:
    def __init__(self) -> None:
        self.answered: list[str] = []
        self.served_at = time.monotonic()  # the last answer of a run that does not crash within seconds, or else the start
        self.numbers = itertools.count()
        self.is_closed = threading.Event()
        for host in HOSTS:
            threading.Thread(target=self.visit, args=(host,), daemon=True).start()

    def close(self) -> None:
        self.is_closed.set()

    def visit(self, host: str) -> None:
        while not self.is_closed.wait(PAUSE_S):
            self.upload(host)

    def upload(self, host: str, timeout_s: float = REQUEST_TIMEOUT_S) -> None:
        name = str(next(self.numbers))
        answer = request(host, PUBLIC_PORT, "PUT", f"/{name}", timeout_s)
        if answer:
            self.answered.append(name)
        if answer == "lasting":
            self.served_at = time.monotonic()

    def outage_s(self) -> float:
        return time.monotonic() - self.served_at

    def lost_writes(self, host: str) -> list[str] | None:
        """Returns the answered rows and files that the site lacks, or None if it does not answer through this machine."""
        answered = list(self.answered)
        contents = request(host, PUBLIC_PORT, "GET", "/all")
        if contents is None:
            return None

        rows, files = (set(line.split()) for line in contents.split("\n"))
        return [f"row {name}" for name in answered if name not in rows] + [f"file {name}" for name in answered if name not in files]
