"""The row of the table that shows what health checks and Prometheus cost the writers. See rows.py."""

import socket
import threading

from report import ratios
from subjects import INSERT, Extension

PAUSE_S = 0.1  # five balancers at the rate of the example, and 150 times Prometheus's


def ask_until(address, done):
    """Uses bare sockets, since a real client has processors of its own."""
    host, port = address.split(":")
    while not done.wait(PAUSE_S):
        for request in (b"GET /metrics HTTP/1.1\r\n\r\n", b"GET /leader HTTP/1.1\r\n\r\n"):
            with socket.socket() as connection:
                connection.connect((host, int(port)))
                connection.sendall(request)
                assert connection.recv(1 << 16, socket.MSG_WAITALL).startswith(b"HTTP/1.1 200")


def watched(bench, table):
    """32 writers, while /metrics and /leader are asked for ten times a second each: p99 of a COMMIT, us"""
    cluster = bench.the(Extension)
    address = cluster.driver.ask("sql SELECT dqlite_leader()")
    p99 = {"alone": [], "watched": []}
    for name in bench.in_rounds(tuple(p99)):
        done = threading.Event()
        asker = threading.Thread(target=ask_until, args=(address, done))
        if name == "alone":
            done.set()
        asker.start()
        p99[name].append(cluster.load(bench.seconds, (32, INSERT, 100))[0].p99)
        done.set()
        asker.join()
    for name, values in p99.items():
        table.line(name, {"extension": values})
    table.want("watched beside alone", ratios(p99, "watched", "alone"), at_most=1.1)
