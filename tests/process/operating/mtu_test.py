"""A path that silently drops large packets is reported with its likely cause."""

from network_machines import NetworkMachinesTest
from processes import wait_until

CTL = "build/dqlite-ctl --database ~/app.db"
WRITE = CTL + " sql 'INSERT INTO t VALUES(randomblob(3000))'"


class MtuTest(NetworkMachinesTest):
    def set_port_mtu(self, number, mtu):
        """A switch drops larger frames without an ICMP message."""
        self.switch.set_port(number, f"mtu {mtu}")

    def test_follower_behind_a_tunnel_is_reported_and_not_told_to_recover(self):
        leader, _, far = machines = [self.machine(number) for number in (1, 2, 3)]
        for weight, machine in enumerate(machines):
            machine.run("sudo ip link set eth0 gso_max_segs 1")  # the switch would not check the size of offloaded segments
            machine.start(f"build/dqlite-run --database ~/app.db --listen {machine.address} --join 10.0.0.1,10.0.0.2,10.0.0.3 --weight {weight}")
        leader.wait_for("curl -f http://10.0.0.1:9001/leader")
        far.wait_for("curl -f http://10.0.0.3:9001/ready")
        far.wait_for(f"{CTL} sql 'CREATE TABLE IF NOT EXISTS t(x)'")

        self.set_port_mtu(3, 1400)
        failed = far.attempt(f"{WRITE} --timeout 1s")
        self.assertEqual(1, failed.returncode)
        self.assertNotRegex(failed.stderr, r": (\)|$)")
        leader.wait_for(WRITE)

        def names_both_directions():
            status = far.attempt(f"{CTL} status")
            self.assertNotIn("recover", status.stdout + far.run("curl http://10.0.0.3:9001/ http://10.0.0.3:9001/status"))
            return all(f"large packets do not reach 10.0.0.{number}" in status.stdout for number in (1, 3)) and status
        status = wait_until(names_both_directions, "the report", 100)
        self.assertEqual(1, status.returncode)
        self.assertIn("MTU", status.stdout)
        leader.wait_for("curl -f http://10.0.0.1:9001/ready")

        self.set_port_mtu(3, 1500)
        far.wait_for(f"{CTL} status")
        far.wait_for(WRITE)
