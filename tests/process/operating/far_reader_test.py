"""A member that gets each commit late still opens and reads what is current, and the status says how its reads work."""

import re

import child
from controlling import ControllingTest
from nodes import TIMEOUT_S
from processes import free_port, wait_until
from proxy import Proxy
from web import fetch, samples

ROUND_TRIP_MS = 60


def run_once(uri, *statements):
    """Returns the rows of the last statement on a new connection."""
    connection = child.connect(uri, timeout=60)
    rows = [connection.execute(each).fetchall() for each in statements][-1]
    connection.close()
    return rows


def uri_of(name, database, parameters=""):
    return f"file:{name}/{database}?vfs=dqlite&{parameters}"


class FarReaderTest(ControllingTest):
    def setUp(self):
        super().setUp()
        port = free_port()
        proxy = Proxy(port, ROUND_TRIP_MS)
        self.addCleanup(proxy.end)
        self.addresses["n3"] = f"127.0.0.1:{proxy.port}"

        self.http = f"127.0.0.1:{free_port()}"
        self.near = self.open("n1", f"tls=n1.key&http={self.http}")
        self.near.sql("CREATE TABLE t(x)")
        self.open("n2", "tls=n2.key&weight=1", joins=True)
        addresses = f"listen=127.0.0.1:{port}&advertise={self.addresses['n3']}&join={self.addresses['n1']}"
        self.far = self.enter(uri_of("n3", "app.db", f"timeout=60s&tls=n3.key&{addresses}"))
        self.expect_voters(self.far, 3)

        # Under a lease, the COMMITs wait for this member. The leader measures that only while the member reads and others write.
        self.warning = f"{self.addresses['n3']}.* delays commits"
        self.near.sql("CREATE TABLE probe(x)")
        self.expect_warning_under_load(self.far)
        wait_until(lambda: self.far.status("read_lease") == 0, "the end of an earlier lease")

    def expect_warning_under_load(self, node):
        def find_warning():
            self.far.rows()
            self.near.insist("INSERT INTO probe VALUES(1)")
            return re.search(f"{self.warning}.*", node.status("warning") or "")
        return wait_until(find_warning, f"the warning '{self.warning}'", TIMEOUT_S)[0]

    def create(self, database, value):
        self.near.run(run_once, uri_of("n1", database), f"CREATE TABLE t AS SELECT {value} AS x")

    def test_it_reads_by_barriers_and_is_advised_to_become_a_standby(self):
        self.assertIn("role=standby", self.expect_warning_under_load(self.near))
        metrics = samples(fetch(self.http, "/metrics")[1])
        of_far = {name.partition("{")[0]: value for name, value in metrics.items() if self.addresses["n3"] in name}
        self.assertEqual(1, of_far["dqlite_member_slow"])
        self.assertGreater(of_far["dqlite_member_commit_delay_seconds"], ROUND_TRIP_MS / 1000 / 4)

        for row in range(3):
            self.near.insert(row)
            self.assertEqual(list(range(row + 1)), self.far.rows())
            self.assertEqual(("fresh", 0), (self.far.status("reads"), self.far.status("read_lease")))
        self.assertRegex(self.ctl("status", *self.here("n2")), self.warning)

    def test_a_transfer_without_a_target_avoids_it_despite_its_lower_weight(self):
        self.expect_warning_under_load(self.near)
        self.expect_rows(self.near, "SELECT max(lag) FROM dqlite_health", [0])
        self.assertEqual([self.addresses["n2"]], self.near.sql("SELECT dqlite_transfer()"))

    def test_it_opens_the_database_that_has_a_name_now(self):
        guest = self.enter(uri_of("n3", "app.db"))
        for name, reader in ("host.db", self.far), ("guest.db", guest):
            self.create(name, 1)
            self.assertEqual([(1,)], reader.run(run_once, uri_of("n3", name, "mode=rw"), "SELECT x FROM t"))

            self.near.sql("SELECT dqlite_drop(?)", name)
            self.create(name, 2)
            self.assertEqual([(2,)], reader.run(run_once, uri_of("n3", name), "SELECT x FROM t"))

            self.near.sql("SELECT dqlite_drop(?)", name)
            self.assertIn("unable to open", reader.fails(run_once, uri_of("n3", name, "mode=rw"), "SELECT 1")[1])

        self.create("attached.db", 3)
        self.assertEqual([(3,)], self.far.run(run_once, uri_of("n3", "app.db", "read=local"), "ATTACH 'n3/attached.db' AS other", "SELECT x FROM other.t"))

        self.far.run(child.enter, ":memory:")
        self.far.sql("ATTACH ? AS app", uri_of("n3", "app.db"))
        self.create("listed.db", 4)
        self.assertIn("listed.db", self.far.sql("SELECT name FROM dqlite_databases"))
