"""Leadership follows the program of dqlite-run --single, and none of its transactions fails for that."""

from processes import TIMER_PAUSE_S
from sharing import acknowledged_count, begin_writing, end_writing
from single import SingleTest, open_plainly
from supervising import until

LEADS = "SELECT count(*) FROM dqlite_cluster WHERE is_self AND is_leader"


class FollowingLeaderTest(SingleTest):
    def program_on(self, name):
        program = self.launchers[name]
        program.run(open_plainly, f"{name}/app.db")
        program.sql("CREATE TABLE IF NOT EXISTS t(x)")
        return program

    def expect_leadership_to_follow(self, name):
        program = self.program_on(name)
        self.assertEqual([0], program.sql(LEADS))
        program.run(begin_writing, f"{name}/app.db", TIMER_PAUSE_S)
        until(lambda: program.sql(LEADS) == [1], "leadership to follow the program")
        before = program.run(acknowledged_count)
        until(lambda: program.run(acknowledged_count) > before + 10, "commits on the new leader")

        acknowledged, errors = program.run(end_writing)
        self.assertEqual([], errors)
        self.assertEqual(sorted(acknowledged), sorted(program.rows()))

    def switch_from_leader_to_follower(self, **settings):
        """Returns the machine that then runs the program. Of the two waiters, the other follower has waited longer."""
        active = self.launch_all(**settings)
        self.program_on(active)
        members = [row["address"] for row in self.rows(active, "SELECT address FROM dqlite_cluster ORDER BY is_leader DESC, is_self")]
        for address in members[int(members[0] == self.addresses[active]):2]:
            self.wait_for_waiters(active, 2)
            self.assertEqual(0, self.ctl(active, "switchover", address).returncode)

        self.wait_for_waiters(active, 2)
        return next(name for name, address in self.addresses.items() if address == members[1])

    def test_after_a_switchover(self):
        self.expect_leadership_to_follow(self.switch_from_leader_to_follower())

    def test_after_a_takeover(self):
        active = self.switch_from_leader_to_follower(takeover="5s")
        self.program_on(active)
        count = len(self.runs())
        self.kill_at_once(self.launchers[active].process)
        self.expect_leadership_to_follow(self.run_number(count + 1).launcher)
