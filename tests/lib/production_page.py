"""Follows the transcripts of docs/production.md in real `sqlite3` shells.

Each machine is a directory and a port on the loopback. `scp` copies between those directories, and `apt-get` links the current library into
one. The output must be as printed, except for `...` and the values in VARYING. A position in an input stands for the one that was printed in its place.
"""

import os
import pathlib
import re
import shlex
import subprocess
import typing

from cluster import EXTENSION, REPOSITORY, free_port, wait_until
from manual import blocks
from retries import REFUSED_READ, check_retry
from sqlite_shell import Shell

PAGE = "production.md"
HEADINGS = re.findall(r"^## (.*)", (REPOSITORY / "docs" / PAGE).read_text(), re.M)
STEP = re.compile(r"^(machine\d)([$>]) (.*)\n((?:(?!machine\d[$>] ).*\n)*)", re.M)
DIRECTORIES = ("/var/lib/app", "/etc/dqlite", "/var/log/app", "/var/backups/app")
ARCHIVE = "/mnt/backup/app"
PATH = re.compile(rf"(?:10\.0\.0\.(\d):)?({'|'.join(DIRECTORIES)})")
ADDRESS = re.compile(r"10\.0\.0\.(\d)(?::9001)?")
POSITION = r"p-[0-9a-f]+-[0-9a-f]+"
VARYING = (POSITION, r"\d{4}-\d\d-\d\d[T ][\d:.]+", r"^[0-9a-f]{16}$", r"^\d+\.\d+\.\d+(?=\|)", r"process \d+", r"\d+ m?s\b")
RETURNS_INDEX = re.compile(r"SELECT dqlite_(backup|replace)\(")
# Unlike a reader, a test may look at the cluster before it has settled.
REPEATABLE = re.compile(r"^grep |FROM dqlite_(health|status|archive)\b|may_host=0")


class Step(typing.NamedTuple):
    machine: str
    prompt: str
    text: str
    output: list[str]


def steps_of(heading: str) -> list[Step]:
    return [Step(machine, prompt, text, output.splitlines())
            for block in blocks(PAGE, heading, "console") for machine, prompt, text, output in STEP.findall(block)]


def line_pattern(line: str) -> str:
    """Returns the regular expression for a line of the page's output."""
    def pattern(match: re.Match) -> str:
        if match.lastindex:
            return VARYING[match.lastindex - 1]
        return ".*" if match[0] == "..." else re.escape(match[0])
    return re.sub("".join(f"({each})|" for each in VARYING) + r"\.\.\.|.", pattern, line.replace("Runtime error:", "Error:"))


class Machines:
    """The machines of the page, on which `library` is installed at first. `close` ends all their processes."""

    def __init__(self, root: pathlib.Path, library: pathlib.Path = EXTENSION):
        self.shells: dict[str, Shell] = {}
        self.services: list[subprocess.Popen] = []
        self._root = root
        self._positions: dict[str, str] = {}
        # The page sorts by address.
        self._addresses = dict(zip("1234", sorted(f"127.0.0.1:{free_port()}" for _ in range(4))))

        (root / "archive").mkdir()
        for number in self._addresses:
            for directory in DIRECTORIES:
                (root / f"machine{number}{directory}").mkdir(parents=True)
            (root / f"machine{number}/dqlite.so").symlink_to(library)

    def close(self) -> None:
        for shell in self.shells.values():
            shell.kill()
        for service in self.services:
            service.kill()
            service.wait()

    def follow(self, heading: str) -> None:
        for step in steps_of(heading):
            self.take(step)

    def upgrade(self, *others: str) -> None:
        """Follows the section "Upgrade", whose steps the reader repeats on the other machines."""
        *steps, check = steps_of("Upgrade")
        for machine in (steps[0].machine, *others):
            for step in steps:
                self.take(step._replace(machine=machine))
        self.take(check)

    def take(self, step: Step) -> None:
        """Runs a step, and fails unless its output is that of the page."""
        found: list[str] = []

        def succeeds() -> bool:
            found[:] = self.output_of(step)
            if self.matches(step, found):
                return True
            if not REPEATABLE.search(step.text):
                assert step.prompt == ">" and found and found[0].startswith("Error:"), f"{step} printed {found}"
                check_retry(found[0], "".join(self.shells[step.machine].run("SELECT dqlite_last_error();")))
            return False

        try:
            wait_until(succeeds, step)
        except TimeoutError as error:
            raise AssertionError(f"{error}, but it printed {found}") from None
        self._positions.update(zip(re.findall(POSITION, "\n".join(step.output)), re.findall(POSITION, "\n".join(found))))

    def matches(self, step: Step, found: list[str]) -> bool:
        patterns = [r"\d+"] if RETURNS_INDEX.match(step.text) else [line_pattern(line) for line in step.output]
        return len(found) == len(patterns) and all(map(re.fullmatch, patterns, found))

    def output_of(self, step: Step) -> list[str]:
        """Runs a step once, and returns its output with the addresses of the page."""
        text = self._localize(step.machine, step.text)
        if step.prompt == "$":
            lines = self._run_command(step.machine, text)
        elif text == ".quit":
            lines = self.shells.pop(step.machine).quit(60)
        else:
            lines = self.shells[step.machine].run(text)

        for number, address in self._addresses.items():
            lines = [line.replace(address, f"10.0.0.{number}:9001") for line in lines]
        return [line for line in lines if not REFUSED_READ.match(line)]

    def _localize(self, machine: str, text: str) -> str:
        text = PATH.sub(lambda match: f"{self._root}/{f'machine{match[1]}' if match[1] else machine}{match[2]}", text)
        text = ADDRESS.sub(lambda match: self._addresses[match[1]], text)
        text = re.sub(POSITION, lambda match: self._positions[match[0]], text)
        return text.replace(ARCHIVE, f"{self._root}/archive").replace(".load dqlite", ".load ./dqlite")

    def _run_command(self, machine: str, text: str) -> list[str]:
        home = self._root / machine
        if text == "sqlite3":
            assert machine not in self.shells, f"the shell of {machine} is still open"
            self.shells[machine] = Shell(machine, home, timeout=60)
            return []

        text = re.sub(r"^scp ", "cp ", text)
        text = re.sub(r"^sudo apt-get install .*", lambda _: f"ln -sf {shlex.quote(str(EXTENSION))} dqlite.so", text)
        options = dict(cwd=home, env=dict(os.environ, HOME=str(home)), stdin=subprocess.DEVNULL)
        if text.endswith(" &"):
            self.services.append(subprocess.Popen(["bash", "-c", "exec " + text.removesuffix(" &")], **options))
            return []

        done = subprocess.run(["bash", "-c", text], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60, **options)
        return done.stdout.splitlines() + ([f"exit code {done.returncode}"] if done.returncode else [])
