"""A cluster of the previous release becomes one of the present version, node by node, and goes back: nothing is lost."""

import shutil
import subprocess
import threading
import time

from campaign import GuestCampaignTest
from cluster import Cluster
from controlling import CTL
from processes import EXTENSION, IS_LONG, ScratchTest, WritersTest, wait_until
from releases import PREVIOUS, released

NAMES = ("n1", "n2", "n3")


class MixedTest(ScratchTest):
    """Nodes of two versions in one cluster: each does for the other what two of one version do."""

    def setUp(self):
        super().setUp()
        self.old = released(PREVIOUS)
        self.cluster = Cluster(self.directory)
        self.addCleanup(self.cluster.end)

    def open(self, name, extension, join=None):
        self.cluster.extensions[name] = extension
        join = f"&join={self.cluster.address(join)}" if join else ""
        self.assertEqual([], self.cluster.open(name, f"timeout=20000&listen={self.cluster.address(name)}{join}"))

    def write_and_read(self, leader, others):
        """Small and in parts, on the leader and sent to it; the others have it, also when it must be the newest."""
        run = self.cluster.run
        self.assertEqual([], run(leader, f"INSERT INTO t(x) VALUES('on {leader}'); INSERT INTO t(x) "
                                         "SELECT randomblob(3000) FROM generate_series(1, 1000); DELETE FROM t WHERE length(x) = 3000;"))
        for other in others:
            self.assertEqual(["1"], run(other, f"SELECT dqlite_exec('INSERT INTO t(x) VALUES(''from {other}'')');"))
        expected = run(leader, "SELECT count(*), max(id) FROM t;")
        for other in others:
            said = run(other, f".open 'file:{other}/app.db?vfs=dqlite&timeout=60s&read=linearizable'\nSELECT count(*), max(id) FROM t;")
            self.assertEqual(expected, said, other)

    def test_the_previous_release_joins_and_continues_a_cluster_that_was_restored_from_an_archive(self):
        cluster = self.cluster
        (self.directory / "store").mkdir()
        archive = f"archive={self.directory}/store"
        attach = "ATTACH 'file:{0}/second.db?vfs=dqlite' AS second;"
        self.assertEqual([], cluster.open("lost", archive))
        cluster.run("lost", attach.format("lost") + "CREATE TABLE main.t(id INTEGER PRIMARY KEY, x);"
                    "CREATE TABLE second.u AS SELECT 'there' AS x; SELECT dqlite_archive_now();")
        cluster.kill("lost")
        self.assertEqual([], cluster.open("n1", f"listen={cluster.address('n1')}&{archive}&restore=latest"))
        self.open("n2", self.old, join="n1")
        self.write_and_read("n1", ["n2"])
        self.assertEqual(["there"], cluster.run("n2", attach.format("n2") + "SELECT x FROM u;"))
        cluster.kill("n1")
        self.open("n1", self.old)
        self.assertEqual(["there", "too"], cluster.run("n1", attach.format("n1") + "INSERT INTO u VALUES('too'); SELECT x FROM u;"))
        self.write_and_read("n1", ["n2"])

    def test_older_members_tell_a_new_node_whose_address_it_has(self):
        cluster = self.cluster
        self.open("n1", EXTENSION)
        cluster.run("n1", "CREATE TABLE t(x);")
        for name in ("n2", "n3"):
            self.open(name, self.old, "n1")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        cluster.kill("n1")
        shutil.rmtree(self.directory / "n1")
        self.open("n1", EXTENSION)
        wait_until(lambda: "but this node is new" in str(cluster.run("n1", "SELECT value FROM dqlite_status WHERE name = 'warning';")),
                   "the others miss it")
        self.assertIn("readonly", str(cluster.run("n1", "CREATE TABLE t(x);")))

    def test_a_host_and_a_guest_of_neighbouring_versions_share_a_node(self):
        cluster, run = self.cluster, self.cluster.run
        self.open("n1", self.old)
        run("n1", "CREATE TABLE t(x);")
        host = "n1"
        for guest, library in (("new", EXTENSION), ("old", self.old)):
            cluster.extensions[guest] = library
            cluster.start_shell(guest)
            self.assertEqual([], run(guest, f".open 'file:n1/app.db?vfs=dqlite&timeout=30s'\nINSERT INTO t VALUES('{guest} guest');"))
            self.assertEqual(["1"], run(guest, "SELECT count(*) FROM dqlite_cluster;"))
            cluster.kill(host)
            self.assertEqual([], run(guest, f"INSERT INTO t VALUES('{guest} host');"))
            host = guest
        self.assertEqual(["new guest", "new host", "old guest", "old host"], run(host, "SELECT x FROM t;"))

    def test_a_guest_warns_an_older_host_of_its_parameters_and_applies_them_and_keeps_the_stored_timeout(self):
        cluster, run = self.cluster, self.cluster.run
        status = "SELECT value FROM dqlite_status WHERE name = '{}';".format
        self.open("n1", self.old)
        run("n1", "CREATE TABLE t(x);")
        cluster.start_shell("new")
        self.assertEqual([], run("new", ".open 'file:n1/app.db?vfs=dqlite&weight=2'"))
        self.assertIn("weight=2 has no effect", str(run("n1", status("warning"))))

        cluster.kill("n1")
        self.assertEqual(["2"], run("new", "INSERT INTO t VALUES(1); SELECT weight FROM dqlite_cluster;"))
        self.assertEqual(["20000"], run("new", ".open 'file:n1/app.db?vfs=dqlite'\n" + status("timeout_ms")))

    def test_an_older_leader_takes_a_file_that_a_follower_adopts(self):
        self.open("n1", self.old)
        self.cluster.run("n1", "CREATE TABLE t(x);")
        self.open("n2", EXTENSION, "n1")
        self.stock("n2/new.db", "CREATE TABLE t AS SELECT randomblob(3000) FROM generate_series(1, 1000)")
        for name in ("n2", "n1"):
            said = self.cluster.run(name, f".open 'file:{name}/new.db?vfs=dqlite&timeout=30s'\nSELECT count(*) FROM t;")
            self.assertEqual(["1000"], said, name)

    def test_each_version_leads_follows_and_joins(self):
        cluster = self.cluster
        self.open("n1", self.old)
        cluster.run("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, x);")
        self.open("n2", EXTENSION, "n1")
        self.open("n3", EXTENSION, "n1")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        self.write_and_read("n1", ["n2", "n3"])
        versions = [cluster.run(name, "SELECT dqlite_version();")[0] for name in NAMES]
        for name in NAMES:
            cluster.wait_answer(name, "SELECT version FROM dqlite_cluster ORDER BY id;", versions)
        self.assertEqual(["1", "1"], cluster.run("n2", "SELECT dqlite_exec('INSERT INTO t(x) VALUES(''seen at once'')'); "
                                                       "SELECT count(*) FROM t WHERE x = 'seen at once';"))
        self.assertEqual([cluster.address("n2")], cluster.run("n1", f"SELECT dqlite_transfer('{cluster.address('n2')}');"))
        self.write_and_read("n2", ["n1", "n3"])
        self.open("n4", self.old, "n3")
        self.assertEqual(["4"], cluster.run("n1", "SELECT count(*) FROM dqlite_cluster;"))
        self.assertEqual([cluster.address("n1")], cluster.run("n3", f"SELECT dqlite_transfer('{cluster.address('n1')}');"))
        self.write_and_read("n1", ["n2", "n3", "n4"])
        self.assertEqual(["ok"], cluster.run("n1", "SELECT DISTINCT result FROM dqlite_verify;"))
        self.assertEqual(["1"], cluster.run("n1", "SELECT dqlite_checkpoint() ->> 'index' > 0;"))
        self.assertEqual(["3"], cluster.run("n2", f"SELECT dqlite_remove('{cluster.address('n4')}');"))
        # A crash, and what the two versions that are left agree on.
        cluster.kill("n1")
        leader = cluster.wait_leader(["n2", "n3"])
        cluster.run(leader, "INSERT INTO t(x) VALUES('without n1');")
        self.assertEqual([], cluster.reopen("n1"))
        expected = cluster.run(leader, "SELECT count(*), max(id) FROM t;")
        cluster.wait_answer("n1", "SELECT count(*), max(id) FROM t;", expected)


