"""What dqlite-ctl says about mistyped input, and how it finds a node that is stopped, slow or one of several."""

import os
import signal

from controlling import ControllingTest, Terminal
from processes import free_port, wait_until

ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"


class MistakesTest(ControllingTest):
    def test_wrong_usage_gets_the_cause_and_the_nearest_right_form(self):
        for typed, expected in (
                ("recovre", "did you mean 'recover'?"),
                ("remov", "did you mean 'remove'?"),
                ("db1:9001 status", "dqlite-ctl status --node db1:9001"),
                ("members", "did you mean 'status'?"),
                ("--status", "did you mean the subcommand 'status'?"),
                ("status --db x", "did you mean --database?"),
                ("status -database x", "did you mean --database?"),
                ("status --host db1", "did you mean --node?"),
                ("status --timout 1s", "did you mean --timeout?"),
                ("remove 1 -y", "did you mean --yes?"),
                ("key k --readonly", "did you mean --read-only?"),
                ("status --colour", "the options are --database, --node, --tls, --timeout, --json and --yes\n"),
                ("backup --database n1", "FILE is missing"),
                ("backup --all --database n1", "DIRECTORY is missing"),
                ("role 1 --database n1", "voter|standby|spare is missing"),
                ("checkpoint now --database n1", "'now' is one too many"),
                ("status db1:9001", "did you mean --node db1:9001?"),
                ("status n1/app.db", "did you mean --database n1/app.db?"),
                ("status --node db1:9001, db2:9001", "without spaces"),
                ("status --node http://db1:9001/", "did you mean --node db1:9001?"),
                ("status --node db1:9001/app.db?tls=k.pem", "did you mean --node db1:9001/app.db --tls k.pem?"),
                ("status --node /var/lib/app", "did you mean --database /var/lib/app?"),
                ("status --database db1:9001", "did you mean --node db1:9001?"),
                ("status --database file:///var/app.db?vfs=dqlite", "did you mean --database /var/app.db?"),
                ("wait --timeout 30 --database n1", "did you mean 30s?"),
                ("role 1 stanby --database n1", "did you mean 'standby'?"),
                ("role voter 1 --database n1", "did you mean 'role 1 voter'?"),
                ("archive lsit --database n1", "did you mean 'list'?"),
                ("history --most delete --database n1", "did you mean 'deleted'?"),
                ("sql dump.sql --database n1", "dqlite-ctl sql < dump.sql"),
                ("sql .tables --database n1", "sqlite3 shell")):
            self.assertIn(expected, self.ctl(*typed.split(), code=2), typed)
        self.assertEqual(self.ctl("backup", "--help"), self.ctl("backup", "-h"))

    def test_mistakes_that_only_a_node_or_a_file_shows(self):
        http = f"127.0.0.1:{free_port()}"
        (self.directory / "store").mkdir()
        host = self.open("n1", f"tls=n1.key&archive=store&http={http}")
        host.sql("CREATE TABLE t(x)")
        host.sql("SELECT dqlite_archive_now()")
        for typed, expected in (
                ("backup store/ --database n1/app.db", "it is a directory; name a new file, such as store/app.db"),
                ("backup store --database n1/app.db", "it is a directory"),
                ("restore --at latest --to store --database n1", "it is a directory"),
                ("restore - --database n1", "standard input"),
                ("key -", "standard output"),
                ("status --database n11/app.db", f"did you mean --database {self.directory}/n1/app.db?"),
                ("status --database .", f"did you mean --database {self.directory}/n1?"),
                (f"status --node {http}", "is an HTTP port"),
                (f"sql VACUUM --node {http}/app.db --tls n1.key", "is an HTTP port"),
                (f"status --node {self.addresses['n1']} --tls missing.key", "dqlite-ctl key"),
                (f"archive --archive store/{host.status('cluster_id')}", "did you mean --archive store/?"),
                (f"history --archive store/{host.status('cluster_id')}/log", "did you mean --archive store/?")):
            said = self.ctl(*typed.split(), code=1)
            self.assertIn(expected, said, typed)
            self.assertNotRegex(said.replace(str(self.directory), ""), "dqlite_|tls=")
        address = self.addresses["n1"]
        for untidy in (("STATUS", "--database", "n1/dqlite-node"), ("status", "--database", "n1/dqlite-node/"),
                       ("history", "--since", "1 hour ago", "--database", "n1"), ("role", f" {address}/", "Voter", "--database", "n1"),
                       *(("sql", "SELECT 1", "--tls", "n1.key", "--node", node) for node in (f" {address}/ ", f"{address}//app.db/", f"{address},"))):
            self.ctl(*untidy)


class ContactTest(ControllingTest):
    def test_a_stopped_node_is_reported_whatever_the_timeout(self):
        self.found().end()
        for place in (self.here("n1"), ("--database", "n1"), self.there("n1"), self.there("n1", "/app.db")):
            for command in (("status",), ("databases",), ("sql", "SELECT 1"), ("backup", "b.db"), ("transfer",)):
                said = self.ctl(*command, "--timeout", "1h", *place, code=1)
                self.assertRegex(said, "^dqlite-ctl: the node is not running.*; start the application")
                self.assertNotIn("may_host", said)

    def test_a_slow_node_is_waited_for_until_the_timeout_or_a_signal(self):
        host = self.open("n1", "tls=n1.key")
        host.sql("CREATE TABLE t(x)")
        for place in (self.here("n1"), self.there("n1")):
            host.stop()
            self.assertNotIn("not running", self.ctl("status", "--timeout", "1ms", *place, code=1))
            with Terminal(self.directory, "status", "--timeout", "1h", *place) as patient, \
                    Terminal(self.directory, "status", "--timeout", "1h", *place) as interrupted:
                interrupted.expect("asking the members (")
                interrupted.type("\x03")
                self.assertEqual(130, interrupted.exit_status())
                patient.expect("(5 s)")
                os.kill(host.pid, signal.SIGCONT)
                patient.expect("leader")
                self.assertEqual(0, patient.exit_status())

    def test_the_first_member_of_a_list_that_answers_is_used(self):
        self.form()
        nobody = [f"127.0.0.1:{free_port()}" for _ in range(2)]
        self.assertRegex(self.ctl("status", "--node", ",".join(nobody), code=1), f"no member has answered:\n.*{nobody[0]}.*\n.*{nobody[1]}")
        members = f"{nobody[0]}, {self.addresses['n3']}/,{self.addresses['n2']}"
        self.assertEqual(1, self.members("--node", members, "--tls", "n1.key")["n3"]["is_self"])
        self.nodes["n3"].stop()
        self.assertEqual(1, self.members("--node", members, "--tls", "n1.key")["n2"]["is_self"])
        self.ctl("sql", "INSERT INTO t VALUES(1)", "--timeout", "1min", DQLITE_NODE=members + "/app.db", DQLITE_TLS="n1.key")
        self.assertEqual([1], self.nodes["n1"].rows())

    def test_a_change_whose_outcome_is_unknown_is_not_sent_again(self):
        self.form()
        self.ctl("transfer", self.addresses["n1"], *self.here("n1"))
        script = f"INSERT INTO t VALUES(1); INSERT INTO t VALUES(({ENDLESS}))"
        with Terminal(self.directory, "sql", script, "--node", ",".join(self.addresses.values()), "--tls", "n1.key") as terminal:
            wait_until(lambda: self.nodes["n2"].rows(), "the first statement", 60)
            self.nodes["n1"].kill()
            terminal.expect("may or may not have taken effect")
            self.assertEqual(1, terminal.exit_status())
        self.assertEqual([1], self.nodes["n2"].rows())
