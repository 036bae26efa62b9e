"""Machines without files that most machines have, and addresses that only the machine itself can reach."""

import sqlite3
import sys

from child import connect, last_error
from networks import interface, new_network
from processes import ScratchTest, free_port


class BareMachineTest(ScratchTest):
    def test_localhost_has_an_address_without_etc_hosts(self):
        (self.directory / "nothing").touch()
        for name in ("n1", "n2"):
            (self.directory / name).mkdir()
        self.mount_all([f"mount --bind '{self.directory}/nothing' /etc/{file}" for file in ("hosts", "resolv.conf", "nsswitch.conf")],
                       "no file can be hidden", as_user=True)
        first, second = free_port(), free_port()

        def found(uri):
            node = connect(uri)
            node.execute("CREATE TABLE t(x)").execute("INSERT INTO t VALUES('there')")
            print("up")
            sys.stdin.readline()

        leader = self.start(found, f"file:{self.directory}/n1/app.db?vfs=dqlite&listen=localhost:{first}", prefix=self.inside)
        self.assertEqual("up\n", leader.stdout.readline())

        def join(uri):
            node = connect(uri)
            print(node.execute("SELECT x FROM t").fetchone()[0])

        joiner = self.start(join, f"file:{self.directory}/n2/app.db?vfs=dqlite&listen=localhost:{second}&join=localhost:{first}", prefix=self.inside)
        self.assertEqual("there\n", joiner.stdout.readline())

    def test_an_address_that_other_machines_cannot_reach_is_refused_with_one_that_they_can(self):
        network = new_network(self, interface("cable", "10.99.0.2/24"))
        (self.directory / "n1").mkdir()

        def program(uri):
            try:
                connect(uri)
            except sqlite3.Error:
                print(last_error())

        node = self.start(program, "file:n1/app.db?vfs=dqlite&listen=127.0.0.1:9001&join=10.99.0.1", prefix=network.enter)
        said = node.stdout.read()
        self.assertIn("10.99.0.1:9001 is on another machine", said)
        self.assertIn("for example listen=10.99.0.2:9001", said)
