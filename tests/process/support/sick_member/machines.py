"""Three machines, each with a network namespace, a small disk in memory, a host and a guest. They need no root."""

import pathlib
import struct
import subprocess
from collections.abc import Callable

import child
from application_database import create_application
from controlling import CTL
from encrypted import make_key
from networks import Network, Switch, hold, new_network
from nodes import Node
from processes import REPOSITORY, SUPPORT, ScratchTest, compiled_once, wait_until
from sick_member.clients import MACHINES, TABLE, TIMEOUT_S, Board, Clients, Request

DISK_MB = 200
ADDRESSES = [f"10.0.0.{number + 1}:9001" for number in range(MACHINES)]


def create_clients(uri: str, board_path: str, machine: int) -> None:
    child.kept.clients = Clients(uri, board_path, machine)


def call_clients(method: Callable[..., object], *arguments: object) -> object:
    return method(child.kept.clients, *arguments)


class Machine:
    def __init__(self, test: ScratchTest, switch: Switch, number: int) -> None:
        self.number, self.address, self.switch = number, ADDRESSES[number], switch
        self.requests: list[Request] = []  # as of the last `collect_requests`

        directory = test.directory / f"n{number + 1}"
        directory.mkdir()
        holder = hold(test, [*switch.network.enter, "unshare", "--net", "--mount"], f'mount -t tmpfs -o size={DISK_MB}m none "$1"', directory)
        self.network = Network.of(holder, "--mount", "--user", "--preserve-credentials", f"--wd={test.directory}")
        self.disk = pathlib.Path(f"/proc/{holder.pid}/root{directory}")  # as seen from outside
        switch.plug_in(number + 1, self.network)

        self._delay_file = test.directory / f"sync-delay-{number + 1}"
        self._delay_file.write_bytes(bytes(4))
        slow_sync = compiled_once("-shared", "-fPIC", REPOSITORY / "tests/bench/slow_sync.c")
        variables = [f"LD_PRELOAD={slow_sync}", f"SYNC_DELAY_FILE={self._delay_file}", f"PYTHONPATH={SUPPORT}"]
        self.processes: list[Node] = [test.idle([*self.network.enter, "env", *variables]) for _ in range(2)]
        self.host, self.guest = self.processes

        self._database = directory / "app.db"
        self.uri = (f"file:{self._database}?vfs=dqlite&listen={self.address}&join={','.join(ADDRESSES)}&tls={test.directory}/cluster.key"
                    f"&timeout={TIMEOUT_S}s")

    def start_clients(self, board_path: pathlib.Path, reader: str, row_bytes: int, writes_in_host: bool) -> None:
        """Starts two readers, and a writer unless `row_bytes` is 0."""
        for process in self.processes:
            process.run(create_clients, self.uri, str(board_path), self.number)

        first, second = self.processes if writes_in_host else reversed(self.processes)
        if row_bytes:
            first.run(call_clients, Clients.start_writer, row_bytes)
        first.run(call_clients, Clients.start_reconnecting_reader)
        second.run(call_clients, Clients.start_reader, reader)

    def stop_clients(self) -> None:
        for process in self.processes:
            process.run(call_clients, Clients.stop)

    def collect_requests(self) -> None:
        for process in self.processes:
            self.requests += map(Request._make, process.run(call_clients, Clients.take_requests))

    def set_sync_delay(self, seconds: float) -> None:
        with open(self._delay_file, "r+b") as file:  # truncating it would crash the processes that have mapped it
            file.write(struct.pack("I", round(seconds * 1e6)))

    def run_status(self) -> subprocess.CompletedProcess[str]:
        command = [*self.network.enter, str(CTL), "status", "--database", str(self._database)]
        return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def form_cluster(test: ScratchTest) -> list[Machine]:
    """Returns three voters with the application's database and the table of the clients."""
    make_key(test.directory / "cluster.key")
    switch = Switch(new_network(test))
    machines = [Machine(test, switch, number) for number in range(MACHINES)]

    for machine in machines:
        machine.host.send(child.enter, machine.uri)
    for machine in machines:
        machine.host.answer()
        machine.guest.enter(machine.uri)

    voters = "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'"
    wait_until(lambda: all(machine.host.insist(voters) == [MACHINES] for machine in machines), "three voters")
    machines[0].host.insist(create_application)
    machines[0].host.insist(TABLE)
    return machines


def new_board(path: pathlib.Path) -> Board:
    path.write_bytes(bytes(Board.SIZE))
    return Board(str(path))
