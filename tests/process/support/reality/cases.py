"""Carries out the plan of one seed on three machines, and compares `status` with the client's experience. A case runs in one thread."""

import concurrent.futures
import contextlib
import enum
import itertools
import os
import pathlib
import threading
import time
import traceback
import unittest
from collections.abc import Callable
from typing import NamedTuple

from reality.client import Client
from reality.faults import LAUNCHER_STOPPED, NODE_SUSPENDED
from reality.machines import HOSTS, PROGRAM_PORT, TIMEOUT_S, Machine, inside, make_switch
from reality.plans import Event, MachineFault, Partition, Plan
from reality.reports import Status, disagreement, status_of

OUTAGE_S = 60  # after so long without a successful request, `status` must fail
NOTICE_S = 15  # for so long after a fault, the line `failover:` may still be wrong
PATIENCE_S = 45  # a site that works without the promise of a failover is watched for so long
REPAIR_S = 25  # after the kill of the active machine, the hidden faults stay for so long
LOG_LINES = 25


class Outcome(enum.Enum):
    ALARM = "the site was down, and status failed"
    FAILOVER = "a promised failover kept all writes"
    NO_PROMISE = "the site worked without the promise of a failover"
    STOPPED = "the service was stopped"
    NO_ALARM = "there was no fault and no alarm"
    AGREEMENT = "all reports agreed"


class Result(NamedTuple):
    outcomes: list[Outcome]
    failure: str  # empty if the case has passed


def raise_priority() -> None:
    """Applies to this thread and all that it starts. Other tests would otherwise delay the machines, and that is a fault."""
    with contextlib.suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), -10)


