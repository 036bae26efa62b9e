"""Measures the forwarder of dqlite-run --single --files: a download beside a changing file, and requests beside an older build, also with TLS."""

import argparse
import contextlib
import os
import pathlib
import signal
import socket
import socketserver
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator

from cluster_cases import MACHINES
from process import REPOSITORY, Process, free_port, key_parameter, scratch, wait_until
from program import threads_of, wait_for_steady_state
from program_static import in_turn
from report import Table, ratios

NEW, OLD, BUSY, LOADED = "quiet", "older build", "changing file", "and a download"
BLOCK = bytes(1 << 20)
MEASURE_S = 2
CHANGES_PER_S = 100


class Handler(socketserver.BaseRequestHandler):
    """Answers the byte `d` with an endless download, and returns any other."""

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError):
            while request := self.request.recv(1):
                while request == b"d":
                    self.request.sendall(BLOCK)
                self.request.sendall(request)


class Server(socketserver.ThreadingTCPServer):
    daemon_threads = True


class Site:
    """Three machines, of which the first runs this file as a server."""

    def __init__(self, root: pathlib.Path, build: pathlib.Path, *options: str, has_files: bool = True) -> None:
        hosts = [f"127.0.0.{11 + machine}" for machine in MACHINES]
        addresses = [f"{host}:{free_port()}" for host in hosts]
        self._address, self._log = (hosts[0], free_port()), root / "n0" / "app.log"
        self._waiter = hosts[1], self._address[1]
        self._launchers = []
        for machine in MACHINES:
            directory, port = root / f"n{machine}", free_port()
            directory.mkdir(parents=True)
            if machine == 0:
                subprocess.run(["sqlite3", directory / "app.db", "CREATE TABLE t(x)"], check=True)
                self._log.touch()
            with open(root / f"n{machine}.err", "w") as log:
                self._launchers.append(Process(build / "dqlite-run", "--single", "--database", directory / "app.db",
                                               "--files", directory if has_files else "off",
                                               "--forward", f"{self._address[1]}:{port}", "--listen", addresses[machine],
                                               "--join", ",".join(addresses), *options, "--", sys.executable, __file__, "--serve", port,
                                               log=log))
        wait_until(self._answers, "the server", 60)

    def _connect(self) -> socket.socket:
        return socket.create_connection(self._address, 60)

    def _answers(self) -> bool:
        with contextlib.suppress(ConnectionError), self._connect() as connection:
            connection.sendall(b"x")
            return connection.recv(1) == b"x"
        return False

    def requests_per_s(self) -> float:
        count, began = 0, time.perf_counter()
        with self._connect() as connection:
            while time.perf_counter() < began + MEASURE_S:
                connection.sendall(b"x")
                count += len(connection.recv(1))
        return count / MEASURE_S

    def _forwarders_cpu_us(self) -> float:
        threads = (thread for launcher in self._launchers for thread in threads_of(launcher.pid()))
        return sum(int((each / "schedstat").read_text().split()[0]) for each in threads if (each / "comm").read_text() == "dqlite-forward\n") / 1e3

    def forwarded_request_cpu_us(self) -> float:
        """Returns the CPU time of both forwarders for a request on an open connection to a waiting machine."""
        with socket.create_connection(self._waiter, 60) as connection:
            connection.sendall(b"x")
            connection.recv(1)

            count, before, began = 0, self._forwarders_cpu_us(), time.perf_counter()
            while time.perf_counter() < began + MEASURE_S:
                connection.sendall(b"x")
                count += len(connection.recv(1))
            return (self._forwarders_cpu_us() - before) / count

    def connections_per_s(self) -> float:
        count, began = 0, time.perf_counter()
        while time.perf_counter() < began + MEASURE_S:
            count += self._answers()
        return count / MEASURE_S

    def megabytes_per_s(self) -> float:
        size, buffer, began = 0, bytearray(len(BLOCK)), time.perf_counter()
        with self._connect() as connection:
            connection.sendall(b"d")
            while time.perf_counter() < began + MEASURE_S:
                size += connection.recv_into(buffer)
        return size / 1e6 / MEASURE_S

    @contextlib.contextmanager
    def changing_file(self) -> Iterator[None]:
        is_over = threading.Event()

        def append() -> None:
            while not is_over.wait(1 / CHANGES_PER_S):
                with open(self._log, "a") as file:
                    file.write("a request was served\n")

        thread = threading.Thread(target=append)
        thread.start()
        yield
        is_over.set()
        thread.join()

    def busy_megabytes_per_s(self) -> float:
        with self.changing_file():
            return self.megabytes_per_s()

    def busy_request_ms(self) -> float:
        """Returns the mean time of a request that directly follows a change of the file."""
        count, began = 0, time.perf_counter()
        with self.changing_file(), self._connect() as connection, open(self._log, "ab", 0) as file:
            while time.perf_counter() < began + MEASURE_S:
                file.write(b"a request\n")
                connection.sendall(b"x")
                count += len(connection.recv(1))
        return 1000 * MEASURE_S / count

    def loaded_request_ms(self) -> float:
        if (download := os.fork()) == 0:
            self.megabytes_per_s()
            os._exit(0)
        time_ms = self.busy_request_ms()
        os.waitpid(download, 0)
        return time_ms

    def stop(self) -> None:
        for launcher in self._launchers:
            launcher.signal(signal.SIGTERM)
        for launcher in self._launchers:
            launcher.forget()


