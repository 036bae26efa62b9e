"""One bit flips in the Raft logs of two of three voters."""

import os

from clusters import NAMES, ClusterTest


class CorruptLogsTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.form()
        self.values = [os.urandom(30) for _ in range(4)]
        for count, value in enumerate(self.values, 1):
            self.nodes["n1"].insert(f"x'{value.hex()}'")
            for node in self.nodes.values():
                self.expect_rows(node, "SELECT count(*) FROM t", [count])

    def corrupt_two_logs(self):
        for name, value in zip(("n2", "n3"), self.values):
            [log] = [path for path in (self.directory / name).glob("dqlite-node/log-*") if value[8:24] in path.read_bytes()]
            with log.open("r+b") as file:
                file.seek(log.read_bytes().index(value[8:24]))
                file.write(bytes([value[8] ^ 1]))

    def test_the_intact_voter_leads_if_it_has_everything(self):
        self.nodes["n1"].insist("SELECT dqlite_transfer(1)")
        for name in reversed(NAMES):
            self.nodes[name].end()
        self.corrupt_two_logs()
        self.open("n2").kill()  # the next start finds only the readable part
        for name in NAMES:
            self.open(name)

        for name in NAMES:
            self.wait_for(name, "/ready", 200)
            self.nodes[name].insert(1)
            self.assertEqual(self.values, self.nodes[name].rows()[:4])
            self.assertNotIn("data loss", self.nodes[name].status("warning") or "")