class Case:
    def __init__(self, plan: Plan, programs: pathlib.Path, logs: pathlib.Path):
        self.plan, self.programs, self.logs = plan, programs, logs
        self.owner = unittest.TestCase()  # only collects the cleanups
        self.machines: list[Machine] = []
        self.roles: list[Machine] = []
        self.faults: list[MachineFault] = []
        self.is_partitioned = False
        self.is_stopped = False  # True if an administrator has stopped the last launcher
        self.outcomes: list[Outcome] = []
        self.history: list[str] = []
        self.is_cancelled = threading.Event()

    def run(self) -> Result:
        try:
            raise_priority()
            self.logs.mkdir()
            switch = make_switch(self.owner)
            options = f"--health-check http://localhost:{PROGRAM_PORT}/up" * self.plan.has_health_check
            self.machines = [Machine(self.owner, switch, number, self.programs, self.logs / host, options) for number, host in enumerate(HOSTS, 1)]
            with inside(switch.network):
                self.start_nodes()
                self.client = Client()
                self.owner.addCleanup(self.client.close)
                check = self.check_faults if self.plan.has_faults else self.check_routine
                check()
            return Result(self.outcomes, "")
        except (AssertionError, TimeoutError) as error:
            return Result([], self.account(str(error)))
        except Exception:
            return Result([], self.account(traceback.format_exc()))
        finally:
            self.owner.doCleanups()

    # Helpers

    def note(self, text: str) -> None:
        self.history.append(f"{time.strftime('%T', time.gmtime())} {text}")

    def account(self, failure: str) -> str:
        self.note("the check fails")
        parts = [str(self.plan), failure, *self.history]
        for log in sorted(self.logs.iterdir()):
            parts += [f"--- the end of the log of {log.name}", *log.read_text().splitlines()[-LOG_LINES:]]
        return "\n".join(parts)

    def pause(self, seconds: float) -> None:
        assert not self.is_cancelled.wait(seconds), "the test has ended"

    def holds_within(self, seconds: float, condition: Callable[[], object]) -> bool:
        deadline = time.monotonic() + seconds
        while not condition():
            if time.monotonic() > deadline:
                return False
            self.pause(0.5)
        return True

    def running_machines(self) -> list[Machine]:
        return [machine for machine in self.machines if machine.is_on]

    def machine_at(self, address: str | None) -> Machine | None:
        return next((machine for machine in self.machines if machine.address == address), None)

    def wait_for_status(self, machine: Machine, condition: Callable[[Status], bool], what: str) -> Status:
        seen: list[Status] = []

        def is_met() -> bool:
            seen.append(status_of(machine))
            return condition(seen[-1])
        assert self.holds_within(TIMEOUT_S, is_met), f"timed out waiting for {what}; {seen[-1]}"
        return seen[-1]

    # Events

    def start_nodes(self) -> None:
        for machine in self.machines:
            machine.node.start()
        for machine in self.machines:
            self.wait_for_status(machine, lambda status: status.code == 0 and status.text.count(" voter ") == len(HOSTS), "three voters")

    def start_launchers(self) -> None:
        self.note("the launchers start")
        for machine in self.running_machines():
            machine.launcher.start()

    def assign_roles(self) -> None:
        """Waits until nothing is missing."""
        active = self.machine_at(self.wait_for_status(self.machines[0], Status.is_complete, "a service with two waiters").holder())
        self.roles = sorted(self.machines, key=lambda machine: machine is not active)

    def choose_leader(self) -> None:
        leader = self.roles[self.plan.leader]
        leader.run(f"dqlite-ctl transfer {leader.address} --node {leader.address}")
        self.note(f"{self.roles[0]} is active, and {leader} leads")

    def carry_out(self, event: Event) -> None:
        self.note(str(event))
        if isinstance(event, MachineFault):
            self.apply(event)
        elif isinstance(event, Partition):
            self.partition(self.roles[event.first], self.roles[event.second])
        else:
            self.operate(event)

    def apply(self, event: MachineFault) -> None:
        self.faults.append(event)
        event.fault.apply(self.roles[event.role])
        if event.fault is LAUNCHER_STOPPED:
            self.is_stopped = not any(machine.launcher.is_active() for machine in self.running_machines())

    def partition(self, first: Machine, second: Machine) -> None:
        self.is_partitioned = True
        if first.is_on and second.is_on:
            first.drop_packets_to(second)
            second.drop_packets_to(first)

    def order(self, words: str) -> None:
        """Without a fault, the command is repeated until it succeeds. With one, it may be impossible."""
        def succeeds() -> bool:
            done = self.running_machines()[0].ctl(f"{words} --timeout 5s")
            self.note(done.stdout.strip())
            return done.returncode == 0

        if not self.plan.has_faults:
            assert self.holds_within(TIMEOUT_S, succeeds), f"{words} keeps failing"
        elif self.running_machines():
            succeeds()

    def operate(self, name: str) -> None:
        active, *waiting = self.roles
        restarted = {"restart of the active launcher": [active], "restart of a waiting launcher": waiting[:1],
                     "restart of all launchers in turn": self.roles}
        if name in restarted:
            for machine in restarted[name]:
                if machine.is_on and machine.launcher.is_active():
                    machine.launcher.restart()
        elif name == "stop and start of all launchers":
            for machine in (*waiting, active):
                if machine.is_on:
                    machine.launcher.stop()
            self.start_launchers()
        elif name == "kill of the program":
            if active.is_on:
                active.attempt("kill -KILL $(cat program.pid)")
        else:
            self.order({"switchover": "switchover", "change of the leader": "transfer"}[name])

    # Checks

    def check_routine(self) -> None:
        """With no fault, every call of `status` succeeds. The case lasts long enough for a false alarm about an outage."""
        is_over = threading.Event()

        def watch() -> list[Status]:
            alarms = []
            for machine in itertools.cycle(self.machines):
                if (status := status_of(machine)).code != 0:
                    self.note(f"an alarm on {machine}")
                    alarms.append(status)
                if is_over.wait(0.2):
                    break
            return alarms

        with concurrent.futures.ThreadPoolExecutor() as pool:
            alarms = pool.submit(watch)
            try:
                self.follow_routine()
            finally:
                is_over.set()
        assert not alarms.result(), f"{len(alarms.result())} false alarms; the first {alarms.result()[0]}"
        self.outcomes.append(Outcome.NO_ALARM)

        self.check_agreement()
        self.check_failover(self.wait_for_status(self.roles[-1], Status.promises_failover, "the promise of a failover"))

    def follow_routine(self) -> None:
        end = time.monotonic() + OUTAGE_S
        for machine in self.machines:
            machine.set_program_fault("slow" * self.plan.has_slow_start)
        self.start_launchers()

        self.assign_roles()
        for machine in self.machines:
            machine.set_program_fault("")
        self.choose_leader()
        for event in self.plan.events:
            self.carry_out(event)
            self.pause(1)
            self.assign_roles()
        self.pause(end - time.monotonic())

    def check_faults(self) -> None:
        self.roles = self.machines
        if not self.plan.is_before_first_start:
            self.start_launchers()
            self.assign_roles()
            self.choose_leader()
            assert self.holds_within(TIMEOUT_S, lambda: self.client.answered), "no upload succeeds"

        for event in self.plan.events:
            self.carry_out(event)
        if self.plan.is_before_first_start:
            self.start_launchers()
            self.client.served_at = time.monotonic()
        self.watch_faults()

    def watch_faults(self) -> None:
        """Ends with an outage of a minute, with a promise of a failover, or with a site that works without one."""
        end = time.monotonic() + PATIENCE_S
        self.pause(NOTICE_S)
        for machine in itertools.cycle(self.running_machines()):
            if self.client.outage_s() >= OUTAGE_S and self.check_outage():
                return

            if status_of(machine).promises_failover() and self.client.outage_s() < NOTICE_S:
                self.check_agreement()
            if (status := status_of(machine)).promises_failover():
                self.check_failover(status)
                return

            if time.monotonic() > end and self.client.outage_s() < NOTICE_S:
                self.check_agreement()
                self.outcomes.append(Outcome.NO_PROMISE)
                return
            self.pause(2)

    def check_outage(self) -> bool:
        """Returns False if the site has returned meanwhile. The calls are spread over more than a unit's pause between two starts."""
        for machine in self.running_machines() * 3:
            status = status_of(machine)
            if status.asked_at - self.client.served_at < OUTAGE_S:
                return False

            assert status.code != 0 or self.is_stopped, f"no request has succeeded for {self.client.outage_s():.0f} s, but {status}"
            self.pause(0.4)

        self.check_agreement()
        self.outcomes.append(Outcome.STOPPED if self.is_stopped else Outcome.ALARM)
        return True

    def check_failover(self, promise: Status) -> None:
        """Kills the active machine. If the site stays down, the faults that the line could not know are repaired, but no others."""
        active = self.machine_at(promise.holder())
        assert active, f"a failover is promised without an active machine; {promise}"
        hidden = [(self.roles[role], fault.repair) for role, fault in self.faults if fault.repair and not self.roles[role].file("failed").exists()]

        self.client.upload(active.host, timeout_s=1)
        self.note(f"{promise.machine} promises a failover, and {active} is switched off")
        active.switch_off()
        self.pause(1)  # for the answers that are under way
        killed_at = time.monotonic()

        def has_returned() -> bool:
            return self.client.served_at > killed_at

        if not self.holds_within(REPAIR_S, has_returned):
            self.note(f"{len(hidden)} hidden faults are repaired")
            for machine, repair in hidden:
                if machine.is_on:
                    repair(machine)
        if not self.holds_within(OUTAGE_S, has_returned):
            raise AssertionError(f"the site stays down, but before the kill, {promise}\nNow {status_of(self.running_machines()[0])}")

        self.check_writes(promise)
        self.outcomes.append(Outcome.FAILOVER)

    def check_writes(self, promise: Status) -> None:
        losses: list[list[str]] = []

        def is_listed() -> bool:
            losses.extend(lost for machine in self.running_machines() if (lost := self.client.lost_writes(machine.host)) is not None)
            return bool(losses)
        assert self.holds_within(OUTAGE_S, is_listed), "the site does not list its contents"
        assert not any(losses), f"answered writes are lost: {max(losses)}; before the kill, {promise}"

    def check_agreement(self) -> None:
        """The reports are read one after another, so a change between them is retried. Nodes that are cut off may answer differently."""
        is_whole = all(machine.is_on and machine.node.is_active() for machine in self.machines)
        if self.is_partitioned or not is_whole or any(fault is NODE_SUSPENDED for _, fault in self.faults):
            return

        for machine in self.machines:
            found: list[str] = []

            def agrees() -> bool:
                found.append(disagreement(machine))
                return not found[-1]
            assert self.holds_within(NOTICE_S, agrees), found[-1]
        self.outcomes.append(Outcome.AGREEMENT)
