"""A cluster in processes that are confined as by a hardened systemd unit or a container."""

import functools
import os
import re
import shutil
import subprocess
import unittest

from encrypted import make_key
from manual import blocks
from networks import interface, new_network
from processes import AS_NOBODY, NOBODY, REPOSITORY, confined, free_port, on_disk, wait_until
from sharing import SharingTest

UNITS = (REPOSITORY / "examples/deploy/notes.service", REPOSITORY / "packaging/debian/app.service")


@functools.cache
def calls_of(name):
    """Returns the system calls of one of systemd's groups."""
    if not name.startswith("@"):
        return {name}
    lines = subprocess.run(["systemd-analyze", "syscall-filter", name], check=True, capture_output=True, text=True).stdout.splitlines()
    return set().union(*(calls_of(line.strip()) for line in lines[1:] if re.fullmatch(r"\s*[@\w-]+", line)))


def rules_of(text):
    allowed = set()
    for value in re.findall(r"^SystemCallFilter=(.*)", text, re.MULTILINE):
        calls = set().union(*map(calls_of, value.lstrip("~").split()))
        allowed = allowed - calls if value.startswith("~") else allowed | calls
    return {"allowed": sorted(allowed), "families": re.search(r"^RestrictAddressFamilies=(.*)", text, re.MULTILINE)[1].split()}


class UnitsTest(unittest.TestCase):
    """tests/vm runs the units under systemd. These tests only read them."""

    def check_units_lack(self, pattern):
        for unit in UNITS:
            self.assertEqual([], re.findall(f"^(?:{pattern}).*", unit.read_text(), re.MULTILINE), unit)

    def test_the_units_filter_no_system_calls(self):
        self.check_units_lack("SystemCall|Restrict|LockPersonality|MemoryDeny|PrivateDevices|ProtectClock|ProtectHostname|ProtectKernel")

    def test_the_units_do_not_wait_for_the_archive(self):
        self.check_units_lack(r"\w+Paths=|\w+MountsFor=|ProtectSystem=strict|After=.*remote-fs")


class ConfinedTest(SharingTest):
    def rules_of_the_manual(self):
        if not shutil.which("systemd-analyze"):
            self.skipTest("systemd is not installed")
        rules = rules_of(*blocks("security.md", "Hardening a service", language="ini"))
        self.assertEqual({"openat"}, {"openat", "setpriority", "fchownat"} & set(rules["allowed"]))
        return rules

    def run_main_job(self, prefix, owner=None):
        """Three encrypted nodes and a guest write, the guest takes over, and the leader is killed."""
        make_key(self.directory / "key")
        addresses = [f"localhost:{free_port()}" for _ in range(3)]
        folders = [self.directory / f"n{i}" for i in (1, 2, 3)]
        for folder in folders:
            folder.mkdir(exist_ok=True)
        for path in [self.directory / "key", *folders] if owner else []:
            os.chown(path, owner, owner)
        uris = [f"file:{folder}/app.db?vfs=dqlite&timeout=60000&tls={self.directory}/key&listen={address}" for folder, address in zip(folders, addresses)]
        first = self.found(uris[0], prefix=prefix)
        second, third = (self.enter(f"{uri}&join={addresses[0]}", prefix=prefix) for uri in uris[1:])
        guest = self.enter(uris[1], prefix=prefix)
        wait_until(lambda: guest.sql("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == [3], "three voters")
        for number, program in enumerate((first, second, third, guest)):
            program.insert(number)
        first.sql("PRAGMA wal_checkpoint")
        self.assertEqual(3, len(first.sql("SELECT * FROM dqlite_verify")))
        guest.sql(f"SELECT dqlite_backup('{self.directory}/backup')")
        second.end()
        guest.insert(4)
        first.kill()
        wait_until(lambda: third.status("leader") not in (None, addresses[0]), "a new leader")
        third.insert(5)
        self.assertEqual(list(range(6)), third.rows())
        guest.end()
        third.end()

    def test_a_cluster_runs_under_the_filter_of_the_manual(self):
        prefix = confined(**self.rules_of_the_manual())
        if os.geteuid() != 0:
            return self.run_main_job(prefix)
        self.give_to_nobody()
        self.run_main_job([*AS_NOBODY, *prefix], owner=NOBODY)

    @on_disk("it hides /dev")
    def test_a_cluster_runs_without_proc_dev_and_memfd(self):
        self.mount_all(["mount -t tmpfs none /dev", "mount -t tmpfs none /proc"], "no folder can be hidden")
        self.run_main_job([*self.inside, *confined(refused=["memfd_create"])])

    @on_disk("it hides /dev")
    def test_the_launcher_serves_under_that_filter_without_proc_and_dev(self):
        self.mount_all(["mount -t tmpfs none /dev", "mount -t tmpfs none /proc"], "no folder can be hidden")
        database = self.directory / "n1/app.db"
        done = subprocess.run([*self.inside, *confined(**self.rules_of_the_manual()), self.extension.with_name("dqlite-run"), "--database", database,
                               "--listen", f"127.0.0.1:{free_port()}", "--serve", "--", "sqlite3", database,
                               "CREATE TABLE t(x); SELECT value FROM dqlite_status WHERE name = 'state'"], capture_output=True, text=True, timeout=60)
        self.assertEqual((0, "leader\n"), (done.returncode, done.stdout), done.stderr)

    def test_a_cluster_runs_with_a_limit_of_the_file_size(self):
        self.run_main_job(["prlimit", "--fsize=4000000"])

    def test_a_node_that_listens_everywhere_finds_its_address_without_netlink(self):
        own_network = new_network(self, interface("cable", "10.99.0.2/24")).enter
        node = self.found("file:n1/app.db?vfs=dqlite&listen=:9001&tls=off", prefix=[*own_network, *confined(families=["AF_UNIX", "AF_INET", "AF_INET6"])])
        self.assertEqual("10.99.0.2:9001", node.status("advertise"))

    def test_a_node_runs_without_unix_sockets_and_says_that_it_takes_no_guests(self):
        node = self.found(f"file:n1/app.db?vfs=dqlite&listen=127.0.0.1:{free_port()}", prefix=confined(families=["AF_INET", "AF_INET6"]))
        node.insert(1)
        self.assertIn("other processes cannot use this node", node.status("warning"))
