"""The start of a program whose database is stored page by page, what the node and dqlite-ctl do with that file, and its conversions."""

import contextlib
import json
import os
import re
import shlex
import shutil
import signal
import sqlite3
import subprocess

from launching import RUN
from nodes import NODES, TIMEOUT_S
from processes import EXTENSION
from single import CTL
from static_machines import MAKE_LARGE, StaticMachinesTest
from static_program import WAL, dynamic_server, static_server
from supervising import until

PROMISE = "app.db is stored page by page"
REFUSAL = "app.db is stored page by page: it is a plain file of --files.*dqlite-ctl files extract"
NEEDS = "--single, --files DIR with the file of --database in DIR, and --forward PORT:PROGRAM_PORT"
SCRIPT = ["sh", "-c", '"$@"; exit', "sh"]
VALUES = "SELECT group_concat(x) FROM t"


class StartTest(StaticMachinesTest):
    def start_alone(self, *options, **settings):
        self.launch_server("n1", *options, alone=True, **settings)
        return self.connect("n1")

    def program_process(self):
        program, = (pid for pid in self.processes() if os.path.realpath(f"/proc/{pid}/exe") == os.path.realpath(static_server()))
        return program

    def databases(self, name):
        return [row["name"] for row in json.loads(self.ctl(name, "databases", "--json").stdout)]

    def feature_level(self, name):
        return int(self.rows(name, "SELECT value FROM dqlite_status WHERE name = 'feature_level'")[0]["value"])

    def values_in(self, path):
        with contextlib.closing(sqlite3.connect(self.directory / path)) as database:
            self.assertEqual([("ok",)], database.execute("PRAGMA integrity_check").fetchall())
            return database.execute(VALUES).fetchone()[0]

    def succeed(self, name, *words):
        done = self.ctl(name, *words)
        self.assertEqual(0, done.returncode, done.stderr)
        return done.stdout

    def assert_refused(self, done, refusal=REFUSAL):
        self.assertNotEqual(0, done.returncode, done.stdout)
        self.assertRegex(done.stderr, refusal)


