"""dqlite-ctl against three encrypted nodes: healthy, with a member down, without a majority, and with wrong arguments."""

import contextlib
import json
import os
import re
import shutil
import signal
import sqlite3
import subprocess

import child
from child import connect
from controlling import CTL, ControllingTest, Terminal
from processes import free_port, wait_until
from sharing import TIMEOUT_S

SUBCOMMANDS = ("status", "wait", "transfer", "switchover", "forget", "remove", "role", "found", "recover", "databases", "files", "import", "checkpoint",
               "backup", "restore", "history", "archive", "drop", "verify", "key", "sql")
ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"


class UsageTest(ControllingTest):
    def test_each_subcommand_is_in_the_help_and_has_an_example_that_parses(self):
        listed = self.ctl("--help").split("Subcommands:\n")[1].split("\n\n")[0]
        self.assertEqual(("setup", "run", *SUBCOMMANDS), tuple(line.split()[0] for line in listed.splitlines()))
        for name in SUBCOMMANDS:
            self.assertEqual(self.ctl(name, "--help"), self.ctl("help", name))
            example = self.ctl(name, "--help").split("Example:\n")[1].strip()
            self.assertTrue(example.startswith(f"dqlite-ctl {name} "), example)
            done = self.shell(example.replace("2min", "1ms") + " --yes")
            self.assertEqual(1, done.returncode, (example, done.stderr))  # no node is running, but the usage is right

    def test_setup_and_run_have_a_help_text_with_an_example(self):
        for name, example in (("setup", "wiki.service"), ("run", "-- sqlite3")):
            self.assertEqual(self.ctl(name, "--help"), self.ctl("help", name))
            self.assertIn(f"Example:\n  dqlite-ctl {name} {example} ", self.ctl("help", name))

    def test_the_version_is_that_of_the_library(self):
        version = self.program(lambda: print(connect(":memory:").execute("SELECT dqlite_version()").fetchone()[0]))
        self.assertEqual(f"dqlite-ctl {version}", self.ctl("--version"))

    def test_wrong_usage_exits_with_2_and_changes_nothing(self):
        here, there = ("--database", "n1/app.db"), ("--node", self.addresses["n1"])
        before = sorted(self.directory.rglob("*"))
        for arguments, message in (
                ((), "usage: dqlite-ctl SUBCOMMAND"),
                (("stauts",), "did you mean 'status'?"),
                (("status",), "no node was specified"),
                (("status", "--databse", "n1/app.db"), "unknown option --databse"),
                (("status", "--database"), "--database requires a value"),
                (("status", "--json=1", *here), "--json takes no value"),
                (("status", *here, *there), "cannot be combined"),
                (("status", *here, "--database", "n2/app.db"), "is given twice"),
                (("status", "--database", "file:n1/app.db?vfs=dqlite"), "it is a URI"),
                (("status", "--node", "http://127.0.0.1/"), "is not an address"),
                (("status", "--client", "x", *here), "options of 'dqlite-ctl key' only"),
                (("status", "n1/app.db"), "wrong number of arguments"),
                (("wait", "--timeout", "30", *here), "with a unit"),
                (("wait", "--timeout", "soon", *here), "invalid --timeout"),
                (("transfer", "1", "2", *here), "usage: dqlite-ctl transfer [MEMBER]"),
                (("remove", *here), "usage: dqlite-ctl remove MEMBER"),
                (("role", "1", *here), "wrong number of arguments"),
                (("role", "voter", "1", *here), "unknown role '1'"),
                (("found", *there), "does not work with --node"),
                (("recover", *there), "does not work with --node"),
                (("checkpoint", "now", *here), "wrong number of arguments"),
                (("backup", *here), "usage: dqlite-ctl backup FILE"),
                (("backup", "--all", *here), "--all DIRECTORY"),
                (("backup", "--all", "b", *there), "does not work with --node"),
                (("drop", "--all", "app.db", *here), "--all is not an option of 'drop'"),
                (("restore", "b.db", *there), "does not work with --node"),
                (("restore", *here), "wrong number of arguments"),
                (("restore", "b.db", "--to", "c.db", *here), "give either FILE, or --at MOMENT and --to FILE"),
                (("restore", "b.db", "--archive", "n2"), "give either FILE"),
                (("restore", "b.db", "--at", "latest", *here), "give --at MOMENT and --to FILE"),
                (("restore", "--at", "latest", "--to", "c.db"), "no archive was specified"),
                (("history", *there), "does not work with --node"),
                (("history", "--most", "rows", *here), "invalid --most"),
                (("history", "--limit", "0", *here), "invalid --limit"),
                (("archive", "--since", "1h", *here), "--since is not an option of 'archive'"),
                (("status", "--archive", "n2", *here), "--archive is not an option of 'status'"),
                (("verify", "app.db", *here), "wrong number of arguments"),
                (("key",), "usage: dqlite-ctl key FILE"),
                (("key", "k.pem", "--read-only"), "requires --client"),
                (("key", "k.pem", "--client", "report"), "no node was specified"),
                (("sql", " ", *here), "no SQL statement"),
                (("sql", "SELECT", "1", *here), "wrong number of arguments")):
            self.assertIn(message, self.ctl(*arguments, code=2), arguments)
        self.assertEqual(before, sorted(self.directory.rglob("*")))

    def test_a_node_that_is_not_running_is_reported_and_never_started(self):
        self.assertIn("there is no node in", self.ctl("status", *self.here("n1"), code=1))
        self.assertIn("there is no node in", self.ctl("recover", "--yes", *self.here("n1"), code=1))
        self.assertEqual([], list((self.directory / "n1").iterdir()))
        self.assertIn("Connection refused", self.ctl("status", *self.there("n1"), code=1))
        self.assertIn("timed out waiting for the node to be ready", self.ctl("wait", "--timeout", "1ms", *self.there("n1"), code=1))
        host = self.found()
        boots = host.status("boot_counter")
        host.end()
        self.assertIn("the node is not running", self.ctl("sql", "SELECT 1", *self.here("n1"), code=1))
        self.assertEqual(boots + 1, self.enter().status("boot_counter"))

    def test_a_cluster_key_needs_no_node_and_replaces_no_file(self):
        self.assertEqual(16, len(self.ctl_json("key", "new.key")["fingerprint"]))
        self.assertIn("already exists", self.ctl("key", "new.key", code=1))

    def test_wait_returns_once_found_has_created_the_cluster(self):
        waiting = subprocess.Popen([CTL, "wait", *self.here("n1")], cwd=self.directory, stdout=subprocess.PIPE, text=True)
        self.addCleanup(waiting.kill)
        self.enter(f"{self.uri('n1')}&join={self.addresses['n1']},127.0.0.1:{free_port()}".replace("60s", "200ms"))
        wait_until(lambda: re.search(r"joining(.|\n)*warning: .*dqlite-ctl found --database", self.ctl("status", *self.there("n1"), code=1)),
                   "the advice", TIMEOUT_S)
        self.assertIn("--yes", self.ctl("found", *self.here("n1"), code=2))
        self.assertIsNone(waiting.poll())
        self.assertEqual({"leader": self.addresses["n1"]}, self.ctl_json("found", "--yes", *self.here("n1")))
        self.assertEqual(("the node is ready\n", None), waiting.communicate())
        self.assertEqual(0, waiting.returncode)