def compare(table: Table, site: Site, old: Site | None, rounds: int) -> None:
    rates = in_turn(table, "a download, MB/s", rounds, {NEW: site.megabytes_per_s, BUSY: site.busy_megabytes_per_s})
    table.require("beside a changing file", ratios(rates, BUSY, NEW), at_least=0.5)
    in_turn(table, "a request that waits for the file, ms", rounds, {BUSY: site.busy_request_ms, LOADED: site.loaded_request_ms})
    if old is None:
        return

    rates = in_turn(table, "requests a second", rounds, {NEW: site.requests_per_s, OLD: old.requests_per_s})
    table.require("requests beside the older build", ratios(rates, NEW, OLD), at_least=0.95)
    rates = in_turn(table, "connections a second", rounds, {NEW: site.connections_per_s, OLD: old.connections_per_s})
    table.require("connections beside the older build", ratios(rates, NEW, OLD), at_least=0.95)


def compare_with_tls(table: Table, root: pathlib.Path, old_build: pathlib.Path, rounds: int) -> None:
    option = key_parameter(root).replace("&", "--")
    with contextlib.ExitStack() as stack:
        measures: dict[str, Callable[[], float]] = {}
        for name, build in (NEW, REPOSITORY / "build"), (OLD, old_build):
            site = Site(root / f"tls-{len(measures)}", build, option, has_files=False)
            stack.callback(site.stop)
            measures[name] = site.forwarded_request_cpu_us
        times = in_turn(table, "CPU time of a request with TLS, µs", rounds, measures)
    table.require("CPU time with TLS beside the older build", ratios(times, NEW, OLD), at_most=1.3)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--old", type=pathlib.Path, help="a directory with the commands and libraries of an older build")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--serve", type=int, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.serve:
        return Server(("127.0.0.1", options.serve), Handler).serve_forever()

    table = Table([NEW, OLD, BUSY, LOADED])
    with scratch("forward-", None) as root, contextlib.ExitStack() as stack:
        sites = [Site(root / name, build) for name, build in (("new", REPOSITORY / "build"), ("old", options.old)) if build]
        for site in sites:
            stack.callback(site.stop)
        wait_for_steady_state()
        table.begin()
        compare(table, sites[0], sites[1] if options.old else None, options.rounds)
        stack.close()
        if options.old:
            compare_with_tls(table, root, options.old, options.rounds)

    table.end()
    sys.exit("\n".join(f"target missed: {target}" for target in table.regressions) or None)


if __name__ == "__main__":
    main()
