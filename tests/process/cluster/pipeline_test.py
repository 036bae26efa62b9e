"""Many writers on a cluster whose processes are killed, paused and deposed. In the end their histories are replayed."""

import itertools
import os

import pytest

from application_database import application_script
from campaign import SCHEMA
from processes import wait_until
from troubles import GuestTroubles, Troubles

ROUNDS = int(os.environ.get("DQLITE_CRASH_ROUNDS", "20"))


class PipelineTest(Troubles):
    SCHEMA = application_script() + SCHEMA

    def test_every_reported_outcome_is_true_whatever_happens_to_the_leader(self):
        self.campaign()

    @pytest.mark.release
    def test_the_same_with_tls_while_the_keys_are_replaced(self):
        self.use_changing_keys()
        self.campaign()

    def campaign(self):
        self.form()
        troubles = []
        for _ in range(max(1, ROUNDS // 10)):
            troubles += self.dice.sample(
                (self.kill, self.pause, self.depose, self.offer, self.silence, self.forget), 6)
        self.endure(troubles)


class GuestsTest(GuestTroubles):
    """Followers send several proposals under each lease, for their host and their guests."""

    SCHEMA = application_script() + SCHEMA

    def test_every_reported_outcome_is_true_whatever_happens_to_hosts_and_guests(self):
        self.form()
        wait_until(lambda: any(proxy.pipelined for proxy in self.proxies.values()), "two proposals under one lease")
        self.endure(self.troubles(self.kill_follower, self.kill_machine))

    @pytest.mark.release
    def test_the_same_with_tls_while_the_keys_are_replaced(self):
        self.use_changing_keys()
        self.form()
        self.endure(self.troubles(self.kill, self.pause_guest))

    def troubles(self, *first):
        """Returns one trouble for every ten rounds: the given ones, and then all kinds in random order."""
        kinds = self.kinds()
        later = (trouble for _ in itertools.count() for trouble in self.dice.sample(kinds, len(kinds)))
        return itertools.islice(itertools.chain(first, later), max(1, ROUNDS // 10))
