"""What the tests of forwarded_server.py under dqlite-run --single --forward share."""

import contextlib
import pathlib
import random
import re
import socket
import zlib

from nodes import NODES, TIMEOUT_S
from processes import IS_LONG, PYTHON, SUPPORT, free_port
from single import SingleTest
from supervising import until

MEGABYTE = 1 << 20


def peak_memory(pid):
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) * 1024


def read_line(connection):
    line = b""
    while not line.endswith(b"\n") and (byte := connection.recv(1)):
        line += byte
    return line.decode().strip()


def read_all(connection):
    return b"".join(iter(lambda: connection.recv(MEGABYTE), b""))


class ForwardTest(SingleTest):
    """The program is forwarded_server.py."""

    def setUp(self):
        super().setUp()
        self.port = free_port()
        self.endpoints = {name: (host, self.port) for name, host in self.hosts.items()}
        self.gate = self.directory / "closed"  # while it exists, no program listens

    def launch_server(self, name, forward=None, tag=None, **settings):
        program = [PYTHON, "-S", SUPPORT / "forwarded_server.py", tag or name, *self.endpoints[name]]
        return self.launch(name, "--forward", forward or str(self.port), program=program, tag=tag, **settings)

    def launch_servers(self, forward=lambda name: None, **settings):
        """Returns the name of the active machine, and those of the two that wait."""
        for name in NODES:
            self.launch_server(name, forward(name), **settings)
        active = self.run_number(1).launcher
        self.wait_for_waiters(active, 2)
        return active, *(name for name in NODES if name != active)

    def request(self, name, command):
        """Waits until a machine accepts a connection, sends a command, and returns the socket."""
        def connect():
            with contextlib.suppress(ConnectionRefusedError):
                return socket.create_connection(self.endpoints[name], TIMEOUT_S)

        connection = until(connect, f"{name} to listen")
        self.addCleanup(connection.close)
        connection.sendall(f"{command}\n".encode())
        return connection

    def session(self, name, command):
        """Like `request`, but also waits for the program's first line."""
        connection = self.request(name, command)
        self.assertTrue(read_line(connection))
        return connection

    def answering(self, name):
        """Returns the name of the program that answers on a machine."""
        with self.request(name, "name") as connection:
            return read_all(connection).decode().strip()

    def relay(self, tag):
        def find():
            with contextlib.suppress(OSError):
                return [pid for pid in self.children_of(self.launchers[tag].pid) if pathlib.Path(f"/proc/{pid}/comm").read_text() == "dqlite-forward\n"]
        return until(find, f"the relay of {tag}")[0]

    def assert_echoes(self, connection):
        connection.sendall(b"ping\n")
        self.assertEqual("ping", read_line(connection))

    def switch_over(self, name):
        done = self.ctl(name, "switchover", self.addresses[name])
        self.assertEqual(0, done.returncode, done.stderr)

    def check_half_close_by_program(self, name):
        connection = self.session(name, "listen")
        self.assertEqual(b"", read_all(connection))

        connection.sendall(b"after the end")
        connection.close()
        heard = self.directory / "heard"
        until(lambda: heard.exists() and heard.read_bytes() == b"after the end", "the program to read the bytes")

    def check_reset(self, name):
        connection = self.session(name, "reset")
        connection.sendall(b"x")
        self.assertRaises(ConnectionResetError, read_all, connection)

    def check_large_upload(self, name):
        before = peak_memory(self.relay(name))
        connection = self.session(name, "checksum")
        block, count, checksum = random.randbytes(MEGABYTE + 1), 1024 if IS_LONG else 100, 0
        for _ in range(count):
            connection.sendall(block)
            checksum = zlib.crc32(block, checksum)

        connection.shutdown(socket.SHUT_WR)
        self.assertEqual(f"{count * len(block)} {checksum}".encode(), read_all(connection))
        self.assertLess(peak_memory(self.relay(name)), before + 4 * MEGABYTE)

    def check_slow_reader(self, name):
        before = peak_memory(self.relay(name))
        slow = self.session(name, f"send {50 * MEGABYTE}")
        self.assertEqual(50 * MEGABYTE, len(read_all(self.session(name, f"send {50 * MEGABYTE}"))))

        self.assertEqual(50 * MEGABYTE, len(read_all(slow)))
        self.assertLess(peak_memory(self.relay(name)), before + 4 * MEGABYTE)
