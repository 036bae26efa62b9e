"""A client for the protocol of Canonical's dqlite, one message at a time. Tests use it to send what no
real client would.

`Client(address)` has sent the protocol's version; `ask` sends a request and returns (type, body) of the next
answer. The methods behind it speak SQL. codec/client_request.h, codec/client_response.h and codec/tuple.h
describe the formats.
"""

import socket
import ssl
import struct

LEADER, CLIENT, OPEN, PREPARE, EXEC, QUERY, FINALIZE, EXEC_SQL, QUERY_SQL, INTERRUPT = 0, 1, 3, 4, 5, 6, 7, 8, 9, 10
ADD, ASSIGN, REMOVE, DUMP, CLUSTER, TRANSFER, DESCRIBE, WEIGHT = 12, 13, 14, 15, 16, 17, 18, 19
FAILURE, SERVER, WELCOME, SERVERS, DATABASE, STATEMENT, RESULT, ROWS, EMPTY, FILES, METADATA = range(11)

PROTOCOL = 1
LEGACY_PROTOCOL = 0x86104DD760433FE5


class Failure(Exception):
    def __init__(self, code, text):
        super().__init__(f"{code}: {text}")
        self.code, self.text = code, text


def number(*values):
    return b"".join(struct.pack("<Q", value) for value in values)


def padded(data):
    return data + bytes(-len(data) % 8)


def text(value):
    return padded(value.encode() + b"\0")


def parameters(values):
    """Encodes parameters as Go's driver does, with a count of one byte."""
    if not values:
        return b""
    types, content = b"", b""
    for value in values:
        if value is None:
            types, content = types + b"\5", content + number(0)
        elif isinstance(value, int):
            types, content = types + b"\1", content + struct.pack("<q", value)
        elif isinstance(value, float):
            types, content = types + b"\2", content + struct.pack("<d", value)
        elif isinstance(value, bytes):
            types, content = types + b"\4", content + number(len(value)) + padded(value)
        else:
            types, content = types + b"\3", content + text(value)
    return padded(bytes([len(values)]) + types) + content


class Client:
    def __init__(self, address, protocol=PROTOCOL, timeout=30.0, key=None, verify_flags=None):
        """`key`: a file from dqlite_client_key(), for TLS."""
        host, _, port = address.rpartition(":")
        self.socket = socket.create_connection((host, int(port)), timeout)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if key:
            context = ssl.create_default_context(cafile=key)
            context.load_cert_chain(key)
            if verify_flags is not None:
                context.verify_flags = verify_flags
            self.socket = context.wrap_socket(self.socket, server_hostname="dqlite")
        self.send(number(protocol))

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        self.socket.close()

    def send(self, data):
        self.socket.sendall(data)

    def request(self, kind, body=b"", schema=0):
        self.send(struct.pack("<IBBH", len(body) // 8, kind, schema, 0) + body)

    def _read(self, size):
        data = b""
        while len(data) < size:
            part = self.socket.recv(size - len(data))
            if not part:
                raise EOFError("the node closed the connection")
            data += part
        return data

    def receive(self):
        """Returns (type, body) of the next answer. A FAILURE is raised."""
        words, kind, _schema, _extra = struct.unpack("<IBBH", self._read(8))
        body = self._read(words * 8)
        if kind == FAILURE:
            raise Failure(struct.unpack("<Q", body[:8])[0], body[8:].split(b"\0")[0].decode(errors="replace"))
        return kind, body

    def ask(self, kind, body=b"", schema=0):
        self.request(kind, body, schema)
        return self.receive()

    # --- SQL ---

    def open(self, name):
        assert self.ask(OPEN, text(name) + number(0) + text("volatile"))[0] == DATABASE
        return self

    def execute(self, sql, *values):
        """Returns (last row id, changes)."""
        kind, body = self.ask(EXEC_SQL, number(0) + text(sql) + parameters(values))
        assert kind == RESULT
        return struct.unpack("<qQ", body)

    def query(self, sql, *values):
        """Returns all rows as lists."""
        self.request(QUERY_SQL, number(0) + text(sql) + parameters(values))
        rows = []
        while True:
            _names, part, is_last = self.receive_rows()
            rows += part
            if is_last:
                return rows

    def receive_rows(self):
        """Returns (names, rows, whether these are the last rows) of one message."""
        kind, body = self.receive()
        assert kind == ROWS, kind
        return decode_rows(body)


def _text_at(body, offset):
    end = body.index(b"\0", offset)
    return body[offset:end].decode(), end + 1 + -(end + 1 - offset) % 8


def decode_rows(body):
    columns, offset = struct.unpack("<Q", body[:8])[0], 8
    names, rows = [], []
    for _ in range(columns):
        name, offset = _text_at(body, offset)
        names.append(name)
    while body[offset] not in (0xEE, 0xFF):
        types = [body[offset + i // 2] >> (i % 2 * 4) & 15 for i in range(columns)]
        offset += (columns + 15) // 16 * 8
        row = []
        for kind in types:
            value, offset = _value_at(body, offset, kind)
            row.append(value)
        rows.append(row)
    assert offset + 8 == len(body)
    return names, rows, body[offset] == 0xFF


def _value_at(body, offset, kind):
    if kind in (3, 10):
        return _text_at(body, offset)
    word = body[offset:offset + 8]
    if kind == 4:
        size = struct.unpack("<Q", word)[0]
        return body[offset + 8:offset + 8 + size], offset + 8 + size + -size % 8
    value = {1: "<q", 2: "<d", 5: None, 9: "<q", 11: "<Q"}[kind]
    return (None if value is None else struct.unpack(value, word)[0]), offset + 8