class UpgradeTest(WritersTest):
    """Under load, as an operator does it: each node shuts down cleanly, and starts again with the other library."""

    def change_all(self, extension):
        """Returns the longest time for which nobody's COMMIT returned, in seconds."""
        longest = 0.0
        done = threading.Event()

        def watch():
            nonlocal longest
            count, since = self.acknowledged(), time.monotonic()
            while not done.wait(0.005):
                if self.acknowledged() != count:
                    count, since = self.acknowledged(), time.monotonic()
                longest = max(longest, time.monotonic() - since)
        watcher = threading.Thread(target=watch)
        watcher.start()
        try:
            for name in reversed(NAMES):  # the one that leads is the last
                self.assertEqual(0, self.workers[name].quit(), name)
                self.extension = extension
                self.begin(name)
                self.wait_for_progress(100)
        finally:
            done.set()
            watcher.join()
        return longest

    def check(self):
        super().check()
        for worker in self.workers.values():
            worker.go()

    def test_an_upgrade_and_a_downgrade_lose_nothing(self):
        self.extension = old = released(PREVIOUS)
        self.found("n1")
        for name in NAMES:
            self.begin(name)
        self.wait_until_all_vote()
        self.wait_for_progress(100)
        restarts = self.change_all(old)  # what a change of leader costs without an upgrade
        upgrade = self.change_all(EXTENSION)
        self.check()
        back = self.change_all(old)
        self.check()
        print(f"(longest pause {restarts:.2f} s by restarts alone, {upgrade:.2f} s by the upgrade, {back:.2f} s back) ",
              end="", flush=True)
        if IS_LONG:  # only the long run has the machine to itself
            self.assertLess(max(upgrade, back), 10 * max(restarts, 0.5))


