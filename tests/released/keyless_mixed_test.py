"""A cluster of the previous release that has no key, on addresses that are not loopback, follows the changelog's step."""

import child
from clusters import files_below, network_with
from encrypted import make_key
from processes import EXTENSION, WritersTest, create_tables, wait_until
from releases import PREVIOUS, released

NAMES = ("n1", "n2", "n3")
STEP = r"cannot use the network without a key: .*--tls off .*--tls KEY --plaintext 1"


class KeylessUpgradeTest(WritersTest):
    PAUSE_S = 0.01

    def setUp(self):
        super().setUp()
        self.hosts = {name: f"192.0.2.{number}" for number, name in enumerate(NAMES, 1)}
        self.network = network_with(self, *self.hosts.values())
        self.extension = released(PREVIOUS)

    def host(self, name):
        return self.hosts[name]

    def uri(self, name):
        return f"file:{name}/app.db?vfs=dqlite&timeout=60s&listen={self.address(name)}"

    def form(self, names=NAMES):
        (self.directory / "n1").mkdir()
        founder = self.idle(self.network)
        founder.run(create_tables, self.uri("n1"))
        founder.end()
        for name in names:
            self.begin(name)
        self.wait_for_progress()

    def expect_refusal(self, name, cause):
        """The open is refused with the options so far, and with those that the node remembers."""
        before = files_below(self.directory / name)
        program = self.idle(self.network)
        for uri in (self.uri(name), f"file:{name}/app.db?vfs=dqlite"):
            _, message = program.fails(child.enter, uri)
            self.assertRegex(message, STEP)
            self.assertIn(cause, message)
        program.end()
        self.assertEqual(before, files_below(self.directory / name))

    def restart(self, name, parameters, while_stopped=lambda: None):
        self.assertEqual(0, self.workers[name].quit(), name)
        while_stopped()
        self.begin(name, parameters)
        worker = self.workers[name]
        wait_until(lambda: len(worker.acknowledged) >= 10, f"writes on {name}")

    def test_each_machine_is_refused_without_a_change_and_then_upgraded_with_tls_off(self):
        self.form()
        self.wait_until_all_vote()
        self.extension = EXTENSION
        for name in reversed(NAMES):
            self.restart(name, "&tls=off", lambda: self.expect_refusal(name, self.address(name)))
        self.restart("n2", "")  # the choice is remembered
        self.check()

    def test_the_upgrade_can_introduce_a_key(self):
        self.form()
        self.wait_until_all_vote()
        self.extension = EXTENSION
        make_key(self.directory / "key")
        for parameters in ("&plaintext=1", ""):
            for name in reversed(NAMES):
                self.restart(name, f"&tls={self.directory}/key{parameters}")
        self.assertEqual(["on"] * 3, [worker.status("encryption") for worker in self.workers.values()])
        self.check()

    def test_a_member_on_loopback_with_a_peer_on_the_network_is_refused(self):
        self.hosts["n1"] = "127.0.0.1"
        self.form(NAMES[:2])
        self.extension = EXTENSION
        self.restart("n1", "&tls=off", lambda: self.expect_refusal("n1", f"its peer {self.address('n2')}"))
        self.check()

    def test_a_new_guest_with_tls_off_takes_over_from_an_old_host(self):
        self.form(NAMES[:1])
        self.extension = EXTENSION
        guest = self.idle(self.network).enter(self.uri("n1") + "&tls=off")
        self.assertEqual(0, self.workers["n1"].quit())
        guest.insist("CREATE TABLE IF NOT EXISTS later(x)")
        self.assertEqual("host", guest.status("process"))
        guest.end()
        self.idle(self.network).enter(self.uri("n1")).end()
