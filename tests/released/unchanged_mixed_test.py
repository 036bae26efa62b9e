"""Beside a member of 0.37.0, a write transaction without changes needs a majority. As a new leader, that member would not wait for
older read leases before it writes."""

import child
from nodes import NODES, TIMEOUT_S
from processes import EXTENSION, ScratchTest, wait_until
from releases import PREVIOUS, released
from sharing import NOT_COMMITTED


class MixedUnchangedWritesTest(ScratchTest):
    """Only n1 has the previous release. It creates the cluster, because a lease from before its join would confirm writes until it expires."""

    def is_refused_under_lease(self) -> bool:
        """Returns true if the leader still had its lease after the refusal. On a busy machine, the lease may end sooner."""
        host, followers = self.cluster.node("n2"), [self.cluster.node(name) for name in ("n1", "n3")]
        self.watcher.insist("SELECT dqlite_transfer(?)", self.cluster.addresses["n2"])
        host.insist("BEGIN IMMEDIATE")
        wait_until(lambda: self.watcher.status("read_lease") == 1, "a lease", TIMEOUT_S)
        if self.watcher.status("state") != "leader":
            host.run(lambda: child.roll_back(child.db))
            return False

        for follower in followers:
            follower.stop()
        code, message = host.fails("COMMIT")
        has_lease = self.watcher.status("read_lease") == 1
        for follower in followers:
            follower.resume()

        self.assertEqual(NOT_COMMITTED, code, message)
        self.assertIn("could not confirm its leadership", message)
        return bool(has_lease)

    def test_a_leader_without_a_majority_refuses_the_commit_in_spite_of_its_lease(self) -> None:
        for name, library in zip(NODES, (released(PREVIOUS), EXTENSION, EXTENSION)):
            self.extension = library
            self.cluster.node(name).insist("CREATE TABLE IF NOT EXISTS t(x)")
        self.cluster.wait_for_voters(len(NODES))

        self.extension = EXTENSION
        self.watcher = self.idle().enter(self.cluster.uri("n2", "read=local"))
        uri = self.cluster.uri("n2", timeout="50ms")  # the COMMIT then ends long before the lease
        wait_until(lambda: self.cluster.node("n2").attempt(child.enter, uri)[0] == 0, "the open")
        wait_until(self.is_refused_under_lease, "a refusal under the lease", TIMEOUT_S)
