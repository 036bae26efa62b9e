"""Members change their addresses, and machines replace others. A node that is ready can write."""

import subprocess

from clusters import NAMES, ClusterTest
from encrypted import put
from processes import C_SOURCES


class MovingTest(ClusterTest):
    def preload(self, name):
        """Returns the prefix of a command that runs with this library."""
        library = self.directory / f"{name}.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, C_SOURCES / f"{name}.c", "-ldl"], check=True)
        return ["env", f"LD_PRELOAD={library}"]

    def check_ready_and_writing(self, *names):
        for name in names:
            self.wait_for(name, "/ready", 200)
            self.nodes[name].insert(1)


class ExchangedAddressesTest(MovingTest):
    def test_all_members_restart_with_each_others_addresses(self):
        for node in self.form():
            self.expect_voters(node, 3)
        for node in self.nodes.values():
            node.end()
        self.addresses = dict(zip(("n2", "n3", "n1"), self.addresses.values()))
        for name in NAMES:
            self.open(name)

        self.check_ready_and_writing(*NAMES)
        for name in NAMES:
            self.expect_member(self.nodes["n1"], name, "id", self.nodes[name].status("node_id"))


class NameServerTest(MovingTest):
    """The members advertise names. All their connections come from 127.0.0.1."""

    def setUp(self):
        super().setUp()
        self.prefix = [*self.preload("names"), f"HOSTS={self.directory}/hosts"]
        self.addresses["n3"] = self.addresses["n3"].replace("127.0.0.1", "127.0.0.3")
        self.publish("n1.test 127.0.0.1", "n2.test 127.0.0.1", "n3.test 127.0.0.3")
        for node in self.form():
            self.expect_voters(node, 3)
            self.expect_rows(node, "SELECT sum(is_ready) FROM dqlite_health", [3])

    def publish(self, *lines):
        put(self.directory / "hosts", "\n".join(lines).encode())

    def open(self, name, parameters="", joins=False):
        uri = self.uri(name, f"advertise={name}.test") + (f"&join={self.addresses['n1']}" if joins else "")
        self.nodes[name] = self.enter(uri, prefix=self.prefix)
        return self.nodes[name]

    def test_the_name_server_dies_with_the_leader(self):
        leader, *others = self.roles()
        self.publish("n1.test", "n2.test", "n3.test")
        self.nodes[leader].kill()

        self.check_ready_and_writing(*others)
        for name in others:
            self.expect_warning(self.nodes[name], f"cannot resolve '{leader}.test")

    def test_a_name_lags_behind_a_new_address(self):
        self.nodes["n3"].end()
        self.addresses["n3"] = self.addresses["n3"].replace("127.0.0.3", "127.0.0.1")
        moved = self.open("n3")
        self.check_ready_and_writing("n3")

        moved.insist(f"SELECT dqlite_transfer({moved.status('node_id')})")
        self.check_ready_and_writing(*NAMES)