class TwoMembersTest(WritersTest):
    """An upgrade of two members under writes changes no role, and loses no row."""

    def form(self, library, parameters=""):
        self.extension = library
        self.join = f"&join={self.address('n1')},{self.address('n2')}{parameters}"
        self.found("n1")
        for name in ("n1", "n2"):
            self.begin(name, self.join)
        self.wait_for_progress(50)

    def upgrade(self, name):
        self.assertEqual(0, self.workers[name].quit(), name)
        self.extension = EXTENSION
        self.begin(name, self.join)
        self.wait_for_progress(50)

    def ctl(self, name, *words):
        return subprocess.run([CTL, *words, "--database", self.directory / name, "--timeout", "60s"], capture_output=True, text=True)

    def move_vote(self, name):
        moved = self.ctl("n2", "transfer", self.address(name))
        self.assertEqual(0, moved.returncode, moved.stderr)
        self.assert_only_voter(name)

    def assert_only_voter(self, name):
        self.assertEqual([self.address(name)], self.workers[name].sql("SELECT address FROM dqlite_cluster WHERE role = 'voter'"))


class MixedTwoMembersTest(TwoMembersTest):
    def test_both_keep_their_votes(self):
        self.form(released(PREVIOUS), "&voters=2")
        self.wait_until_all_vote()
        for name in ("n1", "n2"):
            self.upgrade(name)
            self.wait_until_all_vote()
        self.check()
        wait_until(lambda: self.ctl("n1", "status").returncode == 0, "a healthy cluster")

    def test_the_only_vote_moves_between_the_versions_so_that_writes_continue(self):
        self.form(released(PREVIOUS), "&voters=1")
        self.upgrade("n2")
        for name in ("n2", "n1", "n2"):
            self.move_vote(name)
        self.assertEqual(0, self.workers["n1"].quit())
        self.wait_for_progress(50)

        self.begin("n1", self.join)
        self.wait_for_progress(50)
        self.move_vote("n1")
        self.check()


class ProposalsTest(GuestCampaignTest):
    """Followers of each version send proposals to leaders of each version. Every process has several writers."""

    SHORT_TIMEOUT_MS = 5000  # the release may word its log differently, so no COMMIT may be overdue

    def stop(self, process):
        process.tell("rest")
        self.assertEqual(0, process.end(with_force=False), process.name)

    def start_writing(self, name, extension):
        self.begin(name, extension).tell("go")
        return self.nodes[name]

    def lead(self, name):
        def has_moved():
            self.nodes[self.leader()].ask(f"SELECT dqlite_transfer('{self.address(name)}')")
            return self.leads(name)
        wait_until(lambda: self.leads(name) or has_moved(), f"{name} to lead")

    def change_with_guests(self, name, before, after):
        """A guest of one version writes under a host of the other, in both ways."""
        replaced = self.processes([name])
        successor = self.start_writing(name, after)
        self.wait_for_commits(self.processes())
        for process in reversed(replaced):
            self.stop(process)
        self.assertIs(successor, self.host(name))
        guest = self.start_writing(name, before)
        self.wait_for_commits(self.processes())
        self.stop(guest)
        self.start_writing(name, after)

    def test_w20_every_mix_of_leaders_followers_hosts_and_guests_keeps_each_outcome(self):
        old = released(PREVIOUS)
        self.form(old)
        for name in NAMES:
            self.start_writing(name, old)
        for before, after in ((old, EXTENSION), (EXTENSION, old)):
            for changed in NAMES:
                self.change_with_guests(changed, before, after)
                for name in NAMES:
                    proposals = self.proxies[name].proposals
                    self.lead(name)
                    self.wait_for_commits(self.processes())
                    wait_until(lambda: self.lead(name) or self.proxies[name].proposals > proposals, f"a proposal to {name}")
        self.check()
