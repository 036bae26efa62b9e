"""The rule of packaging/static/libraries.cmake, with small libraries that have the defects of distributions' archives."""

import ctypes
import os
import re
import shutil
import subprocess
import unittest

import pytest

from processes import REPOSITORY, SUPPORT, ScratchTest

PROJECT = SUPPORT / "linking"


class LinkingTest(ScratchTest):
    def output(self, *command):
        environment = dict(os.environ, PKG_CONFIG_LIBDIR=str(self.directory), PKG_CONFIG_PATH="")
        done = subprocess.run(command, cwd=self.directory, env=environment, text=True, capture_output=True)
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)
        return done.stdout

    def install(self, module, name, archive_option="-fPIC", value="1", private=""):
        """Makes a shared library and its pkg-config file, and an archive unless `archive_option` is None."""
        compile_it = ["cc", PROJECT / "library.c", f"-DNAME={name}"]
        self.output(*compile_it, "-DVALUE=1", "-shared", "-fPIC", f"-Wl,-soname,lib{name}.so", "-o", f"lib{name}.so")
        if archive_option:
            self.output(*compile_it, f"-DVALUE={value}", archive_option, "-c", "-o", "object.o")
            self.output("ar", "rcs", f"lib{name}.a", "object.o")
        (self.directory / f"{module}.pc").write_text(
            f"libdir={self.directory}\nName: {name}\nDescription: small\nVersion: 3.0\nLibs: -L${{libdir}} -l{name}\nLibs.private: {private}\n")

    def build(self):
        """Returns the causes that CMake gives for shared libraries, and the shared libraries that the working module needs."""
        causes = dict(re.findall(r"-- (\w+) is linked dynamically: ([\w ]*\w)", self.output("cmake", "-G", "Ninja", "-S", PROJECT, "-B", "build")))
        self.output("ninja", "-C", "build")
        module = self.directory / "build/libmodule.so"
        self.assertEqual("4\n", self.program(lambda: print(ctypes.CDLL(str(module)).count_libraries())))
        return causes, set(re.findall(r"\[lib(\w+)\.so\]", self.output("readelf", "--dynamic", module)))

    @pytest.mark.release
    def test_each_library_is_static_if_its_archive_links(self):
        self.install("libuv", "uv", "-fno-pic", value="optind > 0")
        self.install("liblz4", "lz4", archive_option=None)  # the system's archive must not be used instead
        self.install("expat", "expat", "-fPIE", value="stderr != NULL")  # as on Debian 13
        self.install("openssl", "ssl", value="dependency()", private="-ldependency -lm")
        causes, needed = self.build()
        unlinkable = "its static library does not link"
        self.assertEqual({"libuv": unlinkable, "liblz4": "its static library is not installed", "openssl": unlinkable}, causes)
        self.assertEqual({"uv", "lz4", "ssl"}, needed)

        self.install("libuv", "uv")
        self.install("liblz4", "lz4")
        self.install("dependency", "dependency")
        self.assertEqual(({}, set()), self.build())

    @pytest.mark.release
    def test_an_updated_archive_is_linked_although_its_date_is_old(self):
        options = {"uv": "-fPIC", "lz4": "-fPIC", "expat": "-fPIE", "ssl": "-fPIC"}
        for module, name in (("libuv", "uv"), ("liblz4", "lz4"), ("expat", "expat"), ("openssl", "ssl")):
            self.install(module, name, options[name], value="stderr != NULL")  # so expat is linked as a renamed copy
        self.output("cmake", "-G", "Ninja", "-S", PROJECT, "-B", "build", "-DDQLITE_LIBUV_CALLS=close=closedir;dup=dup2")
        self.output("ninja", "-C", "build")
        module = self.directory / "build/libmodule.so"

        for count, name in enumerate(("uv", "expat", "ssl"), start=5):
            self.output("cc", PROJECT / "library.c", f"-DNAME={name}", "-DVALUE=2 * (stderr != NULL)", options[name], "-c", "-o", "object.o")
            self.output("ar", "rcs", f"lib{name}.a", "object.o")
            os.utime(self.directory / f"lib{name}.a", (1e9, 1e9))
            self.output("ninja", "-C", "build")
            self.assertEqual(f"{count}\n", self.program(lambda: print(ctypes.CDLL(str(module)).count_libraries())), name)
        self.assertNotIn("Linking", self.output("ninja", "-C", "build"))

    @unittest.skipUnless(shutil.which("dpkg-parsechangelog"), "needs Debian's tools for packages")
    def test_outdated_packages_are_named(self):
        (self.directory / "cross/sysroot").mkdir(parents=True)
        (self.directory / "cross/sysroot/versions.txt").write_text("libssl-dev 2.0-1\nlibexpat1-dev 1.0-1\n")
        for source in ("openssl", "expat", "libuv1", "lz4"):
            changelog = self.directory / f"musl/sources/{source}/debian/changelog"
            changelog.parent.mkdir(parents=True)
            changelog.write_text(f"{source} ({1 if source == 'lz4' else 2}.0-1) stable; urgency=low\n\n"
                                 "  * Change.\n\n -- A <a@example.org>  Mon, 01 Jan 2024 00:00:00 +0000\n")

        script = """source "$0"
            apt-cache() { echo "  Candidate: 2.0-1+b1"; }
            dpkg-query() { if [ "$3" = libssl-dev ]; then echo 1.0-1; else echo 2.0-1+b1; fi; }
            outdated_installed; outdated_in_sysroot cross; outdated_in_sysroot native; outdated_sources musl"""
        output = self.output("bash", "-euc", script, REPOSITORY / "packaging/debian/updates.sh")
        self.assertEqual([("libssl-dev", "this machine"), ("libexpat1-dev", "cross"), ("liblz4-dev", "musl")],
                         re.findall(r"Debian has (\S+) 2.0-1\+b1, and (.*) has ", output))
