"""The packages on macOS and Windows, which are imitated by changing the name of the platform. On Linux, nothing opens a plain file."""

import json
import shutil
import sqlite3

from cluster import REPOSITORY
from installed import HERE, NODE, NPM_PACKAGE, PACKAGES, PORTABLE_WHEEL, TOOLS, InstalledTest, long_run, release_run
from processes import PYTHON, SUPPORT

SYSTEMS = {"darwin": "macOS", "win32": "Windows"}
REFUSED = {"listen": "10.0.0.1", "advertise": "db1", "join": "a,b", "role": "standby", "archive": "s3://b/p", "restore": "latest",
           "restore_from": "old"}
HARMLESS = {"archive": "Off", "restore_from": "none", "tls": "cluster.key", "read": "linearizable", "commit_timeout": "1s"}
WINDOWS_URIS = {r"C:\my data\a#%.db": "file:/C:/my%20data/a%23%25.db?", "d:/app.db": "file:/d:/app.db?",
                r"data\app.db": "file:data/app.db?", r"\\server\share\app.db": "file:////server/share/app.db?"}

# The standard library is imported first, because it would look for the modules of the other system.
IMITATE_IN_PYTHON = """import contextlib, hashlib, logging, os, pathlib, platform, signal, sqlite3, subprocess, sys, tempfile, urllib.parse, zipfile
sys.platform = os.environ["IMITATED"]
if sys.platform == "win32":
    del os.confstr, signal.SIGPIPE, signal.SIGXFSZ
"""
IMITATE_IN_NODE = "Object.defineProperty(process, 'platform', { value: process.env.IMITATED });\n"


class BothModules:
    """The rules that the two modules share. A subclass provides `call`."""

    def answers(self, system, *calls):
        """Each call is (function, file, parameters, variables). Returns the result or the error of each; see portable_calls.py."""
        self.environment["IMITATED"] = system
        return json.loads(self.call(json.dumps(calls)))

    def test_a_plain_file_is_opened(self):
        for system in SYSTEMS:
            file = self.directory / system / "a ?#%41&é.db"
            file.parent.mkdir()
            variables = {"DQLITE_DATABASE": str(file), "DQLITE_LISTEN": "", "DQLITE_JOIN": ' "" ', "DQLITE_ARCHIVE": "off", "MY_DQLITE_JOIN": "a"}
            self.assertEqual(["loaded", "written"], self.answers(system, ("load", None, {}, variables), ("write", str(file), HARMLESS, variables)))
            self.assertEqual([file], list(file.parent.iterdir()))
            self.assertEqual([(7,)], self.rows(file))

    def rows(self, file):
        connection = sqlite3.connect(file)
        self.addCleanup(connection.close)
        return connection.execute("SELECT x FROM t").fetchall()

    def test_the_parameters_of_sqlite_are_kept(self):
        self.assertEqual(["file:app.db?mode=ro"], self.answers("darwin", ("uri", "app.db", {"mode": "ro", "listen": None}, {})))

    def test_replication_and_archives_are_refused(self):
        variables = {f"DQLITE_{name.upper()}": value for name, value in REFUSED.items()}
        variables.update({"dqlite_join": "a", "export DQLITE_LISTEN ": "a"})
        cases = [(f"'{name}'", (function, "app.db", {name: value}, {})) for name, value in REFUSED.items() for function in self.WITH_PARAMETERS]
        cases += [(name, (function, "app.db", {}, {name: value})) for name, value in variables.items() for function in ("load", "uri", "write")]
        for system, system_name in SYSTEMS.items():
            for (what, _), answer in zip(cases, self.answers(system, *(call for _, call in cases)), strict=True):
                self.assertIn(f"{what} on {system_name}: replication and archives need Linux", answer)
        self.assertFalse((self.directory / "app.db").exists())

    def test_the_database_of_a_node_is_refused(self):
        for directory in ("one/dqlite-node", "one/below", "all/dqlite-node", "all/below"):
            (self.directory / directory).mkdir(parents=True)
        (self.directory / "all/dqlite-node/subdirectories").touch()
        (self.directory / "one/app.db").touch()
        (self.directory / "link.db").symlink_to("one/app.db")
        calls = [("write", file, {}, {}) for file in ("one/app.db", "one/new.db", "link.db", "all/below/app.db")]
        calls += [("load", None, {}, {"DQLITE_DATABASE": path}) for path in ("one/app.db", "one/")]
        *refused, written = self.answers("darwin", *calls, ("write", "one/below/app.db", {}, {}))
        self.assertEqual([True] * len(calls), ["belongs to the node in" in answer for answer in refused], refused)
        self.assertEqual("written", written)

    def test_windows_paths(self):
        self.assertEqual(list(WINDOWS_URIS.values()), self.answers("win32", *(("uri", path, {}, {}) for path in WINDOWS_URIS)))
        self.assertEqual(["file:a%5Cb.db?"], self.answers("darwin", ("uri", r"a\b.db", {}, {})))

    def test_sqlite_accepts_the_uri_of_a_network_path(self):
        """Linux reads two leading slashes as one."""
        self.assertEqual(["written"], self.answers("win32", ("write", f"/{self.directory}/app.db".replace("/", "\\"), {}, {})))
        self.assertEqual([(7,)], self.rows(self.directory / "app.db"))

    def test_other_systems_without_the_library_open_nothing(self):
        for system in ("linux", "freebsd"):
            loaded, written, uri = self.answers(system, *((function, "app.db", {}, {}) for function in ("load", "write", "uri")))
            self.assertIn("dqlite.so is missing", loaded)
            self.assertIn("dqlite.so is missing", written)
            self.assertEqual("file:app.db?vfs=dqlite", uri)
        self.assertFalse((self.directory / "app.db").exists())