class OptionsTest(StartTest):
    def attempt(self, *options):
        return self.execute(RUN, "--database", "n1/app.db", *options, "--", static_server(), "n1/app.db", "SELECT 1")

    def test_existing_data_stays_a_plain_file_for_the_program_and_its_children(self):
        self.stock("n1/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES('old')")
        self.assertEqual(["old"], self.start_alone("--import").ask(VALUES))
        self.assertEqual(1, self.errors().count(PROMISE), self.errors())
        self.assertNotRegex(self.errors(), "warning(?!.*is not on a volume)")  # the tests may run in a container
        self.assertEqual((["dqlite-files"], 6), (self.databases("n1"), self.feature_level("n1")))

        variables = self.content(f"/proc/{self.program_process()}/environ").split("\0")
        self.output("env", "-i", *filter(None, variables), shutil.which("sqlite3"), "n1/app.db", "INSERT INTO t VALUES('child')")
        self.assertEqual(["old,child"], self.connect("n1").ask(VALUES))
        self.succeed("n1", "backup", "copy.db")
        self.assertEqual("old,child", self.values_in("copy.db"))
        self.assertEqual(0o600, (self.directory / "copy.db").stat().st_mode & 0o777)

    def test_a_refusal_names_the_options(self):
        single, forward = ["--single", "--files", "n1"], ["--forward", "8080:8000"]
        for options in ([], single, ["--single", *forward], [*single, "--forward", "8080"], ["--single", "--files", "n2", *forward],
                        [*single, *forward, "--files-exclude", "*.db"], [*single, *forward, "--files-exclude", "*-wal"],
                        [*single, "--forward", "off"], ["--single", "--files", "off", *forward]):
            with self.subTest(options):
                done = self.attempt(*options)
                self.assertEqual(1, done.returncode)
                self.assertRegex(done.stderr, f"The program was not started.*{NEEDS}")
                self.assertIn(NEEDS, self.attempt(*options, "--check").stdout)

                done = self.attempt(*options, "--paged")
                self.assertEqual(2, done.returncode)
                self.assertIn(f"--paged requires {NEEDS}", done.stderr)
        self.assertEqual([], os.listdir(self.directory / "n1"))

    def test_check_reports_the_promise_and_no_adoption(self):
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        done = self.attempt("--check", "--single", "--files", "n1", "--forward", "8080:8000", "--node-directory", "node")
        self.assertEqual((0, ""), (done.returncode, done.stderr))
        self.assertIn(PROMISE, done.stdout)
        self.assertNotRegex(done.stdout, "import .*app.db")
        self.assertFalse((self.directory / "node").exists())
        self.assertEqual(["app.db"], os.listdir(self.directory / "n1"))

    def test_the_check_and_the_start_say_what_a_rollback_journal_costs(self):
        check = ["--check", "--single", "--files", "n1", "--forward", "8080:8000", "--node-directory", "n1"]
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        self.assertIn("responses stall", self.attempt(*check).stdout)
        self.start_alone(setup="")
        self.output("sh", "-ec", re.search("responses stall.*active machine: (.*)", self.errors())[1])
        self.assertNotIn("responses stall", self.attempt(*check).stdout)

    def test_a_database_that_the_user_cannot_open_is_not_replaced_by_an_empty_one(self):
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        os.chmod(self.directory / "n1/app.db", 0)
        without_override = ["setpriv", "--bounding-set=-dac_override,-dac_read_search", "--securebits=+no_setuid_fixup"] * (os.geteuid() == 0)
        done = self.execute(*without_override, RUN, "--database", "n1/app.db", "--single", "--files", "n1", "--forward", "8080:8000",
                            "--", static_server(), "n1/app.db", "SELECT 1")
        self.assertEqual(1, done.returncode)
        self.assertRegex(done.stderr, "cannot read and write .*app.db.*chown")

    def test_a_database_that_the_program_never_creates_is_named(self):
        self.start_alone(database="other.db").ask("CREATE TABLE t(x)")
        until(lambda: "other.db does not exist, so the program may keep its data elsewhere" in self.errors(), "the warning")

    def test_a_program_behind_a_script_is_named_as_unprotected_until_it_has_the_option(self):
        self.start_alone(wrapper=SCRIPT).ask("CREATE TABLE t(x); INSERT INTO t VALUES('first')")
        self.expect_status("n1", "app.db is not protected: a program that the library cannot reach")
        self.assertIn("--paged", self.errors())
        self.stop_machines("n1")
        self.assertEqual("first", self.values_in("n1/app.db"))

        self.launch_server("n1", "--paged", wrapper=SCRIPT, alone=True)
        self.connect("n1").ask("INSERT INTO t VALUES('second')")
        self.succeed("n1", "backup", "copy.db")
        self.assertEqual("first,second", self.values_in("copy.db"))

    def test_with_allow_unreplicated_the_file_is_stored_and_the_option_can_be_omitted_later(self):
        self.start_alone("--allow-unreplicated").ask("CREATE TABLE t(x); INSERT INTO t VALUES('stored')")
        self.succeed("n1", "backup", "copy.db")
        self.assertEqual("stored", self.values_in("copy.db"))
        self.stop_machines("n1")
        self.assertEqual(["stored"], self.start_alone().ask(VALUES))

    def test_with_allow_unreplicated_a_replicated_database_is_no_obstacle(self):
        self.launched("sqlite3", "n1/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES('replicated')")
        self.assertEqual(["replicated"], self.start_alone("--allow-unreplicated", setup="").ask(VALUES))
        self.assertEqual(5, self.feature_level("n1"))
        self.assertIn("replicated", self.succeed("n1", "sql", VALUES))

    def test_a_reachable_program_keeps_the_feature_level_and_has_no_warning(self):
        self.start_alone(server=dynamic_server()).ask("CREATE TABLE t(x); " + MAKE_LARGE)
        self.assertEqual((["app.db", "dqlite-files"], 5), (sorted(self.databases("n1")), self.feature_level("n1")))
        self.stop_machines("n1")
        self.assertNotRegex(self.errors(), "page by page|not protected")


class FirstDataTest(StartTest):
    def test_the_only_machine_with_the_database_provides_the_files(self):
        self.stock("n3/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES('old')")
        self.stock("n1/other.db", "CREATE TABLE t(x)")
        self.stock("n3/other.db", "CREATE TABLE t(y)")
        for name in NODES:
            self.launch_server(name)
        self.assertEqual(["old"], self.connect("n1").ask(VALUES))

    def test_the_operator_chooses_among_different_databases(self):
        for name in ("n1", "n2"):
            self.stock(f"{name}/app.db", f"CREATE TABLE t(x); INSERT INTO t VALUES('{name}')")
        for name in NODES:
            self.launch_server(name)
        self.expect_status("n2", "the machines have different files")
        self.succeed("n2", "files", "choose", "--yes")
        self.assertEqual(["n2"], self.connect("n1").ask(VALUES))