class HealthyTest(ControllingTest):
    def setUp(self):
        super().setUp()
        self.form()

    def test_status_shows_each_member_from_any_node(self):
        for where in (self.here("n2"), ("--database", "n3/"), self.there("n3")):
            wait_until(lambda: [member["lag"] for member in self.members(*where).values()] == [0, 0, 0], "no lag")
            heading, *lines = map(str.split, self.ctl("status", *where).splitlines())
            self.assertEqual(["ID", "ADDRESS", "ROLE", "STATE", "LAG", "VERSION"], heading)
            self.assertEqual([[address, "voter"] for address in self.addresses.values()], [line[1:3] for line in lines])
            self.assertEqual(["follower", "follower", "leader"], sorted(line[3] for line in lines))
            self.assertEqual({"ready": True}, self.ctl_json("wait", *where))
        self.assertEqual(3, self.ctl("status", DQLITE_DATABASE="n1/app.db", DQLITE_LISTEN="nonsense", DQLITE_NODE="nonsense").count("voter"))
        self.assertEqual(3, self.ctl("status", DQLITE_NODE=self.addresses["n1"], DQLITE_TLS='"n1.key"\r').count("voter"))
        self.assertIn("add --tls KEY", self.ctl("status", "--node", self.addresses["n1"], code=1))
        self.assertEqual([3], self.nodes["n2"].sql("SELECT sum(is_ready) FROM dqlite_health"))

    def test_status_shows_a_problem_that_only_the_member_itself_knows(self):
        (self.directory / "other").write_bytes(b"x" * 4096)
        (self.directory / "other").rename(self.directory / "n3" / "app.db")
        wait_until(lambda: self.members(*self.here("n1"))["n3"]["is_ready"] == 0, "the problem")
        self.assertRegex(self.ctl("status", *self.here("n1"), code=1), rf"warning: {self.addresses['n3']}: .*n3/app\.db")

    def test_members_are_changed_by_id_or_by_address(self):
        self.assertEqual({"leader": self.addresses["n2"]}, self.ctl_json("transfer", self.addresses["n2"], *self.there("n3")))
        number = self.members(*self.here("n1"))["n3"]["id"]
        self.assertEqual(f"member {number} is now a spare\n", self.ctl("role", number, "Spare", *self.there("n1")))
        self.assertIn("spare", self.ctl("status", *self.here("n2")))  # a spare is not ready, but the cluster is healthy
        self.assertEqual({"role": "voter"}, self.ctl_json("role", number, "voter", *self.here("n1")))
        self.assertIn("there is no member", self.ctl("remove", "x'); DROP TABLE t; --", "--yes", *self.there("n1"), code=1))
        self.assertIn("already a member", self.ctl("found", "--yes", *self.here("n1"), code=1))
        for confirmation in ((), ("--yes",)):
            self.assertIn("nothing to recover", self.ctl("recover", *confirmation, *self.here("n1"), code=1))

    def test_remove_asks_first(self):
        command = ("remove", self.addresses["n3"], *self.here("n1"))
        self.assertIn("add --yes", self.ctl(*command, code=2))
        for answer, code in (("\n", 1), ("no\n", 1), ("\x04", 1), ("\x03", 130), (" Yes\n", 0)):
            self.assertEqual(3, len(self.members(*self.here("n1"))))
            with Terminal(self.directory, *command) as terminal:
                terminal.expect(f"({self.addresses['n3']}, voter, ")
                terminal.expect("[y/N] ")
                terminal.type(answer)
                self.assertEqual(code, terminal.exit_status(), answer)
        wait_until(lambda: list(self.members(*self.here("n1"))) == ["n1", "n2"], "the removal")

    def test_sql_prints_the_same_rows_here_and_remotely(self):
        self.ctl("sql", *self.here("n2"), input="\ufeff-- values\r\nBEGIN; INSERT INTO t VALUES(1), (2.5), (NULL), (x'00ff');\r\n"
                                                "INSERT INTO t VALUES('é' || char(10, 27)), (9e999); COMMIT;\r\n")
        for where in (self.here("n2"), self.there("n3")):
            self.assertEqual([{"x": x} for x in (1, 2.5, None, "00FF", "é\n\x1b", float("inf"))], self.ctl_json("sql", "SELECT x FROM t", *where))
            self.assertEqual("x     n\n1     1\n2.5   2\n-     3\n00FF  4\né\\n\ufffd  5\n",
                             self.ctl("sql", "-- five\nSELECT x, rowid AS n FROM t LIMIT 5", *where))
            self.assertEqual([], self.ctl_json("sql", "DELETE FROM t WHERE 0", *where))
            self.assertIn("no such table: u", self.ctl("sql", "SELECT * FROM u", *where, code=1))
        self.assertIn("rolled back", self.ctl("sql", "BEGIN; DELETE FROM t", *self.here("n2"), code=1))
        self.assertIn("rolled back", self.ctl("sql", "BEGIN; DELETE FROM t", *self.there("n2"), code=1))
        self.assertEqual([{"n": 6}], self.ctl_json("sql", "SELECT count(*) AS n FROM t", *self.there("n1")))
        self.assertIn("typo.db", self.ctl("sql", "CREATE TABLE u(x)", "--database", "n1/typo.db", code=1))
        self.assertFalse((self.directory / "n1" / "typo.db").exists())

    def test_with_several_databases_data_needs_a_name_and_the_cluster_does_not(self):
        self.assertIn("has no database second.db", self.ctl("sql", "CREATE TABLE u(x)", *self.there("n1", "/second.db"), code=1))
        self.enter("file:n1/second.db?vfs=dqlite").sql("CREATE TABLE u(x)")
        self.assertIn("the node has 2 databases", self.ctl("backup", "b.db", *self.there("n1"), code=2))
        self.assertEqual({"ok"}, {row["result"] for row in self.ctl_json("verify", *self.there("n1"))})
        self.assertGreater(self.ctl_json("checkpoint", "--database", "n1")["index"], 0)

    def test_a_client_key_has_only_its_rights(self):
        self.ctl("key", "reader.pem", "--client", "report", "--read-only", *self.here("n2"))
        self.ctl("key", "writer.pem", "--client", "web", *self.here("n2"))
        reader, writer = (("--node", self.addresses["n3"], "--tls", key) for key in ("reader.pem", "writer.pem"))
        self.ctl("status", *reader)
        self.ctl("sql", "INSERT INTO t VALUES(1)", *writer)
        self.assertIn("readonly", self.ctl("sql", "INSERT INTO t VALUES(1)", *reader, code=1))
        self.assertIn("a client key cannot change the members", self.ctl("remove", 1, "--yes", *writer, code=1))
        self.assertIn("not authorized", self.ctl("sql", f"SELECT * FROM dqlite_health('{self.addresses['n1']}')", *writer, code=1))

    def test_drop_asks_first_and_needs_the_right_to_write(self):
        self.ctl("key", "web.pem", "--client", "web", *self.here("n1"))
        self.ctl("key", "report.pem", "--client", "report", "--read-only", *self.here("n1"))
        for name in ("a.db", "b.db"):
            self.nodes["n1"].run(lambda: connect(f"file:n1/{name}?vfs=dqlite&timeout=60s").execute("CREATE TABLE t(x)").fetchall())
        remote = ("--node", self.addresses["n2"], "--yes", "--tls")
        self.assertIn("add --yes", self.ctl("drop", "a.db", *self.here("n2"), code=2))
        self.assertIn("not authorized", self.ctl("drop", "a.db", *remote, "report.pem", code=1))
        self.assertIn("no database of that name", self.ctl("drop", "c.db", *remote, "web.pem", code=1))
        self.assertRegex(self.ctl("drop", "a.db", *remote, "web.pem"), r"^dropped a.db at log index \d+\n$")
        self.assertGreater(self.ctl_json("drop", "b.db", "--yes", *self.here("n3"))["index"], 0)
        wait_until(lambda: not list(self.directory.glob("n?/[ab].db")), "the files to go")

    def test_a_backup_is_restored_on_all_members_and_a_bad_file_on_none(self):
        self.nodes["n1"].sql("INSERT INTO t SELECT randomblob(500) FROM pragma_function_list")
        rows = self.nodes["n1"].sql("SELECT count(*) FROM t")
        backup = self.directory / "my backup?#%.db"
        self.assertEqual({"file": backup.name, "bytes": self.ctl_json("backup", "local.db", *self.here("n1"))["bytes"]},
                         self.ctl_json("backup", backup.name, *self.there("n1")))
        self.assertIn("already exists", self.ctl("backup", backup, *self.here("n1"), code=1))
        self.nodes["n1"].sql("DELETE FROM t")
        content = backup.read_bytes()
        for name, data in (("empty.db", b""), ("line.db", b"\n"), ("text.db", b"CREATE TABLE t(x);\n" * 100), ("cut.db", content[:8192]),
                           ("corrupt.db", content[:4096] + b"\xff" * 4096 + content[8192:])):
            (self.directory / name).write_bytes(data)
        self.stock("pages.db", "PRAGMA page_size = 1024; CREATE TABLE t(x)")
        for name, message in (("missing.db", "No such file"), ("empty.db", "is empty"), ("text.db", "not a database"), ("cut.db", "malformed"),
                              ("line.db", "too short"), ("corrupt.db", "corrupt"),
                              ("pages.db", "page size is 1024"), ("n2/app.db", "directory of a node"), ("n2", "directory")):
            self.assertRegex(self.ctl("restore", name, "--yes", *self.here("n2"), code=1), f"cannot restore {name}: .*{message}")
        self.assertIn("add --yes", self.ctl("restore", backup, *self.here("n2"), code=2))
        self.assertEqual([0], self.nodes["n1"].sql("SELECT count(*) FROM t"))
        self.assertEqual(f"restored app.db from {backup}\n", self.ctl("restore", backup, "--yes", *self.here("n2")))
        wait_until(lambda: all(node.sql("SELECT count(*) FROM t") == rows for node in self.nodes.values()), "the rows")
        self.assertEqual([backup], list(self.directory.glob("my*")))
        self.assertEqual(3, self.ctl("verify", *self.here("n3")).count(" ok\n"))

    def test_the_transaction_limit_of_the_application_refuses_neither_a_restore_nor_a_script(self):
        self.stock("large.db", "CREATE TABLE t AS SELECT zeroblob(1500000) AS x")
        self.ctl("restore", "large.db", "--yes", *self.here("n2"), DQLITE_MAX_TRANSACTION="1")
        self.assertEqual(["1500000"], self.stock("n2/app.db", "SELECT length(x) FROM t"))
        for limit in ("1", "none", "8GB"):
            self.ctl("sql", "VACUUM", *self.here("n2"), DQLITE_MAX_TRANSACTION=limit)

    def test_a_restore_writes_only_the_pages_that_differ(self):
        self.nodes["n1"].sql("CREATE TABLE large AS SELECT randomblob(1500000) AS x")
        self.ctl("backup", "before.db", *self.here("n1"))
        self.nodes["n1"].insert(1)
        self.ctl("checkpoint", *self.here("n1"))
        with contextlib.closing(sqlite3.connect(self.directory / "n1/app.db", isolation_level=None)) as reader:
            reader.executescript("BEGIN; SELECT count(*) FROM t")  # keeps the frames from the file
            self.ctl("restore", "before.db", "--yes", *self.here("n1"))
            self.assertEqual(2, self.nodes["n1"].status("wal_frames"))
        self.assertEqual([0], self.nodes["n1"].sql("SELECT count(*) FROM t"))

    def test_a_file_that_is_replaced_after_its_check_is_not_restored(self):
        self.stock("checked.db", "CREATE TABLE checked(x)")
        self.stock("other.db", "CREATE TABLE other(x)")
        with Terminal(self.directory, "restore", "checked.db", *self.here("n1")) as terminal:
            terminal.expect("on every member?")
            (self.directory / "other.db").rename(self.directory / "checked.db")
            terminal.type("yes\n")
            terminal.expect("has changed since it was checked")
            self.assertEqual(1, terminal.exit_status())
        self.assertEqual([0], self.nodes["n1"].sql("SELECT count(*) FROM t"))

    def test_a_backup_behind_a_link_is_restored_with_its_wal(self):
        with contextlib.closing(sqlite3.connect(self.directory / "open.db")) as source:
            source.executescript("PRAGMA journal_mode = wal; CREATE TABLE t(x); PRAGMA wal_checkpoint; INSERT INTO t VALUES(7)")
            (self.directory / "latest.db").symlink_to("open.db")
            self.ctl("restore", "latest.db", "--yes", *self.here("n2"))
        self.assertEqual([7], self.nodes["n2"].rows())

    def test_a_spare_shows_a_dead_member_that_joined_later(self):
        self.ctl("role", self.addresses["n3"], "spare", *self.here("n1"))
        self.addresses["n4"] = f"127.0.0.1:{free_port()}"
        (self.directory / "n4").mkdir()
        self.open("n4", "tls=n1.key", joins=True).kill()
        members = self.members(*self.here("n3"))
        self.assertEqual((0, None), (members["n4"]["is_ready"], members["n3"]["problem"]))
        self.assertNotIn("dqlite_recover", self.ctl("status", *self.here("n3"), code=1))

    def test_a_member_that_has_lost_its_directory_is_neither_healthy_nor_ready(self):
        self.nodes["n3"].kill()
        shutil.rmtree(self.directory / "n3")
        (self.directory / "n3").mkdir()
        self.open("n3")
        self.assertRegex(self.ctl("status", *self.here("n3"), code=1), "warning: .*(does not belong to a cluster|this node is new)")
        self.assertIn("nothing was verified", self.ctl("verify", *self.here("n3"), code=1))
        wait_until(lambda: self.nodes["n3"].status("warning"), "the warning")
        self.assertRegex(self.ctl("status", *self.here("n3"), code=1), "warning: address conflict: .*this node is new")
        self.assertIn("address conflict", self.ctl("wait", "--timeout", "1ms", *self.here("n3"), code=1))

    def test_nothing_begins_after_a_signal(self):
        self.nodes["n1"].insert(1)
        self.nodes["n3"].stop()  # so that the search for the database's name takes long
        command = subprocess.Popen([CTL, "sql", "DELETE FROM t", *self.there("n1")], cwd=self.directory, stderr=subprocess.PIPE, text=True)
        wait_until(lambda: self.nodes["n1"].status("clients") or command.poll() is not None, "the client")
        if command.poll() is not None:
            self.skipTest("the machine paused, and the command has finished")
        command.terminate()
        self.assertEqual(("dqlite-ctl: interrupted; nothing was changed\n", 143), (command.communicate()[1], command.returncode))
        self.assertEqual([1], self.nodes["n1"].rows())

    def test_long_work_shows_progress_and_ctrl_c_leaves_nothing_half_done(self):
        for where in (self.here("n2"), self.there("n2")):
            with Terminal(self.directory, "sql", f"INSERT INTO t VALUES(({ENDLESS}))", *where) as terminal:
                terminal.expect("running (")
                terminal.type("\x03")
                self.assertEqual(130, terminal.exit_status())
        # The restore waits for the write lock when the signal arrives, and then copies its first pages.
        with sqlite3.connect(self.directory / "large.db") as large:
            large.executescript("CREATE TABLE other(x); INSERT INTO other VALUES(zeroblob(10000000))")
        self.nodes["n1"].sql("BEGIN IMMEDIATE")
        with Terminal(self.directory, "restore", "large.db", "--yes", "--timeout", "1min", *self.here("n1")) as terminal:
            terminal.expect("restoring: 0 %")
            terminal.type("\x03")
            terminal.expect("stopping")
            self.nodes["n1"].sql("ROLLBACK")
            terminal.expect("nothing was changed")
            self.assertEqual(130, terminal.exit_status())
        self.assertEqual([{"n": 0}], self.ctl_json("sql", "SELECT count(*) AS n FROM t", *self.there("n1")))
        self.nodes["n3"].stop()
        with Terminal(self.directory, "backup", "b.db", *self.there("n3", "/app.db")) as terminal:
            terminal.expect("writing b.db")
            os.kill(terminal.pid, signal.SIGTERM)
            self.assertEqual(143, terminal.exit_status())
        self.assertEqual([], list(self.directory.glob("b.db*")))


