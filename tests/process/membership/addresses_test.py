"""Nodes that bind to another address than the one at which they are reached, and nodes that start with their program."""

import os
import socket
import sqlite3
import subprocess
import sys
import time

from calls import python_command
from child import connect, last_error
from clusters import ClusterTest
from launching import RUN
from networks import interface, new_network
from nodes import TIMEOUT_S
from processes import free_port, wait_until


def print_addresses(*steps):
    """Runs the commands and opens the URIs among its arguments. Prints the address of each node, or why it was refused."""
    for number, step in enumerate(steps):
        if step.startswith("ip "):
            subprocess.run(["sh", "-ec", step], check=True)
            continue
        os.mkdir(f"g{number}")
        try:
            node = connect(f"file:g{number}/app.db?vfs=dqlite&timeout=60s&{step}")
            node.execute("CREATE TABLE IF NOT EXISTS t(x)")
            print(*node.execute("SELECT address FROM dqlite_cluster WHERE is_self").fetchone())
        except sqlite3.OperationalError:
            print(last_error())


def write_after_a_line(path):
    sys.stdin.readline()
    sqlite3.connect(path, isolation_level=None).execute("INSERT INTO t VALUES(1)")


class AdvertiseTest(ClusterTest):
    def test_the_others_are_told_the_advertised_address_also_after_a_restart(self):
        port = self.addresses["n1"].split(":")[1]
        first = self.open("n1", "advertise=localhost")
        first.sql("CREATE TABLE t(x)")
        second = self.open("n2", joins=True)
        first.end()
        first = self.enter("file:n1/app.db?vfs=dqlite&timeout=60s")
        second.insert(1)
        self.assertEqual([f"localhost:{port}", self.addresses["n2"]], second.sql("SELECT address FROM dqlite_cluster ORDER BY id"))
        self.assertEqual([f"localhost:{port}", self.addresses["n1"]], [first.status("advertise"), first.status("listening_on")])

    def test_a_node_that_moves_or_is_told_so_forgets_what_it_advertised(self):
        moved = f"127.0.0.1:{free_port()}"
        for parameters, address in ((f"listen={self.addresses['n1']}&advertise=db1.example:7000&tls=off", "db1.example:7000"), (f"listen={moved}", moved),
                                    ("advertise=db1.example:7000", "db1.example:7000"), ("advertise=", moved)):
            node = self.enter(f"file:n1/app.db?vfs=dqlite&{parameters}")
            self.assertEqual(address, node.status("advertise"), parameters)
            node.end()

    def test_a_node_that_was_killed_while_it_moved_forgets_it_too(self):
        moved = f"127.0.0.1:{free_port()}"
        self.open("n1", "advertise=db1.example:7000&tls=off").end()
        before = {name: (self.node_directory / name).read_bytes() for name in ("parameters", "settings", "settings.copy")}
        self.enter(f"file:n1/app.db?vfs=dqlite&listen={moved}").end()
        for name, content in before.items():  # they are saved after the identity
            (self.node_directory / name).write_bytes(content)
        self.assertEqual(moved, self.enter("file:n1/app.db?vfs=dqlite").status("advertise"))

    def test_an_invalid_address_gets_an_error_message(self):
        for parameters, words in (("advertise=db1", "advertise= requires listen="), ("listen=:9001&advertise=0.0.0.0", "is a wildcard address"),
                                  ("listen=:9001&advertise=a:b", "advertise= in the URI")):
            self.assertIn(words, self.refusal(f"file:n1/app.db?vfs=dqlite&{parameters}"))

    def test_a_name_that_is_not_known_yet_is_waited_for(self):
        def program():
            node = connect("file:n1/app.db?vfs=dqlite&timeout=100ms&listen=127.0.0.1&join=127.0.0.1,db2.invalid")
            while "cannot resolve" not in (warning := node.execute("SELECT coalesce(value, '') FROM dqlite_status WHERE name = 'warning'").fetchone()[0]):
                time.sleep(0.05)
            print(warning)

        said = self.in_own_network(program)
        self.assertIn("waiting for db2.invalid:9001 (cannot resolve 'db2.invalid:9001'", said)

    def test_a_node_on_all_addresses_guesses_its_own_or_asks(self):
        said = self.in_own_network(
            print_addresses, "listen=:9001", "listen=0.0.0.0:9002&advertise=192.0.2.1", "listen=:9003&join=192.0.2.1:9002",
            interface("v0", "198.51.100.1/24"), "listen=0.0.0.0",
            interface("v1", "203.0.113.1/24"), "listen=:9004", "ip route add default via 203.0.113.9", "listen=:9005").splitlines()
        self.assertEqual(6, len(said), said)
        self.assertIn("no IPv4 network address; specify the address at which the other nodes reach it, for example advertise=", said[0])
        self.assertRegex(said[4], r"has the addresses [\d., ]+; specify the address")
        self.assertEqual(["192.0.2.1:9002", "192.0.2.1:9003", "198.51.100.1:9001", "203.0.113.1:9005"], said[1:4] + said[5:])


class NonlocalBindTest(ClusterTest):
    """Beside keepalived, every address can be bound, also that of another machine."""

    def setUp(self):
        super().setUp()
        self.network = new_network(self, interface("cable", "10.0.0.9/24", "10.0.0.2/24"), "echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind")

    def test_a_node_finds_its_own_address_in_the_list_even_if_it_is_a_secondary_one(self):
        node = self.enter("file:n1/app.db?vfs=dqlite&timeout=100ms&listen=:9001&tls=off&join=10.0.0.1,10.0.0.2,10.0.0.3", prefix=self.network.enter)
        self.assertEqual("10.0.0.2:9001", node.status("advertise"))

    def test_a_service_does_not_wait_for_a_floating_address_that_another_machine_has(self):
        command = [*self.network.enter, RUN, "--database", "n1/app.db", "--listen", "10.0.0.2", "--tls", "off", "--http", "10.0.0.100:8008"]
        subprocess.run([*command, "--serve", "--", "true"], cwd=self.directory, check=True, timeout=TIMEOUT_S)

        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind(str(self.directory / "notify"))
            manager.settimeout(TIMEOUT_S)
            service = subprocess.Popen(command, cwd=self.directory, env={**os.environ, "NOTIFY_SOCKET": manager.getsockname()})
            self.addCleanup(service.wait)
            self.addCleanup(service.kill)
            while b"READY=1" not in (message := manager.recv(4096)):
                self.assertNotIn(b"waiting for the address", message)


class ServeTest(ClusterTest):
    def launch(self, name):
        """Starts a program that opens its database only when it gets a line."""
        command = python_command(write_after_a_line, f"{name}/app.db")
        program = subprocess.Popen([RUN, "--serve", "--database", f"{name}/app.db", "--timeout", "60s", "--", *command],
                                   cwd=self.directory, stdin=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.addCleanup(lambda: program.stderr.closed or (program.kill(), program.communicate()))
        return program

    def test_three_programs_that_restart_together_serve_the_first_write_and_their_nodes_stop_with_them(self):
        for node in self.form():
            node.kill()
        first, second, third = map(self.launch, self.nodes)
        for name in self.nodes:
            self.wait_for(name, "/ready", 200)
        _, said = first.communicate("write\n", TIMEOUT_S)
        self.assertEqual(0, first.returncode, said)
        self.assertEqual([1], self.enter("file:n2/app.db?vfs=dqlite&timeout=60s&read=linearizable").rows())
        third.kill()
        wait_until(lambda: [self.get(name, "/health")[0] for name in self.nodes] == [0, 200, 0], "the end of two nodes", TIMEOUT_S)
