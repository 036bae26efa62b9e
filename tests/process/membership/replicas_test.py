"""role=standby and remove_after=, and the manual's commands for two machines and for replicas."""

import re
import shutil
import subprocess

import child
from clusters import NAMES
from controlling import CTL, ControllingTest
from manual import blocks, commands_without_setup
from processes import IS_LONG, TIMER_PAUSE_S, wait_until
from sharing import TIMEOUT_S, begin_writing, end_writing


class ReplicaTest(ControllingTest):
    def founder(self):
        self.open("n1").sql("CREATE TABLE t(x)")
        return self.nodes["n1"]

    def add_expiring(self, name):
        """Returns the process, and its role. On an overloaded machine a replica can be removed before its open returns."""
        self.prepare(name)
        replica, uri = self.idle(), self.uri(name) + f"&join={self.addresses['n1']}&role=standby&remove_after=3s"
        code, message = replica.attempt(child.enter, uri)
        self.assertTrue(code == 0 or "removed" in message, message)
        return replica, "removed" if code else replica.status("role")

    def remove(self, leader, name):
        leader.insist(f"SELECT dqlite_remove('{self.addresses[name]}')")

    def run_from_manual(self, name, command):
        self.prepare(name)
        command = re.sub(r"10\.0\.0\.(\d):9001", lambda found: self.addresses[f"n{found[1]}"], command)
        command = command.replace("/var/lib/app", name).replace("/etc/dqlite/notes.key", f"{name}.key")
        process = subprocess.Popen(["sh", "-c", f"exec {CTL.parent}/{command}"], cwd=self.directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(lambda: (process.kill(), process.wait()))
        return process

    def test_twenty_replicas_join_and_vanish_under_load_while_no_write_fails(self):
        # The short form has one voter, because an overloaded machine can cause elections, in which writes may fail.
        voters = list(self.form()) if IS_LONG else [self.founder()]
        for name, node in zip(NAMES, voters):
            node.run(begin_writing, self.uri(name), TIMER_PAUSE_S)
        running = []
        for number in range(20 if IS_LONG else 4):
            replica, role = self.add_expiring(f"r{number}")
            self.assertNotEqual("voter", role)
            running.append(replica)
            if number % 2:
                running.pop(0).kill()
        running.pop().stop()
        for replica in running:
            replica.kill()
        self.expect_rows(voters[0], "SELECT role FROM dqlite_cluster", ["voter"] * len(voters))
        outcomes = [node.run(end_writing) for node in voters]
        self.assertEqual([[]] * len(voters), [errors for _, errors in outcomes])
        self.expect_rows(voters[0], "SELECT x FROM t ORDER BY x", sorted(row for acknowledged, _ in outcomes for row in acknowledged))

    def test_the_parameters_outlast_a_takeover_and_a_restart_and_an_operator_overrules_them(self):
        leader = self.founder()
        host = self.add("n2", "role=standby&remove_after=1h")
        guest = self.enter(self.uri("n2", "remove_after=2h"))
        self.expect_warning(guest, "already running with remove_after=1h")
        host.kill()
        self.host_among(guest)
        self.expect_rows(guest, "INSERT OR REPLACE INTO t(rowid, x) VALUES(1, 1)", [])
        self.expect_member(guest, "n2", "is_replica AND remove_after_ms = 7200000", 1)
        guest.end()
        replica = self.open("n2", "remove_after=off")
        self.expect_member(leader, "n2", "is_replica AND remove_after_ms IS NULL", 1)
        leader.sql(f"SELECT dqlite_role('{self.addresses['n2']}', 'voter')")
        replica.end()
        replica = self.add("n2", "role=standby&remove_after=1s")
        self.expect_rows(replica, "DELETE FROM t", [])
        self.expect_member(replica, "n2", "role || is_replica || ifnull(remove_after_ms, '')", "voter0")
        self.assertNotIn("role=", replica.status("warning") or "")

    def test_a_removed_replica_says_how_to_join_again_and_can_return_with_an_automatic_role(self):
        leader = self.founder()
        self.add("n2", "role=standby").kill()
        replica = self.open("n2", "tls=n2.key&remove_after=1h")
        self.expect_rows(leader, "SELECT id FROM dqlite_cluster WHERE is_replica AND remove_after_ms IS NULL", [])
        replica.kill()
        self.remove(leader, "n2")
        with subprocess.Popen([CTL.with_name("dqlite-run"), "--database", "n2/"], cwd=self.directory, stderr=subprocess.PIPE, text=True) as service:
            try:
                self.assertTrue(any("this replica was removed" in line for line in service.stderr))
            finally:
                service.kill()
        returned = self.open("n2")
        self.expect_warning(returned, "move its directory away, and start it with its full URI")
        returned.end()
        shutil.rmtree(self.directory / "n2")
        self.add("n2", "role=standby").end()
        self.expect_member(leader, "n2", "is_replica", 1)
        self.assertNotIn("one disk", self.ctl("remove", self.addresses["n2"], "--yes", *self.here("n1")))
        shutil.rmtree(self.directory / "n2")
        self.add("n2")
        self.add("n3")
        self.expect_voters(leader, 3)

    def test_a_replica_that_is_removed_before_its_first_entry_learns_it(self):
        leader, replica = self.founder(), self.idle()
        uri = self.uri("n2") + f"&join={self.addresses['n1']}&role=standby"
        replica.send(child.enter, uri)
        while leader.sql("SELECT count(*) FROM dqlite_cluster") == [1]:
            pass
        replica.stop()
        self.expect_rows(leader, "SELECT 1 FROM dqlite_cluster WHERE CASE WHEN NOT is_self THEN dqlite_remove(id) END", [])
        leader.kill()  # a running leader may still send the entry of the removal
        self.open("n1")
        replica.resume()
        code, message = replica.outcome()
        self.assertTrue(code == 0 or "removed" in message, message)
        returned = self.enter(uri)
        # If the reply to its request was lost, the replica has joined anew.
        wait_until(lambda: returned.status("state") in ("removed", "follower"), "the replica to know its state", TIMEOUT_S)

    def test_a_silent_voter_is_removed_after_it_has_lost_its_vote(self):
        first, _, third = self.form("tls={}.key&grace=1s&remove_after=2s")
        third.kill()
        self.expect_member(first, "n3", "role || ifnull(remove_after_ms, '')", "voter")
        self.add("n4", "grace=1s")
        self.expect_member(first, "n3", "role")
        self.expect_voters(first, 3)

        returned = self.open("n3", "tls=n3.key")
        self.expect_member(first, "n3", "count(*)", 1)
        first.kill()
        self.expect_member(returned, "n3", "role", "voter")
        self.expect_rows(returned, "DELETE FROM t", [])

    def test_an_expired_replica_rejoins_after_a_restart_or_a_pause_until_an_operator_removes_it(self):
        leader = self.founder()
        replica = self.add("n2", "role=standby&remove_after=3s")
        first_id = replica.status("node_id")
        replica.kill()
        self.expect_member(leader, "n2", "role")
        leader.insert(1)
        leader.kill()
        leader = self.open("n1")
        replica = self.open("n2")
        replica.insert(2)
        self.assertEqual([1, 2], replica.rows())
        self.assertGreater(replica.status("node_id"), first_id)

        replica.stop()
        self.expect_member(leader, "n2", "role")
        replica.resume()
        self.expect_rows(replica, "INSERT OR REPLACE INTO t(rowid, x) VALUES(3, 3)", [], also="removed")
        self.expect_member(leader, "n2", "is_replica", 1)
        self.expect_rows(replica, "SELECT is_ready FROM dqlite_health WHERE is_self", [1])

        replica.kill()
        self.remove(leader, "n2")
        self.expect_warning(self.open("n2"), "was removed")
        self.expect_member(leader, "n2", "role")

    def test_a_replica_that_reads_of_its_expiry_in_the_raft_log_never_reports_a_removal(self):
        leader = self.founder()
        replica = self.add("n2", "role=standby&remove_after=1s")  # it expires before its connection does
        replica.insert(1)
        first_id = replica.status("node_id")
        replica.stop()
        self.expect_member(leader, "n2", "role")
        replica.resume()  # the leader sends the entry of a removal for one election timeout

        def has_rejoined():
            self.assertNotIn("removed", {replica.status("state") for _ in range(200)})
            return replica.status("node_id") > first_id
        wait_until(has_rejoined, "the replica to rejoin", TIMEOUT_S)
        replica.insert(2)

    def test_a_replica_that_removes_itself_knows_it_without_asking_to_rejoin(self):
        leader = self.founder()
        replica = self.add("n2", "role=standby&remove_after=1h")
        replica.sql("SELECT dqlite_remove(?)", self.addresses["n2"])
        leader.kill()
        wait_until(lambda: replica.status("state") == "removed", "the replica to report its removal", TIMEOUT_S)

    def test_an_expired_replica_that_has_not_stored_its_new_id_gets_it_again_unless_it_is_removed(self):
        def lose_new_id(replica):
            replica.kill()
            self.directory.joinpath("n2/dqlite-node/identity").write_bytes(identity)

        leader = self.founder()
        self.add("n2", "role=standby&remove_after=3s").kill()
        self.expect_member(leader, "n2", "role")
        identity = self.directory.joinpath("n2/dqlite-node/identity").read_bytes()
        replica = self.open("n2", "remove_after=1h")
        replica.insert(1)
        new_id = replica.status("node_id")

        lose_new_id(replica)
        replica = self.open("n2")
        self.expect_rows(replica, "DELETE FROM t", [], also="removed")
        self.assertEqual(new_id, replica.status("node_id"))

        lose_new_id(replica)
        self.remove(leader, "n2")
        self.open("n2", f"log={self.directory}/events")
        wait_until(lambda: re.search("cannot participate.*was removed", (self.directory / "events").read_text()), "the refusal", TIMEOUT_S)
        self.expect_member(leader, "n2", "role")

    def test_an_expired_replica_rejoins_after_all_members_were_replaced(self):
        first = self.founder()
        self.add("r1", "role=standby&remove_after=3s").kill()
        self.expect_member(first, "r1", "role")
        successor = self.add("n2")
        wait_until((self.directory / "n2/dqlite-node/replicas").exists, "the record of the replica", TIMEOUT_S)
        self.remove(successor, "n1")
        first.kill()
        successor.insist("INSERT INTO t VALUES(1)")
        self.expect_rows(self.open("r1", f"tls=r1.key&join={self.addresses['n2']}"), "SELECT DISTINCT x FROM t", [1])

    def test_a_new_replica_replaces_a_dead_one_at_its_address(self):
        self.open("n1", "tls=n1.key&grace=1s").sql("CREATE TABLE t(x)")
        self.add("n2", "role=standby").kill()
        shutil.rmtree(self.directory / "n2")
        self.expect_rows(self.add("n2", "role=standby"), "SELECT is_replica FROM dqlite_cluster", [0, 1])

    def test_a_replica_creates_no_cluster_by_a_write_by_force_or_from_a_file(self):
        replica = self.open("n1", "role=standby")
        for sql in ("CREATE TABLE t(x)", "SELECT dqlite_found()"):
            self.assertIn("role=standby", replica.fails(sql)[1])
        self.assertEqual(["new0"], replica.sql("SELECT state || is_ready FROM dqlite_health"))
        replica.end()
        self.stock("n1/app.db", "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
        self.assertIn("role=standby", self.refusal(self.uri("n1", "")))
        shutil.rmtree(self.node_directory)
        self.assertEqual([1], self.open("n1").rows())

    def test_replicas_in_the_common_list_neither_found_nor_delay_the_first_write(self):
        nodes = {name: self.idle() for name in NAMES}
        for name, node in nodes.items():
            uri = self.uri(name) + f"&join={','.join(self.addresses.values())}" + ("" if name == "n2" else "&role=standby")
            node.send(child.enter, uri)
        for node in nodes.values():
            node.answer()
        self.expect_rows(nodes["n1"], "CREATE TABLE IF NOT EXISTS t(x)", [])
        self.expect_rows(nodes["n2"], "SELECT is_self || is_replica FROM dqlite_cluster", ["10", "01", "01"])

    def test_parameters_without_effect_are_reported(self):
        node = self.open("n1", "remove_after=1h")
        self.assertIn("already running without it", self.refusal(self.uri("n1", "role=standby")))
        node.sql("CREATE TABLE t(x)")
        self.enter(self.uri("n1", "role=standby"))
        self.expect_warning(node, "already running without it")

    def test_the_only_voter_keeps_its_vote_and_its_leadership_until_it_can_be_replaced(self):
        self.founder().end()
        first = self.open("n1", "role=standby&grace=1s")
        first.insert(1)
        self.expect_warning(first, "keeps its vote")
        for name in ("n2", "n3", "n4"):
            self.add(name, "grace=1s")
        self.expect_member(first, "n1", "is_replica", 1)
        self.expect_voters(first, 3)

    def test_the_replica_of_the_manual_and_the_advice_about_it(self):
        node, *_ = self.form()
        token = "--database /var/lib/app/app.db --listen 10.0.0.4:9001 --join 10.0.0.1:9001,10.0.0.2:9001,10.0.0.3:9001 --tls /etc/dqlite/notes.key"
        replica = self.run_from_manual("n4", blocks("deploy.md", "Read replicas")[0].replace("sudo dqlite-ctl setup --token", f"dqlite-run {token}"))
        self.expect_member(node, "n4", "remove_after_ms", 3600000)
        replica.kill()
        advice = wait_until(lambda: re.search(".*removed automatically.*dqlite-ctl remove", self.ctl("status", *self.here("n1"), code=None)), "advice")
        self.assertNotIn("add a new machine", advice[0])
        self.assertIn("two voters are left", self.ctl("remove", self.addresses["n3"], *self.here("n1"), code=2))

    def test_two_machines_fail_over_by_hand_and_with_a_third_automatically(self):
        third, = blocks("deploy.md", "Two machines")
        recover = commands_without_setup("replace.md", "Recover")[0]
        self.founder().insert(1)
        standby = self.add("n2")
        self.expect_warning(standby, "one disk")
        self.expect_rows(standby, "SELECT x FROM t", [1])
        self.nodes["n1"].kill()
        standby.end()
        self.assertEqual(0, self.run_from_manual("n2", recover).wait())
        self.open("n2").insert(2)
        shutil.rmtree(self.directory / "n1")
        self.prepare("n1")
        survivor = self.open("n1", f"tls=n1.key&join={self.addresses['n2']}")
        self.run_from_manual("n3", third)
        self.expect_voters(survivor, 3)
        self.nodes["n2"].kill()
        self.expect_rows(survivor, "INSERT OR REPLACE INTO t(rowid, x) VALUES(3, 3)", [])
        self.assertEqual([1, 2, 3], survivor.rows())
