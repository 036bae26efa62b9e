"""What the tests of this folder assert about a file."""

import shutil

from cluster import REPOSITORY
from corpus import ARM64_ROOT
from launching import RUN, LaunchingTest

ARM64_BUILD = REPOSITORY / "build-aarch64"
ARM64_GCC = "aarch64-linux-gnu-gcc"
ARM64_CLANG = "clang --target=aarch64-linux-gnu"


def with_cases(cases):
    """Returns a class decorator that adds a test for each entry of the dictionary. The test calls `check` with the entry's values."""
    def add_tests(test_class):
        for name, values in cases.items():
            setattr(test_class, f"test_{name}", lambda self, values=values: self.check(*values))
        return test_class
    return add_tests


class CheckingTest(LaunchingTest):
    LONGEST_S = 1200  # includes the compiler's time

    def needs_compiler(self, command):
        if "aarch64" in command and not shutil.which(ARM64_GCC):
            self.skipTest("the cross compiler is not installed")

    def assert_verdict(self, file, code, *phrases):
        done = self.execute(RUN, "--check", "--", file)
        self.assertEqual((code, ""), (done.returncode, done.stderr), done.stdout)
        for phrase in phrases:
            self.assertIn(phrase, done.stdout)

    def assert_reachable(self, file, version):
        self.assert_verdict(file, 0, "can be reached", f"SQLite {version}")

    def assert_not_started(self, program, reason):
        self.assert_verdict(program, 1, "cannot be reached", reason)
        done = self.execute(RUN, "--database", "n1/app.db", "--", program, "n1/app.db")
        self.assertEqual(1, done.returncode)
        self.assertIn(reason, done.stderr)
        self.assertEqual([], list(self.database.parent.iterdir()))

    def assert_opens_a_node(self, program, version, libraries=""):
        """Runs a build of open_node.c. `libraries` is its search path for shared libraries."""
        if "AArch64" not in self.output("readelf", "--file-header", program):
            said = self.launched(program, "n1/app.db", LD_LIBRARY_PATH=libraries)
        elif (ARM64_BUILD / "dqlite.so").exists():  # the emulator does not follow exec(), so the test sets dqlite-run's variables
            said = self.output("qemu-aarch64", "-L", ARM64_ROOT, "-E", f"LD_PRELOAD={ARM64_BUILD}/dqlite-preload.so",
                               "-E", f"LD_LIBRARY_PATH={libraries}", program, "n1/app.db",
                               DQLITE_EXTENSION=str(ARM64_BUILD / "dqlite.so"), DQLITE_DATABASE=str(self.database))
        else:
            self.skipTest("inspected but not run, because packaging/build.sh has not built dqlite for arm64")
        self.assertEqual(f"{version} 1\n", said)
