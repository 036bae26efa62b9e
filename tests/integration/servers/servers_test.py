"""Web servers with many workers on three machines, whose processes are killed, stopped and recycled under load."""

import collections
import concurrent.futures
import contextlib
import random
import re
import signal
import sqlite3
import time

from cluster import REPOSITORY, free_port, wait_until
from deployment import UNPACKED, Machine, Nginx, Server
from history import BUSY, BUSY_SNAPSHOT, LEADERSHIP_LOST, NO_QUORUM, NOT_COMMITTED, Judge
from processes import IS_LONG, PYTHON, ScratchTest
from traffic import SCHEMA, UNUSED_TABLES, Traffic, send

TIMEOUT_S = 150
REQUEST_TIMEOUT_S = 60  # the nodes' timeout, and the applications' busy timeout
LOAD_AFTER_FAULT_S = 0.6
CALM_REQUESTS = 400  # before the first fault
STALL_S = 1  # the shortest time for which a process must stall to lose its lease
ELECTION_S = 0.5  # the shortest time after which another machine leads
STOPS_S = (0.3, 1.0, 3.0) if IS_LONG else (0.8,)
FAULTS = [("recycle", "leader"), ("kill", "worker"), ("kill", "host"), ("stop", "worker"), ("recycle", "host"),
          ("kill", "leader"), ("stop", "leader"), ("recycle", "master")]
LONG_FAULTS = [("kill", "master"), ("stop", "host"), *FAULTS] * 6

CANTOPEN, SNAPSHOT_LOST = 14, 10 | 44 << 8
ERRORS = {None: "no answer", BUSY: "BUSY", BUSY_SNAPSHOT: "BUSY_SNAPSHOT", NO_QUORUM: "NO_QUORUM", CANTOPEN: "CANTOPEN",
          NOT_COMMITTED: "NOT_COMMITTED", LEADERSHIP_LOST: "LEADERSHIP_LOST", SNAPSHOT_LOST: "SNAPSHOT_LOST"}
CRASH = re.compile(r"SIG(SEGV|ABRT|BUS)|signal (6|7|11)\b|\[BUG\]|terminate called")
# At a reload, gunicorn repeats its SIGTERM. That kills a worker whose interpreter has ended while its node is still stopping.
KILLED_WORKER = re.compile(r"terminated due to signal 15|was sent SIGTERM")

GUNICORN = [PYTHON, "-m", "gunicorn", "-w", "4", "--timeout", "0", "--bind", "unix:socket", "app"]
PUMA = ["/usr/bin/puma", "-w", "3", "-t", "2:2", "-e", "production", "-b", "unix://socket"]
NODE = REPOSITORY / "build" / "javascript" / "node"

Status = collections.namedtuple("Status", "machine worker state host voters term")
Calm = collections.namedtuple("Calm", "end was_disturbed")
Fault = collections.namedtuple("Fault", "action target machine begin end has_killed")


def status_of(machine):
    def attempt():
        answer = send(machine.port, "status")
        has_host = answer.code == 0 and answer.values[2]
        return has_host and Status(machine, answer.pid, answer.values[1], int(answer.values[2]), *answer.values[3:])
    try:
        return wait_until(attempt, f"the status of {machine.directory.name}", TIMEOUT_S)
    except TimeoutError as error:
        raise AssertionError(f"{error}:\n{machine.log()[-3000:]}") from None


def is_explained(request, faults):
    """True if the failure of a request is one that the faults of its time may cause."""
    if request.code is None:  # servers drop connections at a reload, too
        return any(fault.machine == request.machine and fault.action != "stop" for fault in faults)
    if request.name == "deferred" and request.code in (BUSY, BUSY_SNAPSHOT):  # as on a plain file
        return True
    # A transaction loses its lease if its process, or the host of its node, stalls or comes back too late.
    is_late = request.end - request.begin >= ELECTION_S and any(fault.has_killed for fault in faults)
    return request.code == NOT_COMMITTED and (is_late or any(fault.action == "stop" for fault in faults))


