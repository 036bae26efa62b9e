"""The systems on which frameworks.sh runs its applications, and the packages that it has installed."""

import abc
import contextlib
import json
import os
import pathlib
import signal
import subprocess

import cluster_subjects
from cluster_cases import MACHINES
from cluster_machines import Disk, Network
from process import REPOSITORY, Process, free_port, wait_until

PACKAGES = pathlib.Path(os.environ.get("DQLITE_FRAMEWORKS", REPOSITORY / "build" / "frameworks"))
CONDA_PROGRAMS = PACKAGES / "conda" / "bin"
NODE_MODULES = PACKAGES / "npm" / "node_modules"


def output_of(*command: object) -> str:
    return subprocess.run([str(word) for word in command], check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def terminate(processes: list[Process]) -> None:
    for process in processes:
        process.signal(signal.SIGTERM)
    for process in processes:
        process.forget()


class Subject(abc.ABC):
    """A database system on three machines."""
    is_sqlite = True

    @abc.abstractmethod
    def version(self) -> str:
        ...

    def create(self, database: str) -> None:
        """Creates a database, unless the first open does so."""

    @abc.abstractmethod
    def prefix(self, machine: int, database: str) -> list[object]:
        """Returns the command prefix that runs a program on a machine, with the database's path or connection string in DATABASE."""

    def leader(self) -> int:
        return 0

    def follower(self) -> int:
        return (self.leader() + 1) % len(MACHINES)


class Build(Subject):
    """A build of this project. Each machine has a node in its own process, as with --serve, and the programs are its guests."""

    def __init__(self, root: pathlib.Path, network: Network, build: pathlib.Path, running: contextlib.ExitStack) -> None:
        self._build = build
        self._directories = [root / f"n{machine}" for machine in MACHINES]
        ports = [free_port() for _ in MACHINES]
        addresses = [f"127.0.0.1:{network.forward(port)}" for port in ports]

        nodes: list[Process] = []
        running.callback(terminate, nodes)
        for machine, directory in enumerate(self._directories):
            directory.mkdir(parents=True)
            with open(root / f"n{machine}.log", "w") as log:
                nodes.append(Process(*self._launcher(machine), "--listen", f"127.0.0.1:{ports[machine]}", "--advertise", addresses[machine],
                                     "--join", ",".join(addresses), log=log))

        for directory in self._directories:
            output_of(build / "dqlite-ctl", "wait", "--database", directory, "--timeout", "60s")
        wait_until(lambda: self._count_members(0, "role = 'voter'") == len(MACHINES), "three voters")

    def version(self) -> str:
        return f"{output_of(self._build / 'dqlite-run', '--version')} in {self._build}"

    def prefix(self, machine: int, database: str) -> list[object]:
        return ["env", f"DATABASE={self._directories[machine]}/{database}.db", *self._launcher(machine), "--"]

    def leader(self) -> int:
        leaders: list[int] = wait_until(lambda: [machine for machine in MACHINES if self._count_members(machine, "is_self AND is_leader")], "a leader")
        return leaders[0]

    def directory(self, machine: int) -> pathlib.Path:
        return self._directories[machine]

    def _launcher(self, machine: int) -> list[object]:
        return [self._build / "dqlite-run", "--database", f"{self._directories[machine]}/"]

    def _count_members(self, machine: int, condition: str) -> int:
        query = f"SELECT count(*) AS members FROM dqlite_cluster WHERE {condition}"
        rows = json.loads(output_of(self._build / "dqlite-ctl", "sql", query, "--json", "--database", self._directories[machine] / "site.db"))
        return int(rows[0]["members"])


class PlainFile(Subject):
    """Stock SQLite. All machines open the same file, which is not replicated."""

    def __init__(self, root: pathlib.Path) -> None:
        self._root = root
        root.mkdir()

    def version(self) -> str:
        return "one unreplicated file, with each driver's SQLite"

    def prefix(self, machine: int, database: str) -> list[object]:
        return ["env", f"DATABASE={self._root}/{database}.db"]


class UndelayedDisk(Disk):
    def __init__(self) -> None:
        self.before = ()


class Postgres(Subject):
    """The servers of cluster.sh, in conda-forge's release. The primary is on the first machine, and gets all statements."""
    is_sqlite = False

    def __init__(self, root: pathlib.Path, network: Network, running: contextlib.ExitStack) -> None:
        # PostgresServers finds its programs in the layout of Debian's packages.
        cluster_subjects.UNPACKED = root.with_name("postgres_programs")
        programs = cluster_subjects.UNPACKED / "lib" / "postgresql" / "newest" / "bin"
        programs.parent.mkdir(parents=True)
        programs.symlink_to(CONDA_PROGRAMS)

        self._servers = cluster_subjects.PostgresServers(root, network, UndelayedDisk())
        running.callback(self._servers.stop)

    def version(self) -> str:
        return self._servers.ask(0, "SHOW server_version")

    def create(self, database: str) -> None:
        self._servers.ask(0, f"CREATE DATABASE {database}; SELECT 1")

    def prefix(self, machine: int, database: str) -> list[object]:
        primary = self._servers.local[0] if machine == self.leader() else self._servers.remote_primary
        return ["env", f"DATABASE={primary} dbname={database}"]  # the last value of a keyword applies
