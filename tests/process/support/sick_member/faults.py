"""The ways in which a machine is sick. Each fault lasts as long as its context, and is far more severe than the noise of a busy machine."""

import contextlib
import errno
import os
import random
import shutil
import signal
import threading
from collections.abc import Callable, Iterator
from typing import NamedTuple

from cpu_quota import busy_process, can_limit_cpu, exhausted_cpu_quota
from networks import PATH
from sick_member.machines import Machine


@contextlib.contextmanager
def alternating(set_fault: Callable[[bool], None], dice: random.Random, bad_s: tuple[float, float], good_s: tuple[float, float]) -> Iterator[None]:
    """Turns a fault on and off in a thread, for random times within these ranges."""
    is_over = threading.Event()

    def alternate() -> None:
        while not is_over.is_set():
            set_fault(True)
            is_over.wait(dice.uniform(*bad_s))
            set_fault(False)
            is_over.wait(dice.uniform(*good_s))

    thread = threading.Thread(target=alternate)
    thread.start()
    try:
        yield
    finally:
        is_over.set()
        thread.join()


@contextlib.contextmanager
def slow_disk(machine: Machine, dice: random.Random) -> Iterator[None]:
    machine.set_sync_delay(dice.uniform(0.1, 0.2))
    yield
    machine.set_sync_delay(0)


def stalling_disk(machine: Machine, dice: random.Random) -> contextlib.AbstractContextManager[None]:
    """Most syncs are fast, but each one that begins in a bad time takes seconds."""
    stall_s = dice.uniform(1.5, 3)
    return alternating(lambda is_bad: machine.set_sync_delay(stall_s if is_bad else 0), dice, (stall_s, stall_s), (0.3, 0.8))


@contextlib.contextmanager
def full_disk(machine: Machine, dice: random.Random) -> Iterator[None]:
    """Another program also takes the space that the node frees."""
    filler = machine.disk / "filler"

    def fill(_: bool) -> None:
        space = os.statvfs(machine.disk)
        try:
            with open(filler, "ab") as file:
                os.posix_fallocate(file.fileno(), file.tell(), max(space.f_bavail * space.f_frsize, 1))
        except OSError as error:  # the node has taken some of the space meanwhile
            assert error.errno == errno.ENOSPC, error

    with alternating(fill, dice, (0.05, 0.2), (0.05, 0.2)):
        yield
    filler.unlink()


def cpu_quota(machine: Machine, dice: random.Random) -> contextlib.AbstractContextManager[None]:
    return exhausted_cpu_quota([process.pid for process in machine.processes], dice.uniform(5, 10))


def pauses(machine: Machine, dice: random.Random) -> contextlib.AbstractContextManager[None]:
    def set_paused(is_paused: bool) -> None:
        for process in machine.processes:
            os.kill(process.pid, signal.SIGSTOP if is_paused else signal.SIGCONT)

    longest_s = dice.choice((0.2, 0.4))
    return alternating(set_paused, dice, (longest_s / 2, longest_s), (0.02, 0.05))


@contextlib.contextmanager
def lost_packets(machine: Machine, dice: random.Random) -> Iterator[None]:
    """The packets are lost on arrival, because a sender would notice a loss in its own filter."""
    machine.network.run("nft add table ip loss; nft 'add chain ip loss input { type filter hook input priority 0; }'; "
                        f"nft 'add rule ip loss input iifname eth0 numgen random mod 100 < {dice.randint(10, 20)} drop'")
    yield
    machine.network.run("nft delete table ip loss")


@contextlib.contextmanager
def narrow_link(machine: Machine, dice: random.Random) -> Iterator[None]:
    """In both directions, the link carries about half of what the writers would send."""
    ends = (machine.network, "eth0"), (machine.switch.network, f"port{machine.number + 1}")
    rate_kbit = dice.randint(400, 600)
    for network, device in ends:
        network.run(f"tc qdisc add dev {device} root tbf rate {rate_kbit}kbit burst 2kb latency 200ms")
    yield
    for network, device in ends:
        network.run(f"tc qdisc delete dev {device} root")


def flapping_link(machine: Machine, dice: random.Random) -> contextlib.AbstractContextManager[None]:
    def set_cut(is_cut: bool) -> None:
        machine.switch.set_port(machine.number + 1, "nomaster" if is_cut else "master switch")

    return alternating(set_cut, dice, (0.5, 2), (0.3, 1))


@contextlib.contextmanager
def busy_processors(machine: Machine, dice: random.Random) -> Iterator[None]:
    """No member is sick, because all machines share the processors."""
    with contextlib.ExitStack() as running:
        for _ in range(2 * len(os.sched_getaffinity(0))):
            running.enter_context(busy_process())
        yield


class Fault(NamedTuple):
    cause: Callable[[Machine, random.Random], contextlib.AbstractContextManager[None]]
    follower_warning: str  # a regular expression for the warning that must name such a follower
    leader_warning: str = ""  # likewise for a leader, if one is promised
    missing: Callable[[], str] = str  # returns the reason why this machine cannot cause the fault, or nothing
    row_bytes: int = 4000  # of each transaction; they are random, so that they fill a narrow link

    @property
    def name(self) -> str:
        return self.cause.__name__


DELAYS = "delays commits"
SLOW_LEADER = "commits are slow"

BUSY = Fault(busy_processors, "")
FAULTS = [
    # A leader with a slow disk may hand over before `status` has been asked.
    Fault(slow_disk, DELAYS, f"{SLOW_LEADER}|{DELAYS}"),
    Fault(stalling_disk, DELAYS),
    Fault(full_disk, "disk full", "disk full", row_bytes=30_000),  # the Raft log must first use up the space that it has allocated
    Fault(cpu_quota, DELAYS, missing=lambda: "" if can_limit_cpu() else "a CPU quota needs root and a writable cgroup with the controller cpu"),
    Fault(pauses, DELAYS),
    Fault(lost_packets, DELAYS, missing=lambda: "" if shutil.which("nft", path=PATH) else "lost packets need nftables"),
    Fault(narrow_link, DELAYS),
    Fault(flapping_link, f"{DELAYS}|is not responding|timed out connecting"),
    BUSY,
]
