"""DQLITE_DATABASE and the other variables: which files are replicated by their plain path, and with which parameters."""

import os
import sqlite3

from child import connect
from launching import RUN, STATE, LaunchingTest
from processes import EXTENSION, free_port

LOAD = f".load '{EXTENSION}'"
DATABASES = "SELECT count(*) FROM dqlite_status WHERE name = 'database'"


class EnvironmentTest(LaunchingTest):
    def shell(self, *lines, database="n1/app.db", **variables):
        """Returns the output of a shell that has loaded the extension itself."""
        return self.output("sqlite3", ":memory:", LOAD, *lines, DQLITE_DATABASE=database, **variables)

    def python(self, function, **variables):
        return self.output(*self.command(function), **variables)

    def test_other_files_stay_plain(self):
        (self.directory / "other").mkdir()
        (self.directory / "n1" / "link.db").symlink_to("../other/app.db")
        self.assertEqual("wal\n", self.shell(".open other/app.db", "PRAGMA journal_mode = wal; CREATE TABLE t(x)"))
        said = self.shell(".open n1/app.db", "CREATE TABLE t(x); ATTACH 'n1/link.db' AS other; INSERT INTO other.t VALUES(1); "
                          "VACUUM INTO 'n1/copy.db'", DATABASES)
        self.assertEqual("1\n", said)
        self.assertEqual(["app.db"], os.listdir(self.directory / "other"))
        self.assertEqual(["1"], self.stock("other/app.db", "SELECT count(*) FROM t"))
        self.assertEqual(["0"], self.stock("n1/copy.db", "SELECT count(*) FROM t"))

    def test_the_database_may_be_attached_to_a_plain_one(self):
        said = self.shell(".open other.db", "ATTACH 'n1/app.db' AS app; BEGIN; CREATE TABLE t(x); CREATE TABLE app.t AS SELECT 7; COMMIT",
                          ".open n1/app.db", "SELECT * FROM t", STATE)
        self.assertEqual("7\nleader\n", said)

    def test_a_directory_means_every_database_in_it(self):
        for name, typed in (("a", "a/"), ("b", "b"), ("c", "./c/.")):
            (self.directory / name / "below").mkdir(parents=True)
            said = self.shell(f".open {name}/first.db", f"CREATE TABLE t(x); ATTACH '{name}/second.db' AS second; CREATE TABLE second.t(x); "
                              f"ATTACH '{name}/below/third.db' AS third", DATABASES, database=typed)
            self.assertEqual("2\n", said, typed)
            self.assertFalse(self.has_node(f"{name}/below"))

    def test_another_database_of_the_node_is_not_opened_past_it(self):
        address = f"127.0.0.1:{free_port()}"
        said = self.shell(".open file:n1/second.db?vfs=dqlite", "CREATE TABLE t AS SELECT 7", ".open n1/app.db",
                          "ATTACH 'n1/second.db' AS second; SELECT *, dqlite_leader() FROM t", DQLITE_LISTEN=address)
        self.assertEqual(f"7|{address}\n", said)

    def test_a_relative_path_holds_when_the_program_changes_its_directory(self):
        self.assertEqual("new\n", self.shell(".cd n1", LOAD, ".open app.db", STATE))

    def test_the_program_may_make_the_directory(self):
        self.assertEqual("new\n", self.shell(".system mkdir n2", ".open n2/app.db", STATE, database="n2/app.db"))

    def test_links_are_followed_also_to_a_file_that_is_yet_to_be_made(self):
        for name, target, named, opened in (("a", "a/app.db", "to_a", "to_a"), ("b", "b", "to_b/app.db", "b/app.db"),
                                            ("c", "c", "c/", "to_c/app.db"), ("d", "d/below", "to_d/../app.db", "d/app.db")):
            (self.directory / name / "below").mkdir(parents=True)
            (self.directory / f"to_{name}").symlink_to(target)
            self.assertEqual("new\n", self.launched("sqlite3", opened, STATE, database=named), named)
            self.assertTrue(self.has_node(name))

    def test_a_link_that_is_made_after_the_first_open_is_followed(self):
        for name in ("first", "second"):
            (self.directory / name).mkdir()
        (self.directory / "current").symlink_to("first")
        self.assertEqual("new\nnew\n", self.shell(".open first/app.db", STATE, ".system ln -sfn second current", ".open second/app.db", STATE,
                                                  database="current/"))
        self.assertTrue(self.has_node("second"))

    def test_a_path_may_have_any_characters(self):
        for directory in ("a b'\"$x %41#:é\n", "a?vfs=dqlite&b"):
            (self.directory / directory).mkdir()
            path = f"{directory}/my app?.db"
            self.assertEqual("leader\n", self.launched("sqlite3", path, "CREATE TABLE t(x)", STATE, database=path))
            done = self.execute(RUN, "--database", path, "sqlite3", f"{directory}/plain.db", "CREATE TABLE t(x)")
            self.assertEqual(0, done.returncode)
            self.assertIn("plain.db is being written but is not replicated", done.stderr)

    def test_the_file_of_a_program_that_was_killed_is_adopted(self):
        def program():
            plain = sqlite3.connect("n1/app.db")
            plain.executescript("PRAGMA journal_mode = wal; CREATE TABLE t AS SELECT 7")
            os._exit(0)

        self.python(program)
        self.assertEqual("7\nleader\n", self.shell(".open n1/app.db", "SELECT * FROM t", STATE))

    def test_what_plain_sqlite_wrote_between_two_runs_is_taken_over(self):
        self.shell(".open n1/app.db", "CREATE TABLE t(x)")
        self.checkpoint("n1/app.db")
        self.assertEqual([], self.stock("n1/app.db", "INSERT INTO t VALUES(7)"))
        self.assertEqual("7\n", self.shell(".open n1/app.db", "SELECT * FROM t"))

    def test_the_uri_counts_first_then_the_environment_and_the_node_stores_no_timeout(self):
        for query, variable, expected in (("&timeout=70s", "80s", 70000), ("", "", 5000), ("", "80s", 80000)):
            said = self.shell(f".open file:n1/app.db?vfs=dqlite{query}", "CREATE TABLE IF NOT EXISTS t(x); PRAGMA busy_timeout",
                              database="", DQLITE_TIMEOUT=variable, DQLITE_COMMIT_TIMEOUT=variable)
            self.assertEqual(f"{expected}\n", said)

    def test_the_address_of_a_uri_holds_for_later_opens(self):
        address = f"127.0.0.1:{free_port()}"
        said = self.shell(f".open file:n1/app.db?vfs=dqlite&listen={address}", "CREATE TABLE t(x)", ".open n1/app.db",
                          "SELECT dqlite_leader()", DQLITE_LISTEN=f"127.0.0.1:{free_port()}")
        self.assertEqual(f"{address}\n", said)

    def test_a_later_load_may_name_the_database_but_not_another_one(self):
        def program():
            connect(":memory:")
            os.environ["DQLITE_DATABASE"] = "n1/app.db"
            connect("n1/app.db")
            os.environ["DQLITE_DATABASE"] = "other.db"
            try:
                connect("other.db")
            except sqlite3.Error as error:
                print(error)

        said = self.python(program)
        self.assertTrue(self.has_node("n1"))
        self.assertIn("when the extension was loaded earlier", said)

    def test_a_load_is_refused_where_the_database_would_stay_plain(self):
        for opened, named, message in (("n1/app.db", "n1/app.db", "was opened before dqlite was loaded"),
                                       (":memory:", "file:n1/app.db?vfs=dqlite", "invalid database path"),
                                       ("app.db?vfs=dqlite", "", "was interpreted as a file name")):
            done = self.execute("sqlite3", opened, LOAD, DQLITE_DATABASE=named)
            self.assertEqual(1, done.returncode, opened)
            self.assertIn(message, done.stderr)
        self.assertEqual(["n1"], os.listdir(self.directory))

    def test_variables_work_as_env_files_leave_them(self):
        forms = (" {}\r", '"{}" \n')
        for number, form in enumerate(forms):
            for way in ("library", "variable", "option"):
                name, address = f"{way}{number}", f"127.0.0.1:{free_port()}"
                (self.directory / name).mkdir()
                path, sql = form.format(f"~/{name}/app.db"), "SELECT value FROM dqlite_status WHERE name = 'listen'"
                variables = {"HOME": str(self.directory), "DQLITE_TLS": form.format(""), "DQLITE_LISTEN": form.format(address)}
                if way == "library":
                    said = self.shell(f".open {name}/app.db", sql, database=path, **variables)
                elif way == "variable":
                    said = self.output(RUN, "sqlite3", f"{name}/app.db", sql, **{"\ufeffDQLITE_DATABASE": path}, **variables)
                else:
                    said = self.launched("sqlite3", f"{name}/app.db", sql, database=path, options=("--read", form.format("local")), **variables)
                self.assertEqual(f"{address}\n", said, (form, way))

    def test_a_program_may_take_its_path_from_the_same_untidy_variable(self):
        self.python(lambda: connect(os.environ["DQLITE_DATABASE"]).execute("SELECT * FROM dqlite_status"), DQLITE_DATABASE="n1/app.db\r")

    def test_a_wrong_variable_is_named(self):
        for name, value, words in (("DATABASE", "sqlite:///n1/app.db", "DQLITE_DATABASE: .* is a URL"),
                                   ("DATABASE", "/dev/null/app.db", "DQLITE_DATABASE: cannot use the directory /dev/null"),
                                   ("DATABSE", "n1/app.db", "DQLITE_DATABSE; did you mean DQLITE_DATABASE"),
                                   ("FAILURE_DOMAIN", "\u201crack\u201d", "DQLITE_FAILURE_DOMAIN: it has typographic quotes"),
                                   ("JOIN", "[db1, db2]", r"\(DQLITE_JOIN\): .* expected host:port"),
                                   ("TLS", "missing.key", r"missing.key.*\(DQLITE_TLS\)")):
            def program():
                try:
                    connect("file:n1/app.db?vfs=dqlite")
                except sqlite3.Error as error:
                    print(error if "DQLITE" in str(error) else connect(":memory:").execute("SELECT dqlite_last_error()").fetchone())

            said = self.python(program, **{f"DQLITE_{name}": value})
            self.assertRegex(said, words)

    def test_a_log_level_fails_the_open_and_makes_no_file(self):
        for query, variable, said in (("&log=info", "", "log=info in the URI"), ("", "debug", "log=debug in the environment (DQLITE_LOG)")):
            done = self.execute("sqlite3", ":memory:", LOAD, f".open file:n1/app.db?vfs=dqlite{query}",
                                "SELECT dqlite_last_error()", DQLITE_LOG=variable)
            self.assertIn("unable to open", done.stderr)
            self.assertIn(f"{said}: the event log takes a destination", done.stdout)
        self.assertEqual(["n1"], os.listdir(self.directory))

    def test_a_uri_that_has_lost_its_vfs_is_refused(self):
        uris = ("app.db&vfs=dqlite", "app.db;vfs=dqlite", "app.db%3Flisten=db1", "a?b.db?vfs=dqlite", "app.db?_fk=1;vfs=dqlite",
                "app.db?_fk=1&amp;vfs=dqlite", "app.db?listen=db1", "app.db?join=db1")

        def program():
            for uri in uris:
                try:
                    connect("file:n1/" + uri)
                    print(uri)
                except sqlite3.Error as error:
                    print("vfs=dqlite" in str(error) or "as a file name" in str(error))

        said = self.python(program)
        self.assertEqual("True\n" * len(uris), said)

    def test_a_uri_that_arrives_as_a_plain_path_is_refused_and_leaves_no_file(self):
        for named in ("", "n1/app.db", "n1/"):
            def program():
                node = connect("file:n1/app.db?vfs=dqlite")
                for attempt in (lambda: sqlite3.connect("n1/a.db?vfs=dqlite"), lambda: node.execute("ATTACH 'n1/b.db?mode=rwc&vfs=dqlite' AS b")):
                    try:
                        attempt()
                    except sqlite3.Error as error:
                        print(error, *node.execute("SELECT dqlite_last_error()").fetchone())

            said = self.python(program, DQLITE_DATABASE=named)
            self.assertRegex(said, r"a\.db\S* was interpreted as a file name.*\n.*b\.db\S* was interpreted as a file name")
            self.assertEqual([], list(self.directory.rglob("*vfs=*")))

    def test_a_file_with_such_a_name_and_with_content_stays(self):
        self.stock("app.db?vfs=dqlite", "CREATE TABLE t AS SELECT 7")
        self.assertEqual("7\n", self.shell(".open app.db?vfs=dqlite", "SELECT * FROM t"))
