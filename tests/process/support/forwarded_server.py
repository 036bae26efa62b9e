"""A TCP server for the tests of --forward: forwarded_server.py NAME HOST PORT. It listens once the file `closed` does not exist.

The first line of a connection is a command. The server answers with its name in a line, and continues as follows.

    name        closes the connection
    echo        returns each byte at once
    checksum    reads to the end, and returns the length and the CRC-32
    send COUNT  sends COUNT zero bytes
    store       reads to the end, and writes the bytes, or else `reset`, to the file `stored`
    listen      ends its own stream, reads to the end, and writes the bytes to the file `heard`
    reset       resets the connection after the next byte
    refuse      has closed the listener
"""

import contextlib
import os
import pathlib
import socket
import struct
import sys
import threading
import time
import zlib

CHUNK = 1 << 16


def serve(name, listener, connection):
    with connection, connection.makefile("rb") as stream, contextlib.suppress(ConnectionError):
        command, _, argument = stream.readline().decode().strip().partition(" ")
        if command == "refuse":
            listener.shutdown(socket.SHUT_RDWR)
        connection.sendall(f"{name}\n".encode())
        chunks = iter(lambda: stream.read1(CHUNK), b"")

        if command == "echo":
            for chunk in chunks:
                connection.sendall(chunk)
        elif command == "checksum":
            length = checksum = 0
            for chunk in chunks:
                length, checksum = length + len(chunk), zlib.crc32(chunk, checksum)
            connection.sendall(f"{length} {checksum}".encode())
        elif command == "send":
            for sent in range(0, int(argument), CHUNK):
                connection.sendall(bytes(min(CHUNK, int(argument) - sent)))
        elif command == "store":
            try:
                content = b"".join(chunks)
            except ConnectionResetError:
                content = b"reset"
            pathlib.Path("stored").write_bytes(content)
        elif command == "listen":
            connection.shutdown(socket.SHUT_WR)
            pathlib.Path("heard").write_bytes(b"".join(chunks))
        elif command == "reset":
            stream.read(1)
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def main(name, host, port):
    while os.path.exists("closed"):
        time.sleep(0.02)

    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    listener = socket.create_server((host, int(port)), family=family, backlog=1024)
    with contextlib.suppress(OSError):  # after `refuse`
        while True:
            threading.Thread(target=serve, args=(name, listener, listener.accept()[0]), daemon=True).start()
    threading.Event().wait()


if __name__ == "__main__":
    main(*sys.argv[1:])
