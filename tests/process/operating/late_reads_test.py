"""While a large transaction delays the reads of one follower, only its load balancer's check fails."""

from slow_copies import CTL, LIST, SlowCopyTest

IMPORT = "CREATE TABLE price AS SELECT randomblob(100000) FROM generate_series(1, 100)"
READ = f"{CTL} sql --timeout 90s 'SELECT count(*) FROM t'"


class LateReadsTest(SlowCopyTest):
    def ready(self, machine):
        return f"curl -s -w '%{{http_code}}' http://{machine.address}:9001/ready"

    def test_ready_fails_only_on_the_follower_and_returns(self):
        leader, near, far = machines = [self.machine(number) for number in (1, 2, 3)]
        for machine in machines:
            self.launch(machine, LIST)
        leader.wait_for(f"{CTL} sql 'CREATE TABLE IF NOT EXISTS t(x)'")
        leader.wait_for(f"{CTL} status | grep -c voter", "3")
        leader.wait_for(f"{CTL} transfer {leader.address}")
        far.wait_for(READ)

        self.shape(far, "add", "tbf", "rate", "1mbit", "burst", "32kb", "limit", "100kb")
        leader.run(f"build/dqlite-run --database /srv/prices.db --timeout 60s -- sqlite3 /srv/prices.db '{IMPORT}'")
        far.start(f"{READ} && echo the read has succeeded")
        far.wait_for(self.ready(far), "fresh reads on this node have been waiting")
        for machine in leader, near:
            machine.wait_for(self.ready(machine), "200")

        self.shape(far, "del")
        far.wait_for("cat /var/lib/journal", "the read has succeeded")
        far.wait_for(self.ready(far), "follower\n200")
