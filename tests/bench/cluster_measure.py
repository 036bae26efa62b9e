"""One measurement of cluster.sh: one case on one system, checked against the contents of its databases."""

import contextlib
import itertools
import pathlib
import time
import typing
from collections.abc import Iterator

from cluster_cases import MACHINES, ROWS, SHAPES, TENANT_ROWS, WORKS, Case
from cluster_machines import DRIVER, Disk
from cluster_subjects import SqlSystem, System
from process import Process, wait_until


class Result(typing.NamedTuple):
    """See cluster_driver/workers.h. `rates` and `writes_ms` have an element for each machine."""
    refused: int
    writers: int
    refused_writers: int
    rates: list[float]
    writes_ms: list[list[float]]
    reads_ms: list[float]
    processor_ms: float  # for each request; 0 if the servers' time is not known
    refusal: str
    leader_changed: bool

    def rate(self) -> float:
        return sum(self.rates)

    def p50(self) -> float:
        return quantile(self.writes_ms, 0.5)

    def p99(self) -> float:
        return quantile(self.writes_ms, 0.99)

    def follower_p50(self) -> float:
        return quantile(self.writes_ms[1:], 0.5)

    def read_p50(self) -> float:
        return quantile([self.reads_ms], 0.5)

    def cost(self) -> float:
        return self.processor_ms

    def refused_percent(self) -> float:
        return 100 * self.refused_writers / max(self.writers, 1)

    def fairness(self) -> float:
        return min(self.rates) / max(*self.rates, 1)


def quantile(lists: list[list[float]], share: float) -> float:
    """Returns infinity if no request ended."""
    values = sorted(itertools.chain(*lists))
    return values[int(len(values) * share)] if values else float("inf")


def driver_arguments(system: System, case: Case, targets: list[str], seconds: float) -> list[str]:
    work, shape = WORKS[case.work], SHAPES[case.shape]
    workers = case.workers or shape.workers
    values = {"client": system.client, "application": work.application, "write": work.write, "read": work.read,
              "largest_key": case.rows or work.largest_key or (TENANT_ROWS if case.tenants else ROWS), "databases": case.tenants or 1,
              "reconnects": int(case.reconnect), "workers": workers, "clients": round(workers * shape.clients_per_worker),
              "duration_ms": round(seconds * 1000), "servers": " ".join(map(str, system.server_pids() or []))}
    for machine in MACHINES:
        used = machine if shape.only_machine is None else shape.only_machine
        values |= {f"target{machine}": targets[used], f"read_target{machine}": system.read_targets(targets)[used]}
    return [f"{name}={value}" for name, value in values.items()]


@contextlib.contextmanager
def profiling(file: pathlib.Path, pids: list[int]) -> Iterator[None]:
    # perf starts the command when it has attached, and stops when the command ends.
    perf = Process("perf", "record", "--quiet", "--event=cpu-clock", "-g", f"--output={file}", "--pid=" + ",".join(map(str, pids)),
                   "--", "sh", "-c", "echo ready; exec cat")
    yield
    perf.end()


def check_contents(system: System, case: Case, before: list[int], acknowledged: int, unknown: int) -> None:
    """Ends the run unless every counter on every machine has grown by the number of acknowledged transactions."""
    def growth() -> list[int]:
        return [now - earlier for machine in MACHINES for now, earlier in zip(system.counts(case, machine), before, strict=True)]

    def is_complete() -> bool:
        counts = set(growth())
        return len(counts) == 1 and 0 <= counts.pop() - acknowledged <= unknown

    try:  # A follower may still be applying the last commits.
        wait_until(is_complete, "the acknowledged transactions", 20)
    except TimeoutError:
        raise SystemExit(f"wrong contents after {case} on {system.client}: the counters grew by {growth()}, but {acknowledged}"
                         f" transactions were acknowledged and {unknown} had an unknown outcome") from None


def check_conditions(name: str, system: SqlSystem, conditions: dict[str, str]) -> None:
    """Ends the run unless every consistency condition holds on every machine."""
    violations = [f"consistency condition violated on machine {machine} of {name}, in {count} rows: {condition}"
                  for machine in MACHINES for condition, query in conditions.items() if (count := system.ask(machine, query)) != "0"]
    if violations:
        raise SystemExit("\n".join(violations))


def measure(system: System, case: Case, disk: Disk, seconds: float, profile: pathlib.Path | None) -> Result:
    system.prepare(case)
    targets, servers = system.targets(case), system.server_pids()
    before = system.counts(case, 0)
    try:
        driver = Process(*disk.before, DRIVER, "workers", *driver_arguments(system, case, targets, seconds))
        with system.reading(targets[len(MACHINES) - case.readers:]):
            time.sleep(case.warm_up_s)
            with profiling(profile, [*map(int, driver.first.split()), *(servers or [])]) if profile else contextlib.nullcontext():
                processor_us = int(driver.ask("begin"))
        acknowledged, refused, unknown, writers, refused_writers, *done = map(int, driver.ask("exit").split())
    except SystemExit:
        print(f"Measuring {case} on {system.client} did not finish.", flush=True)
        raise
    *writes_ms, reads_ms = ([int(word) / 1000 for word in driver.read().split()] for _ in range(len(MACHINES) + 1))
    refusal = driver.read()
    driver.end()
    if not WORKS[case.work].changes_rows:
        acknowledged = unknown = 0
    check_contents(system, case, before, acknowledged, unknown)
    processor_ms = processor_us / 1000 / max(sum(done), 1) if servers else 0
    return Result(refused, writers, refused_writers, [count / seconds for count in done], writes_ms, reads_ms, processor_ms, refusal,
                  system.targets(case) != targets)
