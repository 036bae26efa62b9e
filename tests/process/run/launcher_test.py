"""dqlite-run: its command line, the programs that it starts, and the node that it runs alone."""

import os
import shutil
import signal
import sqlite3
import subprocess

from calls import python_command
from launching import RUN, STATE, LaunchingTest
from processes import EXTENSION, NOBODY, PYTHON, free_port, wait_until

PRINT_STATE = f'import sqlite3; print(*sqlite3.connect("n1/app.db").execute("{STATE}").fetchone())'


class CommandLineTest(LaunchingTest):
    def test_wrong_arguments_get_an_error_message(self):
        (self.directory / "file").touch()
        for words, message in (("", "no database was specified"),
                               ("true --database x", "before the program"),
                               ("--databse x", "unknown option --databse; did you mean --database?"),
                               ("--database x --ssl key", "unknown option --ssl; did you mean --tls?"),
                               ("-listen db1", "unknown option -listen; did you mean --listen?"),
                               ("--colour x", "unknown option --colour; the options are --database, --node-directory, --listen"),
                               ("-d x", "unknown option -d"),
                               ("--database", "--database requires a value"),
                               ("--database x --listen -- true", "--listen requires a value"),
                               ("--database x --database y true", "--database is given twice, as 'x' and as 'y'"),
                               ("--database file:x?vfs=dqlite true", "invalid database path"),
                               ("--database :memory: true", "invalid database path"),
                               ("--database missing/app.db", "missing does not exist; create it first (mkdir -p"),
                               ("--database missing/ true", "missing does not exist"),
                               ("--database file/app.db true", "file: it is a file")):
            done = self.execute(RUN, *words.split())
            self.assertEqual(2, done.returncode, words)
            self.assertIn(message, done.stderr)

    def test_the_exit_status_is_that_of_the_program(self):
        os.mkfifo(self.directory / "pipe")
        for program, code, said in ((["sh", "-c", "exit 7"], 7, ""),
                                    (["sh", "-c", "kill -TERM $$"], -signal.SIGTERM, ""),
                                    (["./missing"], 127, "dqlite-run: cannot run ./missing: No such file or directory\n"),
                                    (["./pipe"], 126, "dqlite-run: cannot run ./pipe: Permission denied\n")):
            done = self.execute(RUN, "--database=n1/app.db", *program)
            self.assertEqual((code, said), (done.returncode, done.stderr))

    def test_a_wrong_value_is_named_by_option_and_by_variable(self):
        for name in "timeout commit-timeout read voters standbys grace clients idle page-size max-transaction weight plaintext".split():
            variable = "DQLITE_" + name.replace("-", "_").upper()
            by_option = self.execute(RUN, "--database", "n1/app.db", f"--{name}", "x")
            by_variable = self.execute(RUN, DQLITE_DATABASE="n1/app.db", **{variable: "x"})
            remedy = "variable belongs to the application, set DQLITE_COMMIT_TIMEOUT=5s" if name == "timeout" else \
                "name belongs to the application, rename it there"
            advised = by_option.stderr.replace("\n", f"; if the {remedy}\n")
            self.assertEqual((2, 2, advised), (by_option.returncode, by_variable.returncode, by_variable.stderr.replace(variable, f"--{name}")))
            self.assertRegex(by_option.stderr, f"^dqlite-run: invalid --{name} 'x': expected")

    def test_a_wrong_address_is_named_by_option_and_by_variable(self):
        for name in "listen", "join":
            by_option = self.execute(RUN, "--database", "n1/app.db", f"--{name}", "127.0.0.1:x", DQLITE_LISTEN="127.0.0.1:0")
            by_variable = self.execute(RUN, DQLITE_DATABASE="n1/app.db", **{f"DQLITE_{name.upper()}": "127.0.0.1:x"})
            source = f"in the environment (DQLITE_{name.upper()})"
            self.assertIn(source, by_variable.stderr)
            self.assertEqual((1, 1, by_option.stderr), (by_option.returncode, by_variable.returncode,
                                                        by_variable.stderr.replace(source, f"on the command line (--{name})")))
            self.assertRegex(by_option.stderr, f"^dqlite-run: {name}=.*127.0.0.1:x")

    def test_a_word_that_is_taken_for_the_program_gets_advice_and_starts_no_node(self):
        for words, advice in ((["--join", "db1,", "db2", "--", "true"], "write the list without spaces"),
                              (["--listen", "127.0.0.1", "9001", "--", "true"], "write --listen HOST:PORT"),
                              (["listen=db1", "--", "true"], "write --listen db1 before --"),
                              (["--", "--listen", "db1", "true"], "write --listen before --"),
                              (["--url", "a", "b", "--", "true"], "An option has one value"),
                              (["--url", "python3", "app.py"], "'python3' is taken as the value of --url"),
                              (["--", "echo started"], "as separate words")):
            done = self.execute(RUN, "--serve", "--database", "n1/app.db", *words)
            self.assertEqual(127, done.returncode, words)
            self.assertIn(advice, done.stderr)
        self.assertFalse(self.has_node("n1"))

    def test_an_option_after_the_program_is_pointed_out_unless_two_hyphens_separate_them(self):
        done = self.execute(RUN, "--database", "n1/app.db", "echo", "--join", "db1")
        self.assertEqual("--join db1\n", done.stdout)
        self.assertIn("--join follows the program, so it is passed to echo", done.stderr)
        self.assertEqual("--join db1\n", self.launched("echo", "--join", "db1"))

    def test_a_value_that_the_open_will_refuse_gets_its_right_form(self):
        for options, advice in ((["--listen", "http://db1:9001/"], "did you mean --listen db1:9001?"),
                                (["--listen", "db1", "--join", "db1 db2"], "did you mean --join db1,db2?"),
                                (["--join", "db1"], "add --listen HOST:PORT"),
                                (["--tls", "a.key"], f"dqlite-ctl key {self.directory}/a.key")):
            self.assertIn(advice, self.execute(RUN, "--database", "n1/app.db", *options, "--", "true").stderr)
        self.launched("true", options=["--listen", ":9001", "--join", "db1, db2", "--tls", "off"])

    def test_a_log_level_makes_no_file(self):
        for options, variables, origin in ((["--log", "debug"], {}, "--log 'debug'"), ([], {"DQLITE_LOG": "INFO"}, "DQLITE_LOG 'INFO'")):
            done = self.execute(RUN, "--database", "n1/app.db", *options, "sqlite3", "n1/app.db", STATE, **variables)
            self.assertEqual((2, ""), (done.returncode, done.stdout))
            self.assertIn(f"invalid {origin}: the event log takes a destination", done.stderr)
        self.assertEqual(["n1"], os.listdir(self.directory))
        self.launched("sqlite3", "n1/app.db", STATE, options=["--log", "./debug"])
        self.assertIn("node started", (self.directory / "debug").read_text())

    def test_a_log_in_a_missing_directory_is_pointed_out(self):
        self.assertIn("missing does not exist", self.execute(RUN, "--database", "n1/app.db", "--log", "missing/a.log", "true").stderr)

    def test_options_take_effect_and_come_before_variables(self):
        address = f"127.0.0.1:{free_port()}"
        said = self.launched("sqlite3", "n1/app.db", "CREATE TABLE t(x); SELECT address, failure_domain, weight FROM dqlite_cluster; "
                             "PRAGMA page_size; PRAGMA busy_timeout", DQLITE_WEIGHT="1", DQLITE_COMMIT_TIMEOUT="50s",
                             options=f"--listen {address} --failure-domain rack --weight=7 --page_size 8KB --timeout 70s".split())
        self.assertEqual(f"{address}|rack|7\n8192\n70000\n", said)

    def install_at(self, name):
        (self.directory / name).mkdir()
        for file in ("dqlite.so", "dqlite-preload.so"):
            (self.directory / name / file).symlink_to(RUN.with_name(file))
        return shutil.copy(RUN, self.directory / name)

    def test_it_may_be_installed_at_a_path_with_spaces_and_called_through_a_link(self):
        (self.directory / "link").symlink_to(self.install_at("my tools"))
        self.assertEqual("new\n", self.output("./link", "--database", "n1/app.db", "env", "-i", "sqlite3", "n1/app.db", STATE))

    def test_a_path_from_which_nothing_can_be_preloaded_is_refused(self):
        done = self.execute(self.install_at("a:b"), "--database", "n1/app.db", "echo", "started")
        self.assertEqual((1, ""), (done.returncode, done.stdout))
        self.assertIn("cannot preload a library from", done.stderr)


