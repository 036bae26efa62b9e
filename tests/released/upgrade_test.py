"""A cluster of a released version becomes one of the present version, node by node, and goes back: nothing is lost.

Needs a build of each released commit: `tests/released/build COMMIT`.
"""

import shutil
import threading
import time
import unittest

from campaign import GuestCampaignTest
from cluster import REPOSITORY, Cluster
from encrypted import make_key
from processes import EXTENSION, IS_LONG, ScratchTest, WritersTest, wait_until
from states import HERE

NAMES = ("n1", "n2", "n3")
COMMITS = (HERE / "commits.txt").read_text().split()
FIRST = "ab23dff"  # has no guests, no writes on followers, no lists of machines and no TLS
SECOND = "ea8df26"  # has no proposals, no drops and no archive
THIRD = "d088f451"  # has no replicas and no subdirectories, and writes archives of format 1
FOURTH = "c117ef97"  # has no --single, no rejoin after a removal, and knows nothing of the data on other new machines
FIFTH = "261f0b8d"  # has no --files and no reports of a copy's progress, and passes no reservations on
PREVIOUS = COMMITS[-1]


def released(commit):
    """The library of a released commit."""
    path = REPOSITORY / "build" / "released" / commit / "dqlite.so"
    if not path.exists():
        raise unittest.SkipTest(f"there is no build of {commit}: tests/released/build {commit} makes it")
    return path


