"""Power cuts under a single node on each of ext4, xfs and btrfs, and under a cluster with one member on each, also with --files and a static program.

Every node has its own disk. DQLITE_SEED chooses the writes, the moments of the cuts and the lost sectors. The timing of the guest still
varies between runs.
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

from static_program import static_server
from virtual_machine import SHELL_ONLY, TIMEOUT_S, VirtualMachine, call, package_of
from volatile_disk import PowerSupply, VolatileDisk

SEED = os.environ.get("DQLITE_SEED", "1")
IS_LONG = os.environ.get("DQLITE_LONG") == "1"
MOMENTS = ("start", "writes", "writes", "start", "writes") * (12 if IS_LONG else 1)
CUTS_OF_FILES = 8 if IS_LONG else 2
# The static program's setting before each cut. Without syncs, a cut can corrupt the active machine's own file.
STATIC_MODES = (("WAL", "OFF"), ("WAL", "NORMAL"), ("DELETE", "OFF")) * (4 if IS_LONG else 1)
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


class VolatileDisksTest(unittest.TestCase):
    """A subclass names its `nodes`, and has `take_report()`."""

    def setUp(self):
        directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory(prefix="dqlite-vm-")))
        call("dpkg-deb", "--extract", package_of("power"), directory / "package")
        (directory / "kit").mkdir()
        for file in ("lib/**/dqlite.so", "lib/**/dqlite-preload.so", "bin/dqlite-run", "bin/dqlite-ctl"):
            shutil.copy(next(directory.glob(f"package/usr/{file}")), directory / "kit")
        shutil.copy(static_server(), directory / "kit" / "sql_server")

        self.disks = [VolatileDisk(directory / node, SECTOR_BYTES[file_system_of(node)], loses_everything=node == CONTROL) for node in self.nodes]
        for node, disk in zip(self.nodes, self.disks):
            self.addCleanup(disk.close)
            call(*MKFS[file_system_of(node)].split(), disk.image)

        self.reports = queue.Queue()
        self.vm = VirtualMachine(directory, SHELL_ONLY, [disk.address for disk in self.disks], self.reports.put)
        self.addCleanup(self.vm.kill)

    def boot(self, number):
        self.power = PowerSupply()
        for disk in self.disks:
            disk.switch_on(self.power)
        self.vm.boot()

        # The guest's clock may have run ahead of the host's, and must not go back.
        self.vm.run(f"date -s '+{number} hours'; busybox ip link set lo up; mount -t tmpfs none /tmp; mount -t tmpfs none /mnt")
        for node, letter in zip(self.nodes, "cdefghi"):
            self.vm.run(f"cd /mnt; mkdir {node}; busybox mount -t {file_system_of(node)} /dev/vd{letter} {node}; mkdir -p {node}/data {node}/archive")
        self.vm.run("sync")

    def fail_with_events(self, problem):
        self.fail(f"{problem}\n{self.vm.attempt('tail -n 40 /tmp/events')[1]}")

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


class PowerCutTest(VolatileDisksTest):
    """A further node, whose disk loses everything, shows that the test notices a loss."""

    nodes = NODES

    def setUp(self):
        super().setUp()
        self.ledger = Ledger()

    def boot(self, number):
        super().boot(number)
        arguments = shlex.join(f"{node}={parameters}" for node, parameters in NODES.items())
        self.vm.run(f"DQLITE_LOG=/tmp/events python3 /kit/writers.py {SEED}.{number} {arguments} &")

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


class FilesTest(VolatileDisksTest):
    """Each member has a launcher with --single --files, whose program never syncs a file."""

    nodes = MEMBERS

    def setUp(self):
        super().setUp()
        self.acknowledged, self.active = {}, None

    def launch(self, number, nodes):
        for node in nodes:
            self.vm.run(f"""(
                /kit/dqlite-run --single --database /mnt/{node}/data/app.db --files /mnt/{node}/data --forward off --log stderr \\
                  --listen {MEMBERS[node]} --join {','.join(MEMBERS.values())} -- python3 /kit/file_writer.py {SEED}.{number} {node} || true
                echo '!["{node}", "failed", "the launcher has exited"]'
            ) 2>>/tmp/events &""")

    def missing_among(self, checksums):
        return [name for name, checksum in self.acknowledged.items() if checksums.get(name) != checksum]

    def take_report(self):
        """Returns the event of the next report."""
        try:
            self.active, event, value = json.loads(self.reports.get(timeout=TIMEOUT_S))
        except queue.Empty:
            self.fail_with_events("timed out waiting for the program")
        if event == "failed":
            self.fail_with_events(f"{self.active}: {value}")
        elif event == "committed":
            self.acknowledged.update(value)
        elif rows := self.acknowledged.keys() - value["rows"]:
            self.fail_with_events(f"{self.active} lacks the rows {rows}")
        elif files := self.missing_among(value["files"]):
            self.fail_with_events(f"{self.active} lacks the files {files}, or a part of them")
        return event

    def lost_by_the_active_disk(self):
        listing = self.vm.run(f"find /mnt/{self.active}/data -path '*/data/uploads/*' -exec md5sum {{}} +")
        return self.missing_among({os.path.basename(path): checksum for checksum, path in map(str.split, listing.splitlines())})

    def test_every_acknowledged_row_has_its_file(self):
        lost = []
        self.boot(0)
        self.launch(0, MEMBERS)
        for number in range(1, CUTS_OF_FILES + 1):
            dice = random.Random(f"{SEED}.{number}")
            for _ in range(10):
                self.take_report()
            self.cut_power(dice.randrange(50, 200), dice)

            self.boot(number)
            lost += self.lost_by_the_active_disk()
            print(f"seed {SEED}, cut {number} under {self.active}, files so far: {len(self.acknowledged)} acknowledged, {len(lost)} lost by a disk")
            # After every second cut the active machine stays off, so that the program gets the disk of a waiter.
            self.launch(number, [node for node in MEMBERS if number % 2 or node != self.active])
            self.assertEqual("recovered", self.take_report())
        self.assertTrue(lost, "no cut has damaged a file, so the test shows nothing")


class StaticProgramTest(VolatileDisksTest):
    """The launchers store the database of a static program page by page. Each cut stops the holder and both waiters, which patch their copies."""

    nodes = MEMBERS
    HOSTS = {node: f"127.0.0.{number}" for number, node in enumerate(MEMBERS, 1)}  # each forwarder needs an address of its own

    def setUp(self):
        super().setUp()
        self.answered = 0  # the number of the newest transaction

    def launch(self, nodes, mode):
        setup = "PRAGMA journal_mode = {}; PRAGMA synchronous = {}".format(*mode)
        for node in nodes:
            self.vm.run(f"""(
                cd /mnt/{node}/data
                /kit/dqlite-run --single --database $PWD/app.db --files $PWD --forward 8080:8000 --node-directory $PWD --log stderr \\
                  --listen {self.HOSTS[node]} --join {','.join(self.HOSTS.values())} -- /kit/sql_server $PWD/app.db '{setup}' 8000 || true
                echo '!["failed", "the launcher of {node} has exited"]'
            ) 2>>/tmp/events &""")

    def take_report(self):
        try:
            event, value = json.loads(self.reports.get(timeout=TIMEOUT_S))
        except queue.Empty:
            self.fail_with_events("timed out waiting for the client")
        if event == "failed":
            self.fail_with_events(value)
        if value <= self.answered:
            self.fail_with_events(f"transaction {value} was answered twice")
        self.answered = value

    def active_node(self):
        """Waits until the program listens, and returns its node."""
        try:
            self.vm.wait_for("ss -Hltn sport = 8000 | grep -q .")
        except AssertionError as error:
            self.fail_with_events(f"the program has not started: {error}")
        return self.vm.run("readlink /proc/$(pgrep -xn sql_server)/cwd").split("/")[2]

    def check(self, node):
        """Checks the database that the program has found on the disk of the active `node`."""
        status, output = self.vm.attempt(f"python3 /kit/sql_client.py check {self.HOSTS[node]}")
        if status != 0 or int(output) < self.answered:
            self.fail_with_events(f"{self.answered} transactions were answered, but {node} has: {output}")
        self.answered = int(output)

    def switch_over(self, node):
        self.vm.wait_for(f"/kit/dqlite-ctl switchover {self.HOSTS[node]} --database /mnt/{node}/data/app.db")
        self.assertEqual(node, self.active_node())

    def newest_on_disk(self, node):
        """Returns the last transaction in a copy of the files as the cut has left them, or -1 if the database is missing, empty or corrupt."""
        status, output = self.vm.attempt(f"""
            rm -f /tmp/app.db*
            cp /mnt/{node}/data/app.db* /tmp
            sqlite3 /tmp/app.db 'PRAGMA quick_check' 'SELECT max(number) FROM change'
        """)
        result, _, newest = output.partition("\n")
        return int(newest) if status == 0 and result == "ok" else -1

    def test_every_disk_serves_an_intact_database_with_all_answered_transactions(self):
        has_lost = False
        self.boot(0)
        self.vm.run("cd /mnt/member_ext4/data; python3 /kit/sql_client.py create app.db; touch numbers; sync")
        self.launch(MEMBERS, STATIC_MODES[0])
        active = self.active_node()
        self.check(active)

        for number, next_mode in enumerate([*STATIC_MODES[1:], STATIC_MODES[0]], 1):
            dice = random.Random(f"{SEED}.{number}")
            self.vm.run(f"python3 /kit/sql_client.py write {self.HOSTS[active]} {SEED}.{number} &")
            for _ in range(20):
                self.take_report()
            self.cut_power(dice.randrange(50, 200), dice)

            self.boot(number)
            on_disks = {node: self.newest_on_disk(node) for node in MEMBERS}
            has_lost |= min(on_disks.values()) < self.answered
            print(f"seed {SEED}, cut {number} under {active}: {self.answered} transactions answered, on the disks: {on_disks}", flush=True)

            # After every second cut the active machine starts late, so that the program first gets the disk of a waiter.
            late = [] if number % 2 else [active]
            self.launch([node for node in MEMBERS if node not in late], next_mode)
            first = self.active_node()
            self.check(first)
            self.launch(late, next_mode)

            # The program visits the other disks too. The last of them is the holder's at the next cut, and differs from cut to cut.
            next_holder = list(MEMBERS)[number % len(MEMBERS)]
            for active in [*(node for node in MEMBERS if node not in (first, next_holder)), next_holder]:
                self.switch_over(active)
                self.check(active)
        self.assertTrue(has_lost, "no cut has left an outdated or damaged database, so the test shows nothing")