class ProgramsTest(LaunchingTest):
    def test_a_program_without_sqlite_loads_none(self):
        self.assertEqual("0\n", self.launched("sh", "-c", "grep -cE 'libsqlite3|dqlite.so' /proc/self/maps || true"))

    def test_a_program_makes_its_files_as_it_asks(self):
        def program():
            os.umask(0)
            os.open("file", os.O_CREAT, 0o641)

        self.launched(*python_command(program))
        self.assertEqual(0o641, (self.directory / "file").stat().st_mode & 0o777)

    def test_a_child_in_another_directory_replicates_too(self):
        self.assertEqual("new\n", self.launched("sh", "-c", f'cd n1 && sqlite3 app.db "{STATE}"'))

    def test_a_program_may_empty_its_environment(self):
        said = self.launched(PYTHON, "-uc", f"import ctypes, os; os.environ.clear(); {PRINT_STATE}; print(ctypes.CDLL(None).getenv(b'DQLITE_DATABASE'))")
        self.assertEqual("new\n0\n", said)

    def test_other_preloaded_libraries_stay(self):
        said = self.launched("sh", "-c", f'grep -q libsqlite3 /proc/self/maps && sqlite3 n1/app.db "{STATE}"', LD_PRELOAD="libsqlite3.so.0")
        self.assertEqual("new\n", said)

    def test_a_program_may_configure_sqlite_and_shut_it_down_before(self):
        self.assertEqual("dqlite-environment\n" * 2, self.launched(self.compile("program", "-lsqlite3"), "other.db", "n1/app.db"))
        self.assertTrue(self.has_node("n1"))

    def test_a_module_that_is_bound_deeply_replicates(self):
        said = self.launched(PYTHON, "-c", f"import os, sys; sys.setdlopenflags(os.RTLD_NOW | os.RTLD_DEEPBIND); {PRINT_STATE}")
        self.assertEqual("new\n", said)

    def test_a_program_finds_the_libraries_beside_it(self):
        self.compile("n1/module.so", "-shared", "-fPIC", "-lsqlite3")
        (self.directory / "host.c").write_text('#include <dlfcn.h>\nint main(void) { return !dlopen("module.so", RTLD_NOW | BINDING); }')
        for binding in ("0", "RTLD_DEEPBIND"):
            self.output("cc", "-o", "host", "host.c", f"-DBINDING={binding}", "-Wl,--enable-new-dtags,-rpath,$ORIGIN/n1")
            self.launched("./host")

    def test_installed_sqlite_replaces_an_old_one(self):
        for name in "dqlite-run", "dqlite-ctl", "dqlite.so", "dqlite-preload.so":
            shutil.copy(EXTENSION.with_name(name), self.directory)
        (self.directory / "old.c").write_text("int sqlite3_libversion_number(void) { return 3034001; }")
        self.output("cc", "-shared", "-o", "libsqlite3.so.0", "old.c")
        command = "env LD_LIBRARY_PATH=. ./dqlite-run --serve --database n1/app.db -- ./dqlite-ctl sql VALUES(42)".split()

        (self.directory / "dqlite-sqlite.so").touch()
        self.assertIn("install SQLite 3.35 or later", self.execute(*command).stderr)
        shutil.copy(self.output("cc", "-print-file-name=libsqlite3.so").strip(), self.directory / "dqlite-sqlite.so")
        self.assertIn("42", self.execute(*command).stdout)

    def module_with_renamed_sqlite(self):
        """Returns Python code that loads `module`, whose SQLite has another file name, as in a wheel."""
        with open(self.output("cc", "-print-file-name=libsqlite3.so").strip(), "rb") as library:
            (self.directory / "libbundled.so.0").write_bytes(library.read().replace(b"libsqlite3.so.0", b"libbundled.so.0"))
        self.compile("module.so", "-shared", "-fPIC", "libbundled.so.0", "-Wl,-rpath,$ORIGIN")
        return "import ctypes; module = ctypes.CDLL('./module.so')\n"

    def test_a_module_replicates_with_the_sqlite_that_it_brings(self):
        self.assertEqual("dqlite-environment\n", self.launched(PYTHON, "-c", self.module_with_renamed_sqlite() + "module.print_vfs(b'n1/app.db')"))
        self.assertTrue(self.has_node("n1"))

    def test_a_second_sqlite_works_and_is_pointed_out(self):
        program = self.module_with_renamed_sqlite() + f"{PRINT_STATE}; module.print_vfs(b'other.db'); {PRINT_STATE}"
        done = self.execute(RUN, "--database", "n1/app.db", PYTHON, "-c", program)
        self.assertEqual((0, ["new", "new", "unix"]), (done.returncode, sorted(done.stdout.split())))
        self.assertRegex(done.stderr, r"\Adqlite-run: .*two copies of SQLite.*\n\Z")

    def privileged_copy(self, program):
        if os.getuid() != 0:
            self.skipTest("only root can give a program to another user")
        copy = shutil.copy(shutil.which(program), self.directory)
        os.chown(copy, NOBODY, NOBODY)
        os.chmod(copy, 0o4755)
        return copy

    def test_a_set_uid_program_runs_only_on_request_and_takes_nothing_from_the_environment(self):
        program = self.privileged_copy("id")
        if self.output(program, "-u") != f"{NOBODY}\n":
            self.skipTest("set-uid has no effect here")
        self.assertEqual(f"{NOBODY}\n", self.launched("env", program, "-u"))
        done = self.execute(RUN, "--database", "n1/app.db", program, "-u")
        self.assertEqual("", done.stdout)
        self.assertRegex(done.stderr, "is setuid.*sudo dqlite-run.*was not started; --allow-unreplicated")
        done = self.execute(RUN, "--database", "n1/app.db", "--allow-unreplicated", program, "-u")
        self.assertEqual(f"{NOBODY}\n", done.stdout)
        self.assertIn("is setuid", done.stderr)
        self.give_to_nobody()
        self.assertIn("sqlite3 is setuid", self.execute(RUN, "--database", "n1/app.db", "env", self.privileged_copy("sqlite3"), "-version").stderr)
        done = self.execute(self.privileged_copy("sqlite3"), ":memory:", f".load {self.extension}", DQLITE_DATABASE="app.db")
        self.assertIn("DQLITE_DATABASE cannot be used in a program that is setuid", done.stderr)

    def test_the_reason_of_a_failed_open_is_printed_once(self):
        def program():
            for path in ("missing/other.db", "n1/app.db", "n1/app.db"):
                try:
                    sqlite3.connect(path)
                except sqlite3.Error:
                    print("refused")

        done = self.execute(RUN, "--database", "n1/app.db", "--listen", "127.0.0.1:x", *python_command(program))
        self.assertEqual("refused\n" * 3, done.stdout)
        self.assertRegex(done.stderr, r"\Adqlite-run: .*listen= on the command line \(--listen\): .*\n\Z")


