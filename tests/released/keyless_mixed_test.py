"""A cluster of the previous release that has no key, on addresses that are not loopback, is upgraded one machine at a time."""

from clusters import network_with
from encrypted import make_key
from processes import EXTENSION, WritersTest, create_tables, wait_until
from releases import PREVIOUS, released

NAMES = ("n1", "n2", "n3")


class KeylessTest(WritersTest):
    PAUSE_S = 0.01

    def setUp(self):
        super().setUp()
        self.hosts = {name: f"192.0.2.{number}" for number, name in enumerate(NAMES, 1)}
        self.network = network_with(self, *self.hosts.values())

    def host(self, name):
        return self.hosts[name]

    def uri(self, name):
        return f"file:{name}/app.db?vfs=dqlite&timeout=60s&listen={self.address(name)}"

    def form(self, library, names=NAMES, parameters=""):
        self.extension = library
        (self.directory / "n1").mkdir()
        founder = self.idle(self.network)
        founder.run(create_tables, self.uri("n1") + parameters)
        founder.end()
        for name in names:
            self.begin(name, parameters if name == "n1" else f"{parameters}&join={self.address('n1')}")
        self.wait_for_progress()
        self.extension = EXTENSION

    def restart(self, name, parameters):
        self.assertEqual(0, self.workers[name].quit(), name)
        self.begin(name, parameters)
        worker = self.workers[name]
        wait_until(lambda: len(worker.acknowledged) >= 10, f"writes on {name}")


class KeylessUpgradeTest(KeylessTest):
    def test_an_upgrade_remembers_tls_off(self):
        self.form(released(PREVIOUS), parameters="&tls=off")
        self.wait_until_all_vote()
        for name in reversed(NAMES):
            self.restart(name, "")
        self.check()

    def test_the_upgrade_can_introduce_a_key(self):
        self.form(released(PREVIOUS), parameters="&tls=off")
        self.wait_until_all_vote()
        make_key(self.directory / "key")
        for parameters in ("&plaintext=1", ""):
            for name in reversed(NAMES):
                self.restart(name, f"&tls={self.directory}/key{parameters}")
        self.assertEqual(["on"] * 3, [worker.status("encryption") for worker in self.workers.values()])
        self.check()

    def test_a_new_guest_takes_over_from_an_old_host(self):
        self.form(released(PREVIOUS), NAMES[:1], "&tls=off")
        guest = self.idle(self.network).enter(self.uri("n1"))
        self.assertEqual(0, self.workers["n1"].quit())
        guest.insist("CREATE TABLE IF NOT EXISTS later(x)")
        self.assertEqual("host", guest.status("process"))
