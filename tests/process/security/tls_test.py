"""Encrypted clusters as an operator and a client see them."""

import os
import socket
import ssl
import subprocess
import threading
import time

import child
from child import connect
from clusters import TLS, ClusterTest
from encrypted import fingerprint, make_folder, make_key, new_key, put
from launching import RUN
from processes import IS_LONG, wait_until
from protocol_client import (ADD, ASSIGN, CLUSTER, DESCRIBE, DUMP, LEADER, REMOVE, TRANSFER, WEIGHT, Client, Failure, number,
                             text)
from sharing import thread_names


def print_overheard(folder, parameters):
    """Three nodes and a client use every kind of connection. Prints what a listener on the network has seen of that."""
    ear, heard = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3)), bytearray()

    def listen():
        while b"the end" not in heard[-100:]:
            heard.extend(ear.recv(1 << 17))
    listener = threading.Thread(target=listen)
    listener.start()
    nodes = []
    for name in "123":
        os.makedirs(folder + name)
        join = "&join=127.0.0.1:9001" if nodes else ""
        nodes.append(connect(f"file:{folder}{name}/app.db?vfs=dqlite&timeout=60s&listen=127.0.0.1:900{name}{join}&{parameters}"))
        nodes[-1].execute("CREATE TABLE IF NOT EXISTS t(x)")
        nodes[-1].execute("INSERT INTO t VALUES('a page of ' || ?)", (name,))
    nodes[2].execute("SELECT dqlite_exec('DELETE FROM t')").fetchall()
    cluster, = nodes[0].execute("SELECT value FROM dqlite_status WHERE name = 'cluster_id'").fetchone()
    socket.socket(socket.AF_INET, socket.SOCK_DGRAM).sendto(b"the end", ("127.0.0.1", 9))
    listener.join()
    print(*(secret.encode() in heard for secret in ("a page of 3", "DELETE FROM", "127.0.0.1:9002", cluster)))


