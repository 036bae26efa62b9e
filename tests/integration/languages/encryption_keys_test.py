"""With libSQL and better-sqlite3-multiple-ciphers, a key encrypts a plain database, and is refused for a replicated one."""

import json
import pathlib
import shutil

from javascript import JavaScriptRuntimes
from launching import RUN, STATE
from processes import EXTENSION

PROGRAM = pathlib.Path(__file__).parent / "unchanged" / "keyed.cjs"
KEY = {"key": "k"}
SECRET = "CONFIDENTIAL"


def write(schema="main"):
    """The secret also fills overflow pages, which SQLite reads in another way."""
    return f"CREATE TABLE IF NOT EXISTS {schema}.secret(x); INSERT INTO {schema}.secret VALUES(replace(hex(zeroblob(2000)), '00', '{SECRET}'))"


COUNT = f"SELECT count(*) FROM secret WHERE replace(x, '{SECRET}', '') = ''"


class Keys:
    """The tests for each driver, and for each way to load the extension."""
    driver = ""
    loading = ""

    def setUp(self):
        super().setUp()
        self.add_module(self.driver)
        shutil.copy(PROGRAM, self.directory)
        self.app = "file:n1/app.db?" + ("vfs=dqlite" if self.loading == "uri" else "mode=rwc")

    def run_driver(self, sessions, prefix=()):
        done = self.execute(*prefix, *self.node(), PROGRAM.name, self.driver, json.dumps(sessions), SQLITE_USE_URI="1")
        self.assertEqual(0, done.returncode, done.stderr)
        self.errors = done.stderr
        return json.loads(done.stdout)

    def run_replicated(self, *sessions):
        if self.loading == "launcher":
            return self.run_driver(sessions, (RUN, "--database", "n1/app.db", "--"))
        prefix = ("env", "DQLITE_DATABASE=n1/app.db") if self.loading == "variable" else ()
        loaded, *outcomes = self.run_driver([(":memory:", {"load": str(EXTENSION)}), *sessions], prefix)
        self.assertEqual("ok", loaded)
        return outcomes

    def assert_no_clear_text(self):
        files = [path for path in self.database.parent.rglob("*") if path.is_file()]
        self.assertEqual([], [path.name for path in files if SECRET.encode() in path.read_bytes()])

    def test_program_without_keys_is_replicated(self):
        outcomes = self.run_replicated(
            (self.app, "PRAGMA key = ''", write(), "VACUUM", "VACUUM INTO 'copy.db'", "ATTACH 'other.db' AS other", write("other"), STATE),
            ("copy.db", COUNT), (":memory:", f"ATTACH '{self.app}' AS app", write("app"), COUNT))
        self.assertEqual((["leader", 1, 2], ""), (outcomes, self.errors))
        self.assertEqual("2\n", self.launched("sqlite3", "n1/app.db", COUNT))

    def test_existing_file_is_adopted(self):
        self.run_driver([("n1/app.db", "PRAGMA journal_mode = WAL", write())])
        self.assertEqual([2, "leader"], self.run_replicated((self.app, write(), COUNT), (self.app, STATE)))

    def test_key_of_a_plain_database_is_honored(self):
        sessions = {
            "option": ("n1/option.db", KEY, write()),
            "wal": ("n1/wal.db", KEY, "PRAGMA journal_mode = WAL", write()),
            "uri": ("file:n1/uri.db?key=k", write()),
            "pragma": ("n1/pragma.db", "PRAGMA key = 'k'", write()),
            "rekey": ("n1/rekey.db", "CREATE TABLE t(x)", "PRAGMA rekey = 'k'", write()),
            "attach": (self.app, "ATTACH 'n1/attach.db' AS a KEY 'k'", "PRAGMA a.journal_mode = WAL", write("a")),
            "mapped": (self.app, "ATTACH 'n1/mapped.db' AS a KEY 'k'", "PRAGMA a.mmap_size = 1000000", write("a"), "PRAGMA shrink_memory"),
            "parent": ("n1/parent.db", KEY, f"ATTACH '{self.app}' AS app KEY ''", "INSERT INTO app.t VALUES(1)", write())}
        if self.driver == "libsql":
            del sessions["uri"], sessions["mapped"]  # these do not work in libSQL even without the extension
        else:
            sessions["rekey"] = ("file:n1/rekey.db?vfs=multipleciphers-unix-excl", *sessions["rekey"][1:], "VACUUM")
        outcomes = self.run_replicated((self.app, "CREATE TABLE t(x)"), *[(*steps, COUNT) for steps in sessions.values()],
                                       ("n1/wal.db", KEY, write(), COUNT))
        self.assertEqual(["ok", *[1] * len(sessions), 2], outcomes)
        self.assert_no_clear_text()
        self.assertEqual(self.loading == "launcher", "option.db is being written but is not replicated" in self.errors)

        # libSQL's option selects another cipher than its pragma.
        readers = [(f"n1/{name}.db", KEY if KEY in steps else "PRAGMA key = 'k'", COUNT) for name, steps in sessions.items()]
        self.assertEqual([2 if name == "wal" else 1 for name in sessions], self.run_driver(readers))

    def test_key_of_a_replicated_database_is_refused(self):
        sessions = [(self.app, KEY, write()), (":memory:", f"ATTACH '{self.app}' AS app KEY 'k'", write("app")),
                    ("n1/parent.db", KEY, f"ATTACH '{self.app}' AS app", write("app")),
                    *[(f"{self.app}&{name}=6b", write()) for name in ("key", "hexkey", "textkey")],
                    *[(self.app, f"PRAGMA {name} = '6b'") for name in ("key", "hexkey", "rekey", "hexrekey")]]
        if self.driver != "libsql":
            sessions += [(self.app, {"rekey": "k"}, write()), (self.app, "SELECT count(*) FROM sqlite_master", KEY, write())]

        for state in ("empty", "written"):
            *outcomes, reason, tables = self.run_replicated(
                *sessions, (":memory:", "SELECT dqlite_last_error()"),
                (self.app, "CREATE TABLE IF NOT EXISTS t(x)", "SELECT group_concat(name) FROM sqlite_master"))
            self.assertEqual([], [steps for steps, outcome in zip(sessions, outcomes) if not outcome.startswith("error")], state)
            self.assertIn("encryption key refused", reason)
            self.assertEqual("t", tables)
        self.assert_no_clear_text()
        self.assertEqual(self.loading == "launcher", "encryption key refused" in self.errors)


class LibsqlLauncherTest(Keys, JavaScriptRuntimes):
    driver, loading = "libsql", "launcher"


class LibsqlVariableTest(Keys, JavaScriptRuntimes):
    driver, loading = "libsql", "variable"


class LibsqlUriTest(Keys, JavaScriptRuntimes):
    driver, loading = "libsql", "uri"


class CiphersLauncherTest(Keys, JavaScriptRuntimes):
    driver, loading = "better-sqlite3-multiple-ciphers", "launcher"


class CiphersVariableTest(Keys, JavaScriptRuntimes):
    driver, loading = "better-sqlite3-multiple-ciphers", "variable"


class CiphersUriTest(Keys, JavaScriptRuntimes):
    driver, loading = "better-sqlite3-multiple-ciphers", "uri"
