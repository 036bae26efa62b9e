"""dqlite-ctl gives the same result through --database and --node."""

import json
import os
import random
import signal
import struct
import subprocess

import child
from child import connect
from controlling import CTL, ControllingTest, Terminal
from processes import free_port, wait_until

FAMILY = ("CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE);"
          "INSERT INTO p VALUES(1); INSERT INTO c VALUES(1);")
# A script, its exit status, and its output with --json: standard output, then standard error.
SCRIPTS = (
    (FAMILY + "DELETE FROM p; SELECT count(*) AS n FROM c", 0, '[{"n": 0}]'),
    (FAMILY + "INSERT INTO c VALUES(7)", 1, "dqlite-ctl: FOREIGN KEY constraint failed"),
    ("PRAGMA foreign_keys = OFF;" + FAMILY + "DELETE FROM p; SELECT count(*) AS n FROM c", 0, '[{"n": 1}]'),
    ("SELECT 1 AS a; ; -- one; two\nSELECT ';' AS [;] /* ; */; -- end", 0, '[{"a": 1}]\n[{";": ";"}]'),
    ("CREATE TABLE p(x); CREATE TRIGGER r AFTER INSERT ON p BEGIN DELETE FROM p; SELECT 1; END; INSERT INTO p VALUES(1); SELECT * FROM p", 0, "[]"),
    ("CREATE TABLE p(x); BEGIN; INSERT INTO p VALUES(1) RETURNING x; ROLLBACK; SELECT count(*) AS n FROM p", 0, '[{"x": 1}]\n[{"n": 0}]'),
    ("CREATE TEMP TABLE m(x); INSERT INTO m VALUES(4); SELECT x, last_insert_rowid() AS id, changes() AS n FROM m", 0, '[{"x": 4, "id": 1, "n": 1}]'),
    ("BEGIN; CREATE TABLE p(x); SELECT 1 AS a", 1,
     '[{"a": 1}]\ndqlite-ctl: the last transaction was rolled back: the statements end without COMMIT; add it'),
    ("SELECT 1 AS a; SELECT * FROM u; CREATE TABLE p(x)", 1, '[{"a": 1}]\ndqlite-ctl: no such table: u'),
    ("SELECT 1 AS a; SELECT nope", 1, '[{"a": 1}]\ndqlite-ctl: no such column: nope'),
    ("SELECT abs(column1) FROM (VALUES(1), (-9223372036854775808))", 1, "dqlite-ctl: integer overflow"),
    ("\n\nCREATE TABLE p(x\nUNIQUE); -- a;\n/* b\n*/ ;\nINSERT INTO p\nVALUES(1), (1);\nSELECT 1", 1,
     "dqlite-ctl: UNIQUE constraint failed: p.x (in the statement at line 7)"),
    ("CREATE TABLE p(x);\r\nSELEC 1;\r\n", 1, 'dqlite-ctl: near "SELEC": syntax error (in the statement at line 2)'),
    ("SELECT unheard_of()", 1, "dqlite-ctl: no such function: unheard_of"),
    ("SELECT dqlite_role()", 1, "dqlite-ctl: wrong number of arguments to function dqlite_role()"),
    ("SELECT 'open", 1, 'dqlite-ctl: unrecognized token: "\'open"'),
    ("PRAGMA user_version = 3; PRAGMA user_version", 0, '[{"user_version": 3}]'),
    ("SELECT 1 AS a, 2 AS a, ? AS ''", 0, '[{"a": 1, "a": 2, "": null}]'),
    ("SELECT x'00ff' AS a, x'' AS b, '' AS c, NULL AS d, '[1]' AS e", 0, '[{"a": "00FF", "b": "", "c": "", "d": null, "e": "[1]"}]'),
    ("SELECT 1.0 AS a, 1798400822.786073 AS b, 0.1 + 0.2 AS c, 1e20 AS d, -9e999 AS e", 0,
     '[{"a": 1.0, "b": 1798400822.786073, "c": 0.30000000000000004, "d": 1e+20, "e": -9e999}]'),
    ("SELECT 9223372036854775807 AS a, -9223372036854775808 AS b", 0, '[{"a": 9223372036854775807, "b": -9223372036854775808}]'),
    ("SELECT CAST(x'61ff62c3' AS TEXT) AS a, 'a' || char(0) || 'b' AS b, char(128, 233) AS c", 0, '[{"a": "a\ufffdb\ufffd", "b": "610062", "c": "\x80é"}]'),
    ("CREATE TABLE p(d DATETIME, b BOOLEAN); INSERT INTO p VALUES(5, 1), ('2026-01-02', NULL); SELECT * FROM p", 0,
     '[{"d": 5, "b": 1},\n {"d": "2026-01-02", "b": null}]'),
    ("SELECT " + ", ".join(f"{i} AS c{i}" for i in range(100)), 0, json.dumps([{f"c{i}": i for i in range(100)}])),
    ("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 9000) SELECT i FROM n; SELECT 1 AS a", 0,
     json.dumps([{"i": i + 1} for i in range(9000)]).replace("}, ", "},\n ") + '\n[{"a": 1}]'),
    ("SELECT 1 WHERE 0", 0, "[]"),
    ("-- nothing", 0, "[]"))