class NodesTest(ClusterTest):
    PARAMETERS = TLS

    def test_k11_the_main_job_with_a_leader_that_is_killed_and_catches_up(self):
        first, second, third = self.form()
        self.wait_for_keys(fingerprint(self.key))
        self.assertEqual(["on", fingerprint(self.key), None], [second.status(name) for name in ("encryption", "key", "warning")])
        self.assertRegex(second.status("tls_library"), r"^OpenSSL [3-9]\.")
        first.kill()
        second.insert("randomblob(3000000)")
        third.insert(2)
        first = self.open("n1")
        wait_until(lambda: first.sql("SELECT length(x) FROM t") == [3000000, 1], "the rows on the first node")
        self.assertEqual(["ok"], first.sql("SELECT DISTINCT result FROM dqlite_verify"))

    def test_k11_a_listener_learns_no_page_statement_address_or_cluster_id(self):
        self.assertEqual("True True True True\n", self.in_own_network(print_overheard, "plain", ""))
        self.assertEqual("False False False False\n", self.in_own_network(print_overheard, "secret", "tls=n1.key"))

    def test_one_list_founds_an_encrypted_cluster(self):
        programs = {name: self.idle() for name in self.addresses}
        for name, program in programs.items():
            program.send(child.enter, self.uri(name) + "&join=" + ",".join(self.addresses.values()))
        for program in programs.values():
            program.answer()
        self.assertEqual(1, len({program.status("cluster_id") for program in programs.values()}))

    def test_k3_keys_are_as_openssl_has_them_and_no_file_of_the_node_has_one(self):
        _, second, _ = self.form()
        made, = second.sql("SELECT dqlite_key('made.key')")
        self.assertEqual(fingerprint((self.directory / "made.key").read_bytes()), made)
        self.assertEqual([fingerprint(self.key)], second.sql("SELECT dqlite_client_key('two.pem', 'two')"))
        certificates = [path.read_text().split("-----BEGIN")[2] for path in (self.client_key("one"), self.directory / "two.pem")]
        self.assertIn("CERTIFICATE", certificates[0])
        self.assertEqual(*certificates)
        self.assertEqual({0o600}, {(self.directory / name).stat().st_mode & 0o777 for name in ("made.key", "two.pem")})
        secret = self.key.splitlines()[1]
        self.assertEqual([], [path for path in self.node_directory.iterdir() if path.is_file() and secret in path.read_bytes()])

    def test_k14_a_node_with_another_key_or_none_is_told_when_it_joins_and_shows_as_a_problem(self):
        first, _, third = self.form()
        other, ours, one = make_key(self.directory / "other.key"), fingerprint(self.key), self.addresses["n1"]
        third.end()
        for parameters, there, here in (
                ("tls=other.key", f"{one} has the key {ours}, but this node has {other}; all nodes must use the same key file (from tls= in the URI)",
                 f"has the key {other}, but this node has {ours}; all nodes must use the same key file (from tls= in the URI)"),
                ("tls=off", f"{one}: TLS required: this cluster is encrypted; open the node with tls= set to the same key file as the other members",
                 "does not use TLS; open that node with the same key in tls=, or open this node with plaintext=1 or tls=off")):
            new = self.directory / parameters
            new.mkdir()
            self.assertIn(there, self.refusal(f"file:{parameters}/app.db?vfs=dqlite&listen={self.addresses['n3']}&join={one}&{parameters}"))
            third = self.open("n3", parameters)
            wait_until(lambda: f"{self.addresses['n3']} {here}" in first.sql("SELECT problem FROM dqlite_cluster"), here)
            wait_until(lambda: there in third.sql("SELECT problem FROM dqlite_cluster"), there)
            third.kill()

    def test_k14_a_request_on_a_member_with_another_key_is_told_why_it_finds_no_leader(self):
        *_, third = self.form()
        third.end()
        other = make_key(self.directory / "other.key")
        why = f"has the key {fingerprint(self.key)}, but this node has {other}; all nodes must use the same key file"

        def is_told(program, statement):
            wait_until(lambda: why in program.fails(statement)[1], f"the cause in the error of {statement}")
        host, guest = self.idle(), self.idle()
        for program in (host, guest):
            program.enter("file:n3/app.db?vfs=dqlite&timeout=200ms&tls=other.key", busy_s=0)
            for statement in ("INSERT INTO t VALUES(1)", "SELECT dqlite_exec('DELETE FROM t')", "SELECT dqlite_checkpoint()",
                              "SELECT dqlite_remove(2)"):
                is_told(program, statement)
        guest.enter("file:n3/app.db?vfs=dqlite&timeout=200ms&read=linearizable", busy_s=0)
        is_told(guest, "SELECT x FROM t")

    def test_k14_a_key_that_cannot_be_used_leaves_no_node_behind(self):
        path = self.directory / "cluster.key"
        self.assertEqual(f"cannot read {path} (from tls= in the URI): No such file or directory. Create it once with SELECT dqlite_key('{path}'), "
                         "and copy it to every node", self.refusal(self.uri("n1", "tls=cluster.key")))
        for parameters, words in (("tls=", "is empty"), ("tls=on", "expected the path of a key"), ("tsl=n1.key", "did you mean 'tls'?"),
                                  ("ssl=n1.key", "did you mean 'tls'?"), ("tls=n1.key&plaintext=maybe", "expected 1 or 0")):
            self.assertIn(words, self.refusal(self.uri("n1", parameters)))
        self.assertEqual([], list((self.directory / "n1").iterdir()))

    def test_k14_a_process_and_a_guest_cannot_ask_for_another_key(self):
        host = self.open("n1")
        host.sql("CREATE TABLE t(x)")
        runs = f"in the URI, but the node of {self.directory}/n1 is already running in"
        self.assertIn(f"tls={self.directory}/n2.key {runs} this process with the key {self.directory}/n1.key; stop the process to change tls=",
                      host.fails(connect, self.uri("n1", "tls=n2.key"))[1])
        self.assertIn(f"tls=off {runs} process {host.pid} with", self.refusal(self.uri("n1", "tls=off")))
        self.assertEqual("on", self.enter(self.uri("n1", "tls=./n1/../n1.key")).status("encryption"))

    def test_k25_a_node_that_is_led_to_itself_is_refused(self):
        port = self.addresses["n1"].partition(":")[2]
        self.assertIn("own address", self.open("n1").fails(f"SELECT dqlite_join('localhost:{port}')")[1])

    def remove_checked_parameters(self):
        for name in ("settings", "settings.copy"):
            (self.node_directory / name).unlink()

    def test_k32_the_key_is_remembered_if_one_file_is_lost(self):
        self.found(self.uri("n1", "tls=off")).end()
        older = {path: path.read_bytes() for path in self.node_directory.iterdir() if path.is_file() and b"tls=off" in path.read_bytes()}
        self.open("n1").end()
        for path, reverted in older.items():
            for content in (None, b"", reverted, path.read_bytes().replace(b"n1.key", b"n1.kex")):
                path.unlink() if content is None else path.write_bytes(content)
                node = self.enter()
                self.assertEqual("on", node.status("encryption"), path)
                node.end()
                self.assertIn(b"n1.key", path.read_bytes())

    def test_k32_the_key_is_remembered_until_it_is_turned_off(self):
        self.found(self.uri("n1")).end()
        parameters, elsewhere = self.node_directory / "parameters", f"file:{self.directory}/n1/app.db?vfs=dqlite"
        self.remove_checked_parameters()
        parameters.write_text("later=kept\n" + parameters.read_text())
        node = self.enter(elsewhere, before=lambda: os.chdir("/"))
        self.assertEqual("on", node.status("encryption"))
        node.end()
        (self.directory / "n1.key").unlink()
        self.assertIn(f"cannot read {self.directory}/n1.key", self.refusal(elsewhere))
        for uri in (elsewhere + "&tls=off", elsewhere):
            node = self.enter(uri)
            self.assertEqual((f"off: anyone who can reach {self.addresses['n1']} can join, read and write; set tls= to prevent this", None),
                             (node.status("encryption"), node.status("key")))
            node.end()
        self.assertEqual("awaited_machines=1\nlater=kept\ntls=off\nwithout_key=chosen\n", parameters.read_text())
        self.remove_checked_parameters()
        parameters.write_text("")
        self.assertIn("parameters is corrupt", self.refusal(elsewhere))

    def test_k5_a_node_with_an_expired_certificate_serves_reads_and_rejoins_with_a_new_one(self):
        authority = self.directory / "ca"
        make_folder(authority)
        for name in self.addresses:
            make_folder(self.directory / f"{name}-tls", authority)
        first, _, third = self.form("tls={}-tls")
        third.insert(1)
        third.end()
        make_folder(self.directory / "n3-tls", authority, days=0)  # OpenSSL 3.5 refuses a negative number
        expiry = time.time()
        wait_until(lambda: time.time() > expiry + 1.1, "the certificate to expire")
        first.insert(2)
        third = self.enter("file:n3/app.db?vfs=dqlite&timeout=500ms&read=local")
        ended = r" expired on \d{4}-\d\d-\d\d \d\d:\d\d UTC; replace it with a new certificate \(no restart is needed\)$"
        self.assertRegex(third.status("warning"), f"^the certificate {self.directory}/n3-tls/tls.crt{ended}")
        self.assertEqual([1], third.rows())
        problem, = wait_until(lambda: first.sql("SELECT problem FROM dqlite_cluster WHERE problem NOT NULL"), "a problem")
        self.assertRegex(problem, f"^the certificate of {self.addresses['n3']}{ended}")
        make_folder(self.directory / "n3-tls", authority)
        began = time.monotonic()
        wait_until(lambda: (third.rows(), third.status("warning")) == ([1, 2], None), "the node to be back")
        if IS_LONG:
            self.assertLess(time.monotonic() - began, 3)

    def test_guests_use_the_key_of_their_host_and_keep_it_after_a_takeover(self):
        _, second, _ = self.form()
        guest = self.enter("file:n2/app.db?vfs=dqlite&timeout=60s")
        guest.insert(1)
        self.assertEqual([1], guest.sql("SELECT dqlite_exec('INSERT INTO t VALUES(2)')"))
        self.assertEqual([fingerprint(self.key)], guest.sql("SELECT dqlite_client_key('web1.pem', 'web1')"))
        second.kill()
        guest.insert(3)
        self.assertEqual(("host", "on", [1, 2, 3]), (guest.status("process"), guest.status("encryption"), guest.rows()))

    def test_a_reload_that_overlaps_keeps_the_plain_text_and_warns(self):
        host = self.open("n1", "tls=n1.key&plaintext=1")
        host.sql("CREATE TABLE t(x)")
        guest = self.enter(self.uri("n1"))
        host.end()
        guest.insert(1)
        self.assertEqual("host", guest.status("process"))
        self.assertIn("on, but plaintext=1", guest.status("encryption"))
        self.assertIn("plaintext=0 has no effect", guest.status("warning"))

    def test_a_forked_child_takes_an_encrypted_node_over(self):
        self.form()
        self.nodes["n2"].end()

        def program(uri):
            node = connect(uri, timeout=60)
            node.execute("INSERT INTO t VALUES(1)")
            parent_has_ended, pipe = os.pipe()
            if os.fork():
                os._exit(0)
            os.close(pipe), os.read(parent_has_ended, 1)
            node.execute("INSERT INTO t VALUES(2)")
            print(node.execute("SELECT dqlite_exec('DELETE FROM t')").fetchall())

        said = self.program(program, self.uri("n2"))
        self.assertEqual("[(2,)]\n", said)

    def test_dqlite_run_takes_a_relative_path(self):
        done = subprocess.run([RUN, "--database", "n1/app.db", "--tls", "n1.key", "sh", "-c",
                               "cd n1 && sqlite3 app.db \"SELECT value FROM dqlite_status WHERE name = 'key'\""],
                              cwd=self.directory, capture_output=True, text=True)
        self.assertEqual((fingerprint(self.key) + "\n", ""), (done.stdout, done.stderr))


