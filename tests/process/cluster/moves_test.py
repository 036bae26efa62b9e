"""Members change their addresses, and machines replace others. A node that is ready can write."""

from clusters import NAMES, ClusterTest


class MovingTest(ClusterTest):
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