class MixedTest(ScratchTest):
    """Nodes of two versions in one cluster: each does for the other what two of one version do."""

    def setUp(self):
        super().setUp()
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
            said = run(other, f".open 'file:{other}/app.db?vfs=dqlite&read=linearizable'\nSELECT count(*), max(id) FROM t;")
            self.assertEqual(expected, said, other)

    def check_an_older_version_joins_and_continues_a_cluster_that_was_restored_from_an_archive(self, old):
        cluster = self.cluster
        (self.directory / "store").mkdir()
        archive = f"archive={self.directory}/store"
        attach = "ATTACH 'file:{0}/second.db?vfs=dqlite' AS second;"
        self.assertEqual([], cluster.open("lost", archive))
        cluster.run("lost", attach.format("lost") + "CREATE TABLE main.t(id INTEGER PRIMARY KEY, x);"
                    "CREATE TABLE second.u AS SELECT 'there' AS x; SELECT dqlite_archive_now();")
        cluster.kill("lost")
        self.assertEqual([], cluster.open("n1", f"listen={cluster.address('n1')}&{archive}&restore=latest"))
        self.open("n2", old, join="n1")
        self.write_and_read("n1", ["n2"])
        self.assertEqual(["there"], cluster.run("n2", attach.format("n2") + "SELECT x FROM u;"))
        cluster.kill("n1")
        self.open("n1", old)
        self.assertEqual(["there", "too"], cluster.run("n1", attach.format("n1") + "INSERT INTO u VALUES('too'); SELECT x FROM u;"))
        self.write_and_read("n1", ["n2"])

    def test_in_a_list_of_machines_an_older_one_is_waited_for(self):
        """It knows no list, and founds a cluster whenever somebody writes there."""
        old = released(FIRST)
        cluster = self.cluster
        addresses = {name: cluster.address(name) for name in NAMES}
        self.open("n1", old)
        for name in ("n2", "n3"):
            said = cluster.open(name, f"listen={addresses[name]}&join={','.join(addresses.values())}&timeout=1000")
            self.assertEqual([], said)
        self.assertIn(f"waiting for {addresses['n1']}, whose older version",
                      cluster.run("n3", "SELECT value FROM dqlite_status WHERE name = 'warning';")[0])
        cluster.run("n1", "CREATE TABLE t AS SELECT 'there' AS x;")
        for name in ("n2", "n3"):
            cluster.wait_answer(name, "SELECT x FROM t;", ["there"])

    def test_older_members_tell_a_new_node_whose_address_it_has(self):
        cluster = self.cluster
        self.open("n1", EXTENSION)
        cluster.run("n1", "CREATE TABLE t(x);")
        for name, commit in (("n2", FIRST), ("n3", SECOND)):
            self.open(name, released(commit), "n1")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        cluster.kill("n1")
        shutil.rmtree(self.directory / "n1")
        self.open("n1", EXTENSION)
        wait_until(lambda: "but this node is new" in str(cluster.run("n1", "SELECT value FROM dqlite_status WHERE name = 'warning';")),
                   "the others miss it")
        self.assertIn("readonly", str(cluster.run("n1", "CREATE TABLE t(x);")))

    def test_a_follower_writes_only_under_a_leader_that_grants_leases(self):
        cluster, run = self.cluster, self.cluster.run
        self.open("n1", released(FIRST))
        run("n1", "CREATE TABLE t(x);")
        self.open("n2", EXTENSION, "n1")
        self.assertIn("readonly", str(run("n2", "INSERT INTO t VALUES('refused');")))
        self.assertIn(f"write on the leader, {cluster.address('n1')}", run("n2", "SELECT dqlite_last_error();")[0])
        self.assertEqual([], run("n1", "INSERT INTO t VALUES('old leader');"))
        self.open("n3", EXTENSION, "n1")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        cluster.wait_answer("n1", "SELECT dqlite_role(1, 'standby');", ["standby"])
        for name in ("n2", "n3"):
            cluster.wait_answer(name, f"SELECT dqlite_leader() != '{cluster.address('n1')}';", ["1"])
            self.assertEqual([], run(name, f"INSERT INTO t VALUES('{name}');"))
        self.assertIn("readonly", str(run("n1", "INSERT INTO t VALUES('refused');")))
        cluster.wait_answer("n1", "SELECT x FROM t;", ["old leader", "n2", "n3"])

    def test_an_older_member_applies_what_guests_and_followers_wrote(self):
        """It does so from the network and from its own log, and then leads on top of it."""
        cluster, run = self.cluster, self.cluster.run
        self.open("n1", EXTENSION)
        run("n1", "CREATE TABLE t(who, body);")
        self.open("n2", EXTENSION, "n1")
        self.open("n3", released(FIRST), "n1")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        self.assertEqual(["standby"], run("n1", f"SELECT dqlite_role('{cluster.address('n3')}', 'standby');"))
        for name, node in (("guest1", "n1"), ("guest2", "n2"), ("n2", "n2")):
            if name != node:
                cluster.start_shell(name)
            self.assertEqual([], run(name, f".open 'file:{node}/app.db?vfs=dqlite&timeout=30s'\n"
                                           f"INSERT INTO t SELECT '{name}', randomblob(3000) FROM generate_series(1, 1000);"
                                           f"ATTACH 'file:{node}/{name}.db?vfs=dqlite' AS own;"
                                           f"BEGIN; CREATE TABLE own.u(x); INSERT INTO t VALUES('{name}', 0); COMMIT;"))
        rows = ("SELECT who, count(*) FROM t GROUP BY who;", ["guest1|1001", "guest2|1001", "n2|1001"])
        cluster.wait_answer("n3", *rows)
        cluster.kill("n3")
        self.assertEqual([], cluster.reopen("n3"))
        cluster.wait_answer("n3", *rows)
        old = cluster.address("n3")
        cluster.wait_answer("guest2", f"SELECT dqlite_role('{old}', 'voter'), dqlite_transfer('{old}');", [f"voter|{old}"])
        self.assertIn("readonly", str(run("guest2", "DELETE FROM t;")))
        self.assertEqual(["3003"], run("guest2", "SELECT dqlite_exec('DELETE FROM t');"))
        self.assertEqual(["ok|12"], run("n3", "SELECT result, count(*) FROM dqlite_verify GROUP BY result;"))

    def test_all_releases_share_a_cluster_and_each_new_node_shows_their_versions(self):
        cluster, run = self.cluster, self.cluster.run
        libraries = [*map(released, COMMITS), EXTENSION, EXTENSION]
        names = [f"n{number}" for number in range(1, len(libraries) + 1)]
        self.open("n1", libraries[0])
        run("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, x);")
        for name, library in zip(names[1:], libraries[1:]):
            self.open(name, library, "n1")

        def check_versions():
            versions = [run(name, "SELECT dqlite_version();")[0] for name in names]
            for name in names[-2:]:
                cluster.wait_answer(name, "SELECT version FROM dqlite_cluster ORDER BY id;", versions)
        check_versions()
        self.write_and_read("n1", names[1:])
        for library in (EXTENSION, libraries[1]):
            cluster.quit("n2")
            self.open("n2", library)
            check_versions()

    def check_a_host_and_a_guest_of_neighbouring_versions_share_a_node(self, old):
        cluster, run = self.cluster, self.cluster.run
        self.open("n1", old)
        run("n1", "CREATE TABLE t(x);")
        host = "n1"
        for guest, library in (("new", EXTENSION), ("old", old)):
            cluster.extensions[guest] = library
            cluster.start_shell(guest)
            self.assertEqual([], run(guest, f".open 'file:n1/app.db?vfs=dqlite&timeout=30s'\nINSERT INTO t VALUES('{guest} guest');"))
            self.assertEqual(["1"], run(guest, "SELECT count(*) FROM dqlite_cluster;"))
            cluster.kill(host)
            self.assertEqual([], run(guest, f"INSERT INTO t VALUES('{guest} host');"))
            host = guest
        self.assertEqual(["new guest", "new host", "old guest", "old host"], run(host, "SELECT x FROM t;"))

    def check_an_older_leader_takes_a_file_that_a_follower_adopts(self, old):
        self.open("n1", old)
        self.cluster.run("n1", "CREATE TABLE t(x);")
        self.open("n2", EXTENSION, "n1")
        self.stock("n2/new.db", "CREATE TABLE t AS SELECT randomblob(3000) FROM generate_series(1, 1000)")
        for name in ("n2", "n1"):
            said = self.cluster.run(name, f".open 'file:{name}/new.db?vfs=dqlite&timeout=30s'\nSELECT count(*) FROM t;")
            self.assertEqual(["1000"], said, name)

    def test_a_copy_stays_private_if_the_leader_cannot_tell_the_mode_of_the_original(self):
        self.open("n1", released(SECOND))
        self.cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;")
        self.open("n2", EXTENSION, "n1")
        self.cluster.wait_answer("n2", "SELECT x FROM t;", ["7"])
        self.assertEqual(0o600, (self.directory / "n2" / "app.db").stat().st_mode & 0o777)

    def check_continues_small_segments(self, old):
        cluster = self.cluster
        add = "INSERT INTO t SELECT randomblob(100000) FROM generate_series(1, 4);"

        def segment_sizes():
            return [path.stat().st_size for path in sorted(self.directory.glob("n1/dqlite-node/log-*"))]

        def restart(extension, rows):
            cluster.kill("n1")
            cluster.extensions["n1"] = extension
            self.assertEqual([], cluster.reopen("n1"))
            self.assertEqual([f"{rows}|ok"], cluster.run("n1", "SELECT count(*), (SELECT * FROM pragma_integrity_check) FROM t;"))

        self.open("n1", EXTENSION)
        self.assertEqual([], cluster.run("n1", "CREATE TABLE t(x);" + add))
        self.assertLess(max(segment_sizes()), 2 << 20)
        restart(old, 4)
        self.assertEqual([], cluster.run("n1", add * 5))
        self.assertEqual(8 << 20, segment_sizes()[-1])
        restart(old, 24)
        restart(EXTENSION, 24)
        self.assertEqual([], cluster.run("n1", add))

    def test_the_previous_release_continues_a_log_of_small_segments(self):
        self.check_continues_small_segments(released(PREVIOUS))

    def test_the_first_release_continues_a_log_of_small_segments(self):
        self.check_continues_small_segments(released(FIRST))

    def test_k32_an_older_version_opens_a_directory_that_remembers_a_key(self):
        make_key(self.directory / "cluster.key")
        self.cluster.open("n1", "tls=cluster.key")
        self.cluster.run("n1", "CREATE TABLE t AS SELECT 7 AS x;")
        self.cluster.quit("n1")
        self.cluster.extensions["n1"] = released(FIRST)
        self.assertEqual([], self.cluster.open("n1"))
        self.assertEqual(["7"], self.cluster.run("n1", "SELECT x FROM t;"))

    def test_k14_an_older_member_is_asked_for_tls(self):
        self.open("n1", released(FIRST))
        self.cluster.run("n1", "CREATE TABLE t(x);")
        make_key(self.directory / "cluster.key")
        self.cluster.open("n2", f"listen={self.cluster.address('n2')}&tls=cluster.key")
        self.assertIn(f"{self.cluster.address('n1')} closed the connection during the TLS handshake: it is down, or its version does not support tls=",
                      self.cluster.run("n2", f"SELECT dqlite_join('{self.cluster.address('n1')}');")[0])

    def check_both_ways(self, old, new):
        cluster = self.cluster
        self.open("n1", old)
        cluster.run("n1", "CREATE TABLE t(id INTEGER PRIMARY KEY, x);")
        self.open("n2", new, "n1")
        self.open("n3", new, "n1")
        cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        self.write_and_read("n1", ["n2", "n3"])
        self.assertEqual(["1", "1"], cluster.run("n2", "SELECT dqlite_exec('INSERT INTO t(x) VALUES(''seen at once'')'); "
                                                       "SELECT count(*) FROM t WHERE x = 'seen at once';"))
        self.assertEqual([cluster.address("n2")], cluster.run("n1", f"SELECT dqlite_transfer('{cluster.address('n2')}');"))
        self.write_and_read("n2", ["n1", "n3"])
        self.open("n4", old, "n3")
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

    def change_all(self, extension, parameters=None):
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
                self.begin(name, parameters)
                self.wait_for_progress(100)
        finally:
            done.set()
            watcher.join()
        return longest

    def check(self):
        super().check()
        for worker in self.workers.values():
            worker.go()

    def test_k13_tls_is_turned_on_with_the_upgrade_and_off_with_the_downgrade(self):
        self.extension = old = released(FIRST)
        self.found("n1")
        for name in NAMES:
            self.begin(name)
        self.wait_until_all_vote()
        tls = f"&tls={self.directory}/cluster.key"
        make_key(self.directory / "cluster.key")
        for extension, parameters in ((EXTENSION, f"{tls}&plaintext=1"), (EXTENSION, tls), (EXTENSION, "&plaintext=1"), (old, "")):
            self.change_all(extension, parameters)
            self.check()

    def check_there_and_back(self, old, new):
        self.extension = old
        self.found("n1")
        for name in NAMES:
            self.begin(name)
        self.wait_until_all_vote()
        self.wait_for_progress(100)
        restarts = self.change_all(old)  # what a change of leader costs without an upgrade
        upgrade = self.change_all(new)
        self.check()
        back = self.change_all(old)
        self.check()
        print(f"(longest pause {restarts:.2f} s by restarts alone, {upgrade:.2f} s by the upgrade, {back:.2f} s back) ",
              end="", flush=True)
        if IS_LONG:  # only the long run has the machine to itself
            self.assertLess(max(upgrade, back), 10 * max(restarts, 0.5))


