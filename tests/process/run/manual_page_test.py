"""docs/dqlite-run.md names every option and variable, and its commands run as printed."""

import os
import re

from launching import RUN, LaunchingTest
from manual import blocks
from processes import REPOSITORY
from wheel_sources import parameter_names

PAGE = "dqlite-run.md"
TEXT = (REPOSITORY / "docs" / PAGE).read_text()
# dqlite-run sets these for its own libraries.
INTERNAL = {"DQLITE_EXTENSION", "DQLITE_RUN_COMPARED", "DQLITE_RUN_FENCE", "DQLITE_RUN_FILES", "DQLITE_RUN_KEYLESS", "DQLITE_RUN_OPTIONS",
            "DQLITE_RUN_ALONE", "DQLITE_WATCHED"}


def first_column(heading, pattern):
    """Returns the matches in the first column of the table below the heading."""
    table = TEXT.split(f"## {heading}\n")[1].split("\n#")[0]
    return set(re.findall(pattern, " ".join(re.findall(r"^\|(.*?)\|", table, re.M))))


def variables_in(*patterns):
    sources = [path for pattern in patterns for path in REPOSITORY.glob(pattern)]
    return {name for path in sources for name in re.findall(r'"(DQLITE_[A-Z_]+)"', path.read_text())}


class DqliteRunPageTest(LaunchingTest):
    def setUp(self):
        super().setUp()
        # The reference lists these, and the page says that each is an option and a variable.
        self.parameters = {"DQLITE_" + name.upper() for name in parameter_names()}

    def test_the_options_are_those_of_the_usage(self):
        option = r"--[a-z][a-z-]*"
        self.assertEqual(set(re.findall(option, self.output(RUN, "--help"))) | {"--help", "--version"}, first_column("Options", option))

    def test_the_variables_are_those_of_the_code(self):
        sources = ("dqlite_run.cc", "common/**/*.c*", "preload/*.c", "run/*.cc")
        read = variables_in(*(f"extension/programs/{pattern}" for pattern in sources), "extension/open_plan.cc", "vfs/options/*.cc") - INTERNAL
        read.remove("DQLITE_ARCHIVE_")  # a prefix, for which the page has DQLITE_ARCHIVE_KEY
        self.assertEqual(read - self.parameters, first_column("Environment", r"DQLITE_\w+") - self.parameters)

    def test_the_commands_run_as_printed(self):
        create, plan, insert, check = (self.output("sh", "-ec", command, PATH=f"{RUN.parent}:{os.environ['PATH']}") for command in blocks(PAGE))
        self.assertEqual(("1\n", "hello\n"), (create, insert))
        self.assertIn("can be reached", check)
        self.assertIn("app.db", plan)
