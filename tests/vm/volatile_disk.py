"""Disks with a volatile write cache, which qemu reaches by the NBD protocol on Unix sockets.

Killing qemu loses only the guest's page cache. A real power cut also loses any part of the writes that no flush has followed.
"""

import contextlib
import math
import os
import pathlib
import random
import socket
import struct
import threading

SIZE_BYTES = 1 << 30
READ, WRITE, FLUSH = 0, 1, 3
OLD_STYLE_MAGIC, REPLY_MAGIC, SUPPORTS_FLUSH = 0x420281861253, 0x67446698, 0b101
GREETING = struct.pack(">8sQQI124x", b"NBDMAGIC", OLD_STYLE_MAGIC, SIZE_BYTES, SUPPORTS_FLUSH)
REQUEST = struct.Struct(">6xHQQI")  # command, handle, offset, length
REPLY = struct.Struct(">I4xQ")  # magic, handle


class PowerSupply:
    """Fails for all disks at the same instant: just before a flush, when a cache is fullest."""

    def __init__(self) -> None:
        self.lock, self.is_off, self.flushes_left = threading.Lock(), threading.Event(), math.inf

    def fail_after(self, flushes: int) -> None:
        with self.lock:
            self.flushes_left = flushes

    def count_flush(self) -> None:
        """The caller holds `lock`."""
        self.flushes_left -= 1
        if self.flushes_left < 0:
            self.is_off.set()


class VolatileDisk:
    """The image has all writes, and `cache` has the offset, the old data and the new data of those that may still be lost."""

    def __init__(self, image: pathlib.Path, sector_bytes: int, loses_everything: bool = False):
        self.image, self.address, self.loses_everything = image, image.with_suffix(".socket"), loses_everything
        self.sector_bytes = sector_bytes
        self.cache: list[tuple[int, bytes, bytes]] = []
        self.descriptor = os.open(image, os.O_RDWR | os.O_CREAT)
        os.ftruncate(self.descriptor, SIZE_BYTES)
        self.listener = socket.create_server(str(self.address), family=socket.AF_UNIX)

    def close(self) -> None:
        self.listener.close()
        os.close(self.descriptor)

    def switch_on(self, power: PowerSupply) -> None:
        """Serves the next boot."""
        self.server = threading.Thread(target=self._serve, args=(power,), daemon=True)
        self.server.start()

    def lose_cache(self, dice: random.Random) -> None:
        """Waits until qemu has exited, and then keeps a random part of the cached sectors, blocks or requests."""
        self.server.join()
        for offset, old, _ in reversed(self.cache):
            os.pwrite(self.descriptor, old, offset)

        kept_share = 0 if self.loses_everything else dice.choice((0, 0.5, 0.5, 0.9, 1))
        unit = dice.choice((self.sector_bytes, 4096, SIZE_BYTES))
        for offset, _, new in self.cache:
            for start in range(0, len(new), unit):
                if dice.random() < kept_share:
                    os.pwrite(self.descriptor, new[start:start + unit], offset + start)
        self.cache.clear()

    def _serve(self, power: PowerSupply) -> None:
        with self.listener.accept()[0] as qemu, qemu.makefile("rb") as requests, contextlib.suppress(ConnectionError):
            qemu.sendall(GREETING)
            while len(header := requests.read(REQUEST.size)) == REQUEST.size:
                command, handle, offset, length = REQUEST.unpack(header)
                data = requests.read(length) if command == WRITE else b""
                with power.lock:
                    if command == FLUSH:
                        power.count_flush()
                    if power.is_off.is_set():
                        continue
                    result = self._execute(command, offset, length, data)
                qemu.sendall(REPLY.pack(REPLY_MAGIC, handle) + result)

    def _execute(self, command: int, offset: int, length: int, data: bytes) -> bytes:
        if command == READ:
            return os.pread(self.descriptor, length, offset)
        if command == WRITE:
            self.cache.append((offset, os.pread(self.descriptor, length, offset), data))
            os.pwrite(self.descriptor, data, offset)
        if command == FLUSH and not self.loses_everything:
            self.cache.clear()
        return b""
