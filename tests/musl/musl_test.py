"""The packages for musl, with programs that use musl: see program.c."""

import os
import platform
import re
import shutil
import subprocess
import sys

from cluster import EXTENSION, REPOSITORY
from hardening import has_path, missing_from_link, readelf
from installed import TIMEOUT_S, VERSION, InstalledTest, Machine
from processes import PYTHON, free_port, wait_until

PROCESSOR = platform.machine()
PROGRAMS = REPOSITORY / "build" / "musl-tests"
WITH_SHARED_SQLITE = PROGRAMS / "with-shared-sqlite"
WITH_OWN_SQLITE = PROGRAMS / "with-own-sqlite"
TARBALL = PROGRAMS / "packages" / f"sqlite-quorum-{VERSION}-linux-{PROCESSOR}-musl.tar.gz"
WHEEL = PROGRAMS / "packages" / f"sqlite_quorum-{VERSION}-py3-none-musllinux_1_2_{PROCESSOR}.whl"
NPM_PACKAGE = PROGRAMS / "packages" / f"sqlite-quorum-{VERSION}.tgz"
FILES = ["bin/dqlite-ctl", "bin/dqlite-run", "lib/dqlite.so", "lib/dqlite-preload.so"]


class MuslTest(InstalledTest):
    """The tarball is unpacked in `self.directory`."""

    def setUp(self):
        super().setUp()
        self.unpacked = self.output("tar", "xvf", TARBALL).split()
        (self.directory / "sqlite").mkdir()
        shutil.copy(PROGRAMS / "libsqlite3.so.0", self.directory / "sqlite")
        self.for_musl = ["env", f"LD_LIBRARY_PATH={self.directory}/sqlite"]

    def ctl(self, *arguments):
        return self.output(*self.for_musl, "bin/dqlite-ctl", *arguments)

    def check_loads(self, library):
        machine = self.start(WITH_OWN_SQLITE, ":memory:", library)
        self.assertEqual([[VERSION]], machine.run("SELECT dqlite_version()"))

    def check_commands(self, folder):
        """Both find their libraries."""
        machine = self.start(f"{folder}/dqlite-run", "--database", "app.db", "--", WITH_OWN_SQLITE, "app.db")
        self.assertEqual([["host"]], machine.run("SELECT value FROM dqlite_status WHERE name = 'process'"))
        self.assertIn("fingerprint", self.output(*self.for_musl, f"{folder}/dqlite-ctl", "key", "ctl.key", "--json"))

    def start(self, *command):
        machine = Machine([*self.for_musl, *command], cwd=self.directory, env=self.environment)
        self.addCleanup(machine.kill)
        return machine


