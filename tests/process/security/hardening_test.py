"""The binaries of the build are hardened, and name no folder of the machine that built them."""

import json
import re
import unittest

from cluster import REPOSITORY
from hardening import missing_from_compilation, missing_from_link
from processes import EXTENSION

BUILD = EXTENSION.parent
BINARIES = [BUILD / name for name in ("dqlite.so", "dqlite-preload.so", "dqlite-run", "dqlite-ctl")]


class HardeningTest(unittest.TestCase):
    def require_optimised_build(self):
        build_type = re.search(r"^CMAKE_BUILD_TYPE:\w+=(.*)", (BUILD / "CMakeCache.txt").read_text(), re.M)[1]
        if build_type not in ("", "Release", "RelWithDebInfo", "MinSizeRel"):
            self.skipTest(f"a build of the type {build_type} is not hardened by the compiler")

    def test_the_linker_has_hardened_each_binary(self):
        for file in BINARIES:
            self.assertEqual([], missing_from_link(file), file)

    def test_the_compiler_has_hardened_each_binary_and_left_no_path(self):
        self.require_optimised_build()
        for file in BINARIES:
            self.assertEqual([], missing_from_compilation(file, [REPOSITORY, BUILD]), file)

    def test_each_source_is_compiled_with_the_stack_protector(self):
        """The symbols of a binary do not show this, because Debian's static libraries bring the same ones."""
        self.require_optimised_build()
        commands = [each["command"] for each in json.loads((BUILD / "compile_commands.json").read_text()) if " -o tests/" not in each["command"]]
        for target in ("dqlite", "dqlite_preload", "dqlite-run", "dqlite-ctl", "command_support"):
            self.assertIn(f"CMakeFiles/{target}.dir/", " ".join(commands))
        self.assertEqual([], [command for command in commands if "-fstack-protector-strong" not in command])