class ParityTest(ControllingTest):
    def setUp(self):
        super().setUp()
        self.host = self.open("n1", "tls=n1.key")
        self.host.sql("CREATE TABLE t(x)")
        self.places = (self.here("n1"), self.there("n1", "/app.db"))

    def create(self, name):
        self.host.run(lambda: connect("file:n1/" + "".join("%%%02X" % byte for byte in name.encode()) + "?vfs=dqlite").execute("CREATE TABLE t(x)").fetchall())

    def test_scripts(self):
        for script, code, expected in SCRIPTS:
            said = []
            for place, form in ((place, form) for form in (("--json",), ()) for place in self.places):
                said.append(self.ctl("sql", *form, *place, input=script, code=code))
                for table in "cp":
                    self.host.sql(f"DROP TABLE IF EXISTS {table}")
            self.assertEqual([expected + "\n"] * 2 + [said[2]] * 2, said, script)

    def test_cr_line_ends_are_refused_but_crlf_works(self):
        insert = "INSERT INTO t VALUES(1)"
        for place in self.places:
            for script in (f"-- a\r{insert};\r", f"\ufeff-- it's\r-- b\r{insert}\n", f"{insert};\r{insert};\r", f"{insert} -- a\r, (2)",
                           f"SELECT 1;\n{insert} -- a\r, (2);\r", f"{insert}; -- a\r{insert};\nSELECT 1"):
                self.assertIn("CR line ends", self.ctl("sql", *place, input=script, code=2))
            for script in ("\ufeff-- a\r\nSELECT\r\n1;\r\n", "SELECT 1;\r", "-- a;\r\r\nSELECT 1", "SELECT 'a\rb' <> ''\n"):
                self.assertIn("1\n", self.ctl("sql", *place, input=script))
        self.assertEqual([], self.host.rows())

    def test_subcommands(self):
        self.create("other.db")
        for arguments, name, code, expected in (
                (("databases",), "", 0, "other.db"),
                (("databases", "--json"), "/ap.db", 0, "other.db"),
                (("verify",), "/ap.db", 0, " ok\n"),
                (("checkpoint",), "/ap.db", 0, "complete"),
                (("sql", "SELECT 1"), "/othr.db", 1, "did you mean other.db?"),
                (("sql", "CREATE TABLE u(x)"), "/app", 1, "did you mean app.db?"),
                (("backup", "b.db"), "/zzz.db", 1, "its databases are app.db and other.db"),
                (("backup", "b.db"), "", 2, "the node has 2 databases"),
                (("drop", "othre.db", "--yes"), "", 1, "did you mean other.db?"),
                (("drop", "../x.db", "--yes"), "", 1, "such as tenant.db"),
                (("remove", "0", "--yes"), "", 1, "there is no member"),
                (("role", self.addresses["n1"][:-1], "voter"), "", 1, f"did you mean {self.addresses['n1']}?")):
            here, there = (self.ctl(*arguments, *place, code=code).split(" To create")[0].split(" as in ")[0]
                           for place in (("--database", "n1" + name), self.there("n1", name)))
            self.assertEqual(here, there, arguments)
            self.assertIn(expected, here)
            self.assertNotIn("dqlite_", here)
        self.assertEqual(["app.db", "other.db"], sorted(path.name for path in (self.directory / "n1").glob("*.db")))

    def test_a_write_waits_for_the_lock_as_long_as_the_timeout_says(self):
        for place in self.places:
            self.host.sql("BEGIN IMMEDIATE")
            self.assertIn("lock", self.ctl("sql", "INSERT INTO t VALUES(1)", "--timeout", "100ms", *place, code=1))
            with Terminal(self.directory, "sql", "INSERT INTO t VALUES(2)", "--timeout", "1min", *place) as terminal:
                terminal.expect("running (")
                self.host.sql("ROLLBACK")
                self.assertEqual(0, terminal.exit_status())
        self.assertEqual([2, 2], self.host.rows())

    def test_the_functions_of_the_command_are_not_in_an_application(self):
        self.assertIn("no such function", self.host.fails("SELECT dqlite_ctl_probe()")[1])

    def test_what_needs_the_machine_says_so(self):
        for arguments, code in ((("found",), 2), (("recover",), 2), (("restore", "b.db"), 2), (("backup", "--all", "b"), 2),
                                (("key", "k.pem", "--client", "web"), 2), (("sql", "ATTACH 'x.db' AS x"), 1), (("sql", "VACUUM INTO 'x.db'"), 1)):
            self.assertIn("on a machine of the cluster, with --database", self.ctl(*arguments, *self.places[1], code=code))

    def test_reals_read_back_in_their_shortest_form_and_any_text_is_json(self):
        chance = random.Random(1)
        reals = [1.0, 100.0, 1e15, 1e16, 1e-4, 1e-5, 5e-324, 2.0 ** -44, 1.7976931348623157e308, 1798400822.786073]
        reals += [struct.unpack("<d", struct.pack("<Q", chance.getrandbits(62)))[0] for _ in range(100)]
        self.host.run(lambda: child.db.executemany("INSERT INTO t VALUES(?)", [(real,) for real in reals]).fetchall())
        self.assertEqual([f'{{"x":{real!r}}}' for real in reals], self.host.sql("SELECT * FROM dqlite_query(NULL, 'SELECT x FROM t')"))
        for place in self.places:
            self.assertEqual(["x", *map(repr, reals)], self.ctl("sql", "SELECT x FROM t", *place).split())
        for data in ("ff", "c0af", "eda080", "f4908080", "e282", "80", "c2"):
            row, = self.host.sql(f"SELECT * FROM dqlite_query(NULL, 'SELECT CAST(x''{data}41'' AS TEXT) AS x')")
            self.assertEqual({"x": "\ufffd" * (len(data) // 2) + "A"}, json.loads(row))

    def test_a_name_and_a_key_may_contain_any_character(self):
        key = self.directory / "a,b?tls=c &%41#.key"
        key.write_bytes((self.directory / "n1.key").read_bytes())
        key.chmod(0o600)
        for number, name in enumerate(("a,b.db", "a?b.db", "a?b=c&d.db", "a%41#.db", "a b.db")):
            self.create(name)
            remote = ("--node", f"{self.addresses['n1']}/{name}", "--tls", key)
            self.ctl("sql", f"INSERT INTO t VALUES({number})", *remote)
            self.assertEqual([{"x": number}], self.ctl_json("sql", "SELECT x FROM t", "--database", f"n1/{name}"))
            self.ctl("backup", f"{number}.db", *remote)
            self.assertEqual([str(number)], self.stock(f"{number}.db", "SELECT x FROM t"))

    def test_a_backup_goes_to_standard_output_and_leaves_no_file(self):
        self.host.sql("INSERT INTO t VALUES(randomblob(1000000))")
        self.ctl("backup", "b.db", *self.places[0])
        scratch = self.directory / "scratch"
        scratch.mkdir()

        def start(place):
            return subprocess.Popen([CTL, "backup", "-", *place], cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                    env={**os.environ, "TMPDIR": str(scratch)})
        for place in self.places:
            with start(place) as whole:
                content, said = whole.communicate()
            self.assertEqual((0, (self.directory / "b.db").read_bytes()), (whole.returncode, content))
            self.assertIn(b"to standard output", said)
            for stop, code in ((lambda command: command.stdout.close(), 1), (lambda command: command.send_signal(signal.SIGTERM), 143)):
                with start(place) as command:
                    command.stdout.read(1)
                    stop(command)
                    self.assertIn(b"incomplete", command.stderr.read())
                    self.assertEqual(code, command.wait())
            with start((place[0], place[1] + "x", *place[2:])) as failing:
                self.assertEqual((b"", 1), (failing.communicate()[0], failing.returncode))
            with Terminal(self.directory, "backup", "-", *place) as terminal:
                terminal.expect("is a terminal")
                self.assertEqual(2, terminal.exit_status())
        self.assertEqual(([], False), (os.listdir(scratch), (self.directory / "-").exists()))


class WithoutDatabaseTest(ControllingTest):
    def start_node(self, name, *options):
        node = subprocess.Popen([CTL.with_name("dqlite-run"), "--database", f"{name}/", "--listen", self.addresses[name], "--tls", f"{name}.key", *options],
                                cwd=self.directory, stderr=subprocess.DEVNULL)
        self.addCleanup(node.wait)
        self.addCleanup(node.kill)
        wait_until(lambda: self.run_ctl("status", "--database", name, code=None).stdout, "the node", 60)
        return node

    def test_the_cluster_is_changed_through_a_directory_or_an_address(self):
        here, there = ("--database", "n1", "--timeout", "1min"), (*self.there("n1"), "--timeout", "1min")
        first = self.start_node("n1", "--join", f"{self.addresses['n1']},127.0.0.1:{free_port()}", "--timeout", "1s")
        self.assertEqual({"leader": self.addresses["n1"]}, self.ctl_json("found", "--yes", *here))
        second = self.start_node("n2", "--join", self.addresses["n1"])
        self.ctl("wait", "--database", "n2")
        for place, role in ((here, "spare"), (there, "voter")):
            self.assertEqual({"role": role}, self.ctl_json("role", self.addresses["n2"], role, *place))
            self.ctl("checkpoint", *place)
            self.assertEqual([], self.ctl_json("databases", *place))
            self.assertIn("nothing was verified", self.ctl("verify", *place, code=1))
            self.assertIn("no database of that name", self.ctl("drop", "app.db", "--yes", *place, code=1))
        self.ctl("key", "web.pem", "--client", "web", *here)
        self.ctl("wait", "--node", self.addresses["n1"], "--tls", "web.pem")
        for node in (first, second):
            node.kill()
            node.wait()
        self.assertNotIn("dqlite_", self.ctl("recover", *here, code=2))
        self.assertIn("single-node cluster", self.ctl("recover", "--yes", *here))
        self.assertEqual(["dqlite-node"], os.listdir(self.directory / "n1"))

    def test_a_joining_node_does_not_claim_that_the_cluster_is_empty(self):
        self.start_node("n1", "--join", self.addresses["n2"])
        self.assertIn("this node has no database app.db, and no leader is known", self.ctl("sql", "SELECT 1", *self.here("n1"), code=1))

    def test_sql_creates_the_first_database(self):
        for name, place in (("n1", self.here("n1")), ("n2", self.there("n2", "/app.db"))):
            self.start_node(name)
            wait_until(lambda: "leader" in self.ctl("status", *place, code=None), "the cluster", 60)
            self.assertEqual([{"x": 1}], self.ctl_json("sql", "CREATE TABLE t AS SELECT 1 AS x; SELECT x FROM t", *place))
