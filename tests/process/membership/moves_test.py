"""Members change their addresses, and machines replace others. A node that is ready can write."""

import subprocess

from clusters import NAMES, ClusterTest
from encrypted import put
from networks import interface, new_network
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

    def test_a_member_has_the_address_of_a_lost_one_and_a_new_machine_has_its_own(self):
        for node in self.form("grace=1s"):
            self.expect_voters(node, 3)
        self.nodes["n3"].kill()
        self.nodes["n2"].end()
        self.addresses["n4"], self.addresses["n2"] = self.addresses["n2"], self.addresses.pop("n3")
        self.open("n2", "grace=1s")
        self.check_ready_and_writing("n1", "n2")

        self.prepare("n4")
        self.open("n4", "join=" + ",".join(self.addresses.values()))
        self.check_ready_and_writing("n4")
        self.expect_rows(self.nodes["n4"], "SELECT role FROM dqlite_cluster", ["voter"] * 3)


class NewAddressTest(MovingTest):
    def test_a_follower_writes_after_its_connections_to_the_leader_have_lost_their_address(self):
        def connect_from(source):
            return f"ip address add {source}/32 dev lo; ip route replace local 10.0.0.1 dev lo src {source} table local"

        network = new_network(self, "ip address add 10.0.0.1/32 dev lo", connect_from("10.0.0.2"))
        self.cluster.addresses["n1"] = "10.0.0.1:9001"
        self.cluster.addresses["n2"] = "10.0.0.3:9001"
        network.run("ip address add 10.0.0.3/32 dev lo")
        leader = self.cluster.node("n1", "tls=off", prefix=network.enter)
        leader.sql("CREATE TABLE t(x)")
        follower = self.cluster.node("n2", "tls=off", prefix=network.enter)
        follower.insist("INSERT INTO t VALUES(1)")

        network.run(connect_from("10.0.0.22") + "; ip address delete 10.0.0.2/32 dev lo")
        follower.insert(2)
        self.assertEqual([1, 2], leader.rows())


class LateNetworkTest(MovingTest):
    def advertised(self, private):
        """Starts n1 on a machine with a public address, and perhaps with a private one."""
        network = new_network(self, interface("public", "192.0.2.7/24"), "ip route add default dev public")
        if private:
            network.run(interface("private", f"{private}/24"))

        node = self.enter("file:n1/app.db?vfs=dqlite&timeout=100ms&listen=:9001&tls=off&join=10.0.0.1,10.0.0.2", prefix=network.enter)
        address = node.status("advertise")
        node.exit()
        return address

    def test_a_listed_address_is_kept_until_its_subnet_has_another(self):
        self.assertEqual("10.0.0.1:9001", self.advertised("10.0.0.1"))
        self.assertEqual("10.0.0.1:9001", self.advertised(None))
        self.assertEqual("10.0.0.9:9001", self.advertised("10.0.0.9"))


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
        self.expect_rows(self.nodes["n1"], "SELECT sum(is_ready) FROM dqlite_health", [3])

        moved.insist(f"SELECT dqlite_transfer({moved.status('node_id')})")
        self.check_ready_and_writing(*NAMES)

    def test_two_members_with_stale_names_find_each_other(self):
        self.publish("n1.test 127.0.0.1", "n2.test 127.0.0.2", "n3.test 127.0.0.3")
        self.addresses["n3"] = self.addresses["n3"].replace("127.0.0.3", "127.0.0.1")
        for name in "n2", "n3":
            self.nodes[name].end()
        for name in "n2", "n3":
            self.open(name)
        for name in "n2", "n3":
            self.expect_rows(self.nodes[name], "SELECT sum(is_ready) FROM dqlite_health", [3])

        self.nodes["n1"].kill()
        self.check_ready_and_writing("n2", "n3")
