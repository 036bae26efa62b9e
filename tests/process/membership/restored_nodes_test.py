"""All nodes are restored from backups of different moments, and started one after another in every order.

Either the cluster continues from the newest backup and says so, or the nodes of one history refuse the other one and
say what to do. The history with the higher term gets the leader.
"""

import itertools
import shutil
import unittest

from processes import IS_LONG, TIMER_PAUSE_S, WritersTest

from cluster import Cluster, wait_until

OLDEST, MIDDLE, NEWEST = NAMES = ("n2", "n1", "n3")


class RestoredNodesTest(WritersTest):
    PAUSE_S = TIMER_PAUSE_S

    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)

    def write_and_back_up(self, with_election=False):
        """Returns the least number of rows that the newest backup has."""
        self.found("n1")
        for name in ("n1", "n2", "n3"):
            self.begin(name)
        self.wait_until_all_vote()
        self.wait_for_progress()
        for name in NAMES:
            rows = self.check()
            for worker in self.workers.values():
                worker.go()
            self.wait_for_progress()
            with self.workers[name].held():
                shutil.copytree(self.directory / name, self.directory / f"backup-{name}", ignore=shutil.ignore_patterns("door"))
                if with_election:
                    self.wait_for_progress()
            self.wait_for_progress()  # the next backup is newer by these rows, even if its node lags
        for worker in self.workers.values():
            worker.kill()
        return rows

    def restore(self, name):
        """Restores a backup into the same directories, with the same inodes, as a disk snapshot does."""
        for path in (self.directory / name).rglob("*"):
            if not path.is_dir():
                path.unlink()
        shutil.copytree(self.directory / f"backup-{name}", self.directory / name, dirs_exist_ok=True)

    def open(self, name):
        return self.cluster.open(name, f"listen={self.address(name)}&timeout=500ms")

    def leader_with_long_timeout(self, names):
        """Waits for a leader, and returns its name. Its shell gets a connection whose time-out suffices for a commit."""
        leader = self.cluster.wait_leader(names)
        self.assertEqual([], self.cluster.run(leader, f".open 'file:{leader}/app.db?vfs=dqlite&timeout=10s'"))
        return leader

    def start(self, order):
        """Starts the nodes in this order, each when the others can do nothing more without it. Returns the reasons
        of the nodes that refuse to take part, by name."""
        run = self.cluster.run
        first, second, last = order
        self.assertEqual([], self.open(first))
        self.assertIn("database is locked", run(first, "INSERT INTO t VALUES('too early', '');")[0])
        self.assertEqual([], self.open(second))
        self.assertEqual([], run(self.leader_with_long_timeout([first, second]), "INSERT INTO t VALUES('of two', '');"))
        if self.open(last):
            return {last: "\n".join(run(last, "SELECT dqlite_last_error();"))}
        return wait_until(self.faults, "a refusal") if last == NEWEST else self.faults()

    def faults(self):
        query = "SELECT value FROM dqlite_status WHERE name = 'fault' AND value IS NOT NULL;"
        return {name: "\n".join(lines) for name in NAMES if (lines := self.cluster.run(name, query))}

    def warnings(self, names):
        return "\n".join(line for name in names
                         for line in self.cluster.run(name, "SELECT value FROM dqlite_status WHERE name = 'warning';"))

    def check_same(self, names, rows):
        """Checks that these nodes have the same content, with `rows` rows from before."""
        cluster = self.cluster
        leader = self.leader_with_long_timeout(names)
        self.assertEqual([], cluster.run(leader, "INSERT INTO t VALUES('in the end', '');"))
        for name in names:
            cluster.wait_answer(name, "SELECT count(*) FROM t WHERE row = 'in the end';", ["1"])
        checked = "SELECT count(*), count(DISTINCT checksum), min(result) FROM dqlite_verify WHERE database = 'app.db';"
        cluster.wait_answer(leader, checked, [f"{len(names)}|1|ok"])
        self.assertGreaterEqual(int(cluster.run(leader, "SELECT count(*) FROM t WHERE row LIKE 'n_-%';")[0]), rows)

    def keep_the_leaders_history(self, leaders):
        """Follows the first advice of the refusal, which is to keep the leader's history."""
        cluster = self.cluster
        leader = self.leader_with_long_timeout(leaders)
        self.assertEqual(["2"], cluster.run(leader, f"SELECT dqlite_remove('{self.address(NEWEST)}');"))
        cluster.kill(NEWEST)
        shutil.rmtree(self.directory / NEWEST)
        cluster.open(NEWEST, f"listen={self.address(NEWEST)}&join={self.address(leader)}")
        self.check_same(NAMES, 0)

    def keep_the_newest_backup(self):
        """Follows the second advice of the refusal, which is to keep the newest backup."""
        cluster = self.cluster
        cluster.end()
        self.open(NEWEST)
        self.assertIn("is now a single-node cluster", "\n".join(cluster.run(NEWEST, "SELECT dqlite_recover('force');")))
        for name in (OLDEST, MIDDLE):
            shutil.rmtree(self.directory / name)
            cluster.open(name, f"listen={self.address(name)}&join={self.address(NEWEST)}")
        self.check_same(NAMES, self.held_rows)

    def check_refusals(self, order, refusals):
        messages = list(refusals.values())
        if NEWEST in refusals:
            # The newest fails at the leader's first message, perhaps before it has sent its hello to the other node.
            leader = self.cluster.wait_leader(order[:2])
            wait_until(lambda: "history has diverged" in self.warnings([leader]), "the leader's warning")
            messages.append(self.warnings([leader]))
        for message in messages:
            self.assertIn("history has diverged", message)
            self.assertIn("dqlite_recover('force')", message)
        if NEWEST in refusals and order[0] == OLDEST:
            self.keep_the_leaders_history(order[:2])
        else:
            self.keep_the_newest_backup()

    def check_orders(self, orders):
        for order in orders:
            with self.subTest(order=order):
                for name in NAMES:
                    self.restore(name)
                refusals = self.start(order)
                if order[-1] != NEWEST:
                    self.assertEqual({}, refusals)
                    self.check_same(order, self.held_rows)
                    self.assertIn("had been restored from", self.warnings(order))
                else:
                    self.check_refusals(order, refusals)
            self.cluster.end()

    def test_no_start_order_loses_data_silently(self):
        self.held_rows = self.write_and_back_up()
        self.check_orders(itertools.permutations(NAMES))

    @unittest.skipUnless(IS_LONG, "only in the long run")
    def test_an_election_between_the_backups_loses_no_data_silently(self):
        """A node's first election skips a random number of terms, so either history can have the higher term."""
        self.held_rows = self.write_and_back_up(with_election=True)
        self.check_orders([(OLDEST, MIDDLE, NEWEST), (MIDDLE, OLDEST, NEWEST)])
