"""The benchmark. All systems are measured alternately within one run, so that a slow moment of the machine
affects all of them."""

import argparse
import statistics
import subprocess
import time

from costs import machine_ticks
from process import scratch
from report import Table
from rows import ROWS
from subjects import PAUSE_SECONDS, Dqlite, Etcd, Extension, Stock

SUBJECTS = (Extension, Stock, Dqlite, Etcd)


class Bench:
    """What the rows use to measure. A system is started when the first row needs it."""

    def __init__(self, root, rounds, seconds, quick):
        self.root = root
        self.rounds = rounds
        self.seconds = seconds
        self.quick = quick
        self._started = {}

    def the(self, kind):
        if kind not in self._started:
            (self.root / kind.name).mkdir()
            self._started[kind] = kind(self.root / kind.name)
            if kind is Extension and not self.quick:
                time.sleep(PAUSE_SECONDS)  # the followers read when they joined, so only the first minute's COMMITs would wait for them
        return self._started[kind]

    def in_rounds(self, things):
        """Yields each of `things` in every round. Each round begins with another one, so that none always
        follows the same pause."""
        for number in range(self.rounds):
            first = number % len(things)
            yield from things[first:] + things[:first]

    def measure(self, *groups, of, beside=None):
        """Returns for each group of threads the Figures of all rounds by the name of the system. `beside` is called
        once in each round."""
        for kind in of:
            self.the(kind)
        answers = [{kind.name: [] for kind in of} for _ in groups]
        for count, kind in enumerate(self.in_rounds(of)):
            if beside and count % len(of) == 0:
                beside()
            for answer, figures in zip(answers, self.the(kind).load(self.seconds, *groups)):
                answer[kind.name].append(figures)
        return answers

    def floor(self, size, processes):
        """Measures the lower bound of floor.h, with all of `processes` at the same time."""
        for process in processes:
            process.tell(f"floor {self.root} {size}")
        return statistics.median(float(process.read()) for process in processes)


def main():
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("--only", action="append", choices=ROWS, metavar="ROW", help="may be given again: " + ", ".join(ROWS))
    options.add_argument("--quick", action="store_true", help="one short round, small databases: to see that all of it works")
    options.add_argument("--rounds", type=int, default=5)
    options.add_argument("--seconds", type=float, default=1, help="how long each load lasts")
    options.add_argument("--directory", help="where the databases go: the disk that is measured (default: build/)")
    given = options.parse_args()
    rounds, seconds = (1, 0.3) if given.quick else (given.rounds, given.seconds)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    print(f"{rounds} rounds, each load for {seconds:g} s: median (smallest to largest).")
    for kind in SUBJECTS:
        print(f"  {kind.name}: {kind.durability}")
    with scratch("bench-", given.directory) as root:
        bench = Bench(root, rounds, seconds, given.quick)
        table = Table([kind.name for kind in SUBJECTS])
        table.begin()
        for name in given.only or ROWS:
            table.title(f"{ROWS[name].__doc__}  [{name}]")
            before = machine_ticks()
            ROWS[name](bench, table)
            stolen, ticks = (now - then for now, then in zip(machine_ticks(), before))
            if stolen:
                print(f"  The host of this virtual machine took {stolen / ticks:.0%} of its processor time meanwhile.")
        table.end()
    if table.regressions and not given.quick:
        raise SystemExit("worse than accepted:\n  " + "\n  ".join(table.regressions))


if __name__ == "__main__":
    main()
