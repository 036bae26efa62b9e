"""At a terminal, `dqlite-ctl sql` is a shell, on the node's machine and with --node."""

import resource
import signal
import sys
import threading
from unittest import mock

from controlling import ControllingTest
from processes import free_port, wait_until
from proxy import Accepted, Proxy
from sql_shell import ENDLESS, SqlShell

FAMILY = ("DROP TABLE IF EXISTS c; DROP TABLE IF EXISTS p; CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p ON DELETE CASCADE);"
          "INSERT INTO p VALUES(1), (2); INSERT INTO c VALUES(1), (2);")
FAILED_MOVE = ("INSERT INTO mistyped SELECT * FROM t;", "DELETE FROM t;", "COMMIT;")
# Runs a job like a user's shell, but never resets the terminal. Linux suspends no job that lacks such a parent.
JOB_CONTROL = """
import os, signal, sys
signal.signal(signal.SIGTTOU, signal.SIG_IGN)
if (job := os.fork()) == 0:
    os.setpgid(0, 0)
    os.tcsetpgrp(0, os.getpid())
    os.execv(sys.argv[1], sys.argv[1:])
while os.WIFSTOPPED(os.waitpid(job, os.WUNTRACED)[1]):
    os.tcsetpgrp(0, os.getpid())
    input("suspended")
    os.tcsetpgrp(0, job)
    os.kill(job, signal.SIGCONT)
"""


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

    def test_a_fatal_signal_restores_the_terminal(self):
        for number in (signal.SIGQUIT, signal.SIGUSR1, signal.SIGABRT):
            shell = self.open_shell(*self.here("n1"))
            resource.prlimit(shell.process.pid, resource.RLIMIT_CORE, (0, 0))
            shell.enter("SELECT 1;")
            self.assertEqual(-number, shell.end_by(number))
            self.assertEqual(shell.first_settings, shell.settings())

    def test_ctrl_z_restores_the_terminal_until_the_shell_continues(self):
        shell = self.open_shell(*self.here("n1"), parent=(sys.executable, "-c", JOB_CONTROL))
        for _ in range(2):
            shell.type("SELECT")
            shell.expect("SELECT")
            shell.type("\x1a")
            shell.expect("suspended")
            self.assertEqual(shell.first_settings, shell.settings())

            shell.type("fg\n")
            wait_until(lambda: shell.settings() != shell.first_settings, "the mode for editing")
            shell.type(" 3 AS a;\x1bb\x1bb\x1bb1\n")
            self.assertIn("a\n13\n", shell.answer())

    def test_no_escape_sequence_inserts_text(self):
        for variables in ({}, self.without_libedit()):
            shell = self.open_shell(*self.here("n1"), **variables)
            for sequence in ("[1;5C", "[1;2D", "[15;2~", "[2~", "[200~", "[201~", "OP", "O2Q", "[[A", "[23$", "\x1b[C", "x", ";", "[<0;12;7M",
                             "[?1;2$y", "[97;5u", "]11;rgb:00/00/00\a", "P>|xterm;\x1b\\"):
                self.assertEqual("a\n12\n", shell.enter(f"SELECT 1\x1b{sequence}2 AS a;"), sequence)

    def test_keys_move_by_words(self):
        shell = self.open_shell(*self.here("n1"))
        self.host.sql("INSERT INTO t VALUES(1), (2)")
        self.assertEqual("1 row changed\n", shell.enter("DELETE FROM t x IS 1\x1b[1;5D\x1b[1;5D\x1b[1;5DWHERE \x1b[F;"))
        self.assertEqual("b\n2\n", shell.enter("wrong SELECT 12 AS b;\x1b[H\x1b[3;5~\x1b[1;5C\x1b[C\x1b[3~"))
        self.assertRegex(shell.enter("\x12AS b\x1b[C"), "\nb\n2\n$")  # the key ends a search

    def test_null_differs_from_every_text_only_in_the_shell(self):
        query = "SELECT NULL AS a, '-' AS b, 'NULL' AS c;"
        for shell in self.shells():
            self.assertEqual("a     b  c\nNULL  -  'NULL'\n", shell.enter(query))
        self.assertEqual("a  b  c\n-  -  NULL\n", self.ctl("sql", *self.here("n1"), input=query))

    def shells_with_a_row(self):
        for place, variables in ((self.here("n1"), {}), (self.there("n1"), self.without_libedit())):
            self.host.sql("REPLACE INTO t VALUES(1)")
            yield self.open_shell(*place, **variables)
            self.assertEqual([1], self.host.rows())

    def test_a_pasted_script_stops_at_its_first_error(self):
        for shell in self.shells_with_a_row():
            output = shell.paste("BEGIN;", "INSERT INTO t VALUES(2);", *FAILED_MOVE, "DROP TABLE", "t;")
            self.assertIn("the transaction was rolled back", output)
            self.assertEqual(3, output.count("not run: the input was already waiting at an earlier failure (no such table: mistyped)"))

            self.assertIn("not run", shell.paste("DELETE FROM t;", "DELETE FROM t;"))  # a late part
            shell.type("\x04")
            self.assertEqual(1, shell.process.wait())

    def test_a_script_stops_although_nothing_waits_at_its_error(self):
        for shell in self.shells_with_a_row():
            shell.paste("SELECT 1;", ".import t.csv t")
            shell.paste("DELETE FROM t;", "DELETE FROM t;")
            shell.type("DELETE FROM t;\n.quit\n")
            self.assertEqual(1, shell.process.wait())

    def test_a_script_that_is_longer_than_the_buffer_of_the_terminal_stops(self):
        for shell in self.shells_with_a_row():
            script = "\n".join(("BEGIN;", *FAILED_MOVE, *3000 * ["DELETE FROM t;"], ".quit\n"))
            writer = threading.Thread(target=shell.type, args=(script,))
            writer.start()
            for _ in range(3002):
                shell.expect("not run")
            writer.join()
            self.assertEqual(1, shell.process.wait())

    def test_a_script_and_its_end_may_arrive_before_the_first_prompt(self):
        for lines, status in ((["INSERT INTO t VALUES(1);"], 0), (["BEGIN;", *FAILED_MOVE], 1), (["BEGIN;", "DELETE FROM t;"], 1), (["DELETE FROM t"], 1)):
            shell = self.open_shell(*self.here("n1"), typed="\n".join(lines) + "\n\x04")
            self.assertEqual((status, [1]), (shell.process.wait(), self.host.rows()), lines)

    def test_a_line_that_the_terminal_has_truncated_before_the_first_prompt_is_not_run(self):
        shell = self.open_shell(*self.here("n1"), typed=f"INSERT INTO t VALUES({'0 + ' * 1500}1\n0);\n")
        shell.expect("too long for the terminal")
        shell.type("\x03")
        self.assertEqual([], self.host.rows())

    def test_the_user_continues_after_a_stopped_paste(self):
        shell = self.open_shell(*self.here("n1"))
        for number, key in enumerate("\n\x03"):
            shell.type("\x1b[200~wrong;\nDROP TABLE t;\n\x1b[201~")
            self.assertIn("not run", shell.answer() + shell.answer())
            shell.type(key)
            shell.answer()
            self.assertIn("committed", shell.paste("BEGIN;", f"INSERT INTO t VALUES({number});", "COMMIT;"))

        shell.paste("SELECT x", "FROM mistyped;")  # one statement is no script
        self.assertIn("x\n0\n1\n", shell.paste("SELECT x", "FROM t;"))
        shell.type("\x04")
        self.assertEqual(0, shell.process.wait())

    def test_a_transaction_with_an_error_needs_its_commit_twice(self):
        for shell in self.shells():
            for number, (begin, commit) in enumerate((("BEGIN;", "COMMIT;"), ("SAVEPOINT s;", "RELEASE s;"))):
                for line in (begin, f"INSERT INTO t VALUES({number});", "wrong;", "SAVEPOINT inner;", "RELEASE inner;"):
                    shell.enter(line)
                self.assertIn("was not run: a statement of this transaction has failed", shell.enter(commit))
                self.assertNotIn(number, self.host.rows())
                self.assertNotIn("error", shell.enter(commit.lower()))
                self.assertIn(number, self.host.rows())

            for line in ("BEGIN;", *FAILED_MOVE, "SELECT 1;"):
                shell.enter(line)
            shell.type("\x04")
            self.assertEqual((1, [0, 1]), (shell.process.wait(), self.host.rows()))

    def test_foreign_keys_are_as_in_a_script(self):
        for shell in self.shells():
            shell.enter(FAMILY)
            for line in ("BEGIN;", "DROP TABLE p;", "DROP TABLE missing;", "CREATE TABLE p(id INTEGER PRIMARY KEY);", "INSERT INTO p VALUES(1), (2);",
                         "COMMIT;", "COMMIT;", "DROP TABLE missing;", "DELETE FROM p WHERE id = 1;"):
                shell.enter(line)
            self.assertEqual([2], self.host.sql("SELECT p FROM c"))

            shell.paste("PRAGMA foreign_keys = OFF;", "DELETE FROM p;")
            self.assertEqual([2], self.host.sql("SELECT p FROM c"))

    def test_lines_are_edited_and_text_stays_text(self):
        shell = self.open_shell(*self.here("n1"), HOME=str(self.directory))
        files = set(self.directory.iterdir())
        self.assertEqual("a\n13\n", shell.enter("ELECT 12\x7f3 AS a;\x01S"))
        self.assertEqual("a\n13\n", shell.enter("\x1b[A"))

        self.assertIn("it is not valid UTF-8", shell.enter("INSERT INTO t VALUES('caf\udce9');"))
        shell.enter("ROLLBACK;")
        text = "é\t€😀"
        self.assertIn(text.encode().hex().upper(), shell.enter(f"SELECT\thex('{text}') AS a;"))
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
