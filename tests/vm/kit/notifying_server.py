"""A server for Type=notify, with optional socket activation. It commits the name of each signal, and exits on SIGQUIT or SIGTERM.

It opens the database only at the first signal, and runs no exit handler.
"""

import os
import signal
import socket
import sqlite3
import time

AWAITED = {signal.SIGHUP, signal.SIGUSR1, signal.SIGQUIT, signal.SIGTERM}


def commit(text):
    with sqlite3.connect(os.environ["DQLITE_DATABASE"], timeout=60) as db:
        db.execute("CREATE TABLE IF NOT EXISTS t(x)")
        db.execute("INSERT INTO t VALUES(?)", (text,))
    print("committed", text, flush=True)


signal.pthread_sigmask(signal.SIG_BLOCK, AWAITED)
socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1", os.environ["NOTIFY_SOCKET"])
if os.environ.get("LISTEN_PID") == str(os.getpid()):
    with socket.socket(fileno=3).accept()[0] as client:
        client.recv(4096)
        client.sendall(b"HTTP/1.0 200 OK\r\n\r\n%d" % os.getpid())

while (number := signal.sigwait(AWAITED)) in (signal.SIGHUP, signal.SIGUSR1):
    commit(number.name)

commit(number.name)
time.sleep(2)  # a graceful shutdown
if signal.sigpending():
    commit("repeated")
commit("last")
os._exit(0)
