"""One seed: a cluster with clients, a fault on one machine, and its recovery. README.md lists the checks."""

import random
import re
import time
from collections.abc import Callable, Sequence

from application_database import READERS
from history import LEADERSHIP_LOST, NOT_COMMITTED
from processes import ScratchTest, wait_until
from sick_member.clients import WRONG, Request
from sick_member.faults import BUSY, FAULTS, Fault
from sick_member.machines import Machine, form_cluster, new_board
from sick_member.reports import summarize, warnings_by_member

TIMEOUT_S = 100
OBSERVED_S = 7  # the shortest duration of a fault; the leader needs three seconds to find a member slow
STATUS_PAUSE_S = 0.5
REQUESTS = 3  # that each client must complete in each phase
ELECTION_ERRORS = (LEADERSHIP_LOST, NOT_COMMITTED)

ROUND = 2 * len(FAULTS)  # so many consecutive seeds have each fault on a follower and on the leader


def fault_of(seed: int) -> Fault:
    return FAULTS[seed // 2 % len(FAULTS)]


def is_for_leader(seed: int) -> bool:
    return seed % 2 == 1


def name_of(seed: int) -> str:
    fault = fault_of(seed)
    return fault.name if fault is BUSY else f"{fault.name}_on_{'the_leader' if is_for_leader(seed) else 'a_follower'}"


class Case:
    def __init__(self, test: ScratchTest, seed: int) -> None:
        self._test, self._seed = test, seed
        self._dice = random.Random(seed)
        self._fault, self._is_for_leader = fault_of(seed), is_for_leader(seed)
        self._clients: dict[Machine, set[str]] = {}
        self._last_status = ""
        self._warnings: dict[str, float] = {}  # each that was seen during the fault, with the time from its start

        self._board_path = test.directory / "board"
        self._board = new_board(self._board_path)
        self._machines = form_cluster(test)

        # A leader that was chosen by a transfer stays for a minute, even with a slow disk. Another one hands over when it notices that.
        leader = self._leader()
        needs_no_transfer = self._is_for_leader and seed // ROUND % 2 == 1
        self._sick = leader if needs_no_transfer else self._dice.choice([each for each in self._machines if each is not leader])
        self._healthy = [each for each in self._machines if each is not self._sick or self._fault is BUSY]

    def run(self) -> None:
        self._start_clients()
        self._wait_for_requests(self._machines)
        self._restore_roles()

        first_term, begin = self._term(), time.monotonic()
        with self._fault.cause(self._sick, self._dice):
            self._observe(begin)
            self._wait_for_requests(self._healthy)
            end = time.monotonic()
            had_election = self._term() > first_term

        self._wait_for_requests(self._machines)
        self._wait_for_status(lambda named, code: not named and code == 0, "a clean status after the fault")
        for machine in self._machines:
            machine.stop_clients()
            machine.collect_requests()

        self._print_report(begin, end, had_election)
        self._check_errors()
        self._check_contents()

    def _start_clients(self) -> None:
        for machine in self._machines:
            writes = machine in self._healthy or self._dice.random() < 0.5
            row_bytes = self._fault.row_bytes if writes else 0
            machine.start_clients(self._board_path, self._dice.choice(list(READERS)), row_bytes, writes_in_host=self._dice.random() < 0.5)
            self._clients[machine] = {"reader", "reconnecting reader", *(["writer"] if writes else [])}

    # Roles

    def _leader(self) -> Machine:
        leader: Machine = wait_until(lambda: next((each for each in self._machines if each.host.status("state") == "leader"), None), "a leader")
        return leader

    def _term(self) -> int:
        return int(max(machine.host.status("term") for machine in self._healthy))

    def _restore_roles(self) -> None:
        """A busy machine can cause an election at any time."""
        def is_restored() -> bool:
            leader = self._leader()
            if (leader is self._sick) == self._is_for_leader:
                return True

            successor = self._sick if self._is_for_leader else self._healthy[0]
            leader.host.attempt("SELECT dqlite_transfer(?)", successor.address)
            return False

        if self._fault is not BUSY:
            wait_until(is_restored, "the planned roles", TIMEOUT_S)

    # Waiting

    def _wait_for_requests(self, machines: Sequence[Machine]) -> None:
        begin = time.monotonic()

        def stalled() -> list[str]:
            names = []
            for machine in machines:
                machine.collect_requests()
                done = [request.client for request in machine.requests if request.begin > begin and request.code == 0]
                names += [f"the {client} on {machine.address}" for client in self._clients[machine] if done.count(client) < REQUESTS]
            return names

        try:
            wait_until(lambda: not stalled(), "successful requests", TIMEOUT_S)
        except TimeoutError as error:
            errors = {request.error for machine in machines for request in machine.requests if request.begin > begin and request.error}
            self._test.fail(f"{error} of {', '.join(stalled())}; errors: {errors}\n{self._healthy[0].run_status().stdout}")

    def _wait_for_status(self, condition: Callable[[dict[str, str], int], bool], what: str) -> None:
        """Asks the healthy machines in turn. The condition gets the warnings by address, and the exit status."""
        deadline = time.monotonic() + TIMEOUT_S
        while True:
            self._healthy.append(self._healthy.pop(0))
            status = self._healthy[0].run_status()
            self._last_status = status.stdout
            if condition(warnings_by_member(status.stdout), status.returncode):
                return

            self._test.assertLess(time.monotonic(), deadline, f"waited {TIMEOUT_S} s for {what}:\n{status.stdout}")
            time.sleep(STATUS_PAUSE_S)

    def _observe(self, begin: float) -> None:
        """Lets the fault last until `status` has named the sick member, if it must. Beside a sick follower, it must name no other member."""
        expected = self._fault.leader_warning if self._is_for_leader else self._fault.follower_warning
        was_named = not expected

        def is_over(named: dict[str, str], code: int) -> bool:
            nonlocal was_named
            for address, texts in named.items():
                for text in texts.splitlines():
                    key_phrase = re.sub(r"\b\d[\d.]*\b(?![.:]\d)", "N", text.replace(address, "").partition(";")[0].strip())
                    self._warnings.setdefault(f"{'sick' if address == self._sick.address else 'healthy'} member: {key_phrase}", time.monotonic() - begin)

            if self._fault is BUSY:
                self._test.assertEqual({}, named, f"a healthy member is named:\n{self._last_status}")
            elif re.search(expected, named.get(self._sick.address, "")) and (self._is_for_leader or len(named) == 1):
                was_named = True
            elif not self._is_for_leader:
                self._restore_roles()
            return was_named and time.monotonic() > begin + OBSERVED_S

        self._wait_for_status(is_over, f"a warning '{expected}' about {self._sick.address}")

    # Checking

    def _print_report(self, begin: float, end: float, had_election: bool) -> None:
        def summary(machines: Sequence[Machine], since: float, until: float) -> str:
            return summarize([request for machine in machines for request in machine.requests if since <= request.begin < until])

        print(f"\nseed {self._seed}: {name_of(self._seed)} for {end - begin:.0f} s, {'with' if had_election else 'without'} an election",
              f"healthy machines before: {summary(self._healthy, 0, begin)}",
              f"healthy machines meanwhile: {summary(self._healthy, begin, end)}",
              f"healthy machines in the last 3 s: {summary(self._healthy, end - 3, end)}",
              f"the chosen machine meanwhile: {summary([self._sick], begin, end)}",
              *(f"after {seconds:.0f} s, {warning}" for warning, seconds in self._warnings.items()), sep="\n  ", flush=True)

    def _check_errors(self) -> None:
        last_term = self._term()

        def is_permitted(machine: Machine, request: Request) -> bool:
            if machine not in self._healthy:
                return request.code != WRONG
            return request.code == 0 or (request.client == "writer" and request.code in ELECTION_ERRORS and request.term < last_term)

        errors = [f"the {request.client} on {machine.address}, after {request.seconds:.1f} s: {request.code}: {request.error}"
                  for machine in self._machines for request in machine.requests if not is_permitted(machine, request)]
        self._test.assertFalse(errors, "\n".join(["", *errors[:10]]))

    def _check_contents(self) -> None:
        count = "SELECT count(*) FROM request WHERE machine = ? AND number <= ?"
        for machine in self._machines:
            for writer, acknowledged in enumerate(self._board.acknowledged):
                self._test.assertEqual([acknowledged], machine.host.insist(count, writer, acknowledged), f"{machine.address} lacks acknowledged rows")
            self._test.assertEqual(["ok"], machine.host.insist("PRAGMA integrity_check"), machine.address)
