"""Turns the transcripts in a page of the manual into a script of this folder's language, so that they are a test.

Every code block without a language must be a transcript. '$ ... && sqlite3   # terminal N' opens a terminal, and
'# terminal N' returns to it. 'sqlite> ' is an input there, any other '$ ' is a command of the system, and the lines after
them are the output. All transcripts of a page are one script.

The addresses and the paths in build/ become those of the test. The output must be as printed, except for the numbers in a
JSON object, and the ids, versions and spacing in a table of dqlite-ctl.
"""

import pathlib
import re

BLOCK = re.compile(r"^```(\w*)\n(.*?)^```", re.M | re.S)
TERMINAL = re.compile(r"^(?:\$ (?P<command>.*?) && sqlite3\s+)?# terminal (?P<number>\d)$")
PROMPT = "sqlite> "
KILL = PROMPT + ".shell kill -9 $PPID"
CTL = "$ build/dqlite-ctl "
ADDRESS = re.compile(r"127\.0\.0\.1:900(\d)")


def output_pattern(line: str, command: str) -> str:
    if command.startswith(CTL):
        columns = [re.sub(r"^\d+\.\d+\.\d+$", "[0-9.]+", column) for column in line.split()[1:]]
        return r"~^\w+ +" + " +".join(columns) + "$"
    if line.startswith("{"):
        return "~^" + "[0-9.]+".join(map(re.escape, re.split(r"[0-9.]+", line))) + "$"
    return line


def page_transcript(path: pathlib.Path) -> str:
    lines = [line for language, block in BLOCK.findall(path.read_text()) if not language for line in block.splitlines()]
    script: list[str] = []
    terminal = command = ""
    for line in lines:
        if line.startswith(("$ ", PROMPT)):
            command = line

        if named := TERMINAL.match(line):
            terminal = f"t{named['number']}"
            if named["command"]:
                script += ["$ " + named["command"], f"stock {terminal}"]
        elif line == KILL:
            script.append(f"kill -9 {terminal}")
        elif line.startswith(PROMPT):
            script.append(f"{terminal}> " + line.removeprefix(PROMPT))
        elif line.startswith("$ "):
            # Unlike a reader, the test gets here before the new members have become voters.
            script.append("wait " + line.replace(CTL, "$ \"$(dirname '{extension}')/dqlite-ctl\" "))
        else:
            script.append(output_pattern(line, command))

    if not script:
        raise SystemExit(f"{path.name}: no code block begins with '$ ... && sqlite3   # terminal 1'")
    text = ADDRESS.sub(r"{n\1}", "\n".join(script))
    return text.replace(".load build/dqlite", ".load '{extension}'")
