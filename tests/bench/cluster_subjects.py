"""The systems that cluster.sh measures."""

import abc
import contextlib
import os
import pathlib
import secrets
import shutil
import signal
import subprocess
from collections.abc import Iterator

from cluster_cases import MACHINES, TENANT_ROWS, WORKS, Case, schema
from cluster_machines import Disk, Network
from process import REPOSITORY, Process, free_port, start_cluster, start_measure, wait_until
from subjects import metric, start_etcd

UNPACKED = REPOSITORY / "build" / "cluster" / "usr"


class System(abc.ABC):
    """A system on three machines. `client` is the argument of the driver."""
    client: str

    @staticmethod
    def supports(case: Case) -> bool:
        return True

    @abc.abstractmethod
    def targets(self, case: Case) -> list[str]:
        """Returns what the workers of each machine connect to. The leader's machine is the first."""

    def read_targets(self, targets: list[str]) -> list[str]:
        return targets

    @abc.abstractmethod
    def counts(self, case: Case, machine: int) -> list[int]:
        """Returns the result of each counter of the case's Work, summed over its databases."""

    def server_pids(self) -> list[int] | None:
        """Returns the processes that serve the workers, or None if they are not known."""
        return None

    def prepare(self, case: Case) -> None:
        """Called before each measurement."""

    @contextlib.contextmanager
    def reading(self, targets: list[str]) -> Iterator[None]:
        """Keeps an occasional reader on the machine of each target. Only on builds of this project can it delay the writers."""
        yield


class SqlSystem(System):
    @abc.abstractmethod
    def ask(self, machine: int, sql: str) -> str:
        """Runs statements in the main database, and returns the one value that the last of them yields."""

    def create_tables(self, sql: str) -> None:
        """Returns when every machine has the tables, which a row that is inserted after them shows."""
        count = "SELECT count(*) FROM events"
        expected = self.ask(0, f"{sql}; INSERT INTO events(k) VALUES(0); {count}")
        wait_until(lambda: all(self.ask(machine, count) == expected for machine in MACHINES), "the tables on all machines", 120)


def one_line(sql: str) -> str:
    return sql.replace("\n", " ")


def counters_query(case: Case) -> str:
    """Returns a query whose one value has all counters, with spaces between them."""
    return "SELECT " + " || ' ' || ".join(f"({counter})" for counter in WORKS[case.work].counters)


class SqliteSystem(SqlSystem):
    """A main database and the tenants' databases. Each machine has a directory, and an idle `measure` process as its host."""

    def __init__(self, hosts: list[Process], directories: list[pathlib.Path], vfs: str, tenants: int) -> None:
        self._hosts, self._directories, self._vfs = hosts, directories, vfs
        hosts[0].ask(f"sql PRAGMA journal_mode = WAL; {schema('INTEGER')}")
        for tenant in range(tenants):
            hosts[0].ask(f"sql_at {self._uri(0, tenants).format(tenant)} PRAGMA journal_mode = WAL; {schema('INTEGER', TENANT_ROWS)}")

    def ask(self, machine: int, sql: str) -> str:
        return str(self._hosts[machine].ask(f"sql {one_line(sql)}"))

    def counts(self, case: Case, machine: int) -> list[int]:
        rows = [self._hosts[machine].ask(f"sql_at {self._uri(machine, case.tenants).format(tenant)} {counters_query(case)}").split()
                for tenant in range(case.tenants or 1)]
        return [sum(map(int, column)) for column in zip(*rows)]

    def server_pids(self) -> list[int]:
        return list({host.pid() for host in self._hosts})

    def _uri(self, machine: int, tenants: int) -> str:
        """Returns the URI of the main database, or that of the tenants with `{}` in place of the number."""
        return f"{self._directories[machine].as_uri()}/{'tenant{}' if tenants else 'app'}.db?vfs={self._vfs}"


