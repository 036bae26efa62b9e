"""The base class of the tests of isolation: starts the processes, waits until their history suffices, and checks it."""

import collections
import json
import os
import pathlib
import signal
import sys
from collections.abc import Callable, Iterable, Sequence

import campaign
from campaign import NAMES
from isolation.anomalies import find_anomalies
from isolation.conflicts import Conflicts, count_conflicts
from isolation.faults import Faults, Trouble
from isolation.partitions import MinorityRequests, count_minority_requests, count_reads
from isolation.transactions import READS, Elements, History, Key
from isolation.unchanged import UnchangedWrites, count_unchanged_writes
from processes import IS_LONG, PYTHON, SUPPORT, wait_until

# A run fails if it lacks the wanted conflicts after this many write transactions for each of them.
WRITES_PER_CONFLICT = 50
# It fails if it lacks the wanted requests on the minority's side, or writes without changes, after this many additional partitions.
ADDITIONAL_PARTITIONS = 5
# It fails if a smaller share of the reads succeeds, for any value of the parameter `read`.
SUCCESSFUL_READS = 0.9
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
    PROCESSES = 3 if IS_LONG else 2

    def setUp(self) -> None:
        super().setUp()
        self.LOAD = self.seed, self.start_ns
        self.history = History(self.directory / "histories")

    def create_tables(self, node: Application) -> None:
        node.tell("create")

    def run_and_check(self, troubles: Iterable[Trouble], wanted: Conflicts, in_minority: MinorityRequests = MinorityRequests(),
                      unchanged: UnchangedWrites = UnchangedWrites()) -> None:
        """Causes the troubles, continues until the history has the wanted counts, and checks it."""
        print(f"(DQLITE_SEED={self.seed}", end="", flush=True)
        try:
            self.form()
            self.inflict(troubles)
            self._repeat_partitions(in_minority, unchanged)
            self._wait_for_conflicts(wanted)
            final = self._final_lists()
            self._check_history(final[NAMES[0]])
            self._check_counts(wanted, in_minority, unchanged)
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

    def _has_committed(self, process: Application, since_ns: int) -> bool:
        return self.history.last_commit_ns.get(process.history.name, 0) > since_ns

    def _has_read(self, process: Application, since_ns: int) -> bool:
        return all(self.history.last_read_ns.get((process.history.name, read), 0) > since_ns for read in READS)

    def _wait_for_each(self, groups: Sequence[Sequence[Application]], condition: Callable[[Application], bool], what: str) -> None:
        """Waits until one process of each group meets the condition."""
        def stalled() -> list[Application]:
            self._check_processes()
            self.history.update()
            return [process for group in groups if not any(map(condition, group)) for process in group]
        try:
            wait_until(lambda: not stalled(), what)
        except TimeoutError as error:
            raise TimeoutError("\n".join([f"{error} of these processes:", *map(self._describe, stalled())])) from None

    def _describe(self, process: Application) -> str:
        status = process.ask("SELECT name, value FROM dqlite_status WHERE name IN ('state', 'term', 'warning', 'fault') OR name LIKE '%waits_for'")
        writes = [each for each in self.history.transactions() if each.process == process.history.name and each.is_write]
        last = max(writes, key=lambda each: each.begin_ns, default=None)
        return f"  {process.history.name}: {', '.join(status)}; its last write: {last}"

    def wait_for_commits(self, processes: Iterable[Application]) -> None:
        """Also waits for reads. A process whose reads all time out makes too few of them to lower the share of successful reads."""
        groups = [[process] for process in processes]
        now_ns = self.now_ns()
        self._wait_for_each(groups, lambda process: self._has_committed(process, now_ns), "commits")
        self._wait_for_each(groups, lambda process: self._has_read(process, now_ns), "successful reads")

    def wait_for_progress(self, names: Sequence[str] = NAMES) -> None:
        """Waits for several commits on each machine, so that a machine that misses them has time for stale reads."""
        for _ in range(3):
            now_ns = self.now_ns()
            self._wait_for_each([self.processes([name]) for name in names], lambda process: self._has_committed(process, now_ns), "commits")

    def _repeat_partitions(self, in_minority: MinorityRequests, unchanged: UnchangedWrites) -> None:
        """On a busy machine, a leader can lose its leadership before the partition, or step down before the requests begin."""
        for _ in range(ADDITIONAL_PARTITIONS):
            for process in self.processes():
                process.tell("finish-probes")

            transactions = self.history.transactions()
            troubles: list[Trouble] = []
            if not count_minority_requests(transactions, self.partitions).reach(in_minority):
                troubles.append(self.isolate_paused_leader)
            if not count_unchanged_writes(transactions, self.partitions).reach(unchanged):
                troubles.append(self.poll_during_failover)
            if not troubles:
                return
            self.inflict(troubles)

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

    def _check_history(self, final: dict[Key, Elements]) -> None:
        if anomalies := find_anomalies(self.history.transactions(), final):
            kinds = collections.Counter(anomaly.kind for anomaly in anomalies)
            self.fail("\n".join(map(str, [f"anomalies {dict(kinds)}", *anomalies[:REPORTED_ANOMALIES]])))

    def _check_counts(self, wanted: Conflicts, in_minority: MinorityRequests, unchanged: UnchangedWrites) -> None:
        """Fails if the history proves too little."""
        transactions = self.history.transactions()
        codes = collections.Counter(each.code for each in transactions)
        conflicts = count_conflicts(transactions)
        requests = count_minority_requests(transactions, self.partitions)
        writes = count_unchanged_writes(transactions, self.partitions)
        print(f", {len(transactions)} transactions, results {dict(codes)}, {conflicts}, {requests}, {writes}) ", end="", flush=True)

        self.assertTrue(conflicts.reach(wanted), f"too few deferred writers met another commit: {conflicts}, expected at least {wanted}")
        self.assertTrue(requests.reach(in_minority), f"too few requests were made in a minority: {requests}, expected at least {in_minority}")
        self.assertTrue(writes.reach(unchanged), f"too few write transactions changed nothing: {writes}, expected at least {unchanged}")
        for read in READS:
            reads = count_reads(transactions, self.partitions, read)
            self.assertTrue(reads.reach(SUCCESSFUL_READS), f"too few reads with read={read} succeeded: {reads}")

    def _check_replicas(self, final: dict[str, dict[Key, Elements]]) -> None:
        for name in NAMES:
            self.assertTrue(final[name] == final[NAMES[0]], f"the final lists of {name} and {NAMES[0]} differ")
            self.assertEqual(["ok", "ok"], self.nodes[name].ask("PRAGMA main.integrity_check; PRAGMA second.integrity_check"), name)

        for process in reversed(self.processes()):
            process.end(with_force=False)
        self._check_processes()
