"""Without a key and without tls=off, a node stays on loopback, and admits only root, its own user and its directory's owner."""

import os
import pathlib
import shutil
import socket
import subprocess
import unittest

import child
from clusters import ClusterTest, files_below, network_with
from controlling import CTL
from launching import RUN
from manual import add_python_module
from processes import NOBODY, PYTHON, confined, wait_until

HOST = "192.0.2.1"
NO_KEY = "cannot use the network without a key"
NOT_ADMITTED = "a node without a key admits only root"
NODE_USER, OTHER_USER = 4001, 4002
NOT_TRUSTED = f"refused the node at .* belongs to the user with ID {OTHER_USER}.*--tls off"


def as_user(user):
    return ["setpriv", "--reuid", str(user), "--regid", str(user), "--clear-groups"]


class NetworkTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.network = network_with(self, HOST)

    def attempt(self, *command):
        done = subprocess.run([*self.network, *command], cwd=self.directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=100)
        return done.returncode, done.stdout + done.stderr

    def open_with(self, parameters, name="n1"):
        return self.enter(f"file:{name}/app.db?vfs=dqlite&timeout=60s&{parameters}", prefix=self.network)

    def test_k33_an_address_on_the_network_is_refused_and_nothing_is_created(self):
        before = files_below(self.directory)
        program = self.idle(self.network)
        for parameters, cause in ((f"listen={HOST}", f"at {HOST}:9001"), ("listen=:9001", "at 0.0.0.0:9001"), ("listen=[::]:9001", "at [::]:9001"),
                                  (f"listen={HOST}&plaintext=1", f"at {HOST}:9001"),
                                  (f"listen=127.0.0.1&advertise={HOST}", f"advertises {HOST}"),
                                  ("listen=127.0.0.1&advertise=db1.invalid", "advertises db1.invalid"),
                                  (f"listen=127.0.0.1&join=127.0.0.1,{HOST}:9002", f"its peer {HOST}:9002")):
            _, message = program.fails(child.enter, f"file:n1/app.db?vfs=dqlite&{parameters}")
            self.assertRegex(message, f"{NO_KEY}.*dqlite-ctl key.*--tls off")
            self.assertIn(cause, message)
        self.assertEqual(before, files_below(self.directory))

    def test_the_launcher_its_check_and_the_python_module_refuse_too(self):
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        add_python_module(self.directory)
        before = files_below(self.directory / "n1")
        run = [RUN, "--database", "n1/app.db", "--listen", HOST]
        for command in (run, [*run, "--check"], [*run, "--import"], [*run, "--serve", "--", "true"], [*run, "--", "sqlite3", "n1/app.db", "SELECT * FROM t"],
                        [*run, "--single", "--files", "off", "--", "true"],
                        [PYTHON, "-c", f"import sqlite_quorum; sqlite_quorum.connect('n1/app.db', listen='{HOST}')"]):
            code, output = self.attempt(*command)
            self.assertNotEqual(0, code, command)
            self.assertIn(NO_KEY, output)
            self.assertEqual(before, files_below(self.directory / "n1"), command)

        for key in ("off", "n1.key"):
            self.assertEqual(0, self.attempt(*run, "--check", "--tls", key)[0])

    def test_tls_off_is_remembered_until_the_node_gets_a_key_and_causes_no_warning(self):
        self.open_with(f"listen={HOST}&tls=off").end()
        node = self.open_with("")
        node.sql("CREATE TABLE t(x)")
        self.assertIn("anyone who can reach", node.status("encryption"))
        self.assertIsNone(node.status("warning"))
        node.end()

        self.open_with("tls=n1.key").end()
        self.assertNotIn("without_key", (self.node_directory / "parameters").read_text())

    def test_a_start_on_loopback_is_no_choice(self):
        node = self.open_with("listen=127.0.0.1")
        self.assertIn("only root", node.status("encryption"))
        self.assertIn(f"{NO_KEY}: its peer", node.fails(f"SELECT dqlite_join('{HOST}:9002')")[1])
        node.sql("CREATE TABLE t(x)")
        node.end()
        self.assertIn(NO_KEY, self.idle(self.network).fails(child.enter, f"file:n1/app.db?vfs=dqlite&listen={HOST}")[1])

    def test_a_guest_with_tls_off_does_not_drop_a_later_key_when_it_takes_over(self):
        host = self.open_with(f"listen={HOST}&tls=off")
        host.sql("CREATE TABLE t(x)")
        guest = self.open_with("tls=off")
        guest.stop()
        host.kill()
        self.open_with("tls=n1.key").kill()
        guest.resume()
        guest.insist("DELETE FROM t")
        self.assertEqual(("host", "on"), (guest.status("process"), guest.status("encryption")))


