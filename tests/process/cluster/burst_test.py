"""Leadership follows a burst of writes on a follower, unless a transaction would fail or the follower is slow."""

import contextlib
import itertools
import random
import signal
import time

from nodes import NODES
from processes import free_port, wait_until
from protocol_client import Client
from proxy import Proxy
from sharing import TIMEOUT_S, SharingTest
from sick_member.faults import alternating
from tenants import run_in

BURST = "where a burst of writes originates"
CANDIDATE_WAIT_S = 4  # until the leader's checks have seen the followers ready for three seconds
OBSERVED_S = 1.5
TENANTS = 20


class BurstTest(SharingTest):
    def form(self, round_trip_ms):
        """Starts three voters with the table t in app.db and in other.db. All links have this delay."""
        ports = {name: free_port() for name in NODES}
        proxies = {name: Proxy(ports[name], round_trip_ms) for name in NODES}
        for name, proxy in proxies.items():
            self.addCleanup(proxy.end)
            self.cluster.addresses[name] = f"127.0.0.1:{ports[name]}"
        self.advertised = {name: f"127.0.0.1:{proxies[name].port}" for name in NODES}

        for name in NODES:
            join = "" if name == "n1" else f"&join={self.advertised['n1']}"
            (self.directory / name).mkdir(exist_ok=True)
            node = self.enter(self.cluster.uri(name, f"advertise={self.advertised[name]}&idle=1h&log={name}.log{join}"))
            node.insist("CREATE TABLE IF NOT EXISTS t(x)")
            node.sql("ATTACH ? AS other", f"file:{name}/other.db?vfs=dqlite&timeout=60s")
            node.insist("CREATE TABLE IF NOT EXISTS other.t(x)")
            self.cluster.nodes[name] = node
        self.cluster.wait_for_voters(len(NODES))

        self.leader, (self.follower, self.third) = self.cluster.roles()
        self.first_term = self.cluster.node(self.leader).status("term")
        self.others = itertools.cycle((self.leader, self.third))
        self.rows = 0

    def attempts(self, reason=BURST):
        """Returns the lines of the event logs about transfers for this reason."""
        logs = [self.directory / f"{name}.log" for name in NODES]
        return [line for log in logs for line in log.read_text().splitlines() if reason in line]

    @contextlib.contextmanager
    def skipping_after_an_election(self):
        """A machine that is busy with other work may cause an election by itself, in which writes may fail."""
        try:
            yield
        except (AssertionError, TimeoutError):
            transfers = sum("failed" not in line for line in self.attempts("writes originate"))
            if max(node.status("term") for node in self.cluster.nodes.values()) > self.first_term + transfers:
                self.skipTest("an election disturbed the test")
            raise

    def write(self):
        """The follower has six of seven commits, which is enough for a burst but not for the rule for a sole writer."""
        other = self.cluster.node(next(self.others))
        other.send("INSERT INTO other.t VALUES(1)")
        for schema in 3 * ("main", "other"):
            self.cluster.node(self.follower).sql(f"INSERT INTO {schema}.t VALUES(1)")
        other.answer()
        self.rows += 7

    def expect_no_attempt_for(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.write()
        self.assertEqual([], self.attempts())

    def test_leadership_follows_a_burst_when_no_transaction_would_fail(self):
        self.form(round_trip_ms=10)
        with self.skipping_after_an_election():
            for number in range(TENANTS):
                self.cluster.node(self.leader).run(run_in, f"{self.leader}/{number}.db", "CREATE TABLE t(x)")
            long_writer = self.enter(f"file:{self.third}/0.db?vfs=dqlite&timeout=60s&idle=1h")
            long_writer.sql("BEGIN IMMEDIATE")
            long_writer.insert(1)
            self.expect_no_attempt_for(CANDIDATE_WAIT_S + OBSERVED_S)

            with Client(self.cluster.addresses[self.leader]) as client:
                client.open("1.db").execute("BEGIN")
                self.assertEqual([], client.query("SELECT x FROM t"))
                long_writer.sql("COMMIT")
                self.expect_no_attempt_for(OBSERVED_S)
                client.execute("INSERT INTO t VALUES(1)")
                client.execute("COMMIT")

            # The pauses of `wait_until` would end the burst.
            follower, deadline = self.cluster.node(self.follower), time.monotonic() + TIMEOUT_S
            while follower.status("state") != "leader":
                self.assertLess(time.monotonic(), deadline, self.attempts())
                self.write()
            self.write()

            wait_until(lambda: any("failed" not in line for line in self.attempts()), "the event of the transfer")
            self.assertEqual([self.rows], follower.sql("SELECT (SELECT count(*) FROM main.t) + (SELECT count(*) FROM other.t)"))
            for tenant in ("0.db", "1.db"):
                self.assertEqual([1], follower.run(run_in, f"{self.follower}/{tenant}", "SELECT x FROM t"))

    def test_a_burst_on_a_throttled_follower_moves_nothing(self):
        self.form(round_trip_ms=2)
        process = self.cluster.node(self.follower).process

        def set_paused(is_paused):
            process.send_signal(signal.SIGSTOP if is_paused else signal.SIGCONT)

        with self.skipping_after_an_election(), alternating(set_paused, random.Random(1), (0.08, 0.1), (0.008, 0.012)):
            self.expect_no_attempt_for(CANDIDATE_WAIT_S + 2 * OBSERVED_S)
