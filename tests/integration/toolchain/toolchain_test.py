"""The example, built from a copy of the sources with the toolchain that `run` has installed."""

import re
import shutil
import subprocess

from cluster import REPOSITORY, free_port
from processes import ScratchTest
from without_dpkg import link_commands

TOOLCHAIN = REPOSITORY / "build" / "toolchain"
SOURCE = TOOLCHAIN / "source"


def copy_sources():
    """Keeps only the objects of an earlier run."""
    kept = TOOLCHAIN / "kept"
    if (SOURCE / "build").exists():
        (SOURCE / "build/build.ninja").unlink(missing_ok=True)
        (SOURCE / "build").rename(kept)
    shutil.rmtree(SOURCE, ignore_errors=True)
    shutil.copytree(REPOSITORY, SOURCE, ignore=shutil.ignore_patterns(".git", "build", "build-*"))
    if kept.exists():
        kept.rename(SOURCE / "build")


class ToolchainTest(ScratchTest):
    LONGEST_S = 3600

    def output(self, *command):
        done = subprocess.run(command, cwd=self.directory, env=self.environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.assertEqual(0, done.returncode, done.stdout)
        return done.stdout

    def test_example_runs_and_the_installation_serves_tls(self):
        copy_sources()
        commands = link_commands(self.directory / "bin")
        self.environment = {"PATH": f"{TOOLCHAIN}/compiler/bin:{TOOLCHAIN}/cmake/bin:{commands}",
                            "PKG_CONFIG_LIBDIR": f"{TOOLCHAIN}/compiler/lib/pkgconfig"}
        output = self.output(SOURCE / "examples/cluster.sh")
        print(output)
        self.assertIn("with plain sqlite3 ... ", output)
        self.assertLessEqual({"openssl", "libstdc++"}, set(re.findall(r"^(\S+) is linked dynamically", output, re.M)))

        self.output("cmake", "--install", SOURCE / "build", "--prefix", "prefix")
        self.output("prefix/bin/dqlite-ctl", "key", "cluster.key")
        address = f"127.0.0.1:{free_port()}"
        # Large strings are allocated and freed on both sides of the shared libstdc++.
        answer = self.output(
            "prefix/bin/dqlite-run", "--database", "app.db", "--listen", address, "--tls", "cluster.key", "--", "sqlite3", "app.db",
            "CREATE TABLE t AS SELECT hex(randomblob(1000000)) AS x",
            f"WITH reply(json) AS (SELECT * FROM dqlite_query('{address}/app.db?tls=cluster.key', 'SELECT x FROM t')) SELECT length(json ->> 'x') FROM reply",
            "SELECT value FROM dqlite_status WHERE name = 'tls_library'")
        self.assertIn("2000000\nOpenSSL " + self.output("pkg-config", "--modversion", "openssl").strip(), answer)
