"""What the kernel says about TCP sockets."""

import pathlib
import socket

LOCAL, REMOTE = 1, 2  # columns of /proc/net/tcp
ESTABLISHED, SYN_SENT, CLOSE_WAIT = "01", "02", "08"


def sockets_at(endpoint, end, state):
    """Returns the number of unread bytes for each IPv4 socket in a TCP state whose `end` is this endpoint."""
    address = f"{socket.inet_aton(endpoint[0])[::-1].hex()}:{endpoint[1]:04x}".upper()
    rows = {(row[1], row[2]): row for row in map(str.split, pathlib.Path("/proc/net/tcp").read_text().splitlines())}
    return [int(row[4].split(":")[1], 16) for row in rows.values() if row[end] == address and row[3] == state]