class ClientsTest(ClusterTest):
    PARAMETERS = TLS

    def setUp(self):
        super().setUp()
        self.leader = self.open("n1")
        self.leader.sql("CREATE TABLE t AS SELECT 1 AS x")
        self.address = self.addresses["n1"]

    def client(self, key):
        client = Client(self.address, key=key)
        self.addCleanup(client.close)
        return client

    def failure(self, request, *arguments):
        with self.assertRaises(Failure) as caught:
            request(*arguments)
        return caught.exception.code, caught.exception.text

    def outsider(self):
        program = self.idle()
        program.enter(":memory:")
        return program

    def test_k29_a_clients_key_has_the_databases_and_not_the_members(self):
        client = self.client(self.client_key("web1"))
        for request in ((LEADER, number(0)), (CLUSTER, number(1)), (DESCRIBE, number(0)), (DUMP, text("app.db"))):
            client.ask(*request)
        for request in ((ADD, number(9) + text(self.addresses["n2"])), (ASSIGN, number(1, 1)), (REMOVE, number(1)), (TRANSFER, number(1)),
                        (WEIGHT, number(7))):
            self.assertEqual((23, "permission denied: a client key cannot change the cluster membership; use the cluster key"),
                             self.failure(client.ask, *request))
        client.open("app.db")
        for call in ("key('a')", "client_key('a', 'a')", "join('a')", "found()", "remove(1)", "role(1, 'spare')", "transfer()"):
            self.assertIn("not authorized", self.failure(client.query, f"SELECT dqlite_{call}")[1])
        self.assertEqual((2, 1), client.execute("INSERT INTO t VALUES(?)", bytes(3000000)))
        self.assertEqual([[1], [bytes(3000000)]], client.query("SELECT x FROM t"))

    def test_k29_a_key_for_reading_writes_nothing(self):
        key = self.client_key("report", "read")
        reader, before = self.client(key).open("app.db"), self.leader.status("transactions")
        for sql in ("INSERT INTO t VALUES(2)", "DROP TABLE t", "PRAGMA user_version = 7", "PRAGMA query_only = 0; DELETE FROM t", "VACUUM",
                    "PRAGMA wal_checkpoint", "SELECT dqlite_checkpoint()", "SELECT dqlite_drop('app.db')",
                    "ATTACH 'file:n1/app.db?vfs=dqlite' AS again"):
            self.assertRegex(self.failure(reader.execute, sql)[1], "readonly|not authorized", sql)
        self.assertEqual(14, self.failure(self.client(key).open, "new.db")[0])
        self.assertEqual([[1]], reader.query("SELECT x FROM t"))
        self.assertEqual(["app.db"], [path.name for path in (self.directory / "n1").glob("*.db")])
        self.assertEqual(before, self.leader.status("transactions"))

    def test_k29_what_sqlite_does_not_show_to_an_authorizer_is_refused_too(self):
        reader = self.client(self.client_key("report", "read")).open("app.db")
        harmless = {"dqlite_version", "dqlite_leader", "dqlite_last_error", "dqlite_position", "dqlite_wait", "dqlite_transaction", "dqlite_outcome"}
        harmless.add("dqlite_ctl_foreign_keys")  # equivalent to PRAGMA foreign_keys, which every client may set
        harmless.add("dqlite_run_fence")  # can only make the client's own transactions fail
        functions = reader.query("SELECT name, narg FROM pragma_function_list WHERE name LIKE 'dqlite%'")
        self.assertGreater(len(functions), 15)
        for number_, (name, count) in enumerate(each for each in functions if each[0] not in harmless):
            reader.execute(f"CREATE TEMP TABLE e{number_}(a DEFAULT ({name}({', '.join(['1'] * abs(count))})))")
            self.assertEqual((23, "not authorized"), self.failure(reader.execute, f"INSERT INTO e{number_} DEFAULT VALUES"), name)
        hidden = "SELECT 1 FROM dqlite_query(NULL, 'INSERT INTO t VALUES(2) RETURNING x') JOIN (SELECT 2 AS row) USING(row)"
        self.assertEqual(23, self.failure(reader.query, hidden)[0])
        self.assertEqual([[1]], reader.query("SELECT x FROM t"))

    def test_misplaced_arguments_make_no_key_and_no_database(self):
        for sql, words in (("dqlite_client_key('a.pem', 'read')", "a client name and"), ("dqlite_client_key('web1', '/tmp/a.pem')", "a client name and"),
                           (f"* FROM dqlite_query('{self.address}/app.db?tsl=a.pem', 'SELECT 1')", "the only parameter allowed after an address")):
            self.assertIn(words, self.leader.fails("SELECT " + sql)[1])

    def test_k29_a_clients_key_cannot_acquire_a_lease(self):
        lease_client = Client(self.address, int.from_bytes(b"dqshare\0", "little"), key=self.client_key("web1"))
        self.addCleanup(lease_client.close)
        self.assertRaises((EOFError, ConnectionError), lease_client.receive)
        tasks = self.leader.run(thread_names)
        self.assertNotIn("dqlite-standin\n", tasks)

    def test_k30_a_client_of_the_wrong_kind_is_told_at_once(self):
        self.assertEqual((23, "TLS required: this cluster is encrypted; create a client key with dqlite_client_key() and connect with TLS"),
                         self.failure(self.client(None).ask, LEADER, number(0)))
        self.open("n2", "").sql("CREATE TABLE t(x)")
        self.assertRaisesRegex(ssl.SSLError, "WRONG_VERSION_NUMBER", Client, self.addresses["n2"], key=self.client_key("web1"))
        self.assertIn("this node does not use TLS", self.nodes["n2"].fails("SELECT dqlite_client_key('a', 'a')")[1])

    def test_k31_sql_functions_reach_the_leader_with_the_nodes_key_or_a_named_one(self):
        follower, outsider, key = self.open("n2", joins=True), self.outsider(), self.client_key("web1")
        self.assertEqual([1], follower.sql("SELECT dqlite_exec('INSERT INTO t VALUES(2)')"))
        count = "SELECT c1 FROM dqlite_query('" + self.addresses["n2"] + "/app.db{}', 'SELECT count(*) FROM t')"
        self.assertEqual([2], follower.sql(count.format("")))
        for path in (key, "n1.key"):
            self.assertEqual([2], outsider.sql(count.format(f"?tls={path}")))
        outsider.sql(f"SELECT dqlite_backup('copy.db', '{self.address}/app.db?tls={key}')")
        self.assertEqual(["1", "2"], self.stock("copy.db", "SELECT x FROM t"))
        put(self.directory / "other.key", new_key())
        for program, suffix, words in ((outsider, "", "create a client key"), (follower, "?tls=off", "create a client key"),
                                       (outsider, "?tls=other.key", "has the key"), (outsider, "?tls=none.pem", "No such file")):
            self.assertIn(words, program.fails(count.format(suffix))[1])

    def test_k31_a_key_that_is_replaced_between_two_queries_is_read_again(self):
        outsider, query = self.outsider(), f"SELECT c1 FROM dqlite_query('{self.address}/app.db?tls=own.key', 'SELECT 7')"
        put(self.directory / "own.key", new_key())
        self.assertIn("has the key", outsider.fails(query)[1])
        put(self.directory / "own.key", (self.directory / "n1.key").read_bytes())
        self.assertEqual([7], outsider.sql(query))

    def test_k31_a_query_is_interrupted_within_its_handshake(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            outsider = self.outsider()
            query = f"SELECT * FROM dqlite_query('127.0.0.1:{silent.getsockname()[1]}/app.db?tls=n1.key', 'SELECT 1')"
            os.mkfifo(self.directory / "go")
            outsider.run(lambda: threading.Thread(target=lambda: (open("go").read(), child.db.interrupt())).start())
            outsider.send(query)
            with silent.accept()[0] as connection:
                self.assertEqual(b"\x16", connection.recv(1))
                (self.directory / "go").write_text("")
                self.assertEqual(9, outsider.outcome()[0])