class DegradedTest(ControllingTest):
    def test_with_a_member_down_everything_works_and_status_says_what_to_do(self):
        self.form()
        self.nodes["n3"].kill()
        self.assertIn(self.members(*self.here("n2"))["n3"]["state"], ("unreachable", "silent"))
        self.ctl("sql", "INSERT INTO t VALUES(1)", *self.there("n2"))
        wait_until(lambda: all(self.members(*self.here(name))["n3"]["state"] == "silent" for name in ("n1", "n2")), "the silence")
        down = self.addresses["n3"]
        for where in (self.here("n2"), self.there("n1")):
            self.assertRegex(self.ctl("status", *where, code=1),
                             rf"{down} +voter +silent for \d+ s +([1-9]\d*|-) .*\n"
                             rf"warning: {down} is not responding; start it or, .* add a new machine first and then run: \S*dqlite-ctl remove {down} --.*\n\Z")
            self.ctl("wait", *where)
            self.ctl("checkpoint", *where)
        self.assertRegex(self.ctl("verify", "--timeout", "1s", *self.here("n1"), code=1), rf"{down} .* no answer\nwarning: {down}: ")
        self.ctl("backup", "b.db", *self.there("n2"))
        self.ctl("restore", "b.db", "--yes", *self.here("n2"))
        self.ctl("key", "c.pem", "--client", "web", *self.here("n2"))
        self.ctl("transfer", down, *self.here("n2"), code=1)
        self.ctl("transfer", *self.here("n2"))
        self.assertIn("already a member", self.ctl("found", "--yes", *self.here("n1"), code=1))
        self.assertIn("nothing to recover", self.ctl("recover", "--yes", *self.here("n1"), code=1))
        self.ctl("role", down, "standby", *self.there("n2"))
        self.assertRegex(self.ctl("remove", down, *self.there("n2"), code=2), "two voters are left.*add a new machine first")
        removed = self.run_ctl("remove", down, "--yes", "--json", *self.there("n2"))
        self.assertEqual({"members": 2}, json.loads(removed.stdout))
        self.assertIn("writes stop", removed.stderr)
        wait_until(lambda: self.ctl_json("status", *self.here("n1"), code=None)["healthy"], "a healthy cluster")
        self.expect_voters(self.nodes["n1"], 2)

    def test_status_fails_for_two_members_with_one_voter_until_that_is_chosen(self):
        self.open("n1").sql("CREATE TABLE t(x)")
        self.add("n2")
        self.expect_warning(self.nodes["n1"], "one disk")
        for name in ("n1", "n2"):
            self.assertRegex(self.ctl("status", *self.here(name), code=1), "one disk.*voters=1.*voters=2.* role ")

        for voters in (1, 2, 3, 1):
            for name in ("n1", "n2"):
                self.nodes.pop(name).end()
            nodes = [self.idle(), self.idle()]
            for name, node in zip(("n1", "n2"), nodes):
                node.send(child.enter, self.uri(name, f"tls={name}.key&voters={voters}"))
            for name, node in zip(("n1", "n2"), nodes):
                node.answer()
                self.nodes[name] = node
            self.expect_voters(self.nodes["n1"], min(voters, 2))
            wait_until(lambda: self.ctl_json("status", *self.here("n1"), code=None)["healthy"], f"a healthy cluster with voters={voters}")

    def test_without_a_majority_status_and_a_stale_backup_work_and_changes_fail_until_recover(self):
        self.form()
        self.nodes["n1"].insert(1)
        self.ctl("backup", "before.db", *self.here("n1"))
        self.nodes["n2"].kill()
        self.nodes["n3"].kill()
        wait_until(lambda: self.members(*self.here("n1"))["n1"]["is_ready"] == 0, "the loss of the leader")
        for where in (self.here("n1"), self.there("n1")):
            said = self.ctl("status", *where, code=1)
            self.assertRegex(said, r"leaderless(.|\n)*no leader is known(.|\n)*dqlite-ctl recover --database")
            self.assertNotIn("dqlite-ctl remove", said)
        self.assertIn("may lack recent transactions", self.ctl("backup", "b.db", "--allow-stale", *self.there("n1")))
        self.assertEqual(["1"], self.stock("b.db", "SELECT x FROM t"))
        self.assertEqual([{"x": 1}], self.ctl_json("sql", "--read", "local", "SELECT x FROM t", *self.here("n1")))
        self.ctl("key", "c.pem", "--client", "web", *self.here("n1"))
        quickly = ("--yes", "--timeout", "200ms", *self.here("n1"))
        for command in (("wait",), ("transfer",), ("remove", 1), ("role", 1, "spare"), ("sql", "DELETE FROM t"), ("restore", "before.db")):
            self.assertIn("no leader", self.ctl(*command, *quickly, code=1), command)
        self.assertIn("no leader", self.ctl("remove", 1, "--yes", *self.there("n1"), code=1))
        self.assertIn("already a member", self.ctl("found", *quickly, code=1))
        self.assertGreaterEqual(self.ctl("verify", *quickly, code=1).count("no answer\n"), 2)
        self.ctl("checkpoint", *quickly, code=None)
        self.nodes["n1"].end()
        self.assertRegex(self.ctl("recover", *self.here("n1"), code=2), r"Nothing was changed(.|\n)*add --yes")
        self.assertIn("is now a single-node cluster", json.loads(self.ctl("recover", "--json", *quickly))["result"])
        node = self.enter("file:n1/app.db?vfs=dqlite")
        self.assertEqual(5000, node.status("timeout_ms"))  # dqlite-ctl has left the node's settings alone
        node.insert(2)
        self.assertEqual([1, 2], node.rows())
        self.ctl("status", *self.there("n1"))

    def test_a_member_that_serves_no_clients_reports_its_health(self):
        self.form()
        self.nodes["n3"].end()
        self.open("n3", "tls=n3.key&clients=0")
        wait_until(lambda: self.members(*self.here("n1"))["n3"]["is_ready"] == 1, "the member")
        self.assertIn(self.members(*self.here("n1"))["n3"]["state"], ("follower", "leader"))
        self.ctl("status", *self.here("n1"))