class MainJobTest(MuslTest):
    def check_cluster(self, command_of):
        """Three machines with TLS, each with a host and a guest, and with names as addresses. The host of the leader is killed, and
        then its whole machine."""
        self.ctl("key", "cluster.key")
        addresses = [f"localhost:{free_port()}" for _ in range(3)]
        commands = []
        for number, address in enumerate(addresses):
            (self.directory / f"n{number}").mkdir()
            commands.append(command_of(f"n{number}/app.db", listen=address, join=",".join(addresses), tls="cluster.key", timeout="60s"))

        def status(process, name):
            return process.run(f"SELECT value FROM dqlite_status WHERE name = '{name}'")

        def write(process, sql):
            wait_until(lambda: process.try_write(sql), sql, TIMEOUT_S)

        def read_on(processes, sql, rows):
            wait_until(lambda: all(process.run(sql) == rows for process in processes), f"{rows} from {sql}", TIMEOUT_S)

        hosts = [self.start(*command) for command in commands]
        read_on(hosts, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'", [["3"]])
        guests = [self.start(*command) for command in commands]
        self.assertEqual([[["host"]]] * 3 + [[["guest"]]] * 3, [status(process, "process") for process in hosts + guests])
        write(hosts[0], "CREATE TABLE IF NOT EXISTS t(x PRIMARY KEY, filling)")
        for number, process in enumerate(hosts + guests):
            write(process, f"REPLACE INTO t VALUES({number}, randomblob(300000))")
            write(process, f"fork REPLACE INTO t VALUES({number + 10}, 0)")
        read_on(hosts + guests, "SELECT count(*) FROM t", [["12"]])

        leader = wait_until(lambda: next((host for host in hosts if status(host, "state") == [["leader"]]), None), "a leader", TIMEOUT_S)
        number = hosts.index(leader)
        heir = guests.pop(number)
        hosts.pop(number).kill()
        write(heir, "REPLACE INTO t VALUES(20, 0)")
        heir.kill()
        for row, process in enumerate(hosts + guests, 21):
            write(process, f"REPLACE INTO t VALUES({row}, 0)")
        hosts.append(self.start(*commands[number]))
        read_on(hosts + guests, "SELECT count(*) FROM t", [["17"]])
        read_on(guests, "SELECT result FROM dqlite_verify", [["ok"]] * 3)
        self.assertEqual(3, self.ctl("--node", addresses[0], "--tls", "cluster.key", "verify", "--json").count('"ok"'))

    def through_launcher(self, program):
        return lambda database, **options: ["bin/dqlite-run", f"--database={database}",
                                            *(f"--{name}={value}" for name, value in options.items()), "--", program, database]

    def test_a_program_that_loads_the_library(self):
        self.check_cluster(lambda database, **options: [
            WITH_SHARED_SQLITE, f"file:{database}?vfs=dqlite" + "".join(f"&{name}={value}" for name, value in options.items()), "lib/dqlite.so"])

    def test_dqlite_run_with_a_shared_sqlite(self):
        self.check_cluster(self.through_launcher(WITH_SHARED_SQLITE))

    def test_dqlite_run_with_a_stripped_program_that_has_its_own_sqlite(self):
        self.check_cluster(self.through_launcher(WITH_OWN_SQLITE))

    def test_nodes_for_both_c_libraries_with_certificates_of_each_kind(self):
        """The OpenSSL for musl is built with few algorithms."""
        request = ["openssl", "req", "-x509", "-noenc", "-days", "100", "-newkey"]
        self.output(*request, "rsa:2048", "-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.crt")
        keys = [["ed25519"], ["rsa:2048"], ["ec", "-pkeyopt", "ec_paramgen_curve:P-384"]]
        addresses = [f"127.0.0.1:{free_port()}" for _ in keys]
        uris = []
        for number, key in enumerate(keys):
            (self.directory / f"n{number}/tls").mkdir(parents=True)
            shutil.copy(self.directory / "ca.crt", self.directory / f"n{number}/tls")
            self.output(*request, *key, "-subj", "/CN=node", "-addext", "subjectAltName=DNS:app.example", "-CA", "ca.crt", "-CAkey", "ca.key",
                        "-keyout", f"n{number}/tls/tls.key", "-out", f"n{number}/tls/tls.crt")
            uris.append(f"file:n{number}/app.db?vfs=dqlite&listen={addresses[number]}&join={','.join(addresses)}&tls=n{number}/tls&timeout=60s")
        with_musl = [self.start(WITH_OWN_SQLITE, uri, "lib/dqlite.so") for uri in uris[1:]]
        with subprocess.Popen(["sqlite3", "-cmd", f".load {EXTENSION}", "-cmd", f".open {uris[0]}", "-cmd", "CREATE TABLE t(x)"],
                              cwd=self.directory, stdin=subprocess.PIPE):
            for sql, rows in (("SELECT x FROM t", []), ("SELECT result FROM dqlite_verify", [["ok"]] * 3)):
                wait_until(lambda: all(machine.run(sql) == rows for machine in with_musl), sql, TIMEOUT_S)

    def test_a_dedicated_node_has_the_stack_for_the_deepest_expression_of_a_client(self):
        address = f"127.0.0.1:{free_port()}"
        self.start("bin/dqlite-run", "--database", "app.db", "--listen", address)
        self.ctl("--node", address, "wait")
        wait_until(lambda: "leader" in self.output(*self.for_musl, "sh", "-c", f"bin/dqlite-ctl --node {address} status || true").split(), "the founding")
        self.assertIn("999", self.ctl("--node", f"{address}/app.db", "sql", f"SELECT {'+'.join(['1'] * 999)} AS sum"))


class WrongLibraryTest(MuslTest):
    def test_the_library_for_musl_in_a_program_with_glibc(self):
        said = self.output("sqlite3", ":memory:", ".load lib/dqlite.so", code=1)
        self.assertIn("wrong C library: this dqlite.so was built for musl, but the program uses glibc", said)

    def test_dqlite_run_for_musl_and_a_program_with_glibc(self):
        launcher = ["bin/dqlite-run", "--database", "app.db", "--"]
        self.assertIn("was built for glibc", self.output(*launcher, "sqlite3", "app.db", code=1))
        (self.directory / "wrapper.c").write_text("#include <unistd.h>\nint main(int n, char** words) { return execvp(words[1], words + 1); }")
        self.output("musl-gcc", "wrapper.c", "-o", "wrapper")
        self.assertEqual("here\n", self.output(*launcher, "./wrapper", "echo", "here"))
        self.assertIn("wrong C library", self.output(*launcher, "./wrapper", "sqlite3", "app.db", "CREATE TABLE t(x)", code=1))
        self.assertFalse((self.directory / "app.db").exists())

    def test_the_loader_of_musl_refuses_the_library_for_glibc(self):
        """docs/messages.md explains these messages."""
        said = self.output(WITH_OWN_SQLITE, ":memory:", str(EXTENSION).removesuffix(".so"), code=1)
        self.assertRegex(said, "Error loading shared library ld-linux|Error relocating .*: symbol not found")

    def test_the_library_for_glibc_in_a_program_with_musl_that_imitates_glibc(self):
        """A layer such as gcompat supplies glibc's loader and the functions that musl lacks. None of these may be called."""
        def names(option, file):
            return {line.split()[-1].partition("@")[0] for line in self.output("nm", "--dynamic", option, file).splitlines() if " w " not in line}

        lacking = names("--undefined-only", EXTENSION) - names("--defined-only", f"/lib/ld-musl-{PROCESSOR}.so.1")
        (self.directory / "layer.c").write_text("".join(f"void {name}(void) {{ __builtin_trap(); }}\n" for name in lacking))
        loader, = re.findall(r"\[(ld-linux.*)\]", readelf("--dynamic", EXTENSION))
        self.output("musl-gcc", "-w", "-shared", "layer.c", "-o", f"sqlite/{loader}")
        said = self.output(*self.for_musl, WITH_OWN_SQLITE, ":memory:", EXTENSION, code=1)
        self.assertIn("wrong C library: this dqlite.so was built for glibc, but the program uses musl", said)


class TarballTest(MuslTest):
    def test_it_has_the_libraries_and_the_commands(self):
        self.assertEqual(FILES, self.unpacked)
        self.check_commands("bin")

    def test_the_binaries_are_hardened_and_need_musl_alone(self):
        for name in FILES:
            file = self.directory / name
            self.assertEqual([], missing_from_link(file), name)
            self.assertFalse(has_path(file.read_bytes(), REPOSITORY), name)
            self.assertNotIn(".symtab", readelf("--sections", file), name)
            if PROCESSOR == "x86_64":  # mov %fs:0x28,%rax, by which the stack protector reads its canary
                self.assertTrue(bytes.fromhex("64488b042528000000") in file.read_bytes(), name)
            is_program = name.startswith("bin/")
            self.assertEqual(["libc.so"] * is_program, re.findall(r"NEEDED.*\[(.*)\]", readelf("--dynamic", file)), name)
            self.assertEqual(is_program, f"interpreter: /lib/ld-musl-{PROCESSOR}.so.1]" in readelf("--segments", file), name)

    def test_the_library_exports_its_entry_point_alone(self):
        self.assertEqual("sqlite3_dqlite_init\n", self.output("nm", "--dynamic", "--defined-only", "--just-symbols", "lib/dqlite.so"))

    def test_the_preloaded_library_leaves_the_size_of_stacks_to_the_program(self):
        """musl takes the default for new threads from all files that it loads at the start."""
        self.assertRegex(readelf("--segments", self.directory / "lib/dqlite-preload.so"), r"GNU_STACK( +0x0+){5} ")

    def test_the_scripts_for_the_sqlite3_shell(self):
        ctl = self.directory / "lib/dqlite-ctl"  # where the scripts expect it
        ctl.write_text(f'#!/bin/sh\nLD_LIBRARY_PATH="{self.directory}/sqlite" exec "{self.directory}/bin/dqlite-ctl" "$@"\n')
        ctl.chmod(0o755)
        self.environment["PATH"] = f"{PROGRAMS}:{os.environ['PATH']}"
        self.output(sys.executable, "-m", "pytest", REPOSITORY / "sql-tests", "-n4", f"--dqlite={self.directory}/lib/dqlite.so")


class PackagesTest(MuslTest):
    def test_the_wheel_fits_musl_and_says_so_to_a_python_with_glibc(self):
        self.assertIn("not a supported wheel", self.pip_install(WHEEL, code=1))
        self.pip_install("--platform", f"musllinux_1_2_{PROCESSOR}", "--no-deps", WHEEL)
        self.check_loads(self.output(PYTHON, "-c", "import sqlite_quorum; print(sqlite_quorum.path, end='')"))
        for command in ([PYTHON, "-c", "import sqlite_quorum; sqlite_quorum.load()"], ["site/bin/dqlite-run"]):
            self.assertIn("was built for musl, but Python uses glibc; install the manylinux wheel", self.output(*command, code=1))

    def test_the_commands_of_the_wheel_where_python_reports_no_glibc(self):
        self.pip_install("--platform", f"musllinux_1_2_{PROCESSOR}", "--no-deps", WHEEL)
        text = "import os, sqlite_quorum; os.confstr = lambda name: None; sqlite_quorum.ctl()"
        self.assertEqual(f"dqlite-ctl {VERSION}\n", self.output(PYTHON, "-c", text, "--version"))

    def test_the_npm_package_chooses_by_the_c_library(self):
        """This package has no binaries for glibc."""
        self.npm_install(NPM_PACKAGE)
        path = f"process.execPath = '{WITH_OWN_SQLITE}'; process.stdout.write(require('sqlite-quorum').path)"
        self.check_loads(self.output("node", "-e", path))
        for command, code in ((["node", "-e", "require('sqlite-quorum').load({ loadExtension() {} })"], 1), (["node_modules/.bin/dqlite-run"], 127)):
            self.assertIn("install a package built for this CPU architecture and C library", self.output(*command, code=code))
        (self.directory / "bin/getconf").symlink_to(shutil.which("false"))  # that of musl does not know the version of glibc
        self.environment["PATH"] = f"{self.directory}/bin:{os.environ['PATH']}"
        self.check_commands("node_modules/.bin")