class AdoptionTest(StartTest):
    def test_no_member_adopts_the_file(self):
        client = self.start_servers()
        client.ask("INSERT INTO t VALUES('first')")
        for name in ("n1", "n2"):
            path = f"{name}/app.db"
            self.assertRegex(self.execute(RUN, "--database", path, "--", "sqlite3", path, "INSERT INTO t VALUES('tool')").stderr, REFUSAL)
            self.assertNotEqual("", self.execute("sqlite3", ":memory:", f".load {EXTENSION}", f".open file:{path}?vfs=dqlite").stderr)
            self.output(RUN, "--import", "--database", f"{name}/", "--", "true")
            self.assert_refused(self.ctl(name, "import"))
            self.assert_refused(self.ctl(name, "import", "app.db"))
            self.assertIn("nothing to import", self.output(CTL, "import", "--database", name))
            self.assertRegex(self.execute(RUN, "--check", "--database", path, "--", "sqlite3").stdout, REFUSAL)

        self.assertEqual(["dqlite-files"], self.databases("n1"))
        client.ask("INSERT INTO t VALUES('second')")
        self.assertEqual(["first,second"], self.switch_over("n2").ask(VALUES))

    def test_a_node_without_its_launcher_leaves_the_file_alone(self):
        self.start_servers().ask("INSERT INTO t VALUES('first')")
        self.stop_machines("n3", "n2", "n1")
        for name in NODES:
            self.sidecar(name, database="app.db")
        self.succeed("n1", "wait")
        self.assertEqual(["dqlite-files"], self.databases("n1"))

        (self.directory / "n3/dqlite-node/files/default.paged").unlink()  # as on a member that has never had a launcher
        (self.directory / "n3/app.db").unlink()
        self.assertRegex(self.execute(RUN, "--database", "n3/app.db", "--", "sqlite3", "n3/app.db", "CREATE TABLE u(x)").stderr, "rror")
        self.assertEqual(["dqlite-files"], self.databases("n1"))

    def test_a_leader_without_a_launcher_creates_no_database_of_that_name(self):
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        self.sidecar("n3", database="dqlite-files")
        for name in ("n1", "n2"):
            self.launch_server(name)
        client = self.connect("n1")
        self.wait_for_voters("n1")
        self.succeed("n1", "transfer", self.addresses["n3"])

        self.assertRegex(self.execute(RUN, "--database", "n3/app.db", "--", "sqlite3", "n3/app.db", "CREATE TABLE u(x)").stderr, "rror")
        self.succeed("n1", "transfer", self.addresses["n1"])
        self.assertRegex(self.execute(RUN, "--database", "n3/app.db", "--", "sqlite3", "n3/app.db", "CREATE TABLE u(x)").stderr, "rror")
        self.assertEqual(["dqlite-files"], self.databases("n1"))

        client.ask("INSERT INTO t VALUES('still stored')")
        self.assertEqual(["still stored"], self.switch_over("n2").ask(VALUES))

    def test_a_second_database_is_refused_once_it_is_stored_page_by_page(self):
        client = self.start_servers()
        client.ask(f"ATTACH 'n1/second.db' AS second; PRAGMA second.journal_mode = WAL; CREATE TABLE second.u(x); {MAKE_LARGE.replace('INTO t', 'INTO u')}")
        for name in ("n1", "n2"):
            until(lambda: "second.db" in self.content(f"{name}/dqlite-node/files/default.paged"), f"{name} to list the database")
            self.assertIn("second.db is stored page by page", self.execute(CTL, "sql", "SELECT 1", "--database", f"{name}/second.db").stderr)

    def test_an_excluded_wal_keeps_a_second_database_from_that_form(self):
        client = self.start_alone("--files-exclude", "second.db-*")
        client.ask(f"ATTACH 'n1/second.db' AS second; CREATE TABLE second.u(x); {MAKE_LARGE.replace('INTO t', 'INTO u')}")
        self.expect_status("n1", "second.db is not protected")
        self.assertNotIn("second.db", self.content("n1/dqlite-node/files/default.paged"))

    def test_a_large_file_in_the_directory_of_the_databases_can_still_be_adopted(self):
        self.launch_server("n1", database="", server=dynamic_server(), alone=True)
        self.connect("n1").ask("CREATE TABLE t(x)")
        with contextlib.closing(sqlite3.connect(self.directory / "n1/tenant.db")) as plain:
            plain.executescript(f"PRAGMA journal_mode = WAL; CREATE TABLE t(x); {MAKE_LARGE}")
            self.expect_status("n1", "tenant.db is not protected")
        self.succeed("n1", "import", "tenant.db")
        self.assertIn("tenant.db", self.databases("n1"))
        self.assertEqual(5, self.feature_level("n1"))


