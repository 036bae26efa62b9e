"""Operators learn when the feature level has risen, and why, because that prevents a downgrade."""

from controlling import ControllingTest
from nodes import NODES
from processes import wait_until

DROP_REASON = "needed for dropping a database; prevents a downgrade below version 0.6.0"


class FeatureLevelReportTest(ControllingTest):
    PARAMETERS = "tls={0}.key&log={0}.log"

    def drop_a_database(self, name):
        for statement in (f"ATTACH 'file:{name}/tenant.db?vfs=dqlite&timeout=60s' AS tenant", "CREATE TABLE tenant.u(x)", "DETACH tenant"):
            self.nodes[name].insist(statement)
        self.assertEqual(1, self.nodes[name].status("feature_level"))
        self.nodes[name].insist("SELECT dqlite_drop('tenant.db')")

    def events(self, name, words):
        return [line for line in (self.directory / f"{name}.log").read_text().splitlines() if words in line]

    def levels(self, *where):
        return [(member["feature_level"], member["feature_level_reason"]) for member in self.members(*where).values()]

    def test_status_shows_a_raised_level_with_its_reason(self):
        self.form()
        self.assertEqual([(1, None)] * len(NODES), self.levels(*self.here("n1")))
        self.assertNotIn("feature level", self.ctl("status", *self.here("n1"), code=None))

        self.drop_a_database("n1")
        wait_until(lambda: self.levels(*self.here("n1")) == [(2, DROP_REASON)] * len(NODES), "all members to report the level")
        for where in (self.here("n2"), self.there("n3")):
            self.assertEqual(1, self.ctl("status", *where, code=None).splitlines().count(f"feature level 2: {DROP_REASON}"))

    def test_each_member_logs_a_rise_once_with_its_reason(self):
        self.form()
        self.drop_a_database("n1")
        for name in NODES:
            line, = wait_until(lambda: self.events(name, "feature level"), f"the event on {name}")
            self.assertIn(f'info "the feature level has risen" to=2 why="{DROP_REASON}"', line)

        self.nodes["n3"].end()
        restarted = self.open("n3")
        wait_until(lambda: restarted.status("feature_level") == 2, "n3 to know the level")
        restarted.end()
        self.assertEqual(2, len(self.events("n3", "this node is a cluster member")))
        self.assertEqual(1, len(self.events("n3", "feature level")))
