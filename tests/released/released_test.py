"""What released commits stored opens with the present build: every row, every checksum, the same members; and it accepts writes."""

import json
import os
import socket
import subprocess
import tempfile

from processes import EXTENSION, ScratchTest
from states import (COUNT_ROWS, DATABASES, HERE, MEMBERS, OPEN_PARAMETERS, ROW, STATIC_ROWS, TENANTS, databases, facts, run_static_program, run_with_files,
                    start, unpack, wait_until)


class ReleasedTest(ScratchTest):
    IN_MEMORY = True

    def lock_out_other_runs(self):
        """The nodes have fixed addresses: one run of these tests at a time on a machine."""
        lock = socket.socket()
        self.addCleanup(lock.close)

        def is_free():
            try:
                lock.bind(("127.19.0.1", 9001))
                return True
            except OSError:
                return False
        wait_until(is_free, "another run of these tests to end", self.LONGEST_S)

    def check_state(self, commit, name, expected):
        root = tempfile.mkdtemp(dir=self.directory)
        unpack(HERE / commit / f"{name}.tar.xz", root)
        cluster = start(root, EXTENSION, self.directory)
        self.addCleanup(cluster.end)
        nodes = list(expected["addresses"])
        for node in nodes:
            self.assertEqual([], cluster.open(node, OPEN_PARAMETERS.get(name, "")))
        leader = cluster.wait_leader(nodes)
        found = databases(cluster, leader)
        rows = found["app.db"][0]
        self.assertIn(rows, expected["rows"])
        self.assertEqual(dict.fromkeys(DATABASES, rows), {file: count for file, (count, _) in found.items()})
        if "checksums" in expected:
            self.assertEqual(expected["checksums"], {file: checksum for file, (_, checksum) in found.items()})
        if "members" in expected:
            cluster.wait_answer(leader, MEMBERS, expected["members"])
        for node in nodes:
            self.assertEqual(expected["facts"][node], facts(cluster, node))
            cluster.wait_answer(node, "SELECT name, value FROM dqlite_status "
                                      "WHERE name IN ('fault', 'warning') AND value IS NOT NULL;", [])
        for node in nodes if name.endswith("subdirectories") else ():
            for tenant in TENANTS:
                wait_until((cluster.root / node / tenant).exists, f"{tenant} on {node}")
                cluster.wait_answer(node, f".open file:{node}/{tenant}?vfs=dqlite\n{COUNT_ROWS}\n.open file:{node}/app.db?vfs=dqlite", [str(rows)])
        for node in nodes if name.endswith("with_files") else ():
            self.assertEqual("2026\nlink\n", run_with_files(cluster, node, "seq 30000 | cmp - link; ls"))
            self.assertFalse((cluster.root / node / "dqlite-node" / "files-aside").exists())
        for node in nodes if name.endswith("with_pages") else ():
            self.assertEqual([str(STATIC_ROWS)], run_static_program(cluster, node, COUNT_ROWS))
            self.assertEqual(["ok"], self.stock(f"{cluster.root}/{node}/static.db", "PRAGMA integrity_check"))
            self.assertFalse((cluster.root / node / "dqlite-node" / "files-aside").exists())
        if name.endswith("with_mark"):
            self.check_mark(cluster, leader)
        self.check_it_accepts_writes(cluster, nodes, leader, rows + 1)

    def check_mark(self, cluster, node):
        """An unpacked directory is a copy, so it cannot be the marked machine."""
        def ctl(*words):
            return subprocess.run([EXTENSION.with_name("dqlite-ctl"), "files", *words, "--database", f"{node}/app.db"], cwd=cluster.root,
                                  env=os.environ | cluster.environment, capture_output=True, text=True, timeout=100)

        self.assertRegex(ctl("extract", "stored").stderr, "has the latest changes of .*/n1/uploads/outside: it is a link to /var")
        accepted = ctl("accept-loss", "uploads/outside", "--yes")
        self.assertEqual(0, accepted.returncode, accepted.stderr)
        self.assertEqual("2026\nlink\noutside\n", run_with_files(cluster, "n2", "seq 30000 | cmp - link; ls"))

    def check_it_accepts_writes(self, cluster, nodes, leader, row):
        values = ROW.format(id=row)
        self.assertEqual([], cluster.run(leader, f"INSERT INTO t VALUES({values});"))
        for node in nodes:
            cluster.wait_answer(node, COUNT_ROWS, [str(row)])
            self.assertEqual(["ok"], cluster.run(node, "PRAGMA integrity_check;"))
        for node in reversed(nodes):
            cluster.quit(node)
            self.assertEqual([str(row)], self.stock(f"{cluster.root}/{node}/app.db", COUNT_ROWS))


def test_each_release_with_stored_states_is_listed():
    stored = sorted(path.parent.name for path in HERE.glob("*/states.json"))
    assert sorted((HERE / "commits.txt").read_text().split()) == stored, stored


def add_test(commit, name, expected):
    def test(self):
        if len(expected["addresses"]) > 1:
            self.lock_out_other_runs()
        self.check_state(commit, name, expected)
    setattr(ReleasedTest, f"test_{commit}_{name}", test)


for states in sorted(HERE.glob("*/*states.json")):
    for state, described in json.loads(states.read_text()).items():
        add_test(states.parent.name, state, described)