class ConversionTest(StartTest):
    def restart_all(self, holder, **settings):
        self.stop_machines(*sorted(set(NODES) - {holder}))
        self.stop_machines(holder)
        for name in NODES:
            self.launch_server(name, **settings)

    def convert_to_pages(self):
        self.expect_error_output("n1", "the cluster already replicates app.db")
        until(lambda: self.ctl("n1", "status").returncode == 1, "the status to fail")
        *first_steps, last_step = re.search("dqlite-ctl backup .*", self.errors())[0].split(" && ")
        for command in first_steps:
            self.run_advice(command)
        self.expect_status("n1", "files choose")
        self.run_advice(last_step)

        self.connect("n2").ask("INSERT INTO t VALUES('paged')")
        self.wait_until_ready("n1")
        self.assertEqual(["dqlite-files"], self.databases("n1"))
        self.assertEqual(["replicated,paged"], self.switch_over("n3").ask(VALUES))

    def run_advice(self, command):
        program, *words = shlex.split(command.replace(" /var/tmp/", " "))
        done = self.execute(*([CTL, *words, "--timeout", "60s", *["--yes"] * (words[0] != "backup")] if program == "dqlite-ctl" else [program, *words]))
        self.assertEqual(0, done.returncode, done.stderr)

    def test_a_replicated_database_beside_stored_files_becomes_paged(self):
        self.start_servers(server=dynamic_server()).ask("INSERT INTO t VALUES('replicated')")
        self.restart_all("n1")
        self.convert_to_pages()

    def test_a_replicated_database_without_stored_files_becomes_paged(self):
        self.stock("n1/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES('replicated')")
        self.assertEqual("n1", self.launch_all())
        self.restart_all("n1")
        self.convert_to_pages()

    def test_a_paged_database_becomes_replicated_with_the_holders_data(self):
        client = self.start_servers()
        self.stop_machines("n2")
        client.ask("INSERT INTO t VALUES('paged')")
        self.stop_machines("n3", "n1")
        for name in NODES:
            self.launch_server(name, server=dynamic_server())
        self.expect_status("n1", "but the cluster stores --files ./ --paged --database ./app.db")
        self.assertEqual(["dqlite-files"], self.databases("n1"))

        self.succeed("n1", "files", "choose", "--yes")
        self.connect("n2").ask("INSERT INTO t VALUES('replicated')")
        self.wait_until_ready("n1")
        self.assertNotIn("app.db", self.succeed("n1", "files"))
        self.assertEqual(["paged,replicated"], self.switch_over("n2").ask(VALUES))
        self.assertIn("paged,replicated", self.succeed("n3", "sql", VALUES))

    def test_a_database_that_is_closed_at_the_last_stop_becomes_replicated(self):
        """The holder stops without a majority, so it does not learn the outcome of its last publication, and its lock must expire."""
        client = self.start_servers(takeover="4s")
        client.ask(f"{MAKE_LARGE}; DELETE FROM t; INSERT INTO t VALUES('paged')")
        self.stop_machines("n3", "n2")
        self.stop_machines("n1")
        for name in NODES:
            self.launch_server(name, server=dynamic_server())

        self.expect_error_output("n1", "run: dqlite-ctl files choose")
        self.run_advice(re.search("run: (dqlite-ctl files choose.*)", self.errors())[1])
        self.connect("n2").ask("INSERT INTO t VALUES('replicated')")
        self.wait_until_ready("n1")
        self.assertEqual(["paged,replicated"], self.switch_over("n2").ask(VALUES))

    def test_no_other_machine_adopts_its_copy_if_the_converted_program_fails_before_its_open(self):
        client = self.start_servers()
        self.stop_machines("n2")
        client.ask("INSERT INTO t VALUES('paged')")
        self.stop_machines("n3", "n1")
        for name in NODES:
            self.sidecar(name, database="dqlite-files")
        self.launch_server("n1", server=shutil.which("false"))
        self.launch_server("n2", server=dynamic_server())
        self.expect_status("n1", "but the cluster stores")
        self.succeed("n1", "files", "choose", "--yes")
        self.assertEqual(1, self.launchers["n1"].process.wait(TIMEOUT_S))

        self.expect_error_output("n2", "the conversion of app.db is incomplete")
        self.launch_server("n1", server=dynamic_server())
        self.assertEqual(["paged"], self.connect("n2").ask(VALUES))


