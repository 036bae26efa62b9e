"""The output of cluster.sh: the figures of each case, and the targets whose cases were measured."""

from collections.abc import Callable

from cluster_cases import (ATOMIC, ATOMIC_CASES, FEW_TENANTS, INSERT, LARGE_POOL, LONE_WRITER, MACHINES, MANY_TENANTS, MIX, SHAPES, SLOW_DISK,
                           SMALL_POOL, TPCB, TPCC, TPCC_DEFERRED, Case)
from cluster_measure import Result
from report import Table, spread

THIS, OLD = "this", "old"  # the build under test, and the build to which most targets refer
PREVIOUS = "previous"  # the previous release, to which the stricter guards refer

Figure = Callable[[Result], float]
Rounds = dict[str, list[Result]]  # by the name of the system


def ratios(figure: Figure, own: list[Result], base: list[Result]) -> list[float]:
    return [figure(first) / max(figure(second), 1e-9) for first, second in zip(own, base)]


def refused_percent(results: list[Result]) -> float:
    """Returns the share of refused writers in all rounds together, because one round has too few of them for a ratio."""
    return 100 * sum(result.refused_writers for result in results) / max(sum(result.writers for result in results), 1)


def print_case(table: Table, case: Case, rounds: Rounds) -> None:
    def line(label: str, figure: Figure, ratio_label: str | None = None) -> None:
        table.line(label, {name: [figure(result) for result in results] for name, results in rounds.items()})
        if ratio_label and len(rounds) > 1:
            table.line(f"  {ratio_label} of this build / of that system",
                       {name: ratios(figure, rounds[THIS], results) for name, results in rounds.items() if name != THIS})

    def shares(results: list[Result]) -> str:
        totals = [sum(result.rates[machine] for result in results) for machine in MACHINES]
        return " ".join(f"{total / max(sum(totals), 1):.0%}" for total in totals)

    table.title(f"{case}, rounds: {len(rounds[THIS])}")
    line("requests/s", Result.rate, "rate")
    if "postgres" in rounds and len(rounds) > 2:
        table.line("  rate of that system / of postgres",
                   {name: ratios(Result.rate, results, rounds["postgres"]) for name, results in rounds.items() if name != "postgres"})
    table.line("CPU time of a request, ms", {name: [result.cost() for result in results if result.cost()] for name, results in rounds.items()})
    if any(result.reads_ms for result in rounds[THIS]):
        line("p50 of reads, ms", Result.read_p50)
    line("p50 of writes, ms", Result.p50)
    line("p99 of writes, ms", Result.p99, "p99")
    if case.shape == "single":
        line("p50 of writes on the followers, ms", Result.follower_p50, "p50")
    if SHAPES[case.shape].only_machine is None:
        table.text("share of each machine, the leader's first", {name: shares(results) for name, results in rounds.items()})
    table.text("refused attempts in all rounds", {name: str(sum(result.refused for result in results)) for name, results in rounds.items()})
    if any(result.refused for results in rounds.values() for result in results):
        line("writers that were refused, %", Result.refused_percent)
        table.text("  in all rounds together", {name: f"{refused_percent(results):.2f}" for name, results in rounds.items()})
    for name, results in rounds.items():
        if any(result.leader_changed for result in results):
            print(f"    {name}: the leader changed during a measurement")
        for refusal in sorted({result.refusal for result in results} - {""}):
            print(f"    {name}: {refusal}")


