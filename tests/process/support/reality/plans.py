"""Draws the events of a case from its seed. A plan names machines by their roles, because the product chooses the active one."""

import itertools
import random
from typing import NamedTuple

from reality.faults import OF_INSTALLATION, OF_OPERATION, Fault

ROLES = ("active", "first waiting", "second waiting")
ROUTINES = ("restart of the active launcher", "restart of a waiting launcher", "restart of all launchers in turn", "stop and start of all launchers",
            "switchover", "change of the leader")
# Most faults of the active machine show only at the next start of the program.
TRIGGERS = ("restart of the active launcher", "kill of the program")


class MachineFault(NamedTuple):
    role: int  # an index of ROLES
    fault: Fault

    def __str__(self) -> str:
        return f"{ROLES[self.role]}: {self.fault.name}"


class Partition(NamedTuple):
    first: int
    second: int

    def __str__(self) -> str:
        return f"partition between {ROLES[self.first]} and {ROLES[self.second]}"


# A text is one of ROUTINES or TRIGGERS.
Event = MachineFault | Partition | str


class Plan(NamedTuple):
    has_health_check: bool
    leader: int  # the role of the machine that leads when the events begin
    events: list[Event]
    has_faults: bool = True
    is_before_first_start: bool = False
    has_slow_start: bool = False

    def __str__(self) -> str:
        circumstances = ["with --health-check" if self.has_health_check else "without --health-check", f"{ROLES[self.leader]} leads"]
        circumstances += ["before the first start"] * self.is_before_first_start + ["slow first start"] * self.has_slow_start
        return "; ".join([*circumstances, *map(str, self.events)])


class Drawing:
    def __init__(self, seed: int):
        self.random = random.Random(seed)
        self.has_health_check = self.chance(0.5)
        self.leader = self.random.randrange(len(ROLES))

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def fault(self, faults: tuple[Fault, ...]) -> Fault:
        return self.random.choice([each for each in faults if self.has_health_check or not each.needs_health_check])

    def shuffled(self, events: list[Event]) -> list[Event]:
        return self.random.sample(events, len(events))

    def no_fault(self) -> Plan:
        return Plan(self.has_health_check, self.leader, self.shuffled(list(ROUTINES)), has_faults=False, has_slow_start=self.chance(0.5))

    def faults_everywhere(self) -> Plan:
        """No machine can run the program: all for one reason, or each for its own."""
        is_before_first_start = self.chance(0.2)
        choice = OF_INSTALLATION if is_before_first_start else tuple(each for each in OF_INSTALLATION + OF_OPERATION if each.is_fatal)
        faults = [self.fault(choice) for _ in ROLES]
        if self.chance(0.5):
            faults = [self.fault(OF_INSTALLATION)] * len(ROLES)

        events = self.shuffled([MachineFault(role, fault) for role, fault in enumerate(faults)])
        if is_before_first_start:
            return Plan(self.has_health_check, self.leader, events, is_before_first_start=True)

        events.append(self.random.choice(TRIGGERS))
        if self.chance(0.3):
            events.append("change of the leader")
        if self.chance(0.25):
            events.append("stop and start of all launchers")
        return Plan(self.has_health_check, self.leader, events)

    def some_faults(self) -> Plan:
        events: list[Event] = []
        while not events:
            events += [MachineFault(role, self.fault(OF_INSTALLATION + OF_OPERATION)) for role in range(len(ROLES)) if self.chance(0.5)]
            events += [Partition(*pair) for pair in itertools.combinations(range(len(ROLES)), 2) if self.chance(0.15)]

        events += [each for each in (*TRIGGERS, "switchover", "change of the leader") if self.chance(0.2)]
        return Plan(self.has_health_check, self.leader, self.shuffled(events))

    def faults_of_waiters(self) -> Plan:
        """The site works, so only the line `failover:` can tell."""
        events: list[Event] = [MachineFault(role, self.fault(OF_INSTALLATION + OF_OPERATION)) for role in (1, 2)]
        if self.chance(0.2):
            events = [Partition(1, 2)]
        elif self.chance(0.4):
            events = [MachineFault(role, fault) for fault in [self.fault(OF_INSTALLATION)] for role in (1, 2)]
        if self.chance(0.3):
            events.append("switchover")
        return Plan(self.has_health_check, self.leader, events)


def draw(seed: int) -> Plan:
    """Consecutive seeds take the kinds of plans in turn, so that even a short run has all."""
    kinds = (Drawing.no_fault, Drawing.faults_everywhere, Drawing.some_faults, Drawing.faults_of_waiters, Drawing.faults_everywhere, Drawing.some_faults)
    return kinds[seed % len(kinds)](Drawing(seed))
