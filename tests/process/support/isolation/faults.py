"""Adds network partitions and changes of members to the troubles of the other campaigns."""

import contextlib
import functools
import pathlib
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor

from campaign import NAMES
from isolation.partitions import Partition
from isolation.workload import DATABASES
from processes import IS_LONG, wait_until
from troubles import GuestTroubles

Trouble = Callable[[str, list[str]], None]  # takes the name of the leader and those of the other machines

PAIRED_WRITES = 500 if IS_LONG else 40  # on the leader, and as many on a follower
UNCOMMITTED_ENTRIES = "SELECT max(value) - min(value) FROM dqlite_status WHERE name IN ('commit_index', 'last_index')"


def has_connection(pids: list[int], remote_port: int, local_port: int) -> bool:
    """Returns true if one of these processes has a TCP socket with these ports. Other programs search, because each system call of this
    thread would wait for the interpreter's lock. On a busy machine, the connection would time out before it is identified."""
    listed = subprocess.run(["ss", "-Htne", f"sport = :{local_port} and dport = :{remote_port}"], capture_output=True, text=True, check=True)
    inode = re.search(r" ino:(\d+)", listed.stdout)
    if inode is None:
        return False
    search = ["find", *(f"/proc/{pid}/fd" for pid in pids), "-lname", f"socket:?{inode[1]}?"]
    return bool(subprocess.run(search, capture_output=True, check=False).stdout)  # a descriptor may close meanwhile


def holder(pool: ThreadPoolExecutor, pids: list[int], proxy_port: int) -> Callable[[int], bool]:
    """Returns a function for `Proxy.hold` that selects the connections of these processes, and those that are not identified yet.
    On a busy machine, a lookup in the proxy's thread would delay the other connections for as long as an election timeout."""
    @functools.cache
    def look_up(client_port: int) -> Future[bool]:
        return pool.submit(has_connection, pids, proxy_port, client_port)

    return lambda client_port: not look_up(client_port).done() or look_up(client_port).result()


def is_stopped(pid: int) -> bool:
    return "\nState:\tT" in pathlib.Path(f"/proc/{pid}/status").read_text()