class NodeAloneTest(LaunchingTest):
    def node(self, name, *options, prefix=("env", "--default-signal"), file="app.db"):
        (self.directory / name).mkdir(exist_ok=True)
        node = subprocess.Popen([*prefix, RUN, "--database", f"{name}/{file}", "--timeout", "1h", *options], cwd=self.directory,
                                stderr=subprocess.PIPE, text=True)
        for cleanup in (node.stderr.close, node.wait, node.kill):
            self.addCleanup(cleanup)
        return node

    def ask(self, address, sql):
        """Retries SQL as a client until it succeeds, and returns the output."""
        def attempt():
            done = self.execute("sqlite3", ":memory:", f".load '{EXTENSION}'", f"SELECT * FROM dqlite_query('{address}/app.db', '{sql}')")
            return done.returncode == 0 and done
        return wait_until(attempt, sql, 100).stdout

    def test_it_serves_clients_until_a_signal_stops_it(self):
        address = f"127.0.0.1:{free_port()}"
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            node = self.node("n1", "--listen", address)
            self.assertEqual(f"dqlite-run: the node of {self.database} is running\n", node.stderr.readline())
            self.ask(address, f"CREATE TABLE IF NOT EXISTS {number.name}(x)")
            node.send_signal(number)
            self.assertEqual(0, node.wait(100))
        self.assertEqual("3\n", self.launched("sqlite3", "n1/app.db", "SELECT count(*) FROM sqlite_schema"))

    def test_directories_form_a_cluster_and_get_no_file_of_its_own(self):
        first, second = (f"127.0.0.1:{free_port()}" for _ in range(2))
        self.assertIn("is running", self.node("it's", "--listen", first, file="").stderr.readline())
        self.assertIn("is running", self.node("n2", "--listen", second, "--join", first, file="").stderr.readline())
        self.assertEqual(["dqlite-node"], os.listdir(self.directory / "n2"))
        self.launched("sqlite3", "n2/app.db", "CREATE TABLE t AS SELECT 4711", database="n2/")
        self.assertIn("4711", self.ask(first, "SELECT * FROM t"))

    def test_the_node_of_a_directory_adopts_a_database_and_passes_to_the_next_process(self):
        self.stock("n1/app.db", "CREATE TABLE t AS SELECT 7")
        address = f"127.0.0.1:{free_port()}"
        host = self.node("n1", "--listen", address, file="")
        self.assertIn("not replicated: app.db", host.stderr.readline())
        self.assertIn("is running", host.stderr.readline())
        self.assertEqual("7\n", self.launched("sqlite3", "n1/app.db", "SELECT * FROM t", database="n1/"))
        self.assertIn("is running", self.node("n1", file="").stderr.readline())
        host.kill()
        host.wait()
        self.assertIn("7", self.ask(address, "SELECT * FROM t"))

    def test_a_backup_copy_does_not_keep_the_node_of_a_directory_from_founding(self):
        self.stock("n1/app.db.bak", "CREATE TABLE t(x)")
        self.assertIn("is running", self.node("n1", file="").stderr.readline())
        self.assertNotEqual("new\n", self.launched("sqlite3", "n1/app.db", "SELECT value FROM dqlite_status WHERE name = 'state'", database="n1/"))

    def test_a_signal_that_is_ignored_stays_so(self):
        address = f"127.0.0.1:{free_port()}"
        node = self.node("n1", "--listen", address, prefix=("env", "--ignore-signal=HUP"))
        node.stderr.readline()
        node.send_signal(signal.SIGHUP)
        self.ask(address, "CREATE TABLE IF NOT EXISTS t(x)")
        self.assertIsNone(node.poll())

    def test_a_signal_ends_the_wait_for_other_machines(self):
        own, absent = (f"127.0.0.1:{free_port()}" for _ in range(2))
        node = self.node("n1", "--listen", own, "--join", f"{own},{absent}")
        wait_until(lambda: self.has_node("n1"), "the node's directory", 100)
        node.terminate()
        self.assertEqual(0, node.wait(100))

    def test_three_machines_become_one_cluster(self):
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        for number, address in enumerate(addresses):
            self.node(f"n{number}", "--listen", address, "--join", ",".join(addresses))
        self.ask(addresses[0], "CREATE TABLE IF NOT EXISTS t(x UNIQUE)")
        self.ask(addresses[1], "REPLACE INTO t VALUES(4711)")
        self.assertIn("4711", self.ask(addresses[2], "SELECT x FROM t"))
