"""What the campaigns do to their processes: kills, pauses, transfers of leadership and broken connections."""

import collections
import signal
import time

from campaign import NAMES, CampaignTest, GuestCampaignTest
from encrypted import KeyRotation
from processes import IS_LONG, wait_until


class Troubles(CampaignTest):
    """Each trouble is a method that takes the name of the leader and those of the other machines."""

    rotation = None

    def kill(self, leader, others):
        self.nodes[leader].end()
        if self.dice.random() < 0.5:
            self.wait_for_progress(others)
        self.begin(leader).tell("go")

    def pause(self, leader, others):
        self.signal([leader], signal.SIGSTOP)
        self.wait_for_progress(others)  # another node leads then, and the paused one does not know it
        self.signal([leader], signal.SIGCONT)

    def depose(self, leader, _):
        self.nodes[leader].ask("SELECT dqlite_transfer()")

    def offer(self, leader, others):
        """Makes the leader hand over to a node that does not answer. It refuses writes meanwhile, and stays leader
        in the same term."""
        self.signal(others[:1], signal.SIGSTOP)
        self.nodes[leader].ask(f"SELECT dqlite_transfer('{self.address(others[0])}')")
        self.signal(others[:1], signal.SIGCONT)

    def silence(self, leader, others):
        """Takes the leader's majority away. It steps down, and may be elected again with all its
        uncommitted entries."""
        self.signal(others, signal.SIGSTOP)
        wait_until(lambda: not self.leads(leader), f"{leader} to see that it is alone")
        self.signal(others, signal.SIGCONT)

    def forget(self, leader, others):
        """Makes the leader's uncommitted entries vanish: the others never get them, and it comes back to another
        leader and other transactions."""
        self.signal(others, signal.SIGSTOP)
        time.sleep(self.dice.uniform(0.0, 0.2))  # some writers form a queue
        self.signal([leader], signal.SIGSTOP)
        for name in others:
            self.nodes[name].end()
        for name in others:
            self.begin(name).tell("go")
        self.wait_for_progress(others)
        self.signal([leader], signal.SIGCONT)

    def settle(self):
        """Waits until the cluster has recovered from a trouble."""
        self.wait_for_progress()

    def inflict(self, troubles):
        """Causes each trouble, and waits until the cluster has recovered from the last one."""
        for trouble in troubles:
            self.settle()
            self.advance_rotation(waits=IS_LONG)
            time.sleep(self.dice.uniform(0.0, 0.5))  # the fault comes at a random moment
            if self.dice.random() < 0.3:
                self.nodes[self.dice.choice(NAMES)].ask("SELECT dqlite_checkpoint()")
            leader = self.leader()
            trouble(leader, [name for name in NAMES if name != leader])
        self.settle()
        self.advance_rotation()

    def endure(self, troubles):
        print(f"(DQLITE_SEED={self.seed}", end="", flush=True)
        self.inflict(troubles)
        judge = self.check()
        codes = collections.Counter(end.code for end in judge.histories.ends.values())
        print(f", {len(judge.journal)} transactions, ends {dict(codes)}) ", end="", flush=True)
        for process in reversed(self.processes()):
            self.assertEqual(0, process.end(with_force=False), process.name)

    def use_changing_keys(self):
        self.parameters = f"&tls={self.directory}/{{name}}.key"
        self.rotation = KeyRotation([self.directory / f"{name}.key" for name in NAMES])

    def advance_rotation(self, waits=True):
        if self.rotation:
            self.rotation.advance(lambda: {node.ask("SELECT key FROM dqlite_cluster WHERE is_self")[0] for node in self.nodes.values()}, waits)


class GuestTroubles(Troubles, GuestCampaignTest):
    """Adds the troubles that concern guests, followers and the network."""

    PROCESSES = 3  # on each machine

    def kinds(self):
        return (self.kill, self.pause, self.depose, self.offer, self.silence, self.forget, self.kill_follower,
                self.kill_machine, self.kill_guest, self.pause_follower, self.pause_guest, self.exit_host, self.cut)

    def settle(self):
        """Replaces the processes that have ended, and puts the hosts into `nodes`."""
        for name in NAMES:
            while len(self.processes([name])) < self.PROCESSES:
                self.begin(name).tell("go")
        self.wait_for_commits(self.processes())
        self.nodes = {name: self.host(name) for name in NAMES}

    def guest(self):
        return self.dice.choice([process for process in self.processes() if process not in self.nodes.values()])

    def kill_follower(self, _, others):
        self.nodes[self.dice.choice(others)].end()

    def kill_machine(self, leader, others):
        """Kills all processes of the leader, so that another machine has to lead."""
        processes = self.processes([leader])
        for process in processes:
            process.signal(signal.SIGSTOP)
        for process in processes:
            process.end()
        self.wait_for_progress(others)

    def kill_guest(self, *_):
        self.guest().end()

    def exit_host(self, *_):
        host = self.nodes[self.dice.choice(NAMES)]
        host.tell("rest")
        self.assertEqual(0, host.end(with_force=False))

    def pause_follower(self, leader, others):
        paused = self.dice.choice(others)
        self.pause(paused, [name for name in NAMES if name != paused])

    def pause_guest(self, *_):
        guest = self.guest()
        guest.signal(signal.SIGSTOP)
        self.wait_for_commits(process for process in self.processes() if process is not guest)
        guest.signal(signal.SIGCONT)

    def cut(self, leader, _):
        """Breaks the connections to the leader several times, with proposals in transit."""
        for _ in range(3):
            self.proxies[leader].cut()
            self.wait_for_progress()
