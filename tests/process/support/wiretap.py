"""A relay in front of a node's port, which the node names in --advertise. It records the connections between forwarders."""

import contextlib
import socket
import threading

from processes import free_port

PREAMBLE = b"dqfw"  # see codec/forwarder_socket.h


class Wiretap:
    """`recordings` has the bytes of each direction of each connection between forwarders."""

    def __init__(self, host, node_port):
        self.port = free_port()
        self.recordings = []
        self._node = host, node_port
        self._forwarded = []  # the sockets of these connections
        self._listener = socket.create_server((host, self.port))
        threading.Thread(target=self._accept, daemon=True).start()

    def truncate(self):
        """Ends both directions of each open connection between forwarders in order, as a failing middlebox may."""
        for end in self._forwarded:
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_WR)

    def close(self):
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=self._listener.accept()[:1], daemon=True).start()

    def _serve(self, client):
        with client, contextlib.suppress(OSError), socket.create_connection(self._node) as node:
            request, response = None, None
            if client.recv(len(PREAMBLE), socket.MSG_PEEK) == PREAMBLE:
                request, response = bytearray(), bytearray()
                self.recordings += request, response
                self._forwarded += client, node

            back = threading.Thread(target=self._pass_on, args=(node, client, response), daemon=True)
            back.start()
            self._pass_on(client, node, request)
            back.join()

    @staticmethod
    def _pass_on(source, sink, recording):
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while chunk := source.recv(1 << 16):
                if recording is not None:
                    recording += chunk
                sink.sendall(chunk)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_WR)
