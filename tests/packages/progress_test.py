"""A build from source says that it takes minutes, and shows its progress on the terminal. A script stands in for cmake."""

import os
import pty
import shutil
import signal
import subprocess

from cluster import REPOSITORY
from installed import InstalledTest
from processes import PYTHON

# The build ends when the file `status` appears, so the test sees the progress before that.
CMAKE = """#!/bin/sh
case $1 in
  -S) mkdir -p "$4" ;;
  --build)
    echo "[ 42%] Building CXX object a.o"
    until [ -s "$STATUS" ]; do sleep 0.02; done
    echo "a message of the compiler" >&2
    exit "$(cat "$STATUS")" ;;
  --install) mkdir -p "$6" && touch "$6/dqlite.so" ;;
esac
"""


class ProgressTest(InstalledTest):
    def setUp(self):
        super().setUp()
        for name in ("packaging", "examples", "codec/options", "tests/lib"):
            shutil.copytree(REPOSITORY / name, self.directory / name, ignore=shutil.ignore_patterns("built"))
        for name in ("CMakeLists.txt", "LICENSE", "package.json", "pyproject.toml"):
            shutil.copy(REPOSITORY / name, self.directory)
        (self.directory / "bin").mkdir()
        (self.directory / "bin/cmake").write_text(CMAKE)
        (self.directory / "bin/cmake").chmod(0o755)
        self.status = self.directory / "status"
        self.environment.update(PATH=f"{self.directory}/bin:{os.environ['PATH']}", STATUS=str(self.status))

    def check_on_terminal(self, *command):
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        process = subprocess.Popen(["setsid", "--ctty", *command], cwd=self.directory, env=self.environment,
                                   stdin=theirs, stdout=theirs, stderr=theirs)
        os.close(theirs)
        shown = b""
        try:
            while b"[ 42%]" not in shown:
                shown += os.read(ours, 1000)
        except OSError as error:  # the command has exited, or the test has timed out
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()
            self.fail(f"no progress in {shown}: {error}")
        self.status.write_text("0")
        self.assertEqual(0, process.wait())
        self.assertIn(b"takes several minutes", shown)

    def test_pip_shows_progress(self):
        self.check_on_terminal(PYTHON, "-m", "pip", "install", "--no-index", "--no-cache-dir", "--target", "site", ".")

    def test_npm_shows_progress(self):
        self.check_on_terminal("npm", "install", "--offline", "--no-audit", "--no-fund", "--no-update-notifier", "--install-links",
                               "--prefix", "application", self.directory)

    def test_the_demonstration_shows_progress(self):
        (self.directory / "examples/demonstration.py").write_text("")
        self.check_on_terminal("examples/cluster.sh")

    def test_without_a_terminal_the_output_and_the_exit_status_are_those_of_the_build(self):
        command = ("setsid", "--wait", "packaging/from_source.sh", "build", "result")
        self.status.write_text("0")
        self.assertEqual("", self.output(*command))
        shutil.rmtree(self.directory / "result")
        self.status.write_text("2")
        self.assertEqual(["sqlite-quorum: building from source, which takes several minutes", "[ 42%] Building CXX object a.o",
                          "a message of the compiler"], self.output(*command, code=1).splitlines())
        self.assertFalse((self.directory / "result").exists())
