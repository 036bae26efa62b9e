"""A counter in a program's memory has no duplicate and loses no value, while machines, launchers and nodes are killed, paused and cut off."""

import collections
import contextlib
import os
import random
import signal
import sys

from clusters import WITHOUT_KEY
from network_machines import NetworkMachinesTest
from nodes import NODES
from processes import IS_LONG, SUPPORT
from single import SingleTest
from supervising import until

FAULTS = [(action, part) for action in ("kill", "pause") for part in ("machine", "launcher", "node", "program")] + [("cut", "machine")]


class CounterTest(SingleTest, NetworkMachinesTest):
    TAKEOVER = "2s"

    def setUp(self):
        super().setUp()
        self.networks = {name: self.network(number) for number, name in enumerate(NODES, 1)}
        self.addresses = {name: f"10.0.0.{number}:9001" for number, name in enumerate(NODES, 1)}
        self.acknowledged = self.directory / "acknowledged"
        self.acknowledged.touch()

    def network(self, number):
        """Returns the prefix of a command on a new machine."""
        network = self.bare_network()
        self.switch.plug_in(number, network)
        return [*network.enter, *WITHOUT_KEY]

    def restart_exited_launchers(self):
        for name in NODES:
            if name not in self.launchers or self.launchers[name].process.poll() is not None:
                self.launch(name, program=[sys.executable, SUPPORT / "counter_program.py", f"{name}/app.db", "acknowledged"], prefix=self.networks[name])

    def wait_for_progress(self, restarts=True):
        """Waits for more commits than can have been under way."""
        def has_grown():
            if restarts:
                self.restart_exited_launchers()
            return self.acknowledged.stat().st_size > size + 100

        size = self.acknowledged.stat().st_size
        until(has_grown, "commits")

    def wait_until_whole(self):
        def is_whole():
            self.restart_exited_launchers()
            return self.lock("n1").get("waiting") == 2 and len(self.rows("n1", "SELECT id FROM dqlite_cluster WHERE role = 'voter'") or []) == 3

        until(is_whole, "one holder and two waiters")
        self.wait_for_progress()

    def pids_of(self, name, part):
        launcher, node = self.launchers[name].pid, self.node_process(name)
        children = self.children_of(launcher)
        return {"machine": [launcher, *children], "launcher": [launcher], "node": [node] if node else [],
                "program": [pid for pid in children if pid != node]}[part]

    def send(self, pids, number):
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def inject(self, dice, action, part):
        is_active = dice.random() < 0.75 or part == "program"
        name = self.runs()[-1].launcher if is_active else dice.choice(NODES)
        pids, starts = self.pids_of(name, part), len(self.runs())
        if action == "cut":
            self.switch.set_port(NODES.index(name) + 1, "nomaster")
        else:
            self.send(pids, signal.SIGKILL if action == "kill" else signal.SIGSTOP)

        # Half of the pauses and partitions last until a successor has committed.
        if action != "kill" and part != "program" and dice.random() < 0.5:
            if name == self.runs()[starts - 1].launcher:
                self.run_number(starts + 1)
            self.wait_for_progress(restarts=False)

        if action == "cut":
            self.switch.set_port(NODES.index(name) + 1, "master switch")
        elif action == "pause":
            self.send(pids, signal.SIGCONT)

    def test_counter(self):
        seed = int(os.environ.get("DQLITE_SEED", 1))
        dice = random.Random(seed)
        faults = [dice.choice(FAULTS) for _ in range(200)] if IS_LONG else dice.sample(FAULTS, len(FAULTS))
        self.wait_until_whole()
        for action, part in faults:
            signal.alarm(self.LONGEST_S)
            self.inject(dice, action, part)
            self.wait_until_whole()

        acknowledged = [tuple(map(int, line.split())) for line in self.acknowledged.read_text().splitlines()]
        reader = self.idle().enter("file:n1/app.db?vfs=dqlite&timeout=60s&may_host=0&read=linearizable")
        stored = reader.query("SELECT value, run FROM counter ORDER BY rowid")
        self.assertEqual(list(range(1, len(stored) + 1)), [value for value, _ in stored])
        self.assertEqual(set(), set(acknowledged) - set(stored))
        print(f"{dict(collections.Counter(faults))}: {len(self.runs())} starts, {len(stored)} values")
