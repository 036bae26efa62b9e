#!/usr/bin/python3
"""Measures the write path of this build beside another build of the library, and fails if it has become slower.

Both builds run a cluster of three nodes. Each load is measured on both in every round, and the ratio is computed within
the round. Needs `cmake --build build --target dqlite measure`.
"""

import argparse
import pathlib
import statistics
import sys
from collections.abc import Callable

from process import EXTENSION, scratch, start_measure
from report import spread
from sharing_rows import WRITER, together
from subjects import INSERT, READ_THEN_WRITE, READ_WORK_WRITE, Extension, Subject

LOWEST_RATIO = 0.9


class Build:
    """A cluster that runs one library. Each method returns transactions a second."""

    def __init__(self, root: pathlib.Path, library: pathlib.Path, seconds: float) -> None:
        self._cluster = Extension(root, library=library)
        self._guests = [Subject(start_measure(self._cluster.uri, library=library), []) for _ in range(32)]
        self._seconds = seconds

    def threads(self, count: int, statements: str = INSERT) -> float:
        return self._cluster.load(self._seconds, (count, statements, 100))[0].rate

    def guests(self, count: int) -> float:
        return sum(one.rate for one in together(self._seconds, [(guest, WRITER) for guest in self._guests[:count]]))

    def follower(self) -> float:
        return self._cluster.on_follower().load(self._seconds, WRITER)[0].rate


def loads() -> dict[str, Callable[[Build], float]]:
    """Returns the loads of the rows `latency`, `writers`, `guest_writes`, `follower_writes` and `read_first`."""
    found: dict[str, Callable[[Build], float]] = {}
    for count in (1, 2, 4, 8, 16, 32, 64):
        found[f"writers/{count}"] = lambda build, count=count: build.threads(count)
    for count in (1, 8, 32):
        found[f"guests/{count}"] = lambda build, count=count: build.guests(count)
    found["follower/1"] = Build.follower
    for work in (0, 1, 20):
        at_random = READ_WORK_WRITE % work if work else READ_THEN_WRITE
        for rows, text in (("random", at_random), ("one_row", at_random.replace("id = ?2", "id = 1 + 0 * ?2"))):
            for count in (8, 32):
                found[f"deferred/{count}/{work}ms/{rows}"] = lambda build, count=count, text=text: build.threads(count, text)
    return found


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("other", type=pathlib.Path, help="the dqlite.so to compare with")
    options.add_argument("--library", type=pathlib.Path, default=EXTENSION, help="the one to judge (default: build/dqlite.so)")
    options.add_argument("--only", action="append", metavar="PREFIX", help="may be given again: " + ", ".join(loads()))
    options.add_argument("--rounds", type=int, default=15)
    options.add_argument("--seconds", type=float, default=0.2, help="how long each load lasts")
    given = options.parse_args()
    slower = []
    with scratch("compare-", None) as root:
        this, other = (Build(root / name, library.resolve(), given.seconds) for name, library in (("this", given.library), ("other", given.other)))
        for name, load in loads().items():
            if given.only and not any(f"{name}/".startswith(f"{prefix}/") for prefix in given.only):
                continue
            rounds = [{build: load(build) for build in ((this, other), (other, this))[number % 2]} for number in range(given.rounds)]
            ratios = [rates[this] / max(rates[other], 1e-9) for rates in rounds]
            print(f"{name:28}{spread([rates[this] for rates in rounds]):>26} a second, ratio {spread(ratios)}", flush=True)
            if statistics.median(ratios) < LOWEST_RATIO:
                slower.append(name)
    sys.exit(f"below {LOWEST_RATIO} of the other build: {', '.join(slower)}" if slower else 0)


if __name__ == "__main__":
    main()