class Summary:
    """Prints one line for each target. Goals, and targets that depend on the machine, never make the run fail."""

    def __init__(self, table: Table, results: dict[Case, Rounds]) -> None:
        self._table, self._results = table, results

    def print_guards(self) -> None:
        self._table.title("Guards against regressions")
        for case in self._results:
            if case not in (SLOW_DISK, MIX):
                self._require(*self._beside(case, OLD), at_least=0.9)
            self._require(*self._beside(case, PREVIOUS), at_least=0.95)
        for case in ATOMIC_CASES:
            if previous := self._of(case, PREVIOUS):
                self._require(f"{case}: refused writers in %, limited to 1.2 times those of {PREVIOUS}", [refused_percent(self._of(case))],
                              at_most=round(1.2 * refused_percent(previous), 2))
        self._require(*self._between(Case("web"), Case("web", "leader"), "rate", Result.rate), at_least=0.75)
        for work in ("insert", "update", "web"):
            free, single = Case(work, "free"), Case(work, "single")
            self._require(f"{free}: slowest machine / fastest", [result.fairness() for result in self._of(free)], at_least=0.8)
            self._require(*self._beside(single, OLD, "p50 on the followers", Result.follower_p50), at_most=1.1)
        for work in ("insert", "web", "mix", "tpcb", "tpcc"):
            if refused := [result.refused for case in self._results if case.work == work for result in self._of(case)]:
                self._require(f"{work}: refused attempts", [sum(refused)], at_most=0)

    def print_targets(self) -> None:
        self._table.title("Targets and goals")
        self._require(*self._beside(SLOW_DISK, OLD), at_least=1.3)
        self._require(*self._between(MANY_TENANTS, FEW_TENANTS, "rate", Result.rate), at_least=0.85)
        self._show(*self._between(MANY_TENANTS, FEW_TENANTS, f"rate of {OLD}", Result.rate, OLD))
        self._require(*self._between(LARGE_POOL, SMALL_POOL, "CPU time", Result.cost), at_most=1.5)
        self._show(*self._between(LARGE_POOL, SMALL_POOL, f"CPU time of {OLD}", Result.cost, OLD))
        self._require(*self._beside(MIX, OLD), at_least=1.1)
        self._want(*self._beside(MIX, "postgres"), at_least=4)
        self._show(*self._beside(MIX, "standbys"))
        self._want(*self._beside(MIX, "sqlite"), at_least=1)
        self._want(*self._beside(ATOMIC, "postgres"), at_least=2.7)
        self._show(*self._beside(ATOMIC, "standbys"))
        self._show(*self._beside(TPCB, "postgres"))
        self._show(*self._beside(TPCC, "postgres"))
        self._show(*self._between(TPCC_DEFERRED, TPCC, "rate", Result.rate))
        self._want(*self._beside(INSERT, "etcd"), at_least=1)
        self._show(*self._beside(INSERT, "postgres"))
        self._show(f"{LONE_WRITER}: p50 of one writer that starts on a follower, ms", [result.p50() for result in self._of(LONE_WRITER)])

    def _of(self, case: Case, name: str = THIS) -> list[Result]:
        return self._results.get(case, {}).get(name, [])

    def _beside(self, case: Case, name: str, what: str = "rate", figure: Figure = Result.rate) -> tuple[str, list[float]]:
        return f"{case}: {what} beside {name}", ratios(figure, self._of(case), self._of(case, name))

    def _between(self, case: Case, base: Case, what: str, figure: Figure, name: str = THIS) -> tuple[str, list[float]]:
        return f"{case}: {what} beside {base}", ratios(figure, self._of(case, name), self._of(base, name))

    def _require(self, what: str, values: list[float], **limit: float) -> None:
        if values:
            self._table.require(what, values, **limit)

    def _want(self, what: str, values: list[float], **limit: float) -> None:
        if values:
            self._table.want(what, values, **limit)

    @staticmethod
    def _show(what: str, values: list[float]) -> None:
        if values:
            print(f"{'':11}{what}: {spread(values)}")


def print_report(names: list[str], results: dict[Case, Rounds]) -> list[str]:
    """Returns the targets that were missed by more than the noise."""
    print("\nEach figure is a median (smallest to largest). Ratios are computed within a round.")
    table = Table(names)
    table.begin()
    for case, rounds in results.items():
        print_case(table, case, rounds)
    summary = Summary(table, results)
    summary.print_guards()
    summary.print_targets()
    table.end()
    return table.regressions
