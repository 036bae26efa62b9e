"""A node with listen=:PORT accepts IPv6 if its cluster needs that, and only then."""

import pathlib

from network_machines import NetworkMachinesTest

CTL = "build/dqlite-ctl --database ~/app.db"


class Ipv6Test(NetworkMachinesTest):
    def setUp(self):
        super().setUp()
        if not pathlib.Path("/proc/net/if_inet6").exists():
            self.skipTest("this kernel has no IPv6")
        self.machines = [self.machine(number) for number in (1, 2)]
        for number, machine in enumerate(self.machines, 1):
            machine.run(f"sudo ip address add fd00::{number}/64 dev eth0 nodad")

    def launch(self, *options):
        for machine, each in zip(self.machines, options):
            machine.start(f"build/dqlite-run --database ~/app.db --listen :9001 {each}")
            machine.wait_for("curl -f http://127.0.0.1:9001/health")

    def name_machines(self, *prefixes):
        lines = "".join(f"{prefix}{number} db{number}\n" for prefix in prefixes for number in (1, 2))
        for machine in self.machines:
            machine.run(f"echo '{lines}' | sudo tee /etc/hosts")

    def expect_cluster(self):
        for machine in self.machines:
            machine.wait_for(f"{CTL} sql 'CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES(1)'")
        self.machines[0].wait_for(f"{CTL} status", "follower")

    def test_list_of_ipv6_addresses(self):
        self.launch(*["--join '[fd00::1]:9001,[fd00::2]:9001'"] * 2)
        self.expect_cluster()

    def test_first_node_advertises_a_name_without_ipv4(self):
        self.name_machines("fd00::")
        self.launch("--advertise db1 --voters 2", "--join db1 --voters 2")
        self.expect_cluster()

    def test_names_that_resolve_after_the_start(self):
        self.launch("--advertise db1 --join db1,db2", "--advertise db2 --join db1,db2")
        self.name_machines("fd00::")
        self.expect_cluster()

    def test_peers_with_ipv4_open_no_further_address(self):
        self.name_machines("10.0.0.", "fd00::")
        self.launch(*["--join db1,10.0.0.2"] * 2)
        self.expect_cluster()
        for machine in self.machines:
            self.assertEqual("", machine.run("ss -Hltn6"))
