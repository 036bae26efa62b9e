"""While a member copies the data, `status` and the page of every member show its progress, and advise nothing."""

from slow_copies import CTL, FILL, PROGRESS, ROW, SlowCopyTest


class CopyStatusTest(SlowCopyTest):
    def test_founding_advises_found_only_when_the_copying_machine_is_lost(self):
        founder, _, slow = machines = self.found_with_slow_third()
        self.expect_everywhere(machines, rf"10.0.0.3:9001.*standby.*{PROGRESS}")
        self.expect(self.status, slow, r"10.0.0.1:9001 +voter +leader")

        slow.switch_off()
        self.expect_everywhere([founder], "dqlite-ctl found", without="copying,|dqlite-ctl role")

    def test_join_advises_a_role_only_after_the_copy(self):
        leader, slow = machines = [self.machine(number) for number in (1, 2)]
        self.launch(leader)
        leader.wait_for("curl -f http://10.0.0.1:9001/ready")
        leader.run(f"{CTL} sql --timeout 60s '{FILL}'")
        self.slow_down(slow)
        self.launch(slow, leader.address)
        self.expect_everywhere(machines, rf"10.0.0.2:9001.*standby.*{PROGRESS}")

        self.shape(slow, "del")
        self.expect_everywhere(machines, "dqlite-ctl role", without="copying")

    def test_join_of_a_third_machine(self):
        """The copy comes from the Raft log, unless the leader has compacted it before its follower joined."""
        leader, follower, slow = machines = [self.machine(number) for number in (1, 2, 3)]
        for machine in (leader, follower):
            self.launch(machine, "10.0.0.1,10.0.0.2")
        follower.wait_for("curl -f http://10.0.0.2:9001/ready")
        leader.run(f"{CTL} sql --timeout 60s 'CREATE TABLE t(x); {ROW * 20}'")
        self.slow_down(slow)
        self.launch(slow, leader.address)
        self.expect_everywhere(machines, r"10.0.0.3:9001.*standby.*copying, \d+ of 10 MB")

    def test_full_disk_of_the_copying_member_is_shown_on_every_member(self):
        leader, full = machines = [self.machine(number) for number in (1, 2)]
        leader.run(f"sqlite3 /srv/app.db '{FILL}'")
        self.launch(leader)
        leader.wait_for("curl -f http://10.0.0.1:9001/leader")
        full.run("sudo mount -t tmpfs -o size=18m none /srv")
        self.launch(full, leader.address)
        self.expect_everywhere(machines, rf"(?s){PROGRESS}.*not enough disk space", without="refused|dqlite-ctl role")
        self.expect(self.page, leader, "one disk", without="dqlite-ctl role")

        full.run("sudo mount -o remount,size=200m /srv")
        self.expect_everywhere(machines, "dqlite-ctl role", without="copying|disk space")
