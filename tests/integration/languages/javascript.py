"""Node.js and Bun for the tests of this folder, with the package sqlite-quorum in the test's directory."""

import platform
import shutil

from cluster import EXTENSION, REPOSITORY
from launching import LaunchingTest
from manual import code_blocks

RUNTIMES = REPOSITORY / "build" / "javascript"  # filled by install_javascript
PLATFORM = "linux-arm64" if platform.machine() == "aarch64" else "linux-x64"


def node_recipe(driver="node:sqlite"):
    """Returns the lines with which docs/node.md opens `database`. Other drivers than node:sqlite have the API of better-sqlite3."""
    built_in, better_sqlite3 = code_blocks("node.md", "Synchronous drivers")
    return built_in if driver == "node:sqlite" else better_sqlite3.replace("better-sqlite3", driver)


class JavaScriptRuntimes(LaunchingTest):
    def setUp(self):
        super().setUp()
        self.add_package()

    def add_package(self):
        package = self.directory / "node_modules" / "sqlite-quorum"
        shutil.copytree(REPOSITORY / "packaging" / "node", package / "packaging" / "node", ignore=shutil.ignore_patterns("built"))
        shutil.copy(REPOSITORY / "package.json", package)
        built = package / "packaging" / "node" / "built" / PLATFORM
        built.mkdir(parents=True)
        (built / "dqlite.so").symlink_to(EXTENSION)

    def installed(self, name):
        if not (RUNTIMES / name / "complete").exists():
            self.skipTest(f"install_javascript has not installed {name}")
        return RUNTIMES / name

    def node(self):
        return self.installed("node") / "bin" / "node", "--disable-warning=ExperimentalWarning"

    def add_module(self, name):
        (self.directory / "node_modules" / name).symlink_to(self.installed(name) / "node_modules" / name)

    def bun(self):
        bun, = self.installed("bun").glob("node_modules/@oven/*/bin/bun")
        return "env", "DO_NOT_TRACK=1", bun, "--no-install"
