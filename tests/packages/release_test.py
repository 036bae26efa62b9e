"""The files of packaging/build.sh as a whole, and those for arm64 under qemu."""

import platform
import re
import shutil
import subprocess

from cluster import REPOSITORY
from hardening import missing_from_compilation, missing_from_link
from installed import PACKAGES, PORTABLE_WHEEL, VERSION, InstalledTest, long_run, with_module

WITH_ARCHIVE = ["bash", "-c", 'source "$0/tests/lib/setup.sh" && source "$0/packaging/debian/archive.sh" && "$@"', REPOSITORY]


def check_hardening(test, folder, count):
    """Unpacks all packages of the folder, which must have `count` binaries in all."""
    unpacked = test.directory / "unpacked"
    for package in list(folder.glob("sqlite?quorum*")):
        target = unpacked / package.name
        target.mkdir(parents=True)
        if package.suffix == ".deb":
            test.output("dpkg-deb", "--extract", package, target)
        elif package.suffix != ".txt":
            shutil.unpack_archive(package, target, "zip" if package.suffix == ".whl" else "gztar")
    binaries = [file for file in unpacked.rglob("dqlite*") if file.is_file() and file.read_bytes().startswith(b"\x7fELF")]
    test.assertEqual(count, len(binaries), binaries)
    for file in binaries:
        missing = missing_from_link(file) + missing_from_compilation(file, [REPOSITORY])
        if "musl" in str(file.relative_to(unpacked)):  # musl has no _FORTIFY_SOURCE, and tests/musl looks for the stack protector
            missing = [name for name in missing if name not in ("stack protector", "_FORTIFY_SOURCE")]
        test.assertEqual([], missing, file)


class HardeningTest(InstalledTest):
    def test_each_binary_of_each_package_is_hardened(self):
        check_hardening(self, PACKAGES, 13)


class TarballTest(InstalledTest):
    def test_it_has_the_library_alone(self):
        self.assertEqual("dqlite.so\n", self.output("tar", "xvf", PACKAGES / f"sqlite-quorum-{VERSION}-linux-{platform.machine()}.tar.gz"))
        self.assertEqual(f"{VERSION}\n", self.output("sqlite3", ":memory:", ".load ./dqlite", "SELECT dqlite_version()"))
        self.assertNotIn(".symtab", self.output("readelf", "--sections", "dqlite.so"))


@long_run
class SysrootTest(InstalledTest):
    def test_arm64_gets_the_security_updates(self):
        if not self.output(*WITH_ARCHIVE, "security_updates", "bookworm"):
            self.skipTest("apt gets no security updates of Debian 12 here")
        self.output(*WITH_ARCHIVE, "unpack_packages", self.directory, "bookworm", "arm64", "libssl3", "libexpat1")
        unpacked = dict(line.split() for line in (self.directory / "versions.txt").read_text().splitlines())
        for package in ("libssl3", "libexpat1"):
            newest, = re.findall(r"Candidate: (\S+)", self.output("env", "LC_ALL=C", "apt-cache", "policy", package))
            self.output("dpkg", "--compare-versions", unpacked[package], "ge", newest)


@long_run
class ReleaseTest(InstalledTest):
    LONGEST_S = 3600

    def setUp(self):
        super().setUp()
        if subprocess.run([*WITH_ARCHIVE, "debian_archive"], capture_output=True).returncode != 0:
            self.skipTest("apt has no archive of Debian 12 here")
        (self.directory / "notes.txt").touch()
        self.output(REPOSITORY / "packaging/build.sh", ".")
        self.has_musl = (REPOSITORY / "build/musl/sources/complete").exists()

    def emulator(self, release, package):
        """Unpacks the package for arm64 into the folder arm64, and returns the prefix of commands."""
        root = self.directory / "arm64"
        done = subprocess.run([*WITH_ARCHIVE, "unpack_packages", root, release, "arm64", package], capture_output=True, text=True)
        if "does not have a Release file" in done.stderr:
            self.skipTest(f"the archive does not serve {release}")
        self.assertEqual(0, done.returncode, done.stderr)
        return ["qemu-aarch64", "-L", root, "-E", "LD_BIND_NOW=1"]

    def test_it_adds_each_package_for_each_processor_to_the_folder(self):
        expected = {"notes.txt", PORTABLE_WHEEL.name, f"sqlite-quorum-{VERSION}.tgz", f"sqlite-quorum-{VERSION}-licenses.txt"}
        in_npm_package = self.output("tar", "tf", f"sqlite-quorum-{VERSION}.tgz")
        for processor, in_debian, in_node in (("x86_64", "amd64", "x64"), ("aarch64", "arm64", "arm64")):
            expected |= {f"sqlite-quorum-{VERSION}-linux-{processor}.tar.gz", f"sqlite-quorum_{VERSION}_{in_debian}.deb",
                         f"sqlite_quorum-{VERSION}-py3-none-manylinux_2_31_{processor}.whl"}
            self.assertIn(f"linux-{in_node}/dqlite.so", in_npm_package)
            if self.has_musl:
                expected |= {f"sqlite-quorum-{VERSION}-linux-{processor}-musl.tar.gz",
                             f"sqlite_quorum-{VERSION}-py3-none-musllinux_1_2_{processor}.whl"}
                self.assertIn(f"linux-{in_node}-musl/dqlite.so", in_npm_package)
        self.assertEqual(expected, {file.name for file in self.directory.iterdir()})
        check_hardening(self, self.directory, 50 if self.has_musl else 26)

    def test_main_job_on_arm64(self):
        qemu = self.emulator("bookworm", "python3")
        self.pip_install("--platform", "manylinux_2_31_aarch64", "--no-deps", "--find-links", ".", "sqlite-quorum")
        self.check_main_job(with_module(*qemu, "arm64/usr/bin/python3", "node.py"))

    def test_glibc_2_31_of_arm64_loads_all_binaries(self):
        """Debian 11's SQLite is too old for more: the message that says so comes from inside dqlite.so."""
        qemu = self.emulator("bullseye", "libsqlite3-0")
        self.output("dpkg-deb", "--extract", f"sqlite-quorum_{VERSION}_arm64.deb", "arm64")
        said = self.output(*qemu, "-E", "LD_PRELOAD=dqlite-preload.so", "arm64/usr/bin/dqlite-run", "--database", "app.db", code=1)
        self.assertRegex(said, r"\Adqlite-run: .*requires 3.35 or later")