class OperatorTest(StartTest):
    def extracted(self, directory, *source):
        self.output(CTL, "files", "extract", directory, *source)
        self.assertEqual(["app.db"], os.listdir(self.directory / directory))
        return self.values_in(f"{directory}/app.db")

    def test_commands_serve_the_database_or_say_why_not(self):
        client = self.start_alone("--archive", "store")
        client.ask("CREATE TABLE t(x); INSERT INTO t VALUES('first')")
        for words in (["status"], ["verify"], ["checkpoint"], ["archive"], ["backup", "copy.db"]):
            self.succeed("n1", *words)
        moment = json.loads(self.succeed("n1", "backup", "--all", "all", "--json"))["position"]
        client.ask("INSERT INTO t VALUES('second')")

        for words in (["sql", "SELECT 1"], ["history"]):
            self.assert_refused(self.ctl("n1", *words))
        self.assert_refused(self.ctl("n1", "restore", "copy.db", "--yes"), "cannot restore app.db: .*copy the backup over it")
        self.assert_refused(self.ctl("n1", "restore", "--at", "latest", "--to", "old.db"), "cannot restore app.db: .*files extract DIRECTORY --at")
        self.assertIn("dqlite-ctl files extract", self.execute(CTL, "sql", "SELECT 1", "--node", f"{self.addresses['n1']}/app.db").stderr)

        self.assertIn("a backup of the stored files", self.execute(CTL, "backup", "store.db", "--database", "n1").stderr)
        self.assertEqual("first,second", self.extracted("local", "--database", "n1/app.db"))
        self.assertEqual("first,second", self.extracted("remote", "--node", self.addresses["n1"]))
        self.assertEqual("first", self.extracted("backup", "--backup", "all"))
        self.assertEqual("first", self.extracted("past", "--at", moment, "--database", "n1/app.db"))
        self.assertEqual("first", self.values_in("copy.db"))

        with open(self.directory / "piped.db", "wb") as output:
            subprocess.run([CTL, "backup", "-", "--database", "n1/app.db"], cwd=self.directory, stdout=output, stderr=subprocess.DEVNULL, check=True)
        self.assertEqual("first,second", self.values_in("piped.db"))
        self.assertEqual(1, self.ctl("n1", "backup", "copy.db").returncode)
        self.assertEqual("first", self.values_in("copy.db"))

    def test_the_backup_of_a_database_with_a_hot_journal_has_its_last_commit(self):
        client = self.start_alone(setup="PRAGMA cache_size = 10")
        client.ask("CREATE TABLE t(x); INSERT INTO t VALUES('first')")
        client.send(f"BEGIN; {MAKE_LARGE}")
        until(lambda: os.path.getsize(self.directory / "n1/app.db") > 8 << 20, "the spill")
        os.kill(self.program_process(), signal.SIGKILL)
        self.launchers["n1"].process.wait(TIMEOUT_S)
        self.sidecar("n1", database="dqlite-files", alone=True)
        self.succeed("n1", "wait")

        self.succeed("n1", "backup", "copy.db")
        self.assertEqual("first", self.values_in("copy.db"))
        self.assertEqual("first", self.extracted("stored", "--database", "n1/app.db"))

    def test_one_container_continues_from_its_archive_on_an_empty_disk(self):
        self.stock("n1/app.db", f"{WAL}; CREATE TABLE t(x); INSERT INTO t VALUES('old')")
        expected = "old"
        for restore in ("latest", "latest", "required"):
            self.start_alone("--archive", "store", "--restore", restore).ask(f"INSERT INTO t VALUES('{restore}')")
            expected += f",{restore}"
            self.assertEqual([expected], self.connect("n1").ask(VALUES))
            self.stop_machines("n1")

            shutil.rmtree(self.directory / "n1")
            (self.directory / "n1").mkdir()
        self.assertNotIn("begins without data", self.errors())
        self.assertEqual(expected, self.extracted("archived", "--archive", "store"))
