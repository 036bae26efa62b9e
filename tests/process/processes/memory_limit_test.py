"""A node in a cgroup with a memory limit. The cgroup's files are imitated, so the test needs no privileges."""

import pathlib
import re

import child
from sharing import SharingTest

LIMIT = 128 << 20


def peak_bytes():
    return int(re.findall(r"VmHWM:\s*(\d+)", pathlib.Path("/proc/self/status").read_text())[0]) << 10


def write_in_bulk():
    for rows in [1000] * 70 + [20000]:
        child.db.execute("WITH c(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM c WHERE i < ?) "
                         "INSERT INTO t SELECT randomblob(1000) FROM c", [rows])


class MemoryLimit(SharingTest):
    def test_bulk_writes_take_less_than_half_of_the_limit(self):
        self.mount_all(["mount -t tmpfs none /sys/fs/cgroup", "cd /sys/fs/cgroup", "mkdir memory",
                        f"echo {LIMIT} > memory.max", f"echo {LIMIT} > memory/memory.limit_in_bytes"],
                       "no user namespace with a file system of its own", as_user=True)
        host = self.found(prefix=[*self.inside, f"--wd={self.directory}"])
        before = host.run(peak_bytes)
        guest = self.enter()
        guest.run(write_in_bulk)

        self.assertEqual([90000], host.sql("SELECT count(*) FROM t"))
        self.assertLess(host.run(peak_bytes) - before, LIMIT // 2)
