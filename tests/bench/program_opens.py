"""Measures what dqlite-preload.so adds to the open of a file that is no database, beside another build."""

import argparse
import pathlib
import subprocess
import sys
from typing import NamedTuple

from process import REPOSITORY, scratch
from report import Table, ratios

THIS, OLD, PLAIN = "this", "old", "without dqlite-run"
TARGET = 1.1


class Case(NamedTuple):
    label: str
    database: str
    function: str
    path: str  # ROOT stands for the absolute path of the working directory
    has_target: bool = True


CASES = [
    Case("open, ns", "data/app.db", "open", "ROOT/site/index.html"),
    Case("fopen, ns", "data/app.db", "fopen", "ROOT/site/index.html"),
    Case("open of a relative path, ns", "data/app.db", "open", "site/index.html"),
    Case("open beside the database, ns", "data/app.db", "open", "ROOT/data/index.html"),
    Case("open with --database DIR/, ns", "data/", "open", "ROOT/site/index.html"),
    # Any such path may be that of a database, which only a system call can rule out.
    Case("the same with a relative path, ns", "data/", "open", "site/index.html", has_target=False),
]


def open_ns(root: pathlib.Path, build: pathlib.Path | None, case: Case) -> float:
    launcher = [] if build is None else [str(build / "dqlite-run"), "--database", case.database, "--"]
    command = [*launcher, "./opens", case.function, case.path.replace("ROOT", str(root))]
    return float(subprocess.run(command, cwd=root, check=True, stdout=subprocess.PIPE).stdout)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--old", type=pathlib.Path, metavar="DIR", help="the libraries and the commands of version 0.37.0, to which the target refers")
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    builds: dict[str, pathlib.Path | None] = {THIS: REPOSITORY / "build", PLAIN: None}
    if options.old:
        builds[OLD] = options.old.resolve()

    table = Table(list(builds))
    table.begin()
    with scratch("opens-", None) as root:
        subprocess.run(["cc", "-O2", "-D_FILE_OFFSET_BITS=64", "-o", root / "opens", pathlib.Path(__file__).with_name("opens.c")], check=True)
        for name in ("site", "data"):
            (root / name).mkdir()
            (root / name / "index.html").write_text("<p>An ordinary file")

        for case in CASES:
            figures: dict[str, list[float]] = {name: [] for name in builds}
            for _ in range(options.rounds):
                for name, build in builds.items():
                    figures[name].append(open_ns(root, build, case))
            table.line(case.label, figures)
            if case.has_target and OLD in builds:
                table.require("beside the old build", ratios(figures, THIS, OLD), at_most=TARGET)

    table.end()
    sys.exit("\n".join(f"target missed: {target}" for target in table.regressions) or None)


if __name__ == "__main__":
    main()
