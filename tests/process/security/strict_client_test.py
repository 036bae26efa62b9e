"""Clients that verify certificates as strictly as Python does from 3.13 on, and client keys without key identifiers."""

import pathlib
import ssl
import subprocess

from encrypted import new_key, put
from processes import EXTENSION, ScratchTest, wait_until
from protocol_client import Client

RELEASED = pathlib.Path(__file__).with_name("keys_of_0_12")


class StrictClientTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.old_key = (RELEASED / "cluster.key").read_bytes()
        put(self.directory / "cluster.key", self.old_key)
        self.node = self.cluster.node("n1", "tls=cluster.key")
        self.node.sql("CREATE TABLE t(x)")
        self.address = self.cluster.addresses["n1"]

    def client_key(self, name):
        self.node.sql("SELECT dqlite_client_key(?, ?)", f"{name}.pem", name)
        return self.directory / f"{name}.pem"

    def rotate(self):
        before = self.node.status("key")
        put(self.directory / "cluster.key", new_key() + self.old_key)
        wait_until(lambda: self.node.status("key") != before, "the new key")

    def check_served(self, key, flags):
        with Client(self.address, key=key, verify_flags=flags) as client:
            self.assertEqual([["t"]], client.open("app.db").query("SELECT name FROM sqlite_schema"))

    def test_strict_client_is_served_before_and_during_a_rotation(self):
        strict = ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN | ssl.VERIFY_X509_TRUSTED_FIRST
        earlier = self.client_key("earlier")
        self.check_served(earlier, strict)

        self.rotate()
        self.check_served(earlier, strict)
        self.check_served(self.client_key("later"), strict)

    def test_key_issued_during_a_rotation_works_without_partial_chains(self):
        self.rotate()
        key = self.client_key("during")
        self.check_served(key, ssl.VERIFY_X509_TRUSTED_FIRST)

        self.node.kill()
        put(self.directory / "cluster.key", (self.directory / "cluster.key").read_bytes().removesuffix(self.old_key))
        self.cluster.node("n1", "tls=cluster.key").sql("INSERT INTO t VALUES(1)")
        self.check_served(key, ssl.VERIFY_X509_TRUSTED_FIRST)

    def test_released_client_key_works_before_and_during_a_rotation(self):
        key = self.directory / "client.pem"
        put(key, (RELEASED / "client.pem").read_bytes())
        query = [EXTENSION.with_name("dqlite-ctl"), "sql", "--node", f"{self.address}/app.db", "--tls", key, "INSERT INTO t VALUES(1)"]
        self.check_served(key, ssl.VERIFY_X509_TRUSTED_FIRST)
        subprocess.run(query, check=True)

        self.rotate()
        self.check_served(key, ssl.VERIFY_X509_TRUSTED_FIRST)
        subprocess.run(query, check=True)
        self.assertEqual([1, 1], self.node.rows())
