"""The code blocks of the manual, and the Python module that they import."""

import pathlib
import re
import shutil
import textwrap
import types

from cluster import EXTENSION, REPOSITORY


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
    module = shutil.copytree(REPOSITORY / "packaging" / "python" / "sqlite_quorum", directory / "sqlite_quorum")
    (module / "dqlite.so").symlink_to(EXTENSION)


def run_blocks(text: str, **variables: object) -> types.SimpleNamespace:
    """Runs Python code of the manual, and returns what it has defined."""
    exec(text, variables)
    return types.SimpleNamespace(**variables)
