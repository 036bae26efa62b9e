"""New nodes with the same list of addresses become one cluster, in whatever order they start or come back."""

import contextlib
import os
import re
import shutil
import sqlite3
import subprocess

import child
from archiving import compiled
from child import connect, last_error
from controlling import CTL
from nodes import Node
from processes import C_SOURCES, ScratchTest, free_port, wait_until
from retries import LAG, check_retry

BUSY_S = 5
NO_QUORUM = 5 | 40 << 8
NOT_LEADER = 8 | 40 << 8
VOTERS = "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'"


def answer_to(sql):
    try:
        return {"rows": [list(row) for row in child.query(sql)]}
    except sqlite3.Error as error:
        return {"code": error.sqlite_errorcode, "text": str(error), "why": child.last_error(child.db)}


def found_cluster(uri):
    with contextlib.closing(connect(uri)) as db:
        return db.execute("SELECT dqlite_found()").fetchone()[0]


class Machine(Node):
    """A node whose process comes and goes, and the URI with which it is opened."""

    def __init__(self, test, name, address, parameters):
        self.test, self.name, self.address = test, name, address
        self.parameters = parameters
        self.process = None

    def start(self, prefix=()):
        """Starts the process, and does not wait until the node is open."""
        (self.test.directory / self.name).mkdir(exist_ok=True)
        super().__init__(self.test.start(child.serve, prefix=[*self.test.inside, *prefix]))
        self.send(child.enter, self.full_uri(), BUSY_S)

    def full_uri(self):
        return f"file:{self.test.directory}/{self.name}/app.db?vfs=dqlite&listen={self.address}&{self.parameters}"

    def found(self):
        """Uses its own connection, because on a busy disk the syncs take longer than the tests' short timeouts."""
        return self.run(found_cluster, f"{self.full_uri()}&commit_timeout=30s")

    def wait_open(self):
        self.answer()

    def lose_disk(self):
        self.kill()
        shutil.rmtree(self.test.directory / self.name)

    def ask(self, sql):
        return self.run(answer_to, sql)

    def value(self, sql):
        answer = self.ask(sql)
        return answer["rows"][0][0] if answer.get("rows") else None


