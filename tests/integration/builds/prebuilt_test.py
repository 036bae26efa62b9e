"""SQLite as Debian, conda-forge and the makers of JavaScript drivers have compiled it."""

import pathlib
import re

from checking import ARM64_GCC, CheckingTest, with_cases
from cluster import REPOSITORY
from corpus import ARM64_ROOT, CACHE, copy_without_sqlite_names, from_conda, from_npm, linked, made_by, quoted

ARCHIVE = pathlib.Path("/usr/lib/x86_64-linux-gnu/libsqlite3.a")
ARM64_ARCHIVE = ARM64_ROOT / "usr/lib/aarch64-linux-gnu/libsqlite3.a"
ARM64_LLD = "clang --target=aarch64-linux-gnu -fuse-ld=lld"
JAVASCRIPT = REPOSITORY / "build" / "javascript"  # filled by tests/integration/languages/install_javascript


def version_in(header):
    return re.search(r'#define SQLITE_VERSION +"(.*)"', pathlib.Path(header).read_text())[1]


def debian_sqlite(compiler):
    """Returns the static library for the compiler's target, and its version."""
    if "aarch64" in compiler:
        return ARM64_ARCHIVE, version_in(ARM64_ROOT / "usr/include/sqlite3.h")
    return ARCHIVE, version_in("/usr/include/sqlite3.h")


@with_cases({
    "bfd": ("gcc",),
    "bfd_without_pie": ("gcc -no-pie",),
    "bfd_packed_relocations": ("gcc -Wl,-z,pack-relative-relocs",),
    "bfd_data_among_code": ("gcc -Wl,-z,noseparate-code",),
    "bfd_without_relro": ("gcc -Wl,-z,norelro",),
    "bfd_exported": ("gcc -rdynamic",),
    "gold": ("gcc -fuse-ld=gold",),
    "gold_folded_without_pie": ("gcc -fuse-ld=gold -no-pie -Wl,--gc-sections,--icf=all",),
    "lld": ("gcc -fuse-ld=lld",),
    "lld_without_pie": ("gcc -fuse-ld=lld -no-pie",),
    "lld_folded": ("gcc -fuse-ld=lld -Wl,--gc-sections,--icf=all",),
    "lld_data_among_code": ("gcc -fuse-ld=lld -Wl,--no-rosegment",),
    "arm64_bfd": (ARM64_GCC,),
    "arm64_bfd_without_pie": (f"{ARM64_GCC} -no-pie",),
    "arm64_bfd_separate_code": (f"{ARM64_GCC} -Wl,-z,separate-code",),
    "arm64_gold": (f"{ARM64_GCC} -fuse-ld=gold",),
    "arm64_lld_folded": (f"{ARM64_LLD} -Wl,--gc-sections,--icf=all",),
})
class LinkedIntoProgramTest(CheckingTest):
    def check(self, compiler):
        self.needs_compiler(compiler)
        archive, version = debian_sqlite(compiler)
        program = linked(compiler, archive)
        self.assert_reachable(program, version)
        self.assert_opens_a_node(program, version)


@with_cases({
    "bfd": ("gcc -Wl,--exclude-libs,ALL",),
    "bfd_packed_relocations": ("gcc -Wl,--exclude-libs,ALL,-z,pack-relative-relocs",),
    "bfd_symbolic": ("gcc -Wl,-Bsymbolic",),
    "lld": ("gcc -fuse-ld=lld -Wl,--exclude-libs,ALL",),
    "arm64_bfd": (f"{ARM64_GCC} -Wl,--exclude-libs,ALL",),
    "arm64_lld_symbolic": (f"{ARM64_LLD} -Wl,-Bsymbolic",),
})
class LinkedIntoLibraryTest(CheckingTest):
    """All of open_node.c is in a shared library, which also contains SQLite."""

    def check(self, compiler):
        self.needs_compiler(compiler)
        archive, version = debian_sqlite(compiler)
        library = linked(f"{compiler} -shared -fPIC", archive)
        self.assert_reachable(library, version)
        self.assert_opens_a_node(made_by(f"{compiler} -o program {quoted(library)}") / "program", version)


@with_cases({
    **{version.replace(".", "_"): ("sqlite", version) for version in ("3.35.5", "3.36.0", "3.37.1", "3.38.5")},
    **{version.replace(".", "_"): ("libsqlite", version) for version in (
        "3.39.4", "3.40.0", "3.42.0", "3.43.2", "3.44.2", "3.45.3", "3.46.1", "3.47.2", "3.48.0", "3.49.2", "3.50.4", "3.51.2", "3.52.0",
        "3.53.4", "3.54.0", "3.54.1")},
    **{"arm64_" + version.replace(".", "_"): ("libsqlite", version, ARM64_GCC) for version in ("3.51.2", "3.52.0", "3.53.4")},
})
class CondaForgeTest(CheckingTest):
    """Shared libraries, as they are and with other names for their symbols."""

    def check(self, package, version, compiler="gcc"):
        self.needs_compiler(compiler)
        libraries = from_conda(f"{package}={version}", "--platform linux-aarch64" if compiler == ARM64_GCC else "") / "lib"
        library = libraries / "libsqlite3.so.0"
        renamed = copy_without_sqlite_names(library, self.directory / "libtPlite3.so.0")
        self.assert_verdict(library, 0, "can be reached")
        self.assert_reachable(renamed, version)
        archive, _ = debian_sqlite(compiler)
        program = copy_without_sqlite_names(linked(compiler, archive.with_suffix(".so")), self.directory / "open_node")
        self.assert_opens_a_node(program, version, f"{self.directory}:{libraries}")


class OtherBuildsTest(CheckingTest):
    def javascript(self, name, pattern):
        if not (JAVASCRIPT / name / "complete").exists():
            self.skipTest(f"install_javascript has not installed {name}")
        return next((JAVASCRIPT / name).glob(pattern))

    def test_sqlcipher_is_recognized_as_too_old(self):
        files = CACHE / "sqlcipher" / "usr"
        program = linked("gcc -Wl,--no-as-needed -lcrypto", files / "lib/x86_64-linux-gnu/libsqlcipher.a")
        self.assert_not_started(program, version_in(files / "include/sqlcipher/sqlite3.h"))

    def test_node_js(self):
        node = self.javascript("node", "bin/node")
        self.assert_reachable(node, self.output(node, "--print", "process.versions.sqlite").strip())

    def test_bun(self):
        self.assert_reachable(self.javascript("bun", "node_modules/@oven/*/bin/bun"), "3.54.1")

    def test_bun_for_arm64(self):
        self.assert_reachable(from_npm("@oven/bun-linux-aarch64@1.5.0") / "bin" / "bun", "3.54.1")

    def test_better_sqlite3(self):
        for system in ("linux-x64", "linux-arm64"):
            self.assert_reachable(from_npm("better-sqlite3@13.2.0") / "prebuilds" / f"{system}.node", "3.54.1")

    def test_a_static_program_is_not_started(self):
        self.assert_not_started(linked("gcc -static", ARCHIVE), "static")

    def test_a_static_position_independent_program_is_not_started(self):
        self.assert_not_started(linked("gcc -static-pie", ARCHIVE), "static")

    def test_sqlite_that_is_translated_to_go(self):
        self.assert_verdict(from_conda("syft") / "bin" / "syft", 1, "cannot be reached", "Go")
