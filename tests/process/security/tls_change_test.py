"""Keys are replaced, and TLS is turned on and off, while every node commits."""

import itertools
import random
import time

from clusters import NAMES, TLS, ClusterTest
from encrypted import fingerprint, new_key, put
from processes import IS_LONG, TIMER_PAUSE_S, wait_until
from protocol_client import Client
from sharing import LEADERSHIP_LOST, NOT_COMMITTED, acknowledged_count, begin_writing, end_writing


class ChangeTest(ClusterTest):
    PARAMETERS = TLS
    LONGEST_S = 900

    def setUp(self):
        super().setUp()
        self.acknowledged, self.errors = [], []

    def begin_writing(self, name, *pause_s):
        self.nodes[name].run(begin_writing, f"file:{name}/app.db?vfs=dqlite&timeout=60s", *pause_s)

    def end_writing(self, name):
        acknowledged, errors = self.nodes[name].run(end_writing)
        self.acknowledged += acknowledged
        self.errors += errors

    def wait_for_writes(self):
        for node in self.nodes.values():
            before = node.run(acknowledged_count)
            wait_until(lambda: node.run(acknowledged_count) > before + 20, "more rows")

    def check_rows(self):
        for name in NAMES:
            self.end_writing(name)
        for node in self.nodes.values():
            wait_until(lambda: set(node.rows()) >= set(self.acknowledged), "all acknowledged rows")
            self.assertEqual([], node.sql("SELECT x FROM t GROUP BY x HAVING count(*) > 1"))

    def replace_key(self, order):
        old_client, key = Client(self.addresses["n2"], key=self.client_key(f"before-{''.join(order)}")), new_key()
        self.addCleanup(old_client.close)
        for name in order:
            put(self.directory / f"{name}.key", key + self.key)
            wait_until(lambda: self.nodes[name].status("key") == fingerprint(key), f"{name} to take the key")
        self.wait_for_keys(fingerprint(key))
        self.wait_for_writes()
        old_client.ask(0, bytes(8))
        self.key, began = key, time.monotonic()
        for name in order:
            put(self.directory / f"{name}.key", key)
        self.assertRaises((EOFError, ConnectionError), old_client.receive)
        if IS_LONG:
            self.assertLess(time.monotonic() - began, 3)
        self.wait_for_writes()
        Client(self.addresses["n2"], key=self.client_key(f"after-{''.join(order)}")).ask(0, bytes(8))

    def test_k12_a_new_key_goes_to_the_nodes_in_any_order(self):
        first, _, _ = self.form()
        term = first.status("term")
        for name in NAMES:
            self.begin_writing(name, TIMER_PAUSE_S)
        orders = list(itertools.permutations(NAMES))
        for order in orders if IS_LONG else [random.choice(orders)]:
            self.replace_key(order)
        self.check_rows()
        # A machine that is busy with other work may cause an election by itself.
        if not IS_LONG and first.status("term") != term:
            self.skipTest("an election disturbed the test")
        self.assertEqual(([], term), (self.errors, first.status("term")))

    def test_k15_a_bad_file_is_a_warning_until_a_good_one_is_there(self):
        _, second, _ = self.form()
        path = self.directory / "n2.key"
        put(path, b"")
        message = (f"cannot reload {path}, so the old key stays in use until the next restart: {path} contains no Ed25519 key in PEM format; "
                   "create one with SELECT dqlite_key(path), or with openssl genpkey -algorithm ed25519")
        wait_until(lambda: message in (second.status("warning") or ""), "the warning")
        second.insert(1)
        put(path, self.key)
        wait_until(lambda: second.status("warning") is None, "the warning to end")

    def restart_each(self, parameters, encryption):
        for name in NAMES:
            self.end_writing(name)
            self.nodes[name].end()  # a leader hands over
            self.assertIn(encryption, self.open(name, parameters.format(name)).status("encryption"))
            self.begin_writing(name)
            self.wait_for_writes()

    def test_k13_tls_is_turned_on_and_off_in_a_running_cluster(self):
        self.form("tls=off")
        for name in NAMES:
            self.begin_writing(name)
        self.restart_each("tls={}.key&plaintext=1", "on, but plaintext=1 also allows unencrypted connections; remove it at the next start")
        with Client(self.addresses["n1"]) as plain:
            plain.ask(0, bytes(8))
        self.restart_each("", "on")
        self.wait_for_keys(fingerprint(self.key))
        self.restart_each("plaintext=1", "on, but")
        self.restart_each("tls=off", "off")
        self.check_rows()
        print(f"({len(self.acknowledged)} rows, {len(self.errors)} refused) ", end="", flush=True)
        # Both come from a change of leader; the second only where a busy machine causes an election.
        allowed = (NOT_COMMITTED,) if IS_LONG else (NOT_COMMITTED, LEADERSHIP_LOST)
        self.assertEqual([], [error for error in self.errors if error[0] not in allowed])