def is_excused(request, calm, faults, slow_requests):
    """True if a busy machine can cause this kind of failure, and the run shows the delay that it takes."""
    duration = request.end - request.begin
    if request.end <= calm.end and not calm.was_disturbed and duration < STALL_S:
        return False

    if request.code is None:  # a server may act on a signal much later
        return any(fault.action == "recycle" and fault.machine == request.machine and fault.begin <= request.end for fault in faults)

    # An interrupted COMMIT has priority only during the grace period of vfs/lock/failover_grace.h, which a busy process can miss.
    failovers = [fault for fault in faults if fault.has_killed and fault.target in ("leader", "master")]
    if request.code == NOT_COMMITTED and any(fault.begin <= request.end and request.begin <= fault.end for fault in failovers):
        return True

    if request.code in (NOT_COMMITTED, SNAPSHOT_LOST):  # a lease expired, or the leader changed, during a stall
        return any(slow.begin <= request.end and request.begin <= slow.end for slow in slow_requests)

    return duration >= REQUEST_TIMEOUT_S


class ServersTest(ScratchTest):
    LONGEST_S = 900

    def deploy(self, server):
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        self.machines = []
        for number, address in enumerate(addresses, 1):
            self.machines.append(Machine(self.directory / f"m{number}", server, address, addresses))
            self.addCleanup(self.machines[-1].end)
        self.nginx = Nginx(self.directory, self.machines)
        self.addCleanup(self.nginx.end)
        wait_until(lambda: all(status.voters == 3 for status in self.statuses()), "three voters", TIMEOUT_S)
        for machine in self.machines:
            machine.shell(SCHEMA)

    def statuses(self):
        """Asks all machines at once: PHP starts its node with a request, which may wait for the other nodes."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            return list(pool.map(status_of, self.machines))

    def choose(self, target):
        """Returns a machine and a process: the host of the leader or of a follower, a worker that is a guest, or a master."""
        def fits(status):
            return {"leader": status.state == "leader", "host": status.state == "follower",
                    "worker": status.worker != status.host, "master": True}[target]
        status = random.choice(wait_until(lambda: list(filter(fits, self.statuses())), f"a {target}", TIMEOUT_S))
        return status.machine, {"worker": status.worker, "master": status.machine.master.pid}.get(target, status.host)

    def leadership(self):
        """Returns each machine's state, term and host. A leader that loses its majority changes its state before any
        term, and a server may recycle a host by itself."""
        return [(status.state, status.term, status.host) for status in self.statuses()]

    def stay_calm(self, traffic, before):
        """Lets the load run without a fault. `before` is the leadership before it began."""
        wait_until(lambda: len(traffic.requests) >= CALM_REQUESTS, "requests without a fault", TIMEOUT_S)
        end = time.monotonic()
        is_led = sorted(state for state, _, _ in before) == ["follower", "follower", "leader"] and len({term for _, term, _ in before}) == 1
        return Calm(end, was_disturbed=not is_led or self.leadership() != before)

    def inject(self, action, target, traffic):
        """Causes a fault, and returns it when every machine has taken a write again."""
        machine, pid = self.choose(target)
        is_master = pid == machine.master.pid
        begin, log_start = time.monotonic(), len(machine.log())
        if action == "stop":
            machine.signal(pid, signal.SIGSTOP)
            time.sleep(random.choice(STOPS_S))
            machine.signal(pid, signal.SIGCONT)
        elif action == "recycle":
            machine.signal(pid, machine.server.reload if is_master else machine.server.recycle)
        elif is_master:  # a service manager ends the workers then, and starts the server again
            machine.end()
            machine.start()
        else:
            machine.signal(pid, signal.SIGKILL)
        since = time.monotonic() + LOAD_AFTER_FAULT_S
        wait_until(lambda: all(traffic.written[each.directory.name] > since for each in self.machines),
                   f"a write on every machine after: {action} {target}", TIMEOUT_S)
        has_killed = action == "kill" or KILLED_WORKER.search(machine.log(), log_start) is not None
        return Fault(action, target, machine.directory.name, begin, time.monotonic(), has_killed)

    def have_equal_copies(self):
        self.statuses()
        dumps = set()
        for machine in self.machines:
            machine.shell(f".backup '{self.directory}/copy.db'")
            dumps.add(tuple(self.stock("copy.db", ".dump")))
        return len(dumps) == 1

    def replay(self, traffic):
        wait_until(self.have_equal_copies, "equal copies", TIMEOUT_S)
        with contextlib.closing(sqlite3.connect(self.directory / "copy.db")) as database:
            self.assertEqual([("ok",)], database.execute("PRAGMA integrity_check").fetchall())
            database.executescript(UNUSED_TABLES)
            self.assertEqual([], Judge(traffic.histories(database), database, {}).problems[:10])

    def check_failures(self, requests, calm, faults):
        causes = collections.defaultdict(list)
        slow_requests = [each for each in requests if each.end - each.begin >= ELECTION_S]
        wrong = []
        for request in (each for each in requests if each.code != 0):
            near = [fault for fault in faults if fault.begin <= request.end and request.begin <= fault.end]
            causes[str(ERRORS.get(request.code, request.code)), f"{near[-1].action} {near[-1].target}" if near else "no fault"].append(request)
            if request.code not in ERRORS or not (is_explained(request, near) or (not IS_LONG and is_excused(request, calm, faults, slow_requests))):
                wrong.append(request)
        print(f"\n  {len(requests)} requests, {len(faults)} faults, {'a' if calm.was_disturbed else 'no'} change of leader or host before them; "
              f"the slowest took {max(each.end - each.begin for each in requests):.1f} s")
        for (error, fault), failed in sorted(causes.items()):
            print(f"  {len(failed):4} {error} ({fault}), as in {failed[0].name} {failed[0].sql[:6]}: {(failed[0].message or '')[:100]}")
        self.assertFalse(wrong[:10], faults)

    def check(self, server):
        self.deploy(server)
        leadership = self.leadership()
        with contextlib.ExitStack() as running:
            traffic = Traffic(self.nginx.port)
            running.callback(traffic.end)
            calm = self.stay_calm(traffic, leadership)
            faults = [self.inject(action, target, traffic) for action, target in (LONG_FAULTS if IS_LONG else FAULTS)]
        self.replay(traffic)
        for machine in self.machines:
            self.assertNotRegex(machine.log(), CRASH)
        self.check_failures(traffic.requests, calm, faults)

    def test_gunicorn_with_four_workers(self):
        self.check(Server(GUNICORN))

    def test_gunicorn_with_preload(self):
        self.check(Server([*GUNICORN, "--preload"]))

    def test_gunicorn_with_max_requests(self):
        self.check(Server([*GUNICORN, "--max-requests", "50"]))

    def test_php_fpm(self):
        program, = UNPACKED.glob("php-fpm*")
        command = [program, "--nodaemonize", "--allow-to-run-as-root", "--prefix", "{}", "--fpm-config", "{}/php-fpm.conf",
                   "-n", "-d", "extension=pdo", "-d", "extension=pdo_sqlite"]
        self.check(Server(command, reload=signal.SIGUSR2, recycle=signal.SIGQUIT, is_fastcgi=True))

    def test_puma_in_cluster_mode(self):
        self.check(Server(PUMA, reload=signal.SIGUSR1))

    def test_node_cluster(self):
        if not (NODE / "complete").exists():
            self.skipTest("install_javascript has not installed Node.js")
        self.check(Server([NODE / "bin" / "node", "--disable-warning=ExperimentalWarning", "app.mjs"]))