class Build(SqliteSystem):
    """A build of this project. The workers are guests of the hosts."""

    def __init__(self, root: pathlib.Path, network: Network, disk: Disk, library: pathlib.Path, tenants: int) -> None:
        self.client = str(library)
        root.mkdir()
        names = [f"n{machine}" for machine in MACHINES]
        hosts = start_cluster(root, names, library=library, forward=network.forward, before=disk.before)
        super().__init__(hosts, [root / name for name in names], "dqlite", tenants)
        # As in a server that has run for a while, a guest is always present, and all of the shared memory has been used.
        for machine in MACHINES:
            start_measure(self._uri(machine, 0), library=library)
        hosts[0].ask("sql PRAGMA user_version = 1")  # otherwise the first `load` of a reader would write it
        hosts[0].ask("sql " + "INSERT INTO t(body) VALUES(zeroblob(2000000));" * 17)
        wait_until(lambda: all(host.ask("sql SELECT count(*) FROM t") == "17" for host in hosts), "the followers to catch up")

    def targets(self, case: Case) -> list[str]:
        leads = "sql SELECT count(*) FROM dqlite_cluster WHERE is_self AND is_leader"
        leader = wait_until(lambda: [i for i in MACHINES if self._hosts[i].ask(leads) == "1"], f"a leader of {self.client}")[0]
        return [self._uri((leader + i) % len(MACHINES), case.tenants) for i in MACHINES]

    @contextlib.contextmanager
    def reading(self, targets: list[str]) -> Iterator[None]:
        readers = [start_measure(target, library=pathlib.Path(self.client)) for target in targets]
        for reader in readers:
            reader.tell("load 0 | 1 0 SELECT n FROM accounts WHERE id = 1; 10 WORK")
        yield

        for reader in readers:
            reader.ask("stop")
            reader.end()


class PlainFile(SqliteSystem):
    """Stock SQLite in WAL mode with synchronous=FULL. All workers open the same file, which is not replicated."""
    client = "sqlite"

    def __init__(self, root: pathlib.Path, tenants: int) -> None:
        root.mkdir()
        host = start_measure((root / "app.db").as_uri(), stock=True)
        super().__init__([host for _ in MACHINES], [root for _ in MACHINES], "unix", tenants)
        if host.ask(f"sql_at {self._uri(0, 0)} SELECT count(*) FROM events; PRAGMA synchronous") != "2":
            raise SystemExit("cannot measure a plain file: the default of this SQLite is not synchronous=FULL; omit sqlite from --peers")

    @staticmethod
    def supports(case: Case) -> bool:
        return bool(WORKS[case.work].read)

    def targets(self, case: Case) -> list[str]:
        return [self._uri(machine, case.tenants) for machine in MACHINES]


class PostgresServers:
    """A primary and two standbys, of which one must have synced each commit."""

    def __init__(self, root: pathlib.Path, network: Network, disk: Disk) -> None:
        self._programs = max(UNPACKED.glob("lib/postgresql/*/bin"))
        ports = [free_port() for _ in MACHINES]
        self.local = [self._connection_string(port) for port in ports]
        self.remote_primary = self._connection_string(network.forward(ports[0]))
        os.environ["PGPASSWORD"] = secrets.token_hex()
        root.mkdir(mode=0o700)
        (root / "password").write_text(os.environ["PGPASSWORD"])
        as_owner = []
        if os.getuid() == 0:  # PostgreSQL does not run as root
            as_owner = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"]
            root.parent.chmod(0o711)
            for path in (root, root / "password"):
                shutil.chown(path, "nobody")

        def run(*command: object) -> None:
            subprocess.run([*as_owner, *map(str, command)], check=True, stdout=subprocess.DEVNULL, cwd=root)

        run(self._programs / "initdb", "--no-sync", "--no-locale", "--auth=scram-sha-256", "--pwfile=password", "--username=bench", "0")
        for standby in MACHINES[1:]:
            run("cp", "-a", "0", standby)
            run("touch", f"{standby}/standby.signal")
        self._servers = []
        for machine, port in enumerate(ports):
            role = (f"--primary_conninfo={self.remote_primary} application_name=s{machine}" if machine
                    else "--synchronous_standby_names=ANY 1 (s1, s2)")
            with open(root / f"{machine}.log", "w") as log:
                self._servers.append(Process(
                    *as_owner, *disk.before, self._programs / "postgres", "-D", root / str(machine), f"--port={port}", role,
                    "--listen_addresses=127.0.0.1", "--unix_socket_directories=", "--wal_retrieve_retry_interval=100",
                    "--wal_keep_size=256", "--jit=off", "--max_connections=300", "--shared_buffers=512MB", log=log))
        standbys = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'"
        psql = [str(self._programs / "psql"), "-XAtq", "--set=ON_ERROR_STOP=1", f"--command={standbys}"]
        wait_until(lambda: [subprocess.run([*psql, server], capture_output=True, text=True).stdout for server in self.local] == ["2\n", "0\n", "0\n"],
                   "both standbys of PostgreSQL")
        self._sessions = [Process(*psql, "--file=-", server) for server in self.local]
        self.ask(0, schema("BIGSERIAL") + "; ANALYZE; SELECT 1")
        wait_until(lambda: all(self.ask(machine, "SELECT to_regclass('events')") for machine in MACHINES), "the standbys to catch up")

    def ask(self, machine: int, sql: str) -> str:
        """Returns the result of statements that yield exactly one row."""
        return str(self._sessions[machine].ask(sql + ";"))

    def stop(self) -> None:
        # After SIGKILL a server would leave its shared memory behind.
        for server in self._servers:
            server.signal(signal.SIGQUIT)
            server.forget()

    @staticmethod
    def _connection_string(port: int) -> str:
        return f"host=127.0.0.1 port={port} user=bench dbname=postgres sslmode=disable gssencmode=disable"


