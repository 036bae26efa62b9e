"""dqlite_databases and dqlite_replace() in a guest whose host has the other version."""

from processes import EXTENSION, ScratchTest
from releases import PREVIOUS, released

ROWS = [("app.db", 8192, "ok", None)]


class MixedLastIndexTest(ScratchTest):
    def start_guest(self, of_host, of_guest):
        self.extension = of_host
        self.cluster.node("n1").sql("CREATE TABLE t(x)")
        self.extension = of_guest
        return self.cluster.guest("n1")

    def test_only_last_index_fails_until_the_host_has_the_present_version(self):
        guest = self.start_guest(released(PREVIOUS), EXTENSION)
        self.assertEqual(ROWS, guest.query("SELECT * FROM dqlite_databases"))
        for query in ("SELECT last_index FROM dqlite_databases", "SELECT name FROM dqlite_databases WHERE last_index > 1000000"):
            self.assertRegex(guest.fails(query)[1], "cannot read dqlite_databases.last_index: .*older version")

        self.cluster.node("n1").exit()
        guest.insist("SELECT x FROM t")
        self.assertEqual(["app.db"], guest.sql("SELECT name FROM dqlite_databases WHERE last_index > 0"))

    def test_a_guest_of_the_previous_release_lists_the_databases(self):
        guest = self.start_guest(EXTENSION, released(PREVIOUS))
        self.assertEqual(ROWS, guest.query("SELECT * FROM dqlite_databases"))

    def test_a_guest_replaces_a_database_of_a_host_of_the_previous_release(self):
        guest = self.start_guest(released(PREVIOUS), EXTENSION)
        self.stock("backup.db", "CREATE TABLE t(x); INSERT INTO t VALUES(7)")
        self.assertGreater(guest.sql("SELECT dqlite_replace('backup.db')")[0], 0)
        self.assertEqual([7], self.cluster.node("n1").rows())
