"""The base class of the tests of isolation: starts the processes, waits until their history suffices, and checks it."""

import collections
import json
import os
import pathlib
import signal
import sys
import time
from collections.abc import Iterable, Sequence

import campaign
from campaign import NAMES
from isolation import workload
from isolation.anomalies import find_anomalies
from isolation.conflicts import Conflicts, count_conflicts
from isolation.faults import Faults, Trouble
from isolation.transactions import Elements, History, Key
from processes import IS_LONG, PYTHON, SUPPORT, wait_until

# A run fails if it lacks the wanted conflicts after this many write transactions for each of them.
WRITES_PER_CONFLICT = 50
REPORTED_ANOMALIES = 5


class Application(campaign.Node):
    """A process of application.py."""

    PROGRAM = ["env", f"PYTHONPATH={SUPPORT}{os.pathsep}{SUPPORT.parents[1] / 'lib'}", PYTHON, "-S", "-m", "isolation.application"]

    @staticmethod
    def build() -> None:
        """A Python program needs no build."""

    _expected_status: int | None = None

    def end(self, with_force: bool = True) -> int:
        self._expected_status = -signal.SIGKILL if with_force else 0
        return int(super().end(with_force))

    def check_status(self) -> None:
        """Fails if the process has crashed, or has exited after an unexpected error."""
        status = self._process.poll()
        if status not in (None, self._expected_status):
            raise AssertionError(f"{self.history.name} exited with status {status}\n{pathlib.Path(self._errors.name).read_text()}")


class IsolationCampaign(Faults):
    NODE = Application
    SCHEMA = workload.SCHEMA
    PROCESSES = 3 if IS_LONG else 2

    def setUp(self) -> None:
        super().setUp()
        self.LOAD = self.seed, time.monotonic_ns()
        self.history = History(self.directory / "histories")

    def run_and_check(self, troubles: Iterable[Trouble], wanted: Conflicts) -> None:
        """Causes the troubles, continues until the history has the wanted conflicts, and checks it."""
        print(f"(DQLITE_SEED={self.seed}", end="", flush=True)
        try:
            self.form()
            self.inflict(troubles)
            self._wait_for_conflicts(wanted)
            final = self._final_lists()
            self._check_history(final[NAMES[0]], wanted)
            self._check_replicas(final)
        except Exception as error:
            # A crash makes some later command fail, so it is the more useful report.
            crash = self._find_crash()
            raise AssertionError(f"DQLITE_SEED={self.seed}: {crash or error}").with_traceback(error.__traceback__) from None

    def _check_processes(self) -> None:
        for process in self.all_processes:
            process.check_status()

    def _find_crash(self) -> AssertionError | None:
        try:
            self._check_processes()
        except AssertionError as crash:
            return crash
        return None

    # Waiting

    def _wait_for_commit_in_each(self, groups: Sequence[Sequence[Application]]) -> None:
        now_ns = time.monotonic_ns() - self.LOAD[1]

        def has_committed(process: Application) -> bool:
            return self.history.last_commit_ns.get(process.history.name, 0) > now_ns

        def have_all_committed() -> bool:
            self._check_processes()
            self.history.update()
            return all(any(map(has_committed, group)) for group in groups)
        try:
            wait_until(have_all_committed, "commits")
        except TimeoutError as error:
            stalled = [process for group in groups if not any(map(has_committed, group)) for process in group]
            raise TimeoutError("\n".join([f"{error} of these processes:", *map(self._describe, stalled)])) from None

    def _describe(self, process: Application) -> str:
        status = process.ask("SELECT name, value FROM dqlite_status WHERE name IN ('state', 'term', 'warning', 'fault') OR name LIKE '%waits_for'")
        writes = [each for each in self.history.transactions() if each.process == process.history.name and each.is_write]
        last = max(writes, key=lambda each: each.begin_ns, default=None)
        return f"  {process.history.name}: {', '.join(status)}; its last write: {last}"

    def wait_for_commits(self, processes: Iterable[Application]) -> None:
        self._wait_for_commit_in_each([[process] for process in processes])

    def wait_for_progress(self, names: Sequence[str] = NAMES) -> None:
        """Waits for several commits on each machine, so that a machine that misses them has time for stale reads."""
        for _ in range(3):
            self._wait_for_commit_in_each([self.processes([name]) for name in names])

    def _wait_for_conflicts(self, wanted: Conflicts) -> None:
        while True:
            transactions = self.history.transactions()
            writes = sum(each.is_write for each in transactions)
            if count_conflicts(transactions).reach(wanted) or writes > WRITES_PER_CONFLICT * sum(wanted):
                return
            self.wait_for_progress()

    # Checking

    def _final_lists(self) -> dict[str, dict[Key, Elements]]:
        """Stops the workload, and returns the lists of each machine."""
        for process in self.processes():
            process.tell("rest")
        answers = {name: json.loads(self.nodes[name].tell("lists")) for name in NAMES}
        return {name: {key: tuple(map(sys.intern, elements)) for key, elements in lists.items()} for name, lists in answers.items()}

    def _check_history(self, final: dict[Key, Elements], wanted: Conflicts) -> None:
        transactions = self.history.transactions()
        conflicts = count_conflicts(transactions)
        codes = collections.Counter(each.code for each in transactions)
        print(f", {len(transactions)} transactions, results {dict(codes)}, {conflicts}) ", end="", flush=True)

        if anomalies := find_anomalies(transactions, final):
            kinds = collections.Counter(anomaly.kind for anomaly in anomalies)
            self.fail("\n".join(map(str, [f"anomalies {dict(kinds)}", *anomalies[:REPORTED_ANOMALIES]])))
        self.assertTrue(conflicts.reach(wanted), f"too few deferred writers met another commit: {conflicts}, expected at least {wanted}")

    def _check_replicas(self, final: dict[str, dict[Key, Elements]]) -> None:
        for name in NAMES:
            self.assertTrue(final[name] == final[NAMES[0]], f"the final lists of {name} and {NAMES[0]} differ")
            self.assertEqual(["ok", "ok"], self.nodes[name].ask("PRAGMA main.integrity_check; PRAGMA second.integrity_check"), name)

        for process in reversed(self.processes()):
            process.end(with_force=False)
        self._check_processes()