class Postgres(SqlSystem):
    """All requests go to the primary."""
    client = "postgres"

    def __init__(self, servers: PostgresServers) -> None:
        self._servers = servers

    @staticmethod
    def supports(case: Case) -> bool:
        # orm and tpcc_deferred would equal web and tpcc. Tenants and a connection per request would need a pooler to be fair.
        return case.work not in ("orm", "tpcc_deferred") and not case.tenants and not case.reconnect

    def targets(self, case: Case) -> list[str]:
        return [self._servers.local[0], self._servers.remote_primary, self._servers.remote_primary]

    def counts(self, case: Case, machine: int) -> list[int]:
        return [int(word) for word in self._servers.ask(machine, counters_query(case)).split()]

    def ask(self, machine: int, sql: str) -> str:
        return self._servers.ask(machine, sql)

    def create_tables(self, sql: str) -> None:
        super().create_tables(f"{sql}; VACUUM ANALYZE")

    def prepare(self, case: Case) -> None:
        if WORKS[case.work].read:  # The table grows faster than autovacuum updates the planner's statistics.
            self._servers.ask(0, "ANALYZE orders; SELECT 1")


class PostgresStandbys(Postgres):
    """Requests that only read go to the server on the worker's machine."""

    @staticmethod
    def supports(case: Case) -> bool:
        # A standby refuses an upsert, even if it would change nothing.
        return Postgres.supports(case) and bool(WORKS[case.work].read) and case.work != "upsert"

    def read_targets(self, targets: list[str]) -> list[str]:
        return self._servers.local


class Etcd(System):
    """Three members. Each worker sends Puts to the member on its machine."""
    client = "etcd"

    def __init__(self, root: pathlib.Path, network: Network) -> None:
        root.mkdir()
        self._members, self._urls = start_etcd(root, UNPACKED / "bin" / "etcd", network.forward)

    @staticmethod
    def supports(case: Case) -> bool:
        # Go makes system calls without the C library, so Disk cannot delay them.
        return case.work == "insert" and not case.sync_ms and not case.tenants and not case.reconnect

    def targets(self, case: Case) -> list[str]:
        leader = wait_until(lambda: [i for i in MACHINES if metric(self._urls[i], "etcd_server_is_leader")], "a leader of etcd")[0]
        return [url.rpartition(":")[2] for url in self._urls[leader:] + self._urls[:leader]]

    def counts(self, case: Case, machine: int) -> list[int]:
        return [int(metric(self._urls[machine], "etcd_mvcc_put_total"))]

    def server_pids(self) -> list[int]:
        return [member.pid() for member in self._members]
