"""What dqlite-ctl says about mistyped input, and how it finds a node that is stopped, slow or one of several."""

import os
import signal
import socket
import socketserver
import struct
import threading

from controlling import ControllingTest, Terminal
from processes import free_port, wait_until
from protocol_client import DATABASE, LEADER, OPEN, SERVER, number, text

ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n"


class Server(socketserver.ThreadingTCPServer):
    """Calls `serve` with each connection to a port of the loopback interface, until the test ends."""
    daemon_threads = True

    def __init__(self, test, serve):
        super().__init__(("127.0.0.1", 0), lambda connection, *_: serve(connection))
        self.address = f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, daemon=True).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)


def relay(source, target):
    try:
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        pass


def delay_of(address, seconds):
    """Returns a function for `Server` that passes each connection on to `address` after a delay."""
    def serve(client):
        with socket.create_connection(address.split(":")) as node:
            threading.Timer(seconds, relay, (client, node)).start()
            relay(node, client)
    return serve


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
                ("status --colour", "the options are --database, --node-directory, --node, --tls, --timeout, --json and --yes\n"),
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
                ("key - --client web --database n1", "standard output"),
                ("status --database nn1/app.db", f"did you mean --database {self.directory}/n1/app.db?"),
                ("status --database .", f"did you mean --database {self.directory}/n1?"),
                (f"status --node {http}", "is an HTTP port"),
                (f"sql VACUUM --node {http}/app.db --tls n1.key", "is an HTTP port"),
                (f"status --node {self.addresses['n1']} --tls missing.key", "dqlite-ctl key"),
                (f"archive --archive store/{host.status('cluster_id')}", "did you mean --archive store/?"),
                (f"history --archive store/{host.status('cluster_id')}/log", "did you mean --archive store/?")):
            said = self.ctl(*typed.split(), code=1)
            self.assertIn(expected, said, typed)
            self.assertNotRegex(said.replace(str(self.directory), ""), "dqlite_|tls=")
        self.assertNotIn(" 0 KB", self.ctl("archive", "list", "--database", "n1"))
        address = self.addresses["n1"]
        for untidy in (("STATUS", "--database", "n1/dqlite-node"), ("status", "--database", "n1/dqlite-node/"),
                       ("history", "--since", "1 hour ago", "--database", "n1"), ("role", f" {address}/", "Voter", "--database", "n1"),
                       *(("sql", "SELECT 1", "--tls", "n1.key", "--node", node) for node in (f" {address}/ ", f"{address}//app.db/", f"{address},"))):
            self.ctl(*untidy)

    def test_another_node_database_or_member_is_not_suggested_for_a_lost_one(self):
        host = self.open("n1", "tls=n1.key")
        host.sql("CREATE TABLE t(x)")
        for name in ("node-a", "db-east", "store"):
            (self.directory / name / "dqlite-node").mkdir(parents=True)
        for lost in ("n2", "n2/", "n2/app.db", "n11/app.db", "n/app.db", "node-b", "node", "db-west", "store2", "storeb", "store.old"):
            self.assertNotIn("did you mean", self.ctl("recover", "--database", lost, code=1), lost)
        for typo in ("stroe", "stre/", "storre", "Store/"):
            self.assertIn(f"did you mean --database {self.directory}/store?", self.ctl("recover", "--database", typo, code=1), typo)
        self.assertNotIn("did you mean", self.ctl("drop", "app2.db", "--yes", *self.here("n1"), code=1))
        self.assertNotIn("did you mean", self.ctl("remove", self.addresses["n2"], "--yes", *self.here("n1"), code=1))

    def test_verify_names_no_address_for_a_node_that_has_none(self):
        host = self.enter("file:n1/app.db?vfs=dqlite")
        host.sql("CREATE TABLE t AS SELECT randomblob(20000)")
        host.sql("SELECT dqlite_checkpoint()")
        with open(self.directory / "n1/app.db", "r+b") as file:
            file.seek(-100, os.SEEK_END)
            file.write(b"x" * 100)
        self.assertRegex(self.ctl("verify", *self.here("n1"), code=1), r"\nwarning: \w")

    def test_a_recovery_that_would_be_refused_asks_for_no_confirmation(self):
        # No leader is known, and another survivor has newer data.
        self.form(voters=1)
        wait_until(lambda: self.nodes["n3"].sql("SELECT count(*) FROM dqlite_cluster WHERE role = 'standby'") == [2], "the standbys")
        self.nodes["n3"].kill()
        self.nodes["n1"].sql("INSERT INTO t VALUES(1)")
        wait_until(lambda: self.nodes["n2"].rows(), "the row")
        self.nodes["n1"].kill()
        self.assertIn("would be refused", self.ctl("recover", "--database", "n3", code=1))


class ContactTest(ControllingTest):
    def test_a_stopped_node_is_reported_whatever_the_timeout(self):
        self.found().end()
        for place in (self.here("n1"), ("--database", "n1"), self.there("n1"), self.there("n1", "/app.db")):
            for command in (("status",), ("databases",), ("sql", "SELECT 1"), ("backup", "b.db"), ("transfer",)):
                said = self.ctl(*command, "--timeout", "1h", *place, code=1)
                self.assertRegex(said, "^dqlite-ctl: the node is not running.*; start the application")
                self.assertNotIn("may_host", said)
                self.assertEqual(place[0] == "--node", "there with --database" in said)

    def test_a_node_that_is_slow_at_every_contact_gets_the_timeout(self):
        self.open("n1", "tls=n1.key").sql("CREATE TABLE t(x)")
        slow = Server(self, delay_of(self.addresses["n1"], 2.5)).address
        hung = Server(self, lambda connection: connection.makefile("rb").read()).address
        for members in (slow, f"{hung},{slow}"):
            self.assertIn("leader", self.ctl("status", "--node", members, "--tls", "n1.key", "--timeout", "1min"))

    def test_a_function_with_an_effect_is_not_called_again_after_a_lost_answer(self):
        received = []

        def lose_the_answer(connection):
            stream = connection.makefile("rb")
            stream.read(8)
            while head := stream.read(8):
                words, kind = struct.unpack("<IB3x", head)
                body = stream.read(8 * words)
                if kind not in (LEADER, OPEN):
                    return received.append(body)
                kind, body = (SERVER, number(1) + text(leader)) if kind == LEADER else (DATABASE, number(0))
                connection.sendall(struct.pack("<IB3x", len(body) // 8, kind) + body)
        leader = Server(self, lose_the_answer).address
        program = self.found()
        for call in ("dqlite_drop(''a.db'')", "DQLITE_DROP(''a.db'')", "dqlite_found()", "dqlite_remove(1)", "dqlite_role(1, ''spare'')", "dqlite_transfer()"):
            received.clear()
            sql = f"SELECT * FROM dqlite_query('{leader}/app.db', 'SELECT {call}')"
            said = program.fails(sql)[1]
            self.assertEqual(1, len(received), call)
            self.assertIn("may or may not have taken effect", said)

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
