"""Hosts and guests on three machines append to lists and read them. See tests/process/support/isolation/README.md."""

import unittest

from isolation.conflicts import Conflicts
from isolation.partitions import MinorityRequests
from isolation.run import IsolationCampaign
from isolation.unchanged import UnchangedWrites
from processes import IS_LONG

WANTED = Conflicts(overtaken_and_committed=100, refused_at_first_write=50, refused_at_commit=30)
IN_MINORITY = MinorityRequests(fresh_reads=6, linearizable_reads=6, local_reads=10, reads_on_deposed_leader=4, commits_on_deposed_leader=1)
UNCHANGED = UnchangedWrites(committed=50, after_unknown_outcome=4, on_deposed_leader=1)


class IsolationTest(IsolationCampaign):
    def test_overtaken_writers_are_serializable(self):
        """The faults are those that hardly delay the conflicts."""
        self.run_and_check([self.depose, self.kill_guest], Conflicts(*(10 * count for count in WANTED)) if IS_LONG else WANTED)

    def test_isolation_under_kills_pauses_and_partitions(self):
        partitions = [self.isolate_leader, self.isolate_paused_leader, self.isolate_follower, self.poll_during_failover]
        troubles = [self.kill, self.kill_machine, self.pause_guest, *partitions]
        if IS_LONG:
            troubles = 3 * [*self.kinds(), *partitions, self.separate_follower, self.pause_between_databases]
        self.run_and_check(self.dice.sample(troubles, len(troubles)), WANTED, IN_MINORITY, UNCHANGED)

    def test_B14_transactions_that_each_read_what_the_other_changes_are_serializable(self):
        self.run_and_check([self.pause_between_databases], Conflicts(0, 0, 0))

    def test_a_later_snapshot_of_another_database_is_never_older(self):
        self.run_and_check([self.read_during_publication], Conflicts(0, 0, 0))

    @unittest.skipUnless(IS_LONG, "only with DQLITE_LONG=1")
    def test_isolation_while_members_change(self):
        troubles = 4 * [self.replace_machine, self.demote, self.depose, self.kill, self.pause, self.isolate_leader, self.isolate_paused_leader]
        self.run_and_check(self.dice.sample(troubles, len(troubles)), WANTED, IN_MINORITY)
