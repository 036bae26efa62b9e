"""The previous release and the present version agree on which databases exist, whichever of them creates and drops."""

from cluster import Cluster
from clusters import NAMES
from processes import EXTENSION, ScratchTest, wait_until
from releases import PREVIOUS, released


class DatabasesTest(ScratchTest):
    """`self.rows` has the only row of each database that exists. A name that is used again gets another row."""

    RELEASE = PREVIOUS

    def setUp(self):
        super().setUp()
        self.old = released(self.RELEASE)
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)
        self.rows, self.round = {}, 0
        self.voters = 3

    def open(self, name, extension):
        self.cluster.extensions[name] = extension
        join = "" if name == "n1" else f"&join={self.cluster.address('n1')}"
        self.assertEqual([], self.cluster.open(name, f"timeout=20s&voters={self.voters}&listen={self.cluster.address(name)}{join}"))

    def run_in(self, name, database, sql):
        return self.cluster.run(name, f".connection 1\n.open 'file:{name}/{database}?vfs=dqlite&timeout=60s'\n{sql}\n.connection 0\n.connection close 1")

    def number(self, name, row):
        return int(self.cluster.run(name, f"SELECT value FROM dqlite_status WHERE name = '{row}';")[0])

    def create(self, name, *databases):
        for database in databases:
            self.rows[database] = f"{database} of round {self.round}"
            self.assertEqual([], self.run_in(name, database, f"CREATE TABLE t AS SELECT '{self.rows[database]}' AS x;"))

    def checkpoint(self, name):
        self.cluster.wait_answer(name, "SELECT dqlite_checkpoint() ->> 'index' > 0;", ["1"])

    def found(self, extension):
        """A single member keeps no Raft log, so every later member begins with a snapshot."""
        self.open("n1", extension)
        self.create("n1", "app.db", "idle.db", "reused.db", "tenant-0.db")
        self.checkpoint("n1")

    def create_and_drop(self, name):
        for database in ("reused.db", f"tenant-{self.round}.db"):
            self.cluster.wait_answer(name, f"SELECT dqlite_drop('{database}') > 0;", ["1"])
            del self.rows[database]
        self.round += 1
        self.create(name, "reused.db", f"tenant-{self.round}.db")

    def set_role(self, name, role):
        self.cluster.wait_answer("n1", f"SELECT dqlite_role('{self.cluster.address(name)}', '{role}');", [role])

    def lead(self, name):
        self.set_role(name, "voter")
        address = self.cluster.address(name)
        self.cluster.wait_answer(name, f"SELECT dqlite_transfer('{address}');", [address])

    def check(self):
        for name in self.cluster.shells:
            self.cluster.wait_answer(name, "SELECT name, state FROM dqlite_databases;", [f"{database}|ok" for database in sorted(self.rows)])
            for database, row in self.rows.items():
                wait_until(lambda: self.run_in(name, database, "SELECT x FROM t;") == [row], f"{row} on {name}")
            wait_until(lambda: {path.name for path in (self.directory / name).glob("*.db*")} == set(self.rows), f"only these files in {name}: {self.rows}")
            self.cluster.wait_answer(name, "SELECT value FROM dqlite_status WHERE name IN ('fault', 'warning') AND value IS NOT NULL;", [])
        self.cluster.wait_answer("n1", "SELECT result, count(*) FROM dqlite_verify GROUP BY result;", [f"ok|{len(self.rows) * len(self.cluster.shells)}"])

    def check_second_upgrade(self, names, stop, is_rolling=True):
        """The release does not update the files that only the present version knows."""
        self.voters = len(names)
        self.found(EXTENSION)
        for name in names[1:]:
            self.open(name, EXTENSION)
        self.cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", [str(len(names))])
        for extension in (self.old, EXTENSION, self.old, EXTENSION):
            for group in [[name] for name in names] if is_rolling else [names]:
                for name in group:
                    stop(name)
                for name in group:
                    self.open(name, extension)
            self.check()
            self.create_and_drop("n1")
            self.checkpoint("n1")
            self.create_and_drop("n1")
            self.check()
        self.open("n4", EXTENSION)
        self.check()


class MixedDatabasesTest(DatabasesTest):
    def test_each_version_creates_and_drops_under_a_leader_of_each_version(self):
        self.found(self.old)
        self.open("n2", EXTENSION)
        self.open("n3", self.old)
        for leader in ("n1", "n2"):
            self.lead(leader)
            for name in ("n2", "n3"):
                self.create_and_drop(name)
                self.check()

    def check_snapshots(self, founder, sender, receiver):
        """n2 is down during the drops. n3 joins after them, so its Raft log does not have them."""
        self.voters = 1
        self.found(founder)
        self.open("n2", receiver)
        self.check()
        self.cluster.quit("n2")
        self.create_and_drop("n1")
        missed = self.number("n1", "last_index")
        self.checkpoint("n1")
        self.open("n3", sender)
        self.lead("n3")
        self.set_role("n1", "standby")  # after an election it would send the entries instead of a snapshot
        self.assertGreaterEqual(self.number("n3", "log_start"), missed)
        self.open("n2", receiver)
        self.check()
        wait_until(lambda: self.number("n2", "log_start") >= missed, "the snapshot to replace the Raft log of n2")
        self.cluster.kill("n2")
        self.open("n2", sender)
        self.lead("n2")
        self.create_and_drop("n2")
        self.check()

    def test_a_snapshot_of_the_release_carries_creates_and_drops(self):
        self.check_snapshots(EXTENSION, self.old, EXTENSION)

    def test_a_snapshot_for_the_release_carries_creates_and_drops(self):
        self.check_snapshots(self.old, EXTENSION, self.old)

    def test_a_snapshot_carries_drops_that_its_sender_knows_only_from_the_release(self):
        self.check_snapshots(self.old, EXTENSION, EXTENSION)

    def check_repair(self, sender, receiver):
        self.voters = 1
        self.found(sender)
        self.open("n2", receiver)
        self.check()
        self.cluster.quit("n2")
        (self.directory / "n2/idle.db").unlink()
        self.open("n2", receiver)
        self.cluster.wait_answer("n2", "SELECT state FROM dqlite_databases WHERE name = 'idle.db';", ["ok"])
        wait_until(lambda: self.run_in("n2", "idle.db", "SELECT x FROM t;") == [self.rows["idle.db"]], "the repair")

    def test_the_release_provides_a_lost_database(self):
        self.check_repair(self.old, EXTENSION)

    def test_the_release_gets_a_lost_database(self):
        self.check_repair(EXTENSION, self.old)

    def test_a_single_node_keeps_the_creates_and_drops_of_a_downgrade(self):
        self.check_second_upgrade(NAMES[:1], self.cluster.quit)

    def test_a_killed_single_node_keeps_the_creates_and_drops_of_a_downgrade(self):
        self.check_second_upgrade(NAMES[:1], self.cluster.kill)

    def test_members_keep_the_creates_and_drops_of_a_downgrade(self):
        self.check_second_upgrade(NAMES, self.cluster.quit)

    def test_killed_members_keep_the_creates_and_drops_of_a_downgrade(self):
        self.check_second_upgrade(NAMES, self.cluster.kill)
