"""The network and the disks of the three machines of cluster.sh. Their delays can change while the systems run."""

import pathlib
import socket
import statistics
import struct
import time

from process import REPOSITORY, Process

DRIVER = REPOSITORY / "build" / "tests" / "cluster_driver"


class Network:
    """The proxy (cluster_driver/proxy.h) through which every connection between two machines passes."""

    def __init__(self) -> None:
        self._proxy = Process(DRIVER, "proxy")

    def forward(self, port: int) -> int:
        """Returns the port at which other machines reach `port`."""
        return int(self._proxy.ask(f"forward {port}"))

    def set_round_trip(self, round_trip_ms: float) -> None:
        self._proxy.ask(f"delay {round_trip_ms * 1000 / 2:.0f}")

    def measure_round_trip_ms(self) -> float:
        """Returns what a round trip takes, including the time of the proxy."""
        with socket.create_server(("127.0.0.1", 0)) as listener, \
                socket.create_connection(("127.0.0.1", self.forward(listener.getsockname()[1]))) as client, \
                listener.accept()[0] as server:
            def once() -> float:
                begin = time.monotonic()
                client.send(b"x")
                server.send(server.recv(1))
                client.recv(1)
                return 1000 * (time.monotonic() - begin)
            return statistics.median(once() for _ in range(15))


class Disk:
    """Delays the syncs (slow_sync.c) of the programs that are started with the command prefix `before`."""

    def __init__(self, root: pathlib.Path) -> None:
        self._file = root / "sync_delay"
        self._file.touch()
        self._file.chmod(0o644)  # PostgreSQL may run as another user
        self.set_sync_delay(0)
        self.before: tuple[str, ...] = ("env", f"LD_PRELOAD={REPOSITORY}/build/slow_sync.so", f"SYNC_DELAY_FILE={self._file}")

    def set_sync_delay(self, delay_ms: float) -> None:
        with open(self._file, "r+b") as file:  # truncating it would crash the processes that have mapped it
            file.write(struct.pack("I", round(delay_ms * 1000)))