@unittest.skipUnless(os.geteuid() == 0, "only root can be several users")
class UsersTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.give_to_nobody()
        self.directory.chmod(0o755)
        self.ctl = shutil.copy(CTL, self.directory)
        for name in self.addresses:
            os.chown(self.directory / name, NOBODY, NOBODY)
            (self.directory / name).chmod(0o777)

    def found_as(self, prefix, parameters=""):
        node = self.enter(self.uri("n1", parameters), prefix=prefix)
        node.sql("CREATE TABLE t AS SELECT 'secret' AS x")
        return node

    def ctl_as(self, user, *arguments):
        done = subprocess.run([*as_user(user), self.ctl, *arguments, "--node", f"{self.addresses['n1']}/app.db"],
                              capture_output=True, text=True, timeout=100)
        return done.stdout + done.stderr

    def read_as(self, user, *options):
        return self.ctl_as(user, "sql", "SELECT x FROM t", *options)

    def check_admission(self, confinement=()):
        log = self.directory / "n1" / "events.log"
        self.found_as([*as_user(NODE_USER), *confinement], f"log={log}")
        for user in (0, NODE_USER):
            self.assertIn("secret", self.read_as(user), user)
        self.assertIn("secret", self.read_as(NOBODY, "--tls", "off"))
        self.assertIn(NOT_ADMITTED, self.read_as(OTHER_USER))
        wait_until(lambda: f"user with ID {OTHER_USER}: {NOT_ADMITTED}" in log.read_text(), "the remedy in the event log")

    def test_only_root_the_nodes_user_and_the_owner_are_clients_but_http_is_for_everyone(self):
        self.check_admission()
        fetched = subprocess.run([*as_user(OTHER_USER), "curl", "-sf", "--noproxy", "*", f"http://{self.addresses['n1']}/health"], capture_output=True)
        self.assertEqual(0, fetched.returncode)

    @unittest.skipUnless(pathlib.Path("/proc/net/if_inet6").exists(), "this kernel has no IPv6")
    def test_the_same_holds_for_ipv6(self):
        self.addresses["n1"] = self.addresses["n1"].replace("127.0.0.1", "[::1]")
        self.check_admission()

    @unittest.skipUnless(pathlib.Path("/proc/net/if_inet6").exists(), "this kernel has no IPv6")
    def test_an_ipv6_socket_may_call_an_ipv4_address(self):
        self.found_as(())
        self.addresses["n1"] = self.addresses["n1"].replace("127.0.0.1", "[::ffff:127.0.0.1]")
        self.assertIn("secret", self.read_as(0))
        self.assertIn(f"user with ID {OTHER_USER}", self.read_as(OTHER_USER))

    def test_the_same_holds_without_netlink(self):
        self.check_admission(confined(families=["AF_UNIX", "AF_INET", "AF_INET6"]))

    @unittest.skipUnless(pathlib.Path("/proc/net/if_inet6").exists(), "this kernel has no IPv6")
    def test_the_same_holds_for_ipv6_without_netlink(self):
        self.addresses["n1"] = self.addresses["n1"].replace("127.0.0.1", "[::1]")
        self.test_the_same_holds_without_netlink()

    def test_a_node_that_may_use_netlink_does_not_search_the_sockets_of_the_machine(self):
        """That search delays the first write of a follower, which then fails unless it has a busy timeout."""
        if subprocess.run(["ss", "-t"], capture_output=True).stderr:
            self.skipTest("this kernel does not describe its sockets by netlink")
        node = self.found_as(["unshare", "-m"])
        subprocess.run(["nsenter", "-m", "-t", str(node.pid), "mount", "-t", "tmpfs", "none", f"/proc/{node.pid}/task"], check=True)
        self.assertIn("secret", self.read_as(0))

    def test_tls_off_admits_everyone(self):
        self.found_as((), "tls=off")
        self.assertIn("secret", self.read_as(OTHER_USER))

    def test_a_command_sends_nothing_to_another_users_node(self):
        other = self.found_as(as_user(OTHER_USER), "tls=off")
        for command in (["sql", "INSERT INTO t VALUES('mine')"], ["status"], ["backup", "-"]):
            self.assertRegex(self.ctl_as(NODE_USER, *command), NOT_TRUSTED, command)
        self.assertEqual(["secret"], other.sql("SELECT x FROM t"))

        self.assertIn("secret", self.read_as(NODE_USER, "--tls", "off"))
        self.assertIn("secret", self.read_as(0))

    def test_a_program_sends_nothing_to_another_users_node(self):
        other = self.found_as(as_user(OTHER_USER), "tls=off")
        insert = "SELECT * FROM dqlite_query(?, 'INSERT INTO t VALUES(1) RETURNING x')"
        remote = f"{self.addresses['n1']}/app.db"
        host = self.enter(self.uri("n2"), prefix=as_user(NODE_USER))
        guest = self.enter(self.uri("n2"))
        for program in (host, guest, self.enter(":memory:")):
            self.assertRegex(program.fails(insert, remote)[1], NOT_TRUSTED)
        self.assertRegex(host.fails("SELECT dqlite_join(?)", self.addresses["n1"])[1], NOT_TRUSTED)
        self.assertEqual(["secret"], other.sql("SELECT x FROM t"))
        self.assertEqual([1], other.sql("SELECT count(*) FROM dqlite_cluster"))

        self.assertEqual(['{"x":1}'], host.sql(insert, remote + "?tls=off"))

    def test_a_node_with_tls_off_and_its_guests_trust_every_user(self):
        self.found_as(as_user(OTHER_USER), "tls=off")
        for _ in ("host", "guest"):
            program = self.enter(self.uri("n2", "tls=off"))
            self.assertEqual(['{"x":"secret"}'], program.sql("SELECT * FROM dqlite_query(?, 'SELECT x FROM t')", f"{self.addresses['n1']}/app.db"))

    def test_another_users_node_cannot_join(self):
        leader = self.found_as(())
        other = self.enter(self.uri("n2"), prefix=as_user(OTHER_USER))
        self.assertIn(NOT_ADMITTED, other.fails(f"SELECT dqlite_join('{self.addresses['n1']}')")[1])
        self.assertEqual([1], leader.sql("SELECT count(*) FROM dqlite_cluster"))

    def test_another_user_on_a_members_port_gets_no_data(self):
        leader = self.found_as((), "voters=1")
        self.open("n2", joins=True).end()
        leader.insert("'later'")
        subprocess.run(["chown", "-R", f"{OTHER_USER}:{OTHER_USER}", self.directory / "n2"], check=True)
        other = self.enter(self.uri("n2", "tls=off").replace("timeout=60s", "timeout=100ms"), prefix=as_user(OTHER_USER))
        wait_until(lambda: NOT_ADMITTED in str(leader.query("SELECT * FROM dqlite_cluster")), "the leader to refuse its link")
        self.assertNotIn("later", other.attempt("SELECT x FROM t")[1])

    def test_a_socket_that_was_closed_before_its_request_is_read_does_not_count_as_roots(self):
        log = self.directory / "n1" / "events.log"
        node = self.found_as((), f"log={log}")
        host, port = self.addresses["n1"].split(":")
        node.stop()
        with socket.create_connection((host, int(port))) as client:
            client.sendall((1).to_bytes(8, "little"))  # the version of the client protocol
        node.resume()
        wait_until(lambda: "a user that /proc/self/net/tcp does not show" in log.read_text(), "the refusal")

    def test_a_user_that_the_nodes_namespace_does_not_map_is_not_the_owner(self):
        """Both appear as the user 65534 there."""
        self.found_as(["unshare", "-U", "-r"])
        self.assertIn("secret", self.read_as(0))
        self.assertIn(NOT_ADMITTED, self.read_as(OTHER_USER))
