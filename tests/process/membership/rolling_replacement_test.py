"""An orchestrator replaces the machines, one by one or all at once, with no command but start, a wait for /ready, and SIGTERM."""

import os
import shutil
import subprocess
import threading

from launching import RUN
from nodes import TIMEOUT_S
from processes import ScratchTest, free_port, wait_until
from web import fetch

REPLACEMENTS = 20 if os.environ.get("DQLITE_RELEASE") else 4
DEPLOYMENTS = 20 if os.environ.get("DQLITE_RELEASE") else 2
PAUSE_S = 0.005 if os.environ.get("DQLITE_RELEASE") else 0.02  # between two writes of a machine


class Machine:
    """A node under dqlite-run, and an application that writes while the machine is in service."""

    def __init__(self, test, address, join):
        self.test, self.address = test, address
        self.directory = test.directory / address
        self.directory.mkdir()
        self.node = subprocess.Popen([RUN, "--database", self.directory / "app.db", "--listen", address, "--join", ",".join(join),
                                      "--timeout", "60s", "--remove-after", "2s"], stderr=subprocess.DEVNULL)
        test.addCleanup(self.node.wait)
        test.addCleanup(self.node.kill)
        self.acknowledged, self.failures = [], []
        self.is_leaving = threading.Event()
        self.writer = threading.Thread(target=self.write, daemon=True)

    def serve(self):
        wait_until(lambda: fetch(self.address, "/ready")[0] == 200, f"{self.address} to be ready", TIMEOUT_S)
        self.application = self.test.idle().enter(f"file:{self.directory}/app.db?vfs=dqlite&timeout=60s")
        self.application.sql("CREATE TABLE IF NOT EXISTS t(x)")
        self.writer.start()

    def write(self):
        while not self.is_leaving.wait(PAUSE_S):
            value = f"{self.address}/{len(self.acknowledged)}"
            code, message = self.application.attempt("INSERT INTO t VALUES(?)", value)
            if code == 0:
                self.acknowledged.append(value)
            else:
                self.failures.append(message)

    def stop_writing(self):
        wait_until(lambda: self.acknowledged, f"a write on {self.address}", TIMEOUT_S)
        self.is_leaving.set()
        self.writer.join()


def destroy(*machines):
    for machine in machines:
        machine.stop_writing()
        machine.application.end()
    for machine in machines:
        machine.node.terminate()
    for machine in machines:
        machine.node.wait()
        shutil.rmtree(machine.directory)


class RollingReplacementTest(ScratchTest):
    def test_no_write_fails_or_is_lost(self):
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(3 + REPLACEMENTS)]
        machines = [Machine(self, address, addresses[:3]) for address in addresses[:3]]
        for machine in machines:
            machine.serve()

        for oldest in range(REPLACEMENTS):
            machines.append(Machine(self, addresses[oldest + 3], addresses[oldest:oldest + 4]))
            machines[-1].serve()
            destroy(machines[oldest])
        self.check_writes(machines, addresses)

    def test_blue_green_deployments(self):
        addresses, machines = [], []
        for _ in range(1 + DEPLOYMENTS):
            old = machines[-3:]
            addresses += [f"127.0.0.1:{free_port()}" for _ in range(3)]
            machines += [Machine(self, address, addresses[-6:]) for address in addresses[-3:]]
            for machine in machines[-3:]:
                machine.serve()
            destroy(*old)
        self.check_writes(machines, addresses)

    def check_writes(self, machines, addresses):
        for machine in machines[-3:]:
            machine.stop_writing()
        self.assertEqual([], [failure for machine in machines for failure in machine.failures])

        last = machines[-1].application
        last.sql("DELETE FROM t WHERE x IS NULL")  # a write sees all earlier commits
        self.assertEqual(sorted(value for machine in machines for value in machine.acknowledged), sorted(last.rows()))
        members = "SELECT address, role FROM dqlite_cluster ORDER BY address"
        wait_until(lambda: last.query(members) == [(address, "voter") for address in sorted(addresses[-3:])], "three members", TIMEOUT_S)
        print(f"({len(machines) - 3} replacements, {len(last.rows())} writes)")