class PythonTest(BothModules, InstalledTest):
    WITH_PARAMETERS = ("uri", "write")

    def setUp(self):
        super().setUp()
        shutil.unpack_archive(PORTABLE_WHEEL, self.directory, "zip")

    def call(self, calls):
        return self.output(PYTHON, "-c", IMITATE_IN_PYTHON + (HERE / "portable_calls.py").read_text(), calls)

    def test_retry_works_on_a_plain_file(self):
        for system in SYSTEMS:
            self.environment["IMITATED"] = system
            (self.directory / "app.db").unlink(missing_ok=True)
            self.output(PYTHON, "-c", f"import unittest.mock\n{IMITATE_IN_PYTHON}{(SUPPORT / 'retry_checks.py').read_text()}")
        self.assertFalse((self.directory / "dqlite-node").exists())

    def test_an_error_of_sqlite_is_passed_on(self):
        self.assertEqual(["unable to open database file"], self.answers("darwin", ("write", "missing/app.db", {}, {})))

    def test_the_commands_say_that_they_need_linux(self):
        for system, expected in (("darwin", "cannot run on macOS"), ("win32", "cannot run on Windows"), ("linux", ".* is missing")):
            self.environment["IMITATED"] = system
            for command in ("run", "ctl"):
                output = self.output(PYTHON, "-c", f"{IMITATE_IN_PYTHON}import sqlite_quorum; sqlite_quorum.{command}()", code=1)
                self.assertRegex(output, f"^dqlite-{command}: {expected}")


class NodeTest(BothModules, InstalledTest):
    WITH_PARAMETERS = ("load", "uri", "write")
    RUNTIME = NODE

    def setUp(self):
        super().setUp()
        package = self.directory / "node_modules" / "sqlite-quorum"
        shutil.copytree(REPOSITORY / "packaging/node", package / "packaging/node", ignore=shutil.ignore_patterns("built"))
        shutil.copy(REPOSITORY / "package.json", package)
        (self.directory / "calls.cjs").write_text(IMITATE_IN_NODE + (HERE / "portable_calls.cjs").read_text())

    def call(self, calls):
        return self.output(self.RUNTIME, "calls.cjs", calls)

    def test_load_sets_its_options_and_returns_a_promise_for_the_driver_sqlite3(self):
        self.environment["IMITATED"] = "darwin"
        text = "require('sqlite-quorum').load({ parallelize() {}, loadExtension: process.abort }, { database: 'app.db' })"
        (self.directory / "load.cjs").write_text(f"{IMITATE_IN_NODE}{text}.then(() => console.log(process.env.DQLITE_DATABASE))")
        self.assertEqual("app.db\n", self.output(self.RUNTIME, "load.cjs"))

    def test_the_commands_say_that_they_need_linux(self):
        (self.directory / "uname").write_text("#!/bin/sh\necho Darwin\n")
        (self.directory / "uname").chmod(0o755)
        self.environment["PATH"] = str(self.directory)
        for command in ("dqlite-run", "dqlite-ctl"):
            self.assertIn(f"{command}: cannot run on Darwin", self.output(f"node_modules/sqlite-quorum/packaging/node/{command}", code=1))


@long_run
class BunTest(NodeTest):
    RUNTIME = TOOLS / ".bin" / "bun"


