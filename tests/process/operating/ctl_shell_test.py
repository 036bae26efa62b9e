"""At a terminal, `dqlite-ctl sql` is a shell, on the node's machine and with --node."""

import signal
from unittest import mock

from controlling import ControllingTest
from processes import free_port
from proxy import Accepted, Proxy
from sql_shell import ENDLESS, SqlShell

FAMILY = ("DROP TABLE IF EXISTS c; DROP TABLE IF EXISTS p; CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE);"
          "INSERT INTO p VALUES(1), (2); INSERT INTO c VALUES(1), (2);")


class ShellTest(ControllingTest):
    def open_shell(self, *arguments, timeout="60s", **variables):
        shell = SqlShell(self.directory, *arguments, "--timeout", timeout, **variables)
        self.addCleanup(shell.close)
        return shell


class OneNodeTest(ShellTest):
    def setUp(self):
        super().setUp()
        self.host = self.open("n1", "tls=n1.key&idle=10min")
        self.host.sql("CREATE TABLE t(x UNIQUE)")

    def shells(self, **options):
        """Yields a local and a remote shell, each with an empty table."""
        for place in (self.here("n1"), self.there("n1")):
            self.host.sql("DELETE FROM t")
            yield self.open_shell(*place, **options)

    def without_libedit(self):
        for name in ("libedit.so.2", "libedit.so.0"):
            (self.directory / name).write_text("not a library")
        return {"LD_LIBRARY_PATH": str(self.directory)}

    def test_each_statement_gets_an_answer(self):
        for shell in self.shells():
            self.assertEqual("2 rows changed\nx\n1\na;b\n", shell.enter("INSERT INTO t VALUES(1), ('a;b'); SELECT x FROM t; -- ;"))
            self.assertEqual("no rows\n", shell.enter("SELECT x FROM t WHERE 0;"))
            self.assertEqual("1 row changed\n", shell.enter("WITH one(x) AS (SELECT 1) DELETE FROM t WHERE x IN one;"))
            self.assertEqual("error: no such table: u\nnote: the rest of the line was not run\n", shell.enter("SELECT * FROM u; DELETE FROM t;"))

            shell.paste("/* a comment", "DELETE FROM t;", "*/", "CREATE TRIGGER g AFTER DELETE ON t BEGIN", "  DELETE FROM t;")
            self.assertEqual("   ...> ", shell.prompt)
            self.assertEqual("ok\n", shell.enter("END;"))
            self.assertEqual(["a;b"], self.host.rows())

            self.assertEqual("name\nt\n", shell.enter(".tables"))
            self.assertIn("ON t BEGIN\n  DELETE FROM t;\nEND;\n", shell.enter(".schema T"))
            self.assertIn("did you mean '.tables'?", shell.enter(".tabels"))
            self.assertIn("Ctrl-C", shell.enter(".help"))
            rows = shell.enter("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 9000) SELECT i FROM n;")
            self.assertEqual(["i", *map(str, range(1, 9001))], rows.split())
            shell.enter("DROP TRIGGER g;")

    def test_discarded_input_fails_the_transaction(self):
        shell = self.open_shell(*self.here("n1"), **self.without_libedit())
        shell.enter("BEGIN; INSERT INTO t VALUES(1);")
        self.assertIn("discarded", shell.enter("INSERT INTO t VALUES('\0');"))
        self.assertIn("not run", shell.enter("COMMIT;"))
        self.assertEqual([], self.host.rows())

    def test_prompt_follows_the_transaction(self):
        for shell in self.shells():
            self.assertIn("idle=", shell.enter("BEGIN;"))
            for statement, answer, mark in (("INSERT INTO t VALUES(1);", "1 row", "*"), ("INSERT INTO t VALUES(1);", "still open", "*"),
                                            ("SAVEPOINT s; ROLLBACK TO s; RELEASE s;", "ok", "*"), ("COMMIT;", "committed", ""),
                                            ("SAVEPOINT s; INSERT INTO t VALUES(2);", "1 row", "*"), ("RELEASE s;", "ok", ""),
                                            ("BEGIN; DELETE FROM t;", "2 rows", "*"), ("ROLLBACK;", "rolled back", ""),
                                            ("COMMIT;", "no transaction is active", ""),
                                            ("BEGIN; INSERT OR ROLLBACK INTO t VALUES(1);", "was rolled back", "!"), ("DELETE FROM t;", "not run", "!"),
                                            ("COMMIT;", "error", ""), ("BEGIN WRONGLY;", "has not begun", "!"), ("ROLLBACK;", "ok", ""),
                                            ("wrong; BEGIN;", "not run", "!"), ("ROLLBACK;", "ok", "")):
                self.assertIn(answer, shell.enter(statement))
                self.assertEqual(f"app.db{mark}> ", shell.prompt, statement)
            self.assertEqual([1, 2], self.host.rows())

    def test_ctrl_c_cancels_typed_text_and_statements(self):
        for shell in self.shells():
            shell.enter("DELETE FROM t")
            shell.type("WHERE")
            shell.expect("WHERE")
            shell.type("\x03")
            shell.answer()
            self.assertEqual("app.db> ", shell.prompt)

            shell.enter("BEGIN; INSERT INTO t VALUES(1);")
            self.assertIn("cancelled\nthe transaction is still open", shell.cancel(f"{ENDLESS};"))
            self.assertEqual("committed\n", shell.enter("COMMIT;"))

            shell.enter("BEGIN; INSERT INTO t VALUES(2);")
            self.assertIn("cancelled\nthe transaction was rolled back", shell.cancel(f"INSERT INTO t {ENDLESS};"))
            shell.enter("ROLLBACK;")

            self.host.sql("BEGIN IMMEDIATE")
            self.assertIn("cancelled", shell.cancel("INSERT INTO t VALUES(3);"))
            self.host.sql("COMMIT")
            self.assertEqual("x\n1\n", shell.enter("SELECT x FROM t;"))
            self.assertIn("readonly database", shell.enter("PRAGMA query_only = 1; DELETE FROM t;"))  # and not the earlier error

    def test_every_exit_rolls_back_and_restores_the_terminal(self):
        for end in ("\x04", ".quit\n", signal.SIGTERM, signal.SIGHUP):
            for shell in self.shells():
                shell.enter("BEGIN; INSERT INTO t VALUES(1);")
                self.assertNotEqual(shell.first_settings, shell.settings(), "libedit is not installed")
                if isinstance(end, str):
                    shell.type(end)
                    self.assertEqual(0, shell.process.wait())
                else:
                    self.assertEqual(128 + end, shell.end_by(end))
                shell.expect("the open transaction was rolled back")
                self.assertEqual(shell.first_settings, shell.settings())
                self.assertEqual([], self.host.rows())

    def test_foreign_keys_are_as_in_a_script(self):
        for shell in self.shells():
            shell.enter(FAMILY)
            shell.paste("BEGIN;", "DROP TABLE p;", "DROP TABLE missing;", "CREATE TABLE p(id INTEGER PRIMARY KEY);", "INSERT INTO p VALUES(1), (2);",
                        "COMMIT;", "DROP TABLE missing;", "DELETE FROM p WHERE id = 1;")
            self.assertEqual([2], self.host.sql("SELECT p FROM c"))

            shell.paste("PRAGMA foreign_keys = OFF;", "DELETE FROM p;")
            self.assertEqual([2], self.host.sql("SELECT p FROM c"))

    def test_lines_are_edited_and_text_stays_text(self):
        shell = self.open_shell(*self.here("n1"), HOME=str(self.directory))
        files = set(self.directory.iterdir())
        self.assertEqual("a\n13\n", shell.enter("ELECT 12\x7f3 AS a;\x01S"))
        self.assertEqual("a\n13\n", shell.enter("\x1b[A"))

        text = "é\t€😀\udcff"
        self.assertIn(text.encode(errors="surrogateescape").hex().upper(), shell.enter(f"SELECT\thex('{text}') AS a;"))
        shell.paste("INSERT INTO t VALUES(1);", f"INSERT INTO t VALUES(length('{'x' * 5000}'));")
        self.assertEqual([1, 5000], self.host.rows())

        shell.type("\x04")
        self.assertEqual(0, shell.process.wait())
        self.assertEqual(files, set(self.directory.iterdir()))

    def test_plain_input_without_libedit(self):
        shell = self.open_shell(*self.there("n1"), "--json", **self.without_libedit())
        self.assertEqual(shell.first_settings, shell.settings())
        self.assertEqual('[{"a": 13}]\n', shell.enter("SELECT 12\x7f3 AS a;"))
        self.assertIn("too long", shell.enter(f"INSERT INTO t VALUES(1); -- {'x' * 5000}"))

        shell.enter("INSERT INTO t VALUES(2)")
        shell.type("\x03")
        shell.answer()
        self.assertEqual("", shell.enter(";"))
        shell.type("\x04")
        self.assertEqual(0, shell.process.wait())
        self.assertEqual([], self.host.rows())


