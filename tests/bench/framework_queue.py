"""Runs the producers and the workers of framework_queue.cjs on a subject."""

import collections
import contextlib
import dataclasses
import json
import pathlib

from cluster_cases import MACHINES
from framework_subjects import NODE_MODULES, Subject, output_of, terminate
from process import Process

PROGRAM = ("node", pathlib.Path(__file__).resolve().with_suffix(".cjs"))
SETTINGS = ("env", f"NODE_PATH={NODE_MODULES}")
WARM_UP_SECONDS = 0.5


@dataclasses.dataclass
class Jobs:
    """The outcome of a load. A job whose enqueueing failed may have run or not."""
    done: int
    lost: int
    repeated: int
    failures: list[str]


class Queue:
    """One producer and several workers on each machine. They are idle between the measurements."""

    def __init__(self, subject: Subject, workers: int, running: contextlib.ExitStack) -> None:
        def command(machine: int, *arguments: str) -> list[object]:
            return [*SETTINGS, *subject.prefix(machine, "queue"), *PROGRAM, *arguments]

        self.versions: dict[str, str] = json.loads(output_of(*command(subject.leader(), "migrate")))
        self._round = 0

        # The shell prints the line for which Process waits, so that the programs start in parallel.
        processes = [Process("sh", "-c", 'echo; exec "$@"', "sh", *command(machine)) for _ in range(1 + workers) for machine in MACHINES]
        running.callback(terminate, processes)
        self._producers, self._workers = processes[:len(MACHINES)], processes[len(MACHINES):]
        self.run(WARM_UP_SECONDS)

    def run(self, seconds: float) -> Jobs:
        """Produces jobs for that time, and returns when the queue is empty."""
        self._round += 1
        name = f"round{self._round}"  # the jobs that a failure has left behind must not run in the next round
        started = self._ask(self._workers, f"work {name}")
        produced = self._ask(self._producers, f"produce {name} {seconds}")
        finished = self._ask(self._workers, f"finish {name}")

        enqueued = {job for answer in produced for job in answer["jobs"]}
        runs = collections.Counter(job for answer in finished for job in answer["jobs"])
        return Jobs(done=len(runs), lost=len(enqueued - runs.keys()), repeated=sum(count > 1 for count in runs.values()),
                    failures=[failure for answer in started + produced + finished for failure in answer["failures"]])

    @staticmethod
    def _ask(processes: list[Process], command: str) -> list[dict[str, list[str]]]:
        for process in processes:
            process.tell(command)
        return [json.loads(process.read()) for process in processes]
