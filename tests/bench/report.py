"""The table of results: one column for each system, and below the figures whether they reach the target."""

import statistics

LABEL = 52
COLUMN = 26
NOISE = 0.15  # by this share a median may be worse than an accepted figure


def number(value):
    if abs(value) >= 100:
        return f"{value:.0f}"
    return f"{value:.2f}" if abs(value) < 10 else f"{value:.1f}"


def in_turn(names: list[str], round_number: int) -> list[str]:
    """Returns the order in which a round measures the systems. Each round begins with another system."""
    first = round_number % len(names)
    return names[first:] + names[:first]


def ratios(values, name, base):
    return [own / max(other, 1e-9) for own, other in zip(values[name], values[base])]


def spread(values):
    """Returns the median of all rounds, and their range."""
    middle = number(statistics.median(values))
    return middle if len(values) == 1 else f"{middle} ({number(min(values))} to {number(max(values))})"


class Table:
    def __init__(self, columns):
        self._columns = columns
        self._met = []
        self.regressions: list[str] = []

    def begin(self):
        print(" " * LABEL + "".join(f"{name:>{COLUMN}}" for name in self._columns), flush=True)

    def title(self, text):
        print(f"\n{text}", flush=True)

    def line(self, label, values):
        """Prints a row. `values` has the figures of all rounds by the name of the column."""
        self.text(label, {name: spread(values[name]) for name in self._columns if values.get(name)})

    def text(self, label: str, cells: dict[str, str]) -> None:
        print(f"  {label:{LABEL - 2}}" + "".join(f"{cells.get(name, ''):>{COLUMN}}" for name in self._columns), flush=True)

    def want(self, what, values, at_least=None, at_most=None):
        """Compares the median with a target."""
        middle = statistics.median(values)
        met = middle >= at_least if at_most is None else middle <= at_most
        limit = f"at least {at_least:g}" if at_most is None else f"at most {at_most:g}"
        self._met.append(met)
        print(f"    {'met   ' if met else 'NOT MET'} {what}: {spread(values)}, wanted {limit}", flush=True)

    def require(self, what: str, values: list[float], at_least: float | None = None, at_most: float | None = None) -> None:
        """Compares the median with a target. A miss by more than NOISE makes the run fail."""
        self.want(what, values, at_least, at_most)
        middle = statistics.median(values)
        if (at_least is not None and middle < at_least * (1 - NOISE)) or (at_most is not None and middle > at_most * (1 + NOISE)):
            self.regressions.append(f"{what}: {spread(values)}")

    def guard(self, what: str, values: list[float], accepted: float, higher_is_better: bool = False) -> None:
        """Compares the median with a figure that was accepted as it is. A worse one makes the run fail."""
        limit = {"at_least": accepted * (1 - NOISE)} if higher_is_better else {"at_most": accepted * (1 + NOISE)}
        self.want(f"{what} (accepted: {accepted:g})", values, **limit)
        if not self._met[-1]:
            self.regressions.append(f"{what}: {spread(values)}, accepted: {accepted:g}")

    def end(self):
        print(f"\n{sum(self._met)} of {len(self._met)} wanted figures are met.", flush=True)
