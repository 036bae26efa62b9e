"""Turns the transcripts in a page of the manual into a script of this folder's language, so that they are a test.

Every code block without a language must be a transcript, which begins with a terminal:
'$ ... && sqlite3   # terminal N' opens it, '# terminal N' returns to it.
'sqlite> ' is an input there, and the lines after it are the answer. All transcripts of a page are one script.
A block may also show one command of dqlite-ctl and its table, in which the first column and the spacing may differ.
The addresses and the extension's path are those of a user; here each becomes that of the test.
"""

import pathlib
import re

BLOCK = re.compile(r"^```(\w*)\n(.*?)^```", re.M | re.S)
TERMINAL = re.compile(r"^(?:\$ (?P<command>.*?) && sqlite3\s+)?# terminal (?P<number>\d)$")
CTL = "$ build/dqlite-ctl "
ADDRESS = re.compile(r"127\.0\.0\.1:900(\d)")


def ctl_lines(block: list[str]) -> list[str]:
    """Member ids depend on timing, and the widths of columns on the ports of the test."""
    if not block[0].startswith(CTL):
        raise SystemExit(f"cannot run the code block that begins with {block[0]!r}: it is neither a terminal nor dqlite-ctl")
    command = "wait $ \"$(dirname '{extension}')/dqlite-ctl\" " + block[0][len(CTL):]
    return [command, *(r"~^\w+ +" + " +".join(row.split()[1:]) + "$" for row in block[1:])]


def page_transcript(path: pathlib.Path) -> str:
    blocks = [block.splitlines() for language, block in BLOCK.findall(path.read_text()) if not language]
    script: list[str] = []
    terminal = ""
    transcripts = [block if TERMINAL.match(block[0]) else ctl_lines(block) for block in blocks]
    for line in [line for block in transcripts for line in block]:
        named = TERMINAL.match(line)
        if named:
            terminal = f"t{named['number']}"
            if named["command"]:
                script += ["$ " + named["command"], f"stock {terminal}"]
        elif line.startswith("sqlite> "):
            script.append(f"{terminal}> " + line[len("sqlite> "):])
        else:
            script.append(line)
    if not script:
        raise SystemExit(f"{path.name}: no code block begins with '$ ... && sqlite3   # terminal 1'")
    text = ADDRESS.sub(r"{n\1}", "\n".join(script))
    return text.replace(".load build/dqlite", ".load '{extension}'")
