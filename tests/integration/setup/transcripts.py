"""Types the commands of the manual's `console` blocks on machines, as a user with sudo, and compares the output with the manual's."""

import re
import shlex
import time

from machines import Machine, MachinesTest, type_command
from manual import Command, console_commands

USER = "admin"
# These commands change nothing. They are repeated until the cluster has reached the state that the manual shows.
READERS = re.compile(r"curl http|sudo (cat|journalctl|dqlite-ctl (status|archive|history|files deleted))")
READER_TIMEOUT_S = 60
POSITION = r"p-[0-9a-f]{8}-[0-9a-f]+"
ADDRESS = r"10\.0\.0\.\d:9001"
MEMBER_ROW = re.compile(rf"# {ADDRESS} ")


def comparable(lines: list[str]) -> str:
    """Removes what differs between runs: numbers other than addresses, who leads, and the order of members."""
    result = []
    for line in lines:
        line = re.sub(rf"(10\.0\.0\.\d(?::\d+)?)|{POSITION}|\b[0-9a-f]{{8}}\b|\d+(?:\.\d+)*", lambda found: found[1] or "#", " ".join(line.split()))
        line = re.sub(rf"{ADDRESS}(?:(, ?){ADDRESS})+", lambda found: found[1].join(sorted(re.findall(ADDRESS, found[0]))), line)
        line = re.sub(r"\b(leader|follower) #|leader=\S+|# (bytes|KB)|dqlite#\..*", "#", line)
        result.append(line + "\n")
    rows = iter(sorted(filter(MEMBER_ROW.match, result)))
    return "".join(next(rows) if MEMBER_ROW.match(line) else line for line in result)


def shows(expected: list[str], output: str) -> bool:
    """Three dots stand for any lines, or for the rest of a line."""
    pattern = re.escape(comparable(expected)).replace("\\\n", "\n")
    pattern = re.sub(r"^\\\.\\\.\\\.\n", lambda _: r"(?:.*\n)*", pattern, flags=re.M).replace("\\.\\.\\.\n", ".*\n")
    return not expected or re.fullmatch(pattern, comparable(output.strip().splitlines())) is not None


class TranscriptTest(MachinesTest):
    def setUp(self) -> None:
        self.token = ""
        self.positions: dict[str, str] = {}  # for each position in the manual, the one that this run has printed instead

    def new_machine(self, number: int) -> Machine:
        machine = super().new_machine(number)
        (machine.root / "etc/sudoers.d" / USER).write_text(f"{USER} ALL=(ALL) NOPASSWD: ALL\nDefaults !use_pty\n")
        return machine

    def follow(self, page: str, heading: str, machines: list[Machine] | None = None) -> None:
        """A run of commands without a machine in the prompt is typed on one of `machines` after another, by default on all."""
        commands = console_commands(page, heading)
        while commands:
            if commands[0].machine:
                command = commands.pop(0)
                self.enter(next(machine for machine in self.machines if machine.name == command.machine), command)
                continue

            count = next((index for index, command in enumerate(commands) if command.machine), len(commands))
            for machine in machines or self.machines:
                for command in commands[:count]:
                    self.enter(machine, command)
            del commands[:count]

    def enter(self, machine: Machine, command: Command) -> str:
        """A command may fail only if the manual shows a warning or an error for it."""
        machine.run(f"id {USER} || useradd --create-home {USER}")
        text = re.sub(POSITION, lambda found: self.positions[found[0]], command.text)
        script = f"cd ~{USER}; setpriv --reuid {USER} --regid {USER} --init-groups env TERM=dumb bash -ec {shlex.quote(text)}"
        may_fail = any(line.startswith(("warning:", "dqlite-ctl:", "...")) for line in command.output) and "status" in text

        deadline = time.monotonic() + (READER_TIMEOUT_S if READERS.match(text) else 0)
        while True:
            status, output = type_command(machine, script, [("machine: ", self.token), ("[y/N] ", "y")])
            is_right = (status == 0 or may_fail) and shows(command.output, output)
            if is_right or time.monotonic() >= deadline:
                break
        if not is_right:
            self.differ(machine, command, status, output)

        self.token = next(iter(re.findall(r"^dqlite1\.\S+", output, re.M)), self.token)
        self.positions.update(zip(re.findall(POSITION, "\n".join(command.output)), re.findall(POSITION, output)))
        return output

    def differ(self, machine: Machine, command: Command, status: int, output: str) -> None:
        expected = "\n".join(command.output)
        self.fail(f"{machine.name}$ {command.text}\n{output}\nexit status {status}; the manual shows:\n{expected}\n{machine.journal(30)}")
