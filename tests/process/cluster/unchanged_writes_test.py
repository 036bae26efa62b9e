"""A write transaction without changes needs no majority while its node has a read lease, and a quiet node keeps that lease."""

import sqlite3
import time

import child
from nodes import TIMEOUT_S
from processes import wait_until
from sharing import NOT_COMMITTED, SharingTest

POLLS = 500
QUIET_S = 3.5  # version 0.37.0 returned its lease after three seconds without a read


def poll():
    try:
        child.script("BEGIN IMMEDIATE; SELECT count(*) FROM t; COMMIT")
    except sqlite3.Error:
        child.roll_back(child.db)
        raise


def poll_repeatedly():
    for _ in range(POLLS):
        poll()


class UnchangedWritesTest(SharingTest):
    def watcher(self, name):
        """Returns a guest whose queries do not count as reads for the lease."""
        return self.enter(self.cluster.uri(name, "read=local"))

    def hasty(self, program, name):
        """With read=local, only the COMMIT can notice that the majority is gone."""
        uri = self.cluster.uri(name, "read=local", timeout="200ms")
        wait_until(lambda: program.attempt(child.enter, uri, 0.2)[0] == 0, "the open")
        return program

    def check_polls_without_messages(self):
        """A round to the majority would take at least one message of the leader for each poll. The others are heartbeats and renewals."""
        leader, (follower, _) = self.cluster.roles()
        counter = self.cluster.node(leader)

        def count_messages(program):
            before = counter.status("messages_sent")
            program.insist(poll_repeatedly)
            return counter.status("messages_sent") - before

        for program in self.cluster.node(follower), self.cluster.guest(follower):
            wait_until(lambda: count_messages(program) < POLLS, "polls without a round to the majority", TIMEOUT_S)

    def polls_without_majority(self):
        """Returns true if the leader's host and guest have polled while the followers were suspended. On a busy machine, the lease
        may end before that. Checks in any case that they fail after its end."""
        leader, followers = self.cluster.roles()
        watcher = self.watcher(leader)
        host, guest = (self.hasty(program, leader) for program in (self.cluster.node(leader), self.idle()))
        wait_until(lambda: watcher.status("read_lease") == 1, "a lease", TIMEOUT_S)

        for name in followers:
            self.cluster.node(name).stop()
        # The host's transaction begins under the lease, and ends after it. A leader steps down only later.
        has_polled = all(program.attempt(step)[0] == 0 for program, step in ((guest, poll), (host, poll), (host, "BEGIN IMMEDIATE")))
        wait_until(lambda: watcher.status("read_lease") == 0, "the end of the lease", TIMEOUT_S)

        if has_polled:
            code, message = host.fails("COMMIT")
            self.assertEqual(NOT_COMMITTED, code, message)
            self.assertIn("could not confirm its leadership", message)
        for program in host, guest:
            program.fails(poll)

        for name in followers:
            self.cluster.node(name).resume()
        host.enter(self.cluster.uri(leader)).insist(poll)
        return has_polled

    def test_polls_need_no_majority_until_the_lease_ends(self):
        self.cluster.form()
        self.check_polls_without_messages()
        wait_until(self.polls_without_majority, "polls beside suspended followers", TIMEOUT_S)

    def test_a_quiet_node_keeps_its_lease(self):
        self.cluster.node("n1").sql("CREATE TABLE t(x)")
        self.cluster.node("n2", "read=fresh").rows()
        self.cluster.node("n1").rows()
        watchers = [self.watcher(name) for name in ("n1", "n2")]

        time.sleep(QUIET_S)
        # A busy machine may renew a lease late. A lease that was returned would not come back without a read.
        for watcher in watchers:
            wait_until(lambda: watcher.status("read_lease") == 1, "the lease")