class FoundingTest(ScratchTest):
    def machines(self, count=3, extra="timeout=2000&grace=1000"):
        """Returns machines that have the same list of addresses, each in another order."""
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(count)]
        return [Machine(self, f"n{i + 1}", address, f"join={','.join(addresses[i:] + addresses[:i])}&{extra}")
                for i, address in enumerate(addresses)]

    def start_all(self, machines):
        for machine in machines:
            machine.start()
        for machine in machines:
            machine.wait_open()

    def wait_for_one_cluster(self, machines):
        def clusters():
            return {machine.status("cluster_id") for machine in machines}
        wait_until(lambda: None not in clusters(), "all are members", 60)
        self.assertEqual(1, len(clusters()))
        wait_until(lambda: all(machine.value("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == min(3, len(machines))
                               for machine in machines), "all vote", 60)

    def write(self, machines, sql):
        """Runs `sql` on whichever machine leads. It is retried after an unknown outcome, too."""
        def has_written(machine):
            answer = machine.ask(sql)
            if "rows" not in answer:
                check_retry(answer["text"], answer["why"], LAG)
            return "rows" in answer
        wait_until(lambda: any(map(has_written, machines)), sql, 60)

    def test_started_in_the_same_second_they_are_one_cluster(self):
        is_long = int(os.environ.get("DQLITE_CRASH_ROUNDS", "20")) > 100
        for _ in range(50 if is_long else 2):
            machines = self.machines()
            self.start_all(machines)
            self.wait_for_one_cluster(machines)
            self.write(machines, "CREATE TABLE IF NOT EXISTS t(x)")
            for machine in machines:
                machine.lose_disk()

    def test_the_first_commit_of_each_machine_finds_all_voters(self):
        machines = self.machines(extra="timeout=60s")
        for number, machine in enumerate(machines):
            machine.start()
            for sql in ("PRAGMA busy_timeout = 60000", f"CREATE TABLE t{number}(x)", VOTERS):
                machine.send(answer_to, sql)
        for machine in machines:
            machine.wait_open()
            self.assertEqual([[[60000]], [], [[3]]], [machine.answer().get("rows") for _ in range(3)])

    def test_timeout_of_dqlite_found_does_not_ask_for_the_missing_nodes(self):
        first = self.machines(extra="timeout=100ms")[0]
        first.start(["env", f"LD_PRELOAD={compiled(C_SOURCES / 'slow_disk.c')}"])
        first.wait_open()
        wait_until(lambda: "start the missing nodes" in (first.status("warning") or ""), "the warning")
        self.assertIn("timed out waiting for this node to become a cluster member", first.ask("SELECT dqlite_found()")["text"])
        self.wait_for_one_cluster([first])

    def adopted(self):
        """Returns three machines with a list. The first one has adopted a file, and runs."""
        machines = self.machines(extra="timeout=300ms")
        (self.directory / "n1").mkdir()
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        self.program(connect, f"file:n1/app.db?vfs=dqlite&listen={machines[0].address}")
        self.start_all(machines[:1])
        return machines

    def check_waits_for_voters(self, machine):
        def is_refused_for_that():
            refused = machine.ask("INSERT INTO t VALUES('too early')")
            self.assertEqual(sqlite3.SQLITE_BUSY, refused.get("code", 0) & 0xff, refused)
            return "until it has 3 voters" in (refused["why"] or "")
        machine.ask("PRAGMA busy_timeout = 200")
        wait_until(is_refused_for_that, "the reason")

    def test_after_an_adoption_no_process_commits_before_all_vote(self):
        first, second, third = machines = self.adopted()
        self.check_waits_for_voters(first)
        wait_until(lambda: "dqlite-ctl found --database" in first.status("warning"), "the advice")
        first.kill()
        first.parameters = "timeout=300ms"  # the list is remembered
        guest = Machine(self, first.name, first.address, first.parameters)
        for machine in (first, guest, second):
            self.start_all([machine])
            wait_until(lambda: machine.value("SELECT count(*) FROM t") == 0, "the data")
            self.check_waits_for_voters(machine)
        self.start_all([third])
        self.write([first], "INSERT INTO t VALUES('in time')")
        self.assertEqual(3, first.value(VOTERS))
        # With fewer members later it keeps running, also after a restart with the list.
        wait_until(lambda: first.value(f"SELECT dqlite_remove('{third.address}')") == 2, "the removal")
        first.parameters = second.parameters
        for machine in (guest, *machines):
            machine.kill()
        self.start_all([first, second])
        self.write([first], "INSERT INTO t VALUES('with two')")

    def test_a_backup_does_not_warn_of_stale_data_if_only_writes_are_blocked(self):
        second = self.adopted()[1]
        self.start_all([second])
        wait_until(lambda: second.value("SELECT count(*) FROM t") == 0, "the data")
        wait_until(lambda: "cannot commit writes from other members" in (second.status("warning") or ""), "the blocked writes")

        def is_silent(*arguments):
            shutil.rmtree(self.directory / "backups", ignore_errors=True)
            (self.directory / "backups").mkdir()
            done = subprocess.run([*self.inside, CTL, "backup", *arguments], cwd=self.directory, capture_output=True, text=True, timeout=100)
            return (done.returncode, done.stderr) == (0, "")
        wait_until(lambda: is_silent("backups/app.db", "--database", "n2"), "a local backup without a warning")
        wait_until(lambda: is_silent("backups/app.db", "--node", second.address), "a remote backup without a warning")
        wait_until(lambda: is_silent("--all", "backups/all", "--database", "n2"), "a backup of all databases without a warning")
        self.assertEqual(0, second.value("SELECT is_ready FROM dqlite_health WHERE is_self"))

    def test_members_join_a_founder_whose_raft_log_begins_after_its_last_checkpoint(self):
        """The founder checkpoints nothing before the others vote, so it must send them the file that it has."""
        first, *others = machines = self.machines(extra="timeout=300ms")
        alone = Machine(self, first.name, first.address, "timeout=60s")
        self.start_all([alone])
        self.write([alone], "CREATE TABLE t(x)")
        alone.ask("SELECT dqlite_checkpoint()")
        checkpoint = alone.status("checkpoint_index")
        alone.kill()
        self.start_all([alone])  # the new term's first entry changes no database
        wait_until(lambda: alone.ask("SELECT dqlite_checkpoint()") and alone.status("log_start") > checkpoint, "the compaction")
        self.write([alone], "INSERT INTO t VALUES('only in the Raft log')")
        alone.kill()
        self.start_all(machines)
        self.wait_for_one_cluster(machines)
        wait_until(lambda: all(machine.value("SELECT count(*) FROM t") == 1 for machine in others), "the data")

    def test_a_founder_commits_without_the_others_by_a_users_word(self):
        first = self.adopted()[0]
        self.check_waits_for_voters(first)
        self.assertEqual(first.address, first.found())
        self.write([first], "INSERT INTO t VALUES('alone')")
        first.kill()
        self.start_all([first])
        self.write([first], "INSERT INTO t VALUES('after a restart')")

    def test_a_list_of_two_commits_only_on_both_disks(self):
        first, second = machines = self.machines(2)
        self.start_all(machines)
        self.write(machines, "CREATE TABLE IF NOT EXISTS t(x)")
        self.assertEqual([2, 2], [machine.value(VOTERS) for machine in machines])

        second.kill()
        self.assertNotIn("rows", first.ask("INSERT INTO t VALUES('on one disk')"))
        self.start_all([second])
        self.write(machines, "INSERT INTO t VALUES('on both')")
        self.assertEqual(2, first.value(VOTERS))

    def test_a_server_that_gets_a_list_of_two_does_not_depend_on_the_newcomer(self):
        first, second = self.machines(2)
        with_list, first.parameters = first.parameters, "timeout=60s"
        self.start_all([first])
        self.write([first], "CREATE TABLE IF NOT EXISTS t(x)")
        first.kill()
        first.parameters = with_list
        self.start_all([first])
        self.write([first], "INSERT INTO t VALUES('before the join')")

        self.start_all([second])
        wait_until(lambda: "one disk" in (second.status("warning") or ""), "the warning", 60)
        second.kill()
        self.write([first], "INSERT INTO t VALUES('after its loss')")

    def test_a_machine_that_is_missing_is_named_and_can_be_left_out(self):
        first, second, late = machines = self.machines()
        self.start_all([first, second])
        for machine in (first, second):  # until they have heard of each other, they wait for two
            wait_until(lambda: f"waiting for {late.address} (" in (machine.status("warning") or ""), "the one that is missing", 60)
        refused = first.ask("CREATE TABLE t(x)")
        self.assertEqual(sqlite3.SQLITE_BUSY, refused["code"] & 0xff)
        self.assertIn(f"waiting for {late.address} (", refused["why"])
        self.assertIn(f"waiting for {late.address} (", second.status("warning"))
        self.assertIn(second.found(), (first.address, second.address))
        self.write([first, second], "CREATE TABLE IF NOT EXISTS t(x)")
        late.start()
        late.wait_open()
        self.wait_for_one_cluster(machines)
        self.write([late], "INSERT INTO t VALUES('late')")  # its join is complete only when it has applied the log
        refused = late.ask("SELECT dqlite_found()")
        self.assertIn("is already a member of cluster", refused["text"])

    def test_until_a_joining_node_has_the_data_it_is_busy_and_not_empty(self):
        machines = self.machines(extra="timeout=1000&grace=1000")
        self.start_all(machines)
        self.wait_for_one_cluster(machines)
        self.write(machines, "CREATE TABLE IF NOT EXISTS t AS SELECT 'there' AS x")
        for machine in machines:
            machine.kill()
        machines[0].lose_disk()
        machines[0].start()
        machines[0].wait_open()
        machines[0].ask("PRAGMA busy_timeout = 100")
        for sql in ("SELECT count(*) FROM sqlite_schema", "PRAGMA user_version", "SELECT x FROM t", "SELECT x FROM t"):
            refused = machines[0].ask(sql)
            self.assertEqual(NO_QUORUM, refused["code"])
            self.assertIn("has not received its data yet: waiting for", refused["why"])
        refused = machines[0].ask(f"SELECT dqlite_backup('{self.directory}/copy')")
        self.assertIn("has not received its data yet", refused["why"])
        self.assertFalse((self.directory / "copy").exists())
        self.assertEqual("joining", machines[0].status("state"))
        # A statement that waits gets its answer as soon as there is one.
        machines[0].ask("PRAGMA busy_timeout = 60000")
        machines[0].send(answer_to, "SELECT x FROM t")
        self.start_all(machines[1:])
        self.assertEqual({"rows": [["there"]]}, machines[0].answer())

    def test_the_same_line_brings_a_lost_machine_back(self):
        machines = self.machines()
        self.start_all(machines)
        self.wait_for_one_cluster(machines)
        self.write(machines, "CREATE TABLE IF NOT EXISTS t(x)")
        self.write(machines, "INSERT INTO t VALUES('paid')")
        for lost in machines:
            lost.lose_disk()
            lost.start()
            lost.wait_open()
            self.wait_for_one_cluster(machines)
            wait_until(lambda: lost.value("SELECT x FROM t") == "paid", "the data is back")
            self.assertEqual(3, lost.value("SELECT count(*) FROM dqlite_cluster"))

    def founder_and_joiners(self):
        """Returns three machines of a running cluster. The first one has founded it and has no list of addresses."""
        first, second, third = machines = self.machines()
        first.parameters = "timeout=20000"
        second.parameters = third.parameters = f"join={first.address}&grace=1000"
        self.start_all([first])
        self.assertEqual({"rows": []}, first.ask("CREATE TABLE t AS SELECT 'paid' AS x"))
        self.start_all([second, third])
        self.wait_for_one_cluster(machines)
        return machines

    def test_a_founder_that_lost_its_disk_founds_no_second_cluster(self):
        first, second, third = machines = self.founder_and_joiners()
        first.lose_disk()
        first.start()
        first.wait_open()
        wait_until(lambda: "but this node is new" in (first.status("warning") or ""), "the others miss it")
        refused = first.ask("CREATE TABLE t(x)")
        self.assertEqual(NOT_LEADER, refused["code"])
        self.assertIn(f"has a member at {first.address}", refused["why"])
        self.assertNotIn("dqlite_found", refused["why"])
        # The message says how to bring the machine back.
        addresses = re.search(r"open the database with join=(\S+);", refused["why"])[1]
        self.assertLessEqual(set(addresses.split(",")), {machine.address for machine in machines})
        first.kill()
        first.parameters = f"join={addresses}&grace=1000"
        first.start()
        first.wait_open()
        wait_until(lambda: first.value("SELECT x FROM t") == "paid", "the data is back", 60)
        self.wait_for_one_cluster(machines)

    def test_at_the_address_of_a_lost_member_a_new_cluster_begins_by_a_users_word(self):
        first, second, third = self.founder_and_joiners()
        first.lose_disk()
        first.start()
        first.wait_open()
        self.assertEqual(first.address, first.found())
        self.assertEqual({"rows": []}, first.ask("CREATE TABLE t(x)"))
        wait_until(lambda: "but this node belongs to another cluster" in (first.status("warning") or ""), "the warning", 60)
        wait_until(lambda: second.value(f"SELECT dqlite_remove('{first.address}')") == 2, "the lost member is removed", 60)
        wait_until(lambda: first.status("warning") is None, "no warning any more", 60)

    def test_a_file_whose_node_directory_was_lost_begins_no_second_cluster(self):
        first, second, third = self.founder_and_joiners()
        self.assertIsNotNone(first.value("SELECT dqlite_checkpoint()"))
        first.kill()
        shutil.rmtree(self.directory / "n1" / "dqlite-node")

        def open_it(uri):
            try:
                print(connect(uri).execute("SELECT x FROM t").fetchone()[0])
            except sqlite3.Error:
                print(last_error())

        uri = f"file:{self.directory}/n1/app.db?vfs=dqlite&listen={first.address}"
        self.assertIn("move the database file away", self.program(open_it, uri))
        wait_until(lambda: second.value(f"SELECT dqlite_remove('{first.address}')") == 2, "the lost member is removed", 60)
        wait_until(lambda: self.program(open_it, uri) == "paid\n", "it is the first state of a new cluster", 60)

    def test_the_name_of_a_service_with_an_address_for_each_machine_is_a_list(self):
        hosts = [f"127.0.0.{i}" for i in (2, 3, 4)]
        (self.directory / "hosts").write_text("".join(f"{host} app\n" for host in hosts))
        self.mount_all([f"mount --bind '{self.directory}/hosts' /etc/hosts"], "no name can be made", as_user=True)
        port = free_port()
        machines = [Machine(self, f"n{i + 1}", f"{host}:{port}", f"join=app:{port}&grace=1000") for i, host in enumerate(hosts)]
        self.start_all(machines)
        self.wait_for_one_cluster(machines)
        machines[-1].lose_disk()
        self.start_all(machines[-1:])
        self.wait_for_one_cluster(machines)

    def test_members_that_all_moved_find_each_other(self):
        machines = self.machines()
        self.start_all(machines)
        self.wait_for_one_cluster(machines)
        self.write(machines, "CREATE TABLE IF NOT EXISTS t(x)")
        for machine in machines:
            machine.kill()
        moved = self.machines()
        self.start_all(moved)
        self.write(moved, "INSERT INTO t VALUES('after the move')")
        wait_until(lambda: all(machine.value("SELECT x FROM t") == "after the move" for machine in moved), "all have it")
