"""A server whose answers follow changes of files, but no COMMIT. Each line NAME of a client creates that file.

    python3 files_server.py DIRECTORY HOST PORT
"""

import pathlib
import socketserver
import sys


class Handler(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            pathlib.Path(sys.argv[1], line.decode().strip()).write_bytes(line)
            self.wfile.write(line)


socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer((sys.argv[2], int(sys.argv[3])), Handler).serve_forever()
