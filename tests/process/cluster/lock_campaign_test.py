"""No change of a former holder follows the next grant, while holders are paused, killed and cut off.

In each round, one machine fails, one holder is paused, and one is killed. These faults overlap, so a round waits out one period of the
locks. DQLITE_SEED chooses the machines and the times, and each 20 of --rounds make one round.
"""

import collections
import contextlib
import itertools
import os
import random
import time
from concurrent.futures import ThreadPoolExecutor

import child
from isolation.faults import holder
from lock_holders import begin_holding, end_holding, is_exclusive
from nodes import NODES, REFUSED_READ, TIMEOUT_S
from processes import IS_LONG, ScratchTest, wait_until
from proxy import Proxy

SEED = int(os.environ.get("DQLITE_SEED", 1))
ROUNDS = max(int(os.environ.get("DQLITE_CRASH_ROUNDS", "20")) // 20, 10 if IS_LONG else 1)
# The locks by the fate of their first holder in a round. The steady one meets no fault but the failover.
LOCKS = {fate: [f"{fate}-1", f"{fate}-2", f"{fate}-exclusive"] for fate in ("machine", "paused", "killed", "steady")}
ALL_LOCKS = list(itertools.chain(*LOCKS.values()))

Event = collections.namedtuple("Event", "kind lock row")


class LockCampaignTest(ScratchTest):
    LONGEST_S = 300 * ROUNDS

    def setUp(self):
        super().setUp()
        self.dice = random.Random(SEED)
        self.pool = self.enterContext(ThreadPoolExecutor())
        self.workers = collections.defaultdict(list)  # of this round, by machine
        (self.directory / "events").touch()

        self.proxies = {name: Proxy(int(self.cluster.addresses[name].partition(":")[2]), 0) for name in NODES}
        for proxy in self.proxies.values():
            self.addCleanup(proxy.end)
        for name in NODES:
            self.start_host(name).insist("CREATE TABLE IF NOT EXISTS t(x)")
        self.cluster.wait_for_voters(len(NODES))

        for lock in ALL_LOCKS:
            self.on_database(lock, "CREATE TABLE IF NOT EXISTS journal(row, tenure, seen)")

    def start_host(self, name):
        join = "" if name == "n1" else f"&join=127.0.0.1:{self.proxies['n1'].port}"
        return self.cluster.node(name, f"advertise=127.0.0.1:{self.proxies[name].port}{join}")

    def on_database(self, lock, sql):
        uri = f"file:n1/{lock}.db?vfs=dqlite&timeout=60s&read=linearizable"
        return self.cluster.nodes["n1"].insist(lambda: child.connect(uri, timeout=60).execute(sql).fetchall())

    def start_worker(self, name, locks, tag, rows_per_tenure=None):
        """With read=local, a worker depends on the grant to see earlier commits, and an outdated worker gets as far as its COMMIT."""
        worker = self.idle()
        worker.run(begin_holding, f"file:{name}/app.db?vfs=dqlite&timeout=2s&read=local&may_host=0", locks, tag, rows_per_tenure)
        self.workers[name].append(worker)
        return worker

    def events(self):
        events = [Event(*line.split()) for line in (self.directory / "events").read_text().split("\n")[:-1]]
        self.assertEqual([], [event for event in events if event.kind == "failed"])
        return events

    def wait_for(self, kinds, locks, tag):
        def have_come():
            return set(locks) <= {event.lock for event in self.events() if event.kind in kinds and event.row.startswith(tag)}
        wait_until(have_come, f"{kinds} of {tag} under each of {locks}, with the seed {SEED}", TIMEOUT_S)

    # The faults of a machine

    @contextlib.contextmanager
    def cut_off(self, name):
        def pids(names):
            return [process.pid for each in names for process in (self.cluster.nodes[each], *self.workers[each])]

        for target, proxy in self.proxies.items():
            sources = set(NODES) - {name} if target == name else [name]
            proxy.hold(holder(self.pool, pids(sources), proxy.port))
        yield
        if self.dice.random() < 0.5:  # otherwise the old messages arrive late
            self.proxies[name].cut()
        for proxy in self.proxies.values():
            proxy.hold(None)

    @contextlib.contextmanager
    def pause_host(self, name):
        self.cluster.nodes[name].stop()
        yield
        self.cluster.nodes[name].resume()

    @contextlib.contextmanager
    def kill_host(self, name):
        self.cluster.nodes[name].kill()
        yield
        self.start_host(name)

    def run_round(self, number, machine_fault):
        failing = self.cluster.leader() if self.dice.random() < 0.5 else self.dice.choice(NODES)
        healthy = [name for name in NODES if name != failing]
        machines = {"machine": failing, "paused": self.dice.choice(NODES), "killed": self.dice.choice(NODES), "steady": self.dice.choice(healthy)}
        holders = {fate: self.start_worker(name, LOCKS[fate], f"{number}/{fate}") for fate, name in machines.items()}
        for fate in holders:
            self.wait_for(["committed"], LOCKS[fate], f"{number}/{fate}/")
        for name in healthy:
            self.start_worker(name, ALL_LOCKS, f"{number}/successor/{name}", rows_per_tenure=3)

        time.sleep(self.dice.random() / 2)
        holders["paused"].stop()
        holders["killed"].kill()
        time.sleep(self.dice.random() / 2)
        with machine_fault(failing):
            self.wait_for(["committed"], [*LOCKS["machine"], *LOCKS["paused"], *LOCKS["killed"]], f"{number}/successor/")
        holders["paused"].resume()

        # An exclusive connection may learn of its loss before it reaches a COMMIT.
        for fate in ("machine", "paused"):
            self.wait_for(["fenced"], [lock for lock in LOCKS[fate] if not is_exclusive(lock)], f"{number}/{fate}/")
            self.wait_for(["fenced", "lost"], LOCKS[fate], f"{number}/{fate}/")
        self.assertEqual([], [event for event in self.events() if event.kind in ("fenced", "lost") and event.row.startswith(f"{number}/steady/")])

        survivors = [worker for workers in self.workers.values() for worker in workers if worker.is_alive()]
        for worker in survivors:
            worker.send(end_holding)
        for worker in survivors:
            worker.answer()
            self.assertEqual([], [line for line in worker.exit().splitlines() if not REFUSED_READ.match(line)])
        self.workers.clear()

    def check_journal(self, lock, events):
        """Returns the number of tenures."""
        journal = self.on_database(lock, "SELECT row, tenure, seen FROM journal ORDER BY rowid")
        position, tenures = 0, []
        for (tenure, seen), rows in itertools.groupby(journal, key=lambda row: row[1:]):
            self.assertNotIn(tenure, tenures, f"{lock}: a former holder has committed after its successor, with the seed {SEED}")
            self.assertEqual(position, seen, f"{lock}: {tenure} has not seen all earlier commits at its grant, with the seed {SEED}")
            position += len(list(rows))
            tenures.append(tenure)

        stored = {row for row, _, _ in journal}
        self.assertEqual(set(), {event.row for event in events if event[:2] == ("committed", lock)} - stored, lock)
        self.assertEqual(set(), {event.row for event in events if event[:2] == ("refused", lock)} & stored, lock)
        return len(tenures)

    def test_no_change_of_a_former_holder_follows_the_next_grant(self):
        for number in range(ROUNDS):
            self.run_round(number, self.dice.choice([self.cut_off, self.pause_host, self.kill_host]) if number else self.cut_off)

        events = self.events()
        tenures = sum(self.check_journal(lock, events) for lock in ALL_LOCKS)
        print(f"seed {SEED}, {ROUNDS} rounds, {tenures} tenures: {dict(collections.Counter(event.kind for event in events))}")
