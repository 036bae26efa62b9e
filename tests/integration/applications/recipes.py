"""The commands and settings of docs/recipes.md, for machines without systemd."""

import re
import shlex

from cluster import REPOSITORY
from manual import code_blocks

PAGE = "recipes.md"
# The command of setup, by the first word of the application's row.
SETUP = dict(re.findall(r"^\| (\w+)[^|]*\| `(sudo dqlite-ctl setup .*?)` \|", (REPOSITORY / "docs" / PAGE).read_text(), re.M))


def recipe(heading):
    """Returns the code blocks of an application's section."""
    return code_blocks(PAGE, heading)


def launcher(setup, program, added=""):
    """Returns the command that runs `program` under dqlite-run, with the options of the command `setup`.

    `added` has the options that setup derives from the unit or chooses by itself. Each machine gets its own --http through a variable.
    """
    options = setup[setup.index(" --"):].replace(" --http :8008", "").split()
    return " ".join(["dqlite-run", *options, *added.split(), "--", program])


def program_of(unit):
    """Returns the command in the ExecStart= of a unit's lines."""
    program, = re.findall(r"^ExecStart=(.*)", unit, re.M)
    return program


def variables_of(unit):
    """Returns the shell commands that set the variables of a unit's lines."""
    return "".join(f"export {name}={shlex.quote(value)}\n" for name, value in re.findall(r"^Environment=(\w+)=(.*)", unit, re.M))
