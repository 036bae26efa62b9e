"""What a node tells a launcher with --files, and how it passes on that launcher's requests (codec/file_store.h)."""

import collections
import shutil
import struct

from encrypted import make_key
from nodes import NODES
from processes import ScratchTest, wait_until

AS_LAUNCHER = ["env", "_DQLITE_CLAIMS=1"]
CLAIM, RELEASE = 2, 3
READY, NOT_READY, SOURCE, RETURNING = 1, 2, 3, 4
Details = collections.namedtuple("Details", "lineage has_brought_data has_older_members key_paths")


class NodeForFilesTest(ScratchTest):
    def start_nodes(self, *names):
        join = ",".join(self.cluster.addresses[name] for name in NODES)
        self.cluster.start(*names, parameters=f"join={join}", prefix=AS_LAUNCHER)

    def ask(self, name, function):
        sql = f"SELECT {function}(?, 'default')"
        return self.cluster.nodes[name].insist(sql, str(self.directory / name), also="catching up")[0]

    def details(self, name):
        blob = self.ask(name, "dqlite_run_files_details")
        return Details(*struct.unpack_from("<Q??", blob), blob[10:])

    def request(self, action, claim, readiness):
        """Sends a request of a launcher on n1, and returns the epochs of the held locks."""
        encoded = struct.pack("<BI7sQQQIQQI?QQ", action, 7, b"default", 0, claim, 0, 600_000, 0, 0, 0, False, 0, 0)
        encoded += bytes(46)  # the remaining fields are zero or empty
        node = self.cluster.nodes["n1"]
        details = bytes(14)  # all zero or empty
        answer, = node.sql("SELECT dqlite_run_claim(?, 'app.db', 60000, ?, ?, ?)", str(self.directory / "n1"), encoded, readiness, details)
        self.assertNotIn(b"malformed", answer)
        return node.sql("SELECT epoch FROM dqlite_single WHERE epoch IS NOT NULL")

    def test_the_details_survive_a_restart_without_one_member_and_a_recovery_changes_the_lineage(self):
        (self.directory / "n2").mkdir()
        self.stock("n2/app.db", "CREATE TABLE t(x)")
        shutil.copytree(self.directory / "n2", self.directory / "n3")
        self.start_nodes(*NODES)
        self.cluster.wait_for_voters(3)
        before = {name: self.details(name) for name in NODES}
        self.assertEqual([False, True, True], [each.has_brought_data for each in before.values()])

        for name in NODES:
            self.cluster.nodes[name].exit()
        self.start_nodes("n2", "n3")
        self.assertEqual([before["n2"], before["n3"]], [self.details("n2"), self.details("n3")])

        self.cluster.nodes["n3"].kill()
        wait_until(lambda: self.cluster.nodes["n2"].attempt("SELECT dqlite_recover('force')")[0] == 0, "the recovery")
        wait_until(lambda: self.details("n2").lineage != before["n2"].lineage, "another lineage")

    def test_a_founder_without_a_database_has_brought_none(self):
        self.start_nodes(*NODES)
        self.cluster.nodes["n1"].insist("CREATE TABLE IF NOT EXISTS t(x)")
        self.assertEqual([False] * 3, [self.details(name).has_brought_data for name in NODES])

    def test_a_remembered_key_is_named_without_links(self):
        key = self.directory / "n1/cluster.key"
        key.parent.mkdir()
        make_key(key)
        (self.directory / "link").symlink_to(key)
        first = self.cluster.node("n1", "tls=link")
        first.sql("CREATE TABLE t(x)")
        first.exit()

        self.cluster.node("n1", prefix=AS_LAUNCHER)
        self.assertIn(bytes(key), self.details("n1").key_paths)

    def test_a_returning_launcher_keeps_its_lock_until_it_is_ready_or_withdraws(self):
        self.cluster.node("n1", prefix=AS_LAUNCHER).sql("CREATE TABLE t(x)")
        first = wait_until(lambda: self.request(CLAIM, 1, SOURCE), "the grant")
        self.assertEqual(first, self.request(RELEASE, 1, RETURNING))
        for _ in range(20):
            self.assertEqual(first, self.request(CLAIM, 2, NOT_READY))
        wait_until(lambda: self.request(CLAIM, 2, READY) > first, "the next grant")

        self.request(RELEASE, 2, RETURNING)
        wait_until(lambda: not self.request(RELEASE, 3, NOT_READY), "the release")