class InstallationTest(InstalledTest):
    def clone(self):
        """Returns the directory and the URL of a repository that has no script for a build, so that an attempt to build fails."""
        source = self.directory / "a clone"
        shutil.copytree(REPOSITORY / "packaging", source / "packaging", ignore=shutil.ignore_patterns("built", "from_source.sh"))
        shutil.copytree(REPOSITORY / "codec/options", source / "codec/options")
        for name in ("CMakeLists.txt", "LICENSE", "package.json", "pyproject.toml"):
            shutil.copy(REPOSITORY / name, source)
        for command in (["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "all"]):
            self.output("git", "-C", source, "-c", "user.name=test", "-c", "user.email=test@localhost", *command)
        return source, f"git+{source.as_uri()}"

    def check_pip(self, *arguments):
        self.pip_install("--no-deps", *arguments)
        self.assertEqual("file:app.db?\n", self.output(PYTHON, "-c", IMITATE_IN_PYTHON + "import sqlite_quorum; print(sqlite_quorum.uri('app.db'))"))
        self.assertEqual([], list(self.directory.glob("site/**/*.so")))
        shutil.rmtree(self.directory / "site")

    def test_pip_chooses_the_portable_wheel_for_macos_and_windows(self):
        for system, tag in (("darwin", "macosx_14_0_arm64"), ("darwin", "macosx_10_15_x86_64"), ("win32", "win_amd64")):
            self.environment["IMITATED"] = system
            self.check_pip("--platform", tag, "--find-links", PACKAGES, "sqlite-quorum")

    def test_pip_finds_no_wheel_for_an_unsupported_linux(self):
        platforms = ("--platform", "manylinux_2_17_x86_64", "--platform", "manylinux_2_36_riscv64")
        output = self.pip_install("--only-binary", ":all:", *platforms, "--find-links", PACKAGES, "sqlite-quorum", code=1)
        self.assertIn("No matching distribution", output)

    @release_run
    def test_pip_installs_a_clone_without_a_build(self):
        """pip isolates the process of the backend, so the imitation is added to the backend itself."""
        source, url = self.clone()
        backend = source / "packaging/python/build_wheel.py"
        backend.write_text(IMITATE_IN_PYTHON + backend.read_text())
        self.output("git", "-C", source, "-c", "user.name=test", "-c", "user.email=test@localhost", "commit", "--no-gpg-sign", "-am", "imitate")
        for system, what in (("darwin", source), ("win32", url)):
            self.environment["IMITATED"] = system
            self.check_pip(what)

    def test_a_source_distribution_has_only_tracked_files_and_gives_the_same_wheel(self):
        source, _ = self.clone()
        (source / "packaging/cluster.key").write_text("secret")
        name = self.output(PYTHON, "-B", "-c", f"import sys; sys.path[0] = {str(source / 'packaging/python')!r}; "
                                               "import build_wheel; print(build_wheel.build_sdist('.'))").strip()
        shutil.unpack_archive(self.directory / name, self.directory)
        unpacked = self.directory / name.removesuffix(".tar.gz")
        self.assertIn("Name: sqlite-quorum\n", (unpacked / "PKG-INFO").read_text())
        self.assertEqual([], list(unpacked.rglob("*.key")))

        self.output(PYTHON, unpacked / "packaging/python/build_wheel.py", "--portable", self.directory)
        self.assertEqual(PORTABLE_WHEEL.read_bytes(), (self.directory / PORTABLE_WHEEL.name).read_bytes())

    def check_npm(self, system, what):
        """npm itself always imitates macOS, because it would use backslashes in its paths. Its scripts imitate `system`."""
        is_npm = "/npm(-cli.js)?$/.test(process.argv[1])"
        (self.directory / "imitate.cjs").write_text(IMITATE_IN_NODE.replace("value:", f"value: {is_npm} ? 'darwin' :"))
        self.environment.update(IMITATED=system, NODE_OPTIONS=f"--require {self.directory / 'imitate.cjs'}", npm_config_script_shell="/bin/sh",
                                npm_config_cache=str(self.directory / "cache"))
        self.npm_install(what)
        self.assertIn(system, json.loads((self.directory / "node_modules/sqlite-quorum/package.json").read_text())["os"])
        self.assertEqual("file:app.db?\n", self.output("node", "-p", "require('sqlite-quorum').uri('app.db')"))
        query = "require('sqlite-quorum/async').createClient({ url: 'file:app.db' }).execute('SELECT 7').then(({ rows }) => console.log(`${rows[0][0]}`))"
        self.assertEqual("7\n", self.output("node", "-e", query))

    def test_npm_installs_the_package_on_windows(self):
        self.check_npm("win32", NPM_PACKAGE)

    def test_npm_installs_a_clone_on_windows_without_a_build(self):
        self.check_npm("win32", self.clone()[0])

    @release_run
    def test_npm_installs_a_git_url_on_macos_without_a_build(self):
        self.check_npm("darwin", self.clone()[1])
