"""The packages on a Debian with nothing installed: no compiler, no libuv."""

import pathlib
import shutil
import subprocess
import tempfile
import unittest

from build_settings import runs_on_old_glibc
from cluster import REPOSITORY
from installed import NODE, NPM_PACKAGE, TOOLS, VERSION, InstalledTest, debian_package, long_run, python_package, release_run, unchanged, with_module

DEBIAN_ROOT = REPOSITORY / "tests/lib/debian_root.sh"
IMPOSSIBLE = 77


class RootTest(InstalledTest):
    """Each test has a fresh copy of RELEASE. `self.directory` is root's home there, and `self.inside` the prefix of commands."""

    LONGEST_S = 900

    @classmethod
    def setUpClass(cls):
        if not runs_on_old_glibc():
            raise unittest.SkipTest("packages for other Debian releases are made on Debian 12")
        cls.original = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.made = subprocess.run([DEBIAN_ROOT, "make", cls.original, cls.RELEASE], capture_output=True, text=True)

    def setUp(self):
        if self.made.returncode == IMPOSSIBLE:
            raise unittest.SkipTest(self.made.stdout.strip())
        self.assertEqual(0, self.made.returncode, self.made.stderr)
        super().setUp()
        self.output("cp", "-a", self.original, "debian")
        self.inside = [DEBIAN_ROOT, "run", self.directory / "debian"]
        self.directory /= "debian/root"

    def bring(self, file):
        shutil.copy(file, self.directory)
        return f"./{file.name}"

    def apt_get(self, *arguments, code=0):
        return self.output(*self.inside, "env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-y", "--no-install-recommends",
                           "-o", "DPkg::Options::=--force-unsafe-io", *arguments, code=code)

    def check_npm_package(self):
        node = [*self.inside, self.bring(NODE)]
        shutil.copytree(TOOLS / "npm", self.directory / "npm")
        self.npm_install(self.bring(NPM_PACKAGE), npm=[*node, "npm/bin/npm-cli.js"])
        self.check_main_job(with_module(*node, "--no-warnings", "node.mjs"))


class EachPackage:
    """The tests for each supported release."""

    def test_the_debian_package(self):
        self.apt_get("install", self.bring(debian_package()))
        self.assertIn("libsqlite3.so.0", self.output(*self.inside, "ldconfig", "-p"))
        self.apt_get("install", "sqlite3", "python3")
        self.assertEqual(f"{VERSION}\n", self.output(*self.inside, "sqlite3", ":memory:", ".load dqlite", "SELECT dqlite_version()"))
        self.check_main_job(unchanged(*self.inside, "dqlite-run"))
        self.apt_get("purge", "sqlite-quorum")
        self.assertEqual("", self.output(*self.inside, "find", "/usr", "-name", "dqlite*", "-o", "-name", "sqlite-quorum"))

    def test_the_wheel(self):
        self.apt_get("install", "python3-venv")
        self.output(*self.inside, "python3", "-m", "venv", "venv")
        self.output(*self.inside, "venv/bin/pip", "install", "--no-index", self.bring(python_package()))
        self.check_main_job(with_module(*self.inside, "venv/bin/python", "node.py"))

    @long_run
    def test_the_npm_package(self):
        self.check_npm_package()


@long_run
class Debian12Test(EachPackage, RootTest):
    RELEASE = "bookworm"


@release_run
class Debian13Test(EachPackage, RootTest):
    RELEASE = "trixie"


@long_run
class Debian11Test(RootTest):
    RELEASE = "bullseye"

    def test_glibc_2_31_runs_a_program_that_brings_its_own_sqlite(self):
        self.assertEqual("glibc 2.31\n", self.output(*self.inside, "getconf", "GNU_LIBC_VERSION"))
        self.inside += ["env", "LD_BIND_NOW=1"]  # also functions that are not called must exist
        self.check_npm_package()
        self.assertEqual("here\n", self.output(*self.inside, "node_modules/.bin/dqlite-run", "--database", "app.db", "--", "echo", "here"))

    def test_apt_says_that_the_sqlite_there_is_too_old(self):
        self.assertIn("libsqlite3-0 (>= 3.35)", self.apt_get("install", self.bring(debian_package()), code=100))
