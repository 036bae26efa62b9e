"""Helpers for tests with three nodes, whose processes evaluate what a test tells them."""

import child
from processes import free_port, wait_until
from sharing import TIMEOUT_S, SharingTest

NODES = ("n1", "n2", "n3")


class ThreeNodesTest(SharingTest):
    """`self.hosts` has the hosts by the names of their nodes. The cluster has the table t."""

    def setUp(self):
        super().setUp()
        self.addresses = {name: f"127.0.0.1:{free_port()}" for name in NODES}
        self.hosts = {}
        for name in NODES:
            (self.directory / name).mkdir(exist_ok=True)
        self.begin(*NODES)
        wait_until(lambda: all(host.sql("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == [3] for host in self.hosts.values()),
                   "three voters", TIMEOUT_S)
        for host in self.hosts.values():
            host.insist("CREATE TABLE IF NOT EXISTS t(x)")

    def uri(self, name, timeout_ms=60000):
        return f"file:{name}/app.db?vfs=dqlite&listen={self.addresses[name]}&join={','.join(self.addresses.values())}&timeout={timeout_ms}"

    def begin(self, *names):
        """Starts hosts, all at once: each may wait for the others."""
        for name in names:
            self.hosts[name] = self.idle()
            self.hosts[name].send(child.enter, self.uri(name))
        for name in names:
            self.hosts[name].answer()

    def roles(self):
        """Returns the name of the leader, and those of the others."""
        def leader():
            return next((name for name, host in self.hosts.items() if host.status("state") == "leader"), None)
        name = wait_until(leader, "a leader", TIMEOUT_S)
        return name, [other for other in NODES if other != name]
