"""The code blocks of the manual, and the Python module that they import."""

import pathlib
import re
import textwrap
import types
import typing

from cluster import EXTENSION, REPOSITORY
from wheel_sources import module_files


def section(page: str, heading: str) -> str:
    """Returns the text between a heading and the next heading, in a page in the directory docs."""
    return (REPOSITORY / "docs" / page).read_text().split(f"## {heading}\n")[1].split("\n##")[0]


def code_blocks(page: str, heading: str) -> list[str]:
    """Returns the code blocks in a section."""
    return re.findall(r"^```\w+\n(.*?)^```", section(page, heading), re.M | re.S)


def blocks(page: str, heading: str = "", language: str = "sh") -> list[str]:
    """Returns the code blocks of a page, or those between `heading` and the next heading."""
    text = (REPOSITORY / "docs" / page).read_text()
    if heading:
        text = re.search(rf"^#+ {heading}\n(.*?)(?=^#+ |\Z)", text, re.M | re.S)[1]
    found = [textwrap.dedent(block) for name, block in re.findall(r"^ *```(\w*)\n(.*?)^ *```", text, re.M | re.S) if name == language]
    assert found, (page, heading)
    return found


def add_python_module(directory: pathlib.Path) -> None:
    """Puts sqlite_quorum into the directory, with the library inside as in the wheel."""
    module = directory / "sqlite_quorum"
    module.mkdir(parents=True)
    for name, content in module_files().items():
        (module / name).write_bytes(content)
    (module / "dqlite.so").symlink_to(EXTENSION)


def run_blocks(text: str, **variables: object) -> types.SimpleNamespace:
    """Runs Python code of the manual, and returns what it has defined."""
    exec(text, variables)
    return types.SimpleNamespace(**variables)


class Command(typing.NamedTuple):
    machine: str  # the name in the prompt, which may be empty
    text: str
    output: list[str]


def console_commands(page: str, heading: str) -> list[Command]:
    """Returns the commands of a section's `console` blocks. A command continues after a backslash, and within double quotes."""
    found = []
    for block in blocks(page, heading, "console"):
        for machine, text, output in re.findall(r'^(\w*)\$ ((?:[^"\\\n]|\\[\s\S]|"[^"]*")*)\n((?:(?!\w*\$ ).*\n)*)', block, re.M):
            found.append(Command(machine, text, output.splitlines()))
    return found


def commands_without_setup(page: str, heading: str) -> list[str]:
    """Returns the dqlite-ctl commands of a section in the form that the manual gives for a machine without `setup`."""
    texts = [command.text.removeprefix("sudo ") for command in console_commands(page, heading) if command.text.startswith("sudo dqlite-ctl ")]
    texts = [re.sub(r"^dqlite-ctl (remove|restore(?! --at)|recover)", r"\g<0> --yes", text) for text in texts if "dqlite-ctl setup" not in text]
    return [text if "--node" in text else f"{text} --database /var/lib/app/app.db" for text in texts]