class ProposalsTest(GuestCampaignTest):
    """Followers send proposals to a leader of the present version only. Every process has several writers."""

    SHORT_TIMEOUT_MS = 5000  # the releases word their log differently, so no COMMIT may be overdue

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
        old = released(SECOND)
        self.form(old)
        for name in NAMES:
            self.start_writing(name, old)
        for before, after in ((old, EXTENSION), (EXTENSION, old)):
            for changed in NAMES:
                self.change_with_guests(changed, before, after)
                current = [name for name in NAMES if self.nodes[name].extension == EXTENSION]
                for name in NAMES:
                    proposals = self.proxies[name].proposals
                    self.lead(name)
                    self.wait_for_commits(self.processes())
                    if name not in current:
                        self.assertEqual(proposals, self.proxies[name].proposals, f"{name} runs the release")
                    elif len(current) > 1:
                        wait_until(lambda: self.lead(name) or self.proxies[name].proposals > proposals, f"a proposal to {name}")
        self.check()

    def test_w20_the_first_release_applies_proposals_and_leads_on_top_of_them(self):
        old = released(FIRST)
        self.proxies = {}  # it has no `advertise`
        self.form(old)
        for after in (EXTENSION, old):
            for changed in NAMES:
                self.stop(self.nodes[changed])
                self.start_writing(changed, after)
                current = [name for name in NAMES if self.nodes[name].extension == EXTENSION]
                for name in NAMES:
                    self.lead(name)
                    self.wait_for_commits(self.processes(current if name in current else [name]))
                    self.wait_for_progress()
        self.check()


def add_tests(commit):
    def mixed(self):
        self.check_both_ways(released(commit), EXTENSION)

    def upgrade(self):
        self.check_there_and_back(released(commit), EXTENSION)
    setattr(MixedTest, f"test_mixed_with_{commit}", mixed)
    setattr(UpgradeTest, f"test_upgrade_from_{commit}", upgrade)
    if commit != FIRST:
        for check in (MixedTest.check_an_older_version_joins_and_continues_a_cluster_that_was_restored_from_an_archive,
                      MixedTest.check_a_host_and_a_guest_of_neighbouring_versions_share_a_node,
                      MixedTest.check_an_older_leader_takes_a_file_that_a_follower_adopts):
            setattr(MixedTest, check.__name__.replace("check", f"test_{commit}", 1), lambda self, check=check: check(self, released(commit)))


for each in COMMITS:
    add_tests(each)