class Faults(GuestTroubles):
    """The processes of a machine continue their transactions during each of these troubles."""

    def setUp(self) -> None:
        self._pool = ThreadPoolExecutor()
        self.addCleanup(self._pool.shutdown)  # after the proxies have ended
        super().setUp()
        self.start_ns = time.monotonic_ns()
        self.partitions: list[Partition] = []

    def now_ns(self) -> int:
        """Returns the time as the history has it."""
        return time.monotonic_ns() - self.start_ns

    @contextlib.contextmanager
    def partition(self, name: str, others: list[str]) -> Iterator[None]:
        """Lets no byte pass between a machine and these others."""
        for target, sources in [(name, others), *((other, [name]) for other in others)]:
            pids = [process.pid for process in self.processes(sources)]
            proxy = self.proxies[target]
            proxy.hold(holder(self._pool, pids, proxy.port))
        try:
            yield
            if self.dice.random() < 0.5:  # otherwise the old messages arrive late
                self.proxies[name].cut()
        finally:
            for proxy in self.proxies.values():
                proxy.hold(None)

    def _isolate(self, name: str, others: list[str], is_paused: bool = False) -> None:
        """Cuts a machine off, and lets each of its processes read a list that the majority has changed since then."""
        host = self.nodes[name]
        writer = self.dice.choice(self.processes(others))
        for process in self.processes([name]):
            process.tell("prepare-reads")
        if is_paused:
            host.tell("prepare-commit")
            # An uncommitted entry would make the reads wait for a majority, even if the leader did not confirm them.
            wait_until(lambda: host.ask(UNCOMMITTED_ENTRIES) == ["0"], f"{name} to commit its entries")
            host.signal(signal.SIGSTOP)

        with self.partition(name, others):
            begin_ns = self.now_ns()
            wait_until(lambda: writer.tell("cross second") == "0", "a commit of the majority")
            stale_ns = self.now_ns()

            if is_paused:
                host.signal(signal.SIGCONT)
            for process in self.processes([name]):
                process.tell("probe")

            led_ns = self._wait_for_step_down(name)
            self.wait_for_progress(others)
            self.partitions.append(Partition(name, begin_ns, stale_ns, led_ns, self.now_ns()))

    def _wait_for_step_down(self, name: str) -> int:
        """Returns the last time at which the node was seen to lead, or 0."""
        led_ns = 0

        def has_stepped_down() -> bool:
            nonlocal led_ns
            asked_ns = self.now_ns()
            if not self.leads(name):
                return True
            led_ns = asked_ns
            return False
        wait_until(has_stepped_down, f"{name} to step down")
        return led_ns

    def isolate_leader(self, leader: str, others: list[str]) -> None:
        self._isolate(leader, others)

    def isolate_paused_leader(self, leader: str, others: list[str]) -> None:
        """A running leader usually steps down before its successor commits. A paused one counts no ticks, so it still leads for an
        election timeout after it resumes. It is paused within a transaction, because a follower might otherwise have the write lock."""
        self._isolate(leader, others, is_paused=True)

    def isolate_follower(self, leader: str, others: list[str]) -> None:
        follower, connected = self.dice.sample(others, 2)
        self._isolate(follower, [leader, connected])

    def separate_follower(self, leader: str, others: list[str]) -> None:
        """The third machine still reaches both the leader and the follower."""
        follower, connected = self.dice.sample(others, 2)
        with self.partition(follower, [leader]):
            self.wait_for_progress([connected])

    def poll_during_failover(self, leader: str, others: list[str]) -> None:
        """A follower's COMMIT times out because the leader is paused and cut off, and each process of the majority checks its outcome.
        The old leader then resumes, and its processes write without effect to a list that has changed meanwhile. The other clients rest,
        because their changes would prevent a late COMMIT, and would keep the old leader's write locks."""
        for process in self.processes():
            process.tell("rest")
        self._poll_on(NAMES)  # also opens the connections, which a guest of the paused host could not do

        for process in self.processes([leader]):
            process.tell("prepare-touch")
        writer = self.dice.choice(self.processes(others))
        writer.tell("prepare-hasty-commit")
        self.signal([leader], signal.SIGSTOP)

        with self.partition(leader, others):
            begin_ns = self.now_ns()
            writer.tell("probe")
            writer.tell("finish-probes")
            self._poll_on(others)
            wait_until(lambda: writer.tell("cross main") == "0", "a commit of the majority")
            stale_ns = self.now_ns()

            self.signal([leader], signal.SIGCONT)
            for process in self.processes([leader]):
                process.tell("probe")
            led_ns = self._wait_for_step_down(leader)
            self.partitions.append(Partition(leader, begin_ns, stale_ns, led_ns, self.now_ns()))

        for process in self.processes([leader]):
            process.tell("finish-probes")
        self._poll_on([leader])
        for process in self.processes():
            process.tell("go")

    def _poll_on(self, names: Sequence[str]) -> None:
        for process in self.processes(names):
            wait_until(lambda: process.tell("poll") == "0", f"a poll of {process.history.name}")

    def pause_between_databases(self, leader: str, others: list[str]) -> None:
        """A transaction reads one database, and loses its locks before it changes the other. Meanwhile, one transaction does the
        opposite. The other writers rest, because any change of theirs would make the first transaction fail."""
        for process in self.processes():
            process.tell("rest")

        for read_database, changed_database in (DATABASES, reversed(DATABASES)):
            paused = self.dice.choice(self.processes(others))
            answer = self._pool.submit(paused.tell, f"cross {read_database} stop")
            wait_until(lambda: is_stopped(paused.pid) or answer.done(), "the transaction to pause")
            try:
                wait_until(lambda: self.nodes[leader].tell(f"cross {changed_database}") == "0", "the opposite transaction")
            finally:
                paused.signal(signal.SIGCONT)
            answer.result()

        for process in self.processes():
            process.tell("go")

    def read_during_publication(self, leader: str, others: list[str]) -> None:
        """Transactions change both databases, while one process on the writer's machine and one on another machine read both without a
        pause. The other clients rest, because they would only make the run slower."""
        for writing, other in (leader, others[0]), (others[0], others[1]):
            for process in self.processes():
                process.tell("rest")

            writer = self.nodes[writing]
            self.dice.choice([process for process in self.processes([writing]) if process is not writer]).tell("watch-pairs")
            self.dice.choice(self.processes([other])).tell("watch-pairs")
            writer.tell(f"write-pairs {PAIRED_WRITES}")

        for process in self.processes():
            process.tell("rest")
            process.tell("go")

    def demote(self, *_: object) -> None:
        name = self.dice.choice(NAMES)
        for role in ("standby", "voter"):
            wait_until(lambda: self.nodes[name].ask(f"SELECT dqlite_role('{self.address(name)}', '{role}')") == [role], f"{name} to be a {role}")
            self.wait_for_progress()

    def replace_machine(self, *_: object) -> None:
        """Removes a running member, which then joins again with an empty directory. n1 stays, because the others join it."""
        name = self.dice.choice(NAMES[1:])
        for process in self.processes([name]):
            process.tell("expect-removal")
        begin_ns = self.now_ns()

        def is_removed() -> bool:
            self.nodes["n1"].ask(f"SELECT dqlite_remove('{self.address(name)}')")
            return bool(self.nodes["n1"].ask("SELECT count(*) FROM dqlite_cluster") == ["2"])
        wait_until(is_removed, f"{name} to be removed")
        self.wait_for_progress([other for other in NAMES if other != name])
        stale_ns = self.now_ns()

        for process in self.processes([name]):
            process.end()
        self.partitions.append(Partition(name, begin_ns, stale_ns, 0, self.now_ns()))
        shutil.rmtree(self.directory / name)
        self.begin(name).tell("go")
        for node in self.nodes.values():
            wait_until(lambda: node.ask("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == ["3"], "all to vote")