class LostTransactionTest(ShellTest):
    def behind_proxy(self):
        port = free_port()
        self.proxy = Proxy(port, 0)
        self.addCleanup(self.proxy.end)
        self.host = self.enter(f"file:{self.directory}/n1/app.db?vfs=dqlite&listen=127.0.0.1:{port}&advertise=127.0.0.1:{self.proxy.port}")
        self.host.sql("CREATE TABLE t(x)")
        return self.open_shell("--node", f"127.0.0.1:{self.proxy.port}")

    def test_failover_refuses_the_rest_of_a_pasted_transaction(self):
        self.form()
        leader = self.cluster.leader()
        shell = self.open_shell(*self.there(leader))
        shell.paste(FAMILY, "PRAGMA foreign_keys = OFF;", "BEGIN;", "INSERT INTO t VALUES(1);")
        self.nodes[leader].kill()

        output = shell.paste("INSERT INTO t VALUES(2);", "INSERT INTO t VALUES(3);", "COMMIT;")
        self.assertIn("the transaction was rolled back", output)
        self.assertEqual(3, output.count("error: "), output)

        self.assertRegex(shell.enter("DELETE FROM p;"), "reconnected.*\n2 rows changed")
        self.assertEqual("no rows\np\n1\n2\n", shell.enter("SELECT x FROM t; SELECT p FROM c;"))

    def test_transfer_ends_a_transaction_but_not_the_shell(self):
        self.form()
        leader, (follower, _) = self.cluster.roles()
        shell = self.open_shell(*self.there(follower))
        shell.enter("BEGIN; SELECT x FROM t;")
        self.ctl("transfer", self.addresses[follower], *self.here(leader))
        self.assertIn("the transaction was rolled back", shell.enter("INSERT INTO t VALUES(1);"))
        self.assertIn("1 row changed", shell.enter("ROLLBACK; INSERT INTO t VALUES(2);"))
        self.assertEqual("x\n2\n", shell.enter("SELECT x FROM t;"))

    def test_idle_transaction_is_reported(self):
        host = self.open("n1", "tls=n1.key&idle=1s")
        host.sql("CREATE TABLE t(x)")
        shell = self.open_shell(*self.there("n1"))
        shell.enter("BEGIN; INSERT INTO t VALUES(1);")
        host.insert(2)  # waits for the rollback

        self.assertRegex(shell.paste("INSERT INTO t VALUES(3);", "INSERT INTO t VALUES(4);"), "(?s)was idle for.*not run")
        shell.enter("ROLLBACK;")
        self.assertEqual("x\n2\n", shell.enter("SELECT x FROM t;"))

    def test_outcome_is_unknown_only_if_the_commit_was_sent(self):
        shell = self.behind_proxy()
        shell.enter("BEGIN; INSERT INTO t VALUES(1);")
        self.proxy.cut()
        self.assertIn("the transaction was rolled back", shell.enter("COMMIT;"))

        forward = Accepted.data_received

        def cut_at_commit(end, data):
            if b"COMMIT" in data or b"(3)" in data:
                return self.proxy.cut()
            forward(end, data)

        with mock.patch.object(Accepted, "data_received", cut_at_commit):
            self.assertIn("may or may not have been committed", shell.enter("BEGIN; INSERT INTO t VALUES(2); COMMIT;"))
            self.assertIn("may or may not have taken effect", shell.enter("INSERT INTO t VALUES(3);"))

    def test_ctrl_c_that_comes_too_late_reports_the_success(self):
        shell = self.behind_proxy()
        forward, held = Accepted.data_received, []

        def hold_until_interrupt(end, data):
            if b"INSERT" in data:
                return held.append(data)
            forward(end, (held.pop() if held else b"") + data)

        with mock.patch.object(Accepted, "data_received", hold_until_interrupt):
            self.assertIn("1 row changed", shell.cancel("INSERT INTO t VALUES(1);"))
        self.assertEqual("x\n1\n", shell.enter("SELECT x FROM t;"))
