"""The rule of packaging/static/libraries.cmake, with small libraries that have the defects of distributions' archives."""

import ctypes
import os
import re
import subprocess

from processes import SUPPORT, ScratchTest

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
