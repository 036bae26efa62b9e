"""The .deb, installed into an empty folder: this machine may have an installation of its own."""

import os
import re
import shlex
import shutil
import sysconfig

from build_settings import runs_on_old_glibc
from installed import VERSION, InstalledTest, debian_package, long_run, python_package, unchanged
from processes import free_port


class DebianTest(InstalledTest):
    def setUp(self):
        super().setUp()
        self.usr = self.directory / "usr"
        database = self.directory / "var/lib/dpkg"
        (database / "info").mkdir(parents=True)
        for name in ("status", "info/format"):  # dpkg checks the dependencies against the packages of this machine
            shutil.copy(f"/var/lib/dpkg/{name}", database / name)
        # If cpack computes the dependencies, as on Debian 13, it adds a script that runs ldconfig.
        (self.directory / "ldconfig").symlink_to("/bin/true")
        self.environment["PATH"] = f"{self.directory}:{os.environ['PATH']}"
        self.output("dpkg", f"--root={self.directory}", f"--log={os.devnull}", "--force-not-root,bad-path,script-chrootless", "--no-triggers",
                    "--path-include=*", "--install", debian_package())

    def test_main_job(self):
        depends = self.output("dpkg-deb", "--field", debian_package(), "Depends").strip()
        glibc = "2.31" if runs_on_old_glibc() else "2." + re.findall(r"manylinux_2_(\d+)", python_package().name)[0]
        self.assertCountEqual([f"libc6 (>= {glibc})", "libsqlite3-0 (>= 3.35)"], depends.split(", "))
        self.check_main_job(unchanged(self.usr / "bin/dqlite-run"))
        self.check_ctl(self.usr / "bin/dqlite-ctl")
        for command in ("dqlite-run", "dqlite-ctl"):
            self.check_completion(self.usr / "share/bash-completion/completions" / command, self.usr / "bin/dqlite-ctl")
        self.assertTrue((self.usr / "share/man/man1/dqlite-ctl.1.gz").is_file())
        self.assertEqual([True, False], [(self.usr / "share/doc/sqlite-quorum/docs" / name).exists() for name in ("setup.md", "contributing")])
        self.environment["LD_LIBRARY_PATH"] = str(self.usr / "lib" / sysconfig.get_config_var("MULTIARCH"))
        self.assertEqual(f"{VERSION}\n", self.output("sqlite3", ":memory:", ".load dqlite", "SELECT dqlite_version()"))

    @long_run
    def test_the_man_pages_have_no_warnings_and_name_files_of_the_package(self):
        for command in ("dqlite-run", "dqlite-ctl"):
            self.assertEqual("", self.output("sh", "-c", f"man --warnings -M usr/share/man {command} 2>&1 >page"))
            files = [word for word in (self.directory / "page").read_text().split() if word.startswith("/usr/")]
            self.assertEqual([True, True], [(self.directory / file[1:]).is_file() for file in files])

    @long_run
    def test_the_settings_of_the_example_unit_start_a_node(self):
        unit = (self.usr / "share/doc/sqlite-quorum/examples/app.service").read_text().replace("/var/lib/app/", "").replace("/etc/dqlite/", "")
        self.output("./usr/bin/dqlite-ctl", "key", "cluster.key")
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        for number, address in enumerate(addresses, 1):
            unit = unit.replace(f"10.0.0.{number}:9001", address)
        settings = [line.split("=", 1) for line in unit.splitlines() if "=" in line]
        self.environment.update((value.split("=") for name, value in settings if name == "Environment"), DQLITE_TIMEOUT="100ms")
        self.assertEqual(",".join(addresses), self.environment["DQLITE_JOIN"])
        launcher = shlex.split(dict(settings)["ExecStart"])[0]
        self.assertIn(addresses[0], self.output(f".{launcher}", "--", "sqlite3", "app.db", "SELECT value FROM dqlite_status"))
