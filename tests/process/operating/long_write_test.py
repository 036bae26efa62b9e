"""What an operator sees of a write transaction that stays open. The unit test LongWrites has the limits."""

import re

from controlling import ControllingTest
from processes import wait_until
from single import SingleTest
from web import fetch, samples


def write_lock_seconds(address):
    return float(samples(fetch(address, "/metrics")[1])["dqlite_write_lock_seconds"])


class LongWriteTest(ControllingTest):
    PARAMETERS = ""

    def warning(self, machine):
        return self.status_json(machine)["status"]["warning"] or ""

    def test_a_forgotten_transaction_is_a_warning_wherever_it_is(self):
        """The holders share one wait of ten seconds, each in a database of its own."""
        leader, follower, waiter = self.form_around_one_voter()
        self.prepare("sole")
        self.open("sole")
        holders = {"a": (leader, self.nodes[leader]), "b": (leader, self.enter(f"file:{leader}/app.db?vfs=dqlite")),
                   "c": (follower, self.nodes[follower]), "d": (follower, self.enter(f"file:{follower}/app.db?vfs=dqlite")),
                   "e": ("sole", self.nodes["sole"])}
        for database, (machine, process) in holders.items():
            process.sql(f"ATTACH 'file:{machine}/{database}.db?vfs=dqlite' AS held")
            process.sql("CREATE TABLE held.u(x)")
            process.sql("BEGIN")
            process.sql("INSERT INTO u VALUES(1)")

        waiting = self.enter(f"file:{waiter}/a.db?vfs=dqlite")
        waiting.send("INSERT INTO u VALUES(2)")

        for database, (machine, process) in holders.items():
            named = re.compile(rf"{database}\.db: process {process.pid}, for \d\d+ s, with {int(database == 'a')} waiting;.* end its process")
            wait_until(lambda: named.search(self.warning(machine)), f"the warning about {database}.db")
            self.assertGreaterEqual(write_lock_seconds(self.addresses[machine]), 10)
            self.assertEqual(200, self.get(machine, "/ready")[0])
        self.assertIn(f"a.db: process {self.nodes[leader].pid}", self.ctl("status", *self.here(waiter), code=None))

        for _, process in holders.values():
            process.sql("ROLLBACK")
        waiting.answer()
        for machine in (leader, follower, "sole"):
            wait_until(lambda: write_lock_seconds(self.addresses[machine]) == 0, "the end of the writes")
            self.assertNotIn("write transaction", self.warning(machine))


class LongWriteOfServiceTest(SingleTest):
    def test_the_gauge_shows_the_transaction_of_a_program(self):
        program = self.launch("n1", alone=True).enter("n1/app.db")
        program.sql("CREATE TABLE t(x)")
        program.sql("BEGIN IMMEDIATE")
        wait_until(lambda: write_lock_seconds(self.addresses["n1"]) > 0, "the write lock")

        program.sql("ROLLBACK")
        wait_until(lambda: write_lock_seconds(self.addresses["n1"]) == 0, "the end of the write")
