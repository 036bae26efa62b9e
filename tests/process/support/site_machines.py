"""What the tests of web_site.py under dqlite-run --single --forward share."""

import socket

from nodes import NODES, TIMEOUT_S
from processes import PYTHON, SUPPORT, free_port
from replicated_files import FilesTest
from supervising import until
from web import fetch, samples


class SiteTest(FilesTest):
    """Each machine forwards `self.port` to `self.program_port` on its own loopback address."""

    def setUp(self):
        super().setUp()
        self.port, self.program_port = free_port(), free_port()

    def launch_site(self, name, *options, host=None, **settings):
        program = [PYTHON, "-S", SUPPORT / "web_site.py", name, host or self.hosts[name], self.program_port]
        return self.launch(name, "--forward", f"{self.hosts[name]}:{self.port}:{self.program_port}", *options, program=program, **settings)

    def launch_sites(self, *options, **settings):
        """Returns the name of the active machine, and those of the two that wait."""
        for name in NODES:
            self.launch_site(name, *(option.format(name=name) for option in options), **settings)
        active = self.run_number(1).launcher
        self.wait_for_waiters(active, 2)
        self.wait_for_voters(active)
        return active, *(name for name in NODES if name != active)

    def set_mode(self, mode, name=None):
        draft = self.directory / "draft"
        draft.write_text(mode)
        draft.rename(self.directory / (f"{name}.mode" if name else "mode"))

    def get(self, name, path="/"):
        """Returns the text of the first successful response through the forwarder of a machine."""
        def attempt():
            status, text, _ = fetch(f"{self.hosts[name]}:{self.port}", path)
            return status == 200 and text
        return until(attempt, f"a response through {name}")

    def send(self, name, request, receive_buffer=None):
        """Returns a connection to the forwarder of a machine, on which the beginning of a request has been sent."""
        connection = socket.socket()
        self.addCleanup(connection.close)
        connection.settimeout(TIMEOUT_S)
        if receive_buffer:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        try:
            connection.connect((self.hosts[name], self.port))
            connection.sendall(f"{request}\r\n\r\n".encode())
        except OSError:
            connection.close()  # a client that retries would run out of descriptors
            raise
        return connection

    def finished(self):
        return (self.content("finished") or "").split()

    def metrics(self, name):
        return samples(fetch(self.addresses[name], "/metrics")[1])

    def wait_for_service(self, name, service):
        until(lambda: self.lock(name).get("service") == service, f"the program to be {service}")
