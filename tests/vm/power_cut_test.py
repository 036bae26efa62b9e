"""Power cuts under a single node on each of ext4, xfs and btrfs, and under a cluster with one member on each.

Every node has its own disk. A further node, whose disk loses everything, shows that the test notices a loss. DQLITE_SEED chooses
the writes, the moments of the cuts and the lost sectors. The timing of the guest still varies between runs.
"""

import collections
import json
import os
import pathlib
import queue
import random
import shlex
import shutil
import tempfile
import time
import unittest

from virtual_machine import SHELL_ONLY, TIMEOUT_S, VirtualMachine, call, package_of
from volatile_disk import PowerSupply, VolatileDisk

SEED = os.environ.get("DQLITE_SEED", "1")
MOMENTS = ("start", "writes", "writes", "start", "writes") * (12 if os.environ.get("DQLITE_LONG") == "1" else 1)
# With checksums, Linux 6.1 does not mount ext4 if the last commit block of its journal is torn.
MKFS = {"ext4": "mkfs.ext4 -qF -O ^metadata_csum", "xfs": "mkfs.xfs -qf", "btrfs": "mkfs.btrfs -qf"}
SECTOR_BYTES = {"ext4": 512, "xfs": 4096, "btrfs": 512}  # xfs does not mount if one of its directory blocks is torn
MEMBERS = {f"member_{system}": f"127.0.0.1:{port}" for port, system in enumerate(MKFS, 9001)}
CONTROL = "control_ext4"
NODES = {
    **{f"single_{system}": f"archive=/mnt/single_{system}/archive" for system in MKFS},
    **{name: f"listen={address}&join={','.join(MEMBERS.values())}" for name, address in MEMBERS.items()},
    CONTROL: "",
}


def file_system_of(node):
    return node.split("_")[1]


class Ledger:
    """Keeps what the nodes have acknowledged, and compares it with what they have after a cut."""

    def __init__(self):
        self.rows = collections.Counter()
        self.tenants = collections.defaultdict(dict)
        self.losses = collections.defaultdict(list)

    def record(self, node, event, value):
        if event == "recovered":
            self.compare(node, **value)
        elif event == "committed":
            if value <= self.rows[node]:
                self.losses[node].append(f"row {value} was acknowledged twice")
            self.rows[node] = value
        else:
            self.tenants[node][value] = event

    def compare(self, node, rows, tenants):
        for writer in MEMBERS if node in MEMBERS else [node]:
            if rows.get(writer, 0) < self.rows[writer]:
                self.losses[node].append(f"only {rows.get(writer, 0)} of {self.rows[writer]} rows of {writer} are left")
        for tenant, event in self.tenants[node].items():
            if event != "dropping" and (tenant in tenants) != (event == "created"):
                self.losses[node].append(f"{tenant} was {event}, but the node has {tenants}")


class PowerCutTest(unittest.TestCase):
    def setUp(self):
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="dqlite-vm-")))
        call("dpkg-deb", "--extract", package_of("power"), directory / "package")
        (directory / "kit").mkdir()
        shutil.copy(next(directory.glob("package/**/dqlite.so")), directory / "kit")

        self.disks = [VolatileDisk(directory / node, SECTOR_BYTES[file_system_of(node)], loses_everything=node == CONTROL) for node in NODES]
        for node, disk in zip(NODES, self.disks):
            self.addCleanup(disk.close)
            call(*MKFS[file_system_of(node)].split(), disk.image)

        self.ledger, self.reports = Ledger(), queue.Queue()
        self.vm = VirtualMachine(directory, SHELL_ONLY, [disk.address for disk in self.disks], self.reports.put)
        self.addCleanup(self.vm.kill)

    def boot(self, number):
        self.power = PowerSupply()
        for disk in self.disks:
            disk.switch_on(self.power)
        self.vm.boot()

        # The guest's clock may have run ahead of the host's, and must not go back.
        self.vm.run(f"date -s '+{number} hours'; busybox ip link set lo up; mount -t tmpfs none /tmp; mount -t tmpfs none /mnt")
        for node, letter in zip(NODES, "cdefghi"):
            self.vm.run(f"cd /mnt; mkdir {node}; busybox mount -t {file_system_of(node)} /dev/vd{letter} {node}; mkdir -p {node}/data {node}/archive")
        self.vm.run("sync")
        arguments = shlex.join(f"{node}={parameters}" for node, parameters in NODES.items())
        self.vm.run(f"DQLITE_LOG=/tmp/events python3 /kit/writers.py {SEED}.{number} {arguments} &")

    def fail_with_events(self, problem):
        self.fail(f"{problem}\n{self.vm.attempt('tail -n 40 /tmp/events')[1]}")

    def take_report(self):
        """Returns the node and the event of the next report."""
        node, event, value = json.loads(self.reports.get(timeout=TIMEOUT_S))
        if event == "failed":
            self.fail_with_events(f"{node}: {value}")
        self.ledger.record(node, event, value)
        if node != CONTROL and self.ledger.losses[node]:
            self.fail_with_events(f"{node}: {self.ledger.losses[node]}")
        return node, event

    def wait_until_all_have(self, event):
        missing, deadline = {(node, event) for node in NODES}, time.monotonic() + TIMEOUT_S
        while missing:
            if time.monotonic() > deadline:
                self.fail_with_events(f"timed out waiting for {missing}")
            missing.discard(self.take_report())

    def cut_power(self, flushes, dice):
        self.power.fail_after(flushes)
        is_cut = self.power.is_off.wait(TIMEOUT_S)
        self.vm.run("true")  # its reply follows all reports from before the cut
        for _ in range(self.reports.qsize()):
            self.take_report()
        self.assertTrue(is_cut, "the nodes have stopped flushing")

        self.vm.kill()
        self.reports.queue.clear()
        for disk in self.disks:
            disk.lose_cache(dice)

    def test_no_acknowledged_write_is_lost(self):
        for number, moment in enumerate(MOMENTS):
            print(f"seed {SEED}, cut {number} during the {moment}, rows so far: {dict(self.ledger.rows)}")
            dice = random.Random(f"{SEED}.{number}")
            self.boot(number)
            if moment == "start":
                self.cut_power(dice.randrange(80), dice)  # the seven starts take more flushes
                continue
            self.wait_until_all_have("recovered")
            self.vm.run(": >/tmp/write")
            self.wait_until_all_have("committed")
            self.cut_power(dice.randrange(200, 1200), dice)

        self.boot(len(MOMENTS))
        self.wait_until_all_have("recovered")
        self.assertRegex(self.ledger.losses[CONTROL][0], r"only 0 of \d+ rows")
