"""The README's commands on systems without apt."""

import os
import subprocess

from cluster import REPOSITORY
from processes import ScratchTest
from without_dpkg import link_commands

MODULES = ("libuv", "liblz4", "expat", "openssl", "libxxhash", "sqlite3", "cpputest")
SUDO = "" if os.geteuid() == 0 else "sudo "


class DependenciesTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.commands = link_commands(self.directory / "bin", hidden=("ninja", "cmake", "valgrind"))
        self.add_command("cmake")
        for module in MODULES:
            (self.directory / f"{module}.pc").write_text(f"Name: {module}\nDescription: installed\nVersion: 9\n")

    def add_command(self, name):
        """The command fails, and says that it was run."""
        (self.commands / name).write_text(f"#!/bin/sh\necho {name} was run\nexit 1\n")
        (self.commands / name).chmod(0o755)

    def lines(self, *command, code=1):
        environment = {"PATH": str(self.commands), "PKG_CONFIG_LIBDIR": str(self.directory)}
        done = subprocess.run(command, cwd=REPOSITORY, env=environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.assertEqual(code, done.returncode, done.stdout)
        return [line.strip() for line in done.stdout.splitlines()]

    def install_missing(self, packages, code):
        return self.lines("bash", "-euc", f"source tests/lib/setup.sh; install_missing {packages}; echo continued", code=code)

    def test_example_prints_one_command_for_what_it_lacks(self):
        (self.directory / "openssl.pc").unlink()
        (self.directory / "cpputest.pc").unlink()
        for line in ("dnf install ninja-build openssl-devel", "pacman -S --needed ninja openssl", "apk add samurai openssl-dev openssl-libs-static"):
            manager = line.split()[0]
            self.add_command(manager)
            self.assertEqual([SUDO + line], self.lines("examples/cluster.sh")[1:])
            (self.commands / manager).unlink()

    def test_run_script_prints_one_command_for_all_steps(self):
        self.add_command("dnf")
        (self.directory / "cpputest.pc").unlink()
        _, line = self.lines("tests/run.sh")
        self.assertRegex(line, f"^{SUDO}dnf install ninja-build cpputest-devel .*valgrind")

    def test_unknown_system_gets_debian_names(self):
        self.assertIn("Debian packages: ninja-build", self.lines("examples/cluster.sh")[0])

    def test_dpkg_without_packages_is_ignored(self):
        for name in ("dnf", "dpkg-query", "apt-get"):
            self.add_command(name)
        self.assertEqual([f"{SUDO}dnf install ninja-build"], self.lines("examples/cluster.sh")[1:])

    def test_script_continues_if_nothing_is_missing(self):
        self.add_command("ninja")
        self.assertEqual(["continued"], self.install_missing('"${BUILD_PACKAGES[@]}"', code=0))

    def test_suite_for_debian_only_is_skipped(self):
        self.assertEqual(["not checked: this needs Debian's package go-dqlite"], self.install_missing("ninja-build go-dqlite", code=0))

    def test_build_for_pip_and_npm_prints_the_command(self):
        self.add_command("pacman")
        self.assertRegex(self.lines("packaging/from_source.sh", self.directory / "build", self.directory / "result")[-1], "^pacman -S .* libuv")
