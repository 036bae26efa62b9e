"""A web server for the tests of health checks and of planned moves: web_site.py NAME HOST PORT.

The file NAME.mode, or else the file `mode`, can make it fail: with `closed` it does not listen yet, with `silent` it accepts and never
answers, with `500` it answers with that status, and with `slow` it answers after two seconds. Three modes change what SIGTERM does: with
`abrupt` it exits at once, with `deaf` it goes on serving, and with `lingering` it keeps its port without accepting.

    GET /                       its name
    GET /client                 the client's address, the Host header and the X-Forwarded-For header
    GET /download/ID/SIZE       that many bytes
    PUT /upload/ID              the size of the body
    GET /socket/ID              switches protocols, and echoes each byte. After SIGTERM it sends GOODBYE, and waits for the client's end
    GET /kept/ID                its name, after it has written the file NAME/last. The connection stays open until SIGTERM
    GET /events                 an event stream, which also outlasts SIGTERM
    GET /parts                  one byte, and a second one when the mode is `well`

After SIGTERM it finishes the open requests. The ID of each response that it has sent completely is a line of the file `finished`.
"""

import contextlib
import http.server
import os
import pathlib
import select
import signal
import socket
import socketserver
import sys
import threading
import time

GOODBYE = b"goodbye"
is_stopping = threading.Event()


def mode():
    for name in f"{sys.argv[1]}.mode", "mode":
        with contextlib.suppress(FileNotFoundError):
            return pathlib.Path(name).read_text()


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *arguments):
        pass

    def reply(self, body, status=200):
        self.wfile.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\nConnection: close\r\n\r\n%s" % (status, len(body), body))

    def note_finished(self):
        with open("finished", "a") as file:
            file.write(self.path.split("/")[2] + "\n")

    def echo(self):
        self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n")
        while not is_stopping.is_set():
            if select.select([self.connection], [], [], 0.05)[0]:
                if not (data := self.connection.recv(4096)):
                    return
                self.wfile.write(data)

        self.wfile.write(GOODBYE)
        self.connection.shutdown(socket.SHUT_WR)
        self.note_finished()
        while self.connection.recv(4096):
            pass

    def reply_and_keep_open(self):
        pathlib.Path(sys.argv[1], "last").write_text(self.path)
        self.note_finished()
        self.wfile.write(b"HTTP/1.1 200 X\r\nContent-Length: %d\r\n\r\n%s" % (len(sys.argv[1]), sys.argv[1].encode()))
        while self.close_connection and not is_stopping.is_set():
            self.close_connection = not select.select([self.connection], [], [], 0.05)[0]

    def send_events(self):
        self.wfile.write(b"HTTP/1.1 200 X\r\nContent-Type: text/event-stream\r\n\r\n")
        while True:
            self.wfile.write(b"data: %s\n\n" % (b"x" * 1000))
            time.sleep(0.1)

    def send_parts(self):
        self.wfile.write(b"HTTP/1.1 200 X\r\nContent-Length: 2\r\n\r\na")
        while mode() != "well":
            time.sleep(0.05)
        self.wfile.write(b"b")

    def do_GET(self):
        while mode() == "silent":
            time.sleep(0.05)
        if mode() == "slow":
            time.sleep(2)

        if self.path.startswith("/download/"):
            self.reply(bytes(int(self.path.split("/")[3])))
            self.note_finished()
        elif self.path.startswith("/socket/"):
            self.echo()
        elif self.path.startswith("/kept/"):
            self.reply_and_keep_open()
        elif self.path == "/events":
            self.send_events()
        elif self.path == "/parts":
            self.send_parts()
        elif self.path == "/client":
            self.reply(f"{self.client_address[0]} {self.headers['Host']} {self.headers['X-Forwarded-For']}".encode())
        else:
            self.reply(sys.argv[1].encode(), 500 if mode() == "500" else 200)

    def do_PUT(self):
        size = len(self.rfile.read(int(self.headers["Content-Length"])))
        self.reply(str(size).encode())
        self.note_finished()


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address, request_queue_size = True, 512

    def handle_error(self, *arguments):
        pass


def handle_sigterm(*arguments):
    if mode() == "abrupt":
        os._exit(0)
    is_stopping.set()
    pathlib.Path(f"{sys.argv[1]}.stopping").touch()


def main():
    while mode() == "closed":
        time.sleep(0.02)

    with Server((sys.argv[2], int(sys.argv[3])), Handler) as server:
        signal.signal(signal.SIGTERM, handle_sigterm)
        server.timeout = 0.05
        while not is_stopping.is_set() or mode() == "deaf":
            server.handle_request()
        while mode() == "lingering":
            time.sleep(0.02)


if __name__ == "__main__":
    main()
