#!/usr/bin/python3
"""Checks that all sources of a library or program compile as one file. CMake then may group them in any way.

    tests/lib/together.py DIRECTORY     a configured build (see run.sh); nothing is written there
"""

import concurrent.futures
import json
import os
import pathlib
import subprocess
import sys


def check(unit):
    return subprocess.run(unit["command"] + " -fsyntax-only", shell=True, cwd=unit["directory"], capture_output=True, text=True)


def main():
    units = json.loads((pathlib.Path(sys.argv[1]) / "compile_commands.json").read_text())
    failed = 0
    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as threads:
        for result in threads.map(check, units):
            failed += result.returncode != 0
            print(result.stderr, end="")
    print(f"{len(units) - failed} passed, {failed} failed")
    return failed != 0


if __name__ == "__main__":
    sys.exit(main())
