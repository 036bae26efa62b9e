"""Each command that the status page, `warning` and `dqlite-ctl status` advise works as it is printed."""

import collections
import html
import os
import pty
import random
import re
import shutil
import subprocess
import typing

from clusters import NAMES
from controlling import CTL, ControllingTest
from encrypted import new_key, put
from processes import free_port, wait_until
from sharing import TIMEOUT_S
from tenants import run_in
from web import fetch

TENANT = "-it's $HOME; a.db"
MARK = random.Random(1).randbytes(40)  # it cannot be compressed, so it can be found in the Raft log


# The states. Each function returns the name of the node that gives the advice.

def lose_a_voter(test):
    test.form_cluster()
    test.nodes.pop("n3").kill()
    test.expect_warning(test.nodes["n1"], "add a new machine first")
    return "n1"


def add_a_machine(test):
    test.add("n4").rows()


def lose_a_replica(test):
    test.form_cluster()
    test.add("n4", "role=standby").rows()
    test.expect_member(test.nodes["n1"], "n4", "is_replica", 1)
    test.nodes.pop("n4").kill()
    return "n1"


def lose_the_majority(test):
    test.form_cluster()
    for name in ("n1", "n2"):
        test.nodes.pop(name).kill()
    return "n3"


def corrupt_the_log(test, name):
    segment = sorted((test.directory / name / "dqlite-node").glob("log-*"))[-1]
    content = segment.read_bytes()
    at = content.index(MARK)
    segment.write_bytes(content[:at] + bytes(len(MARK)) + content[at + len(MARK):])


def write_the_mark(test):
    """Later writes follow it on each member, so that the corruption is no torn end of the Raft log."""
    for sql, rows in ((f"CREATE TABLE marked AS SELECT x'{MARK.hex()}'", 1), *(("INSERT INTO marked VALUES(0)", rows) for rows in (2, 3))):
        test.nodes["n1"].sql(sql)
        for node in test.nodes.values():
            test.expect_rows(node, "SELECT count(*) FROM marked", [rows])


def corrupt_the_majority_of_the_logs(test):
    """Two voters of three run, but neither votes."""
    test.form_cluster()
    write_the_mark(test)
    for name in NAMES:
        test.nodes.pop(name).kill()
    for name in ("n2", "n3"):
        corrupt_the_log(test, name)
        test.open_without_leader(name)
    test.expect_warning(test.nodes["n2"], "if no member has the missing entries")
    return "n2"


def corrupt_the_only_log(test):
    test.open("n1").sql("CREATE TABLE t(x)")
    write_the_mark(test)
    test.nodes.pop("n1").kill()
    corrupt_the_log(test, "n1")
    test.open_without_leader("n1")
    return "n1"


def return_after_a_recovery(test):
    test.add_two()
    test.nodes.pop("n1").kill()
    test.nodes["n2"].sql("SELECT dqlite_recover('force')")
    test.open_without_leader("n1")
    test.expect_warning(test.nodes["n1"], "accepts no writes")
    return "n1"


def start_one_of_three(test):
    test.open_without_leader("n1", f"tls=n1.key&join={','.join(test.addresses.values())}")
    return "n1"


def run_two_machines(test):
    test.add_two()
    return "n2"


def make_the_only_voter_a_replica(test):
    test.open("n1").sql("CREATE TABLE t(x)")
    test.nodes.pop("n1").end()
    test.open("n1", "tls=n1.key&role=standby")
    return "n1"


def lose_a_database(test):
    node = test.open("n1")
    node.sql("CREATE TABLE t(x)")
    node.run(run_in, f"n1/{TENANT}", "CREATE TABLE t(x)")
    node.sql("SELECT dqlite_checkpoint()")
    test.nodes.pop("n1").end()
    (test.directory / "n1" / TENANT).unlink()
    test.open("n1")
    return "n1"


def fork_the_archive(test):
    (test.directory / "store").mkdir()
    for name in ("n1", "n2"):
        node = test.open(name, f"tls={name}.key&archive=store&restore=latest")
        node.sql("CREATE TABLE IF NOT EXISTS t(x)")
        node.insert(1)
        node.sql("SELECT dqlite_archive_now()")
    test.nodes.pop("n2").end()
    test.nodes["n1"].insert(2)
    test.nodes["n1"].sql("SELECT dqlite_archive_now()")
    return "n1"


class State(typing.NamedTuple):
    arrange: typing.Callable
    subcommand: str
    sources: tuple = ("page",)  # whose command is run. The others must advise the same, and differ at most in how they choose the node.
    before: typing.Callable = lambda test: None  # what the advice tells the operator to do first
    is_restarted: bool = False  # true if the command says to restart the node


STATES = [
    State(lose_a_voter, "remove", ("page", "status_here", "status_there"), add_a_machine),
    State(lose_a_replica, "remove", ("warning",)),
    State(lose_the_majority, "recover", ("page", "status_there")),
    State(corrupt_the_majority_of_the_logs, "recover", is_restarted=True),
    State(corrupt_the_only_log, "recover", is_restarted=True),
    State(return_after_a_recovery, "recover", before=lambda test: test.nodes.pop("n2").end()),
    State(start_one_of_three, "found", ("status_there",)),
    State(run_two_machines, "role", ("status_there",)),
    State(make_the_only_voter_a_replica, "role"),
    State(lose_a_database, "drop", ("page", "status_there")),
    State(fork_the_archive, "archive"),
]


class AdviceTest(ControllingTest):
    def setUp(self):
        super().setUp()
        self.pages = collections.defaultdict(lambda: f"127.0.0.1:{free_port()}")

    def uri(self, name, parameters=None):
        return f"{super().uri(name, parameters)}&http={self.pages[name]}"

    def form_cluster(self):
        self.form()
        self.nodes["n1"].insert(1)
        for node in self.nodes.values():
            self.expect_rows(node, "SELECT x FROM t", [1])

    def add_two(self):
        self.open("n1").sql("CREATE TABLE t(x)")
        self.expect_rows(self.add("n2"), "SELECT count(*) FROM t", [0])

    def open_without_leader(self, name, parameters=None):
        """Starts a node whose open would wait for a leader in vain."""
        self.nodes[name] = self.enter(self.uri(name, parameters).replace("timeout=60s", "timeout=500ms"))
        return self.nodes[name]

    def on_terminal(self, command):
        """Runs a command in a shell, and answers yes if it asks."""
        keyboard, terminal = pty.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        os.write(keyboard, b"y\n")
        done = subprocess.run(["sh", "-c", command], cwd=self.directory, stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, env={**os.environ, "PATH": f"{CTL.parent}:{os.environ['PATH']}"})
        self.assertEqual(0, done.returncode, (command, done.stdout))

    def page_html(self, name):
        return fetch(self.pages[name], "/")[1]

    # Each source returns the commands that it advises.

    def page(self, name):
        return [html.unescape(found) for found in re.findall(r"<code>(.*?)</code>", self.page_html(name))]

    def warning(self, name):
        return re.findall(r": (dqlite-ctl .*? --database [^ ;]+)", self.nodes[name].status("warning") or "")

    def status_commands(self, name, where):
        lines = self.run_ctl("status", *where, code=None).stdout.splitlines()
        found = (re.search(rf"run(?: on {self.addresses[name]})?: ({re.escape(str(CTL))} .*)", line) for line in lines)
        return [each[1] for each in found if each]

    def status_here(self, name):
        return self.status_commands(name, self.here(name))

    def status_there(self, name):
        return self.status_commands(name, self.there(name))

    def follow(self, state, source):
        name = state.arrange(self)
        commands = {}

        def has_advice(each):
            commands[each] = getattr(self, each)(name)
            return any(f"dqlite-ctl {state.subcommand} " in command for command in commands[each])
        # A node that has failed at its start does not listen.
        for each in ("page", "warning", "status_here", *([] if state.is_restarted else ["status_there"])):
            wait_until(lambda: has_advice(each), f"the advice of {each}", TIMEOUT_S)
        self.assertEqual(commands["page"], commands["warning"])
        arguments = {re.search("dqlite-ctl (.*?) --(database|node)", command)[1] for found in commands.values() for command in found}
        self.assertEqual((1, {1}), (len(arguments), {len(found) for found in commands.values()}), commands)

        state.before(self)
        self.on_terminal(commands[source][0])
        if state.is_restarted:
            self.nodes.pop(name).end()
            self.open(name)
        node = self.nodes[name]
        wait_until(lambda: self.run_ctl("status", *self.here(name), code=None).returncode == 0, "a healthy cluster", TIMEOUT_S)
        wait_until(lambda: not self.warning(name), "the end of the advice", TIMEOUT_S)
        node.enter(self.uri(name))
        node.sql("CREATE TABLE recovered(x)")

    def test_no_removal_is_advised_without_a_quorum(self):
        name = lose_the_majority(self)
        wait_until(lambda: self.page(name), "the advice", TIMEOUT_S)
        for said in (self.page_html(name), self.nodes[name].status("warning"), self.ctl("status", *self.there(name), code=1)):
            self.assertNotIn("remove", said)
            for lost in ("n1", "n2"):
                self.assertEqual(1, said.count(f"{self.addresses[lost]} is not responding"), said)

    def test_members_whose_votes_have_moved_name_the_machines_to_start(self):
        self.form_cluster()
        for name in ("n4", "n5"):
            self.add(name).rows()
        voters = ["n3", "n4", "n5"]
        for name in ("n1", "n2"):
            self.nodes.pop(name).end()
            self.expect_member(self.nodes["n3"], name, "role", "standby")
        for row in (2, 3):
            self.nodes["n3"].insist(f"INSERT INTO t VALUES({row})")
        for name in voters:
            self.nodes.pop(name).end()
        for name in NAMES:
            self.open_without_leader(name)

        remedy = f"no leader is known; start {self.addresses['n4']}, {self.addresses['n5']};"
        for name in NAMES:
            self.expect_warning(self.nodes[name], remedy)
        for name in NAMES:
            status = self.ctl("status", *self.here(name), code=1)
            self.assertIn(remedy, status.split("warning:")[1])
            for output in (status, self.page_html(name), fetch(self.pages[name], "/ready")[1]):
                self.assertIn(remedy, output.split("recover")[0])
                self.assertNotRegex(output, "missing|restored|backup")
            self.assertEqual(voters, [each for each, member in self.members(*self.here(name)).items() if member["role"] == "voter"])
        self.assertNotRegex(self.page_html("n1"), "<td>voter|recover")

        self.open("n5").insist("INSERT INTO t VALUES(4)")

    def test_a_node_with_another_key_is_not_advised_to_create_a_cluster(self):
        self.add_two()
        put(self.directory / "n3.key", new_key())
        stranger = self.open_without_leader("n3", f"tls=n3.key&join={','.join(self.addresses.values())}")
        self.expect_warning(stranger, "has the key")
        self.assertEqual([], self.status_here("n3"))

    def test_a_spare_that_is_gone_can_be_removed_as_advised(self):
        self.form_cluster()
        self.add("n4").rows()
        self.nodes["n1"].sql(f"SELECT dqlite_role('{self.addresses['n4']}', 'spare')")
        self.nodes.pop("n4").kill()
        self.on_terminal(*self.status_there("n1"))
        self.assertNotIn("warning", self.ctl("status", *self.there("n1")))

    def test_what_all_members_see_is_printed_once(self):
        self.form_cluster()
        self.nodes.pop("n3").kill()
        for node in self.nodes.values():
            self.expect_warning(node, "add a new machine first")
        self.assertEqual(1, self.ctl("status", *self.there("n2"), code=1).count("warning:"))
        self.assertEqual([None, None], self.nodes["n1"].sql("SELECT problem FROM dqlite_health WHERE is_ready"))

    def test_a_recovery_is_reported_once_on_either_side(self):
        name = lose_the_majority(self)
        self.nodes[name].sql("SELECT dqlite_recover('force')")
        for old in ("n1", "n2"):
            self.open_without_leader(old)
        for old in ("n1", "n2"):
            self.expect_warning(self.nodes[old], "accepts no writes")
        self.expect_warning(self.nodes[name], "former cluster is still running")
        for asked in NAMES:
            for said in (self.ctl("status", *self.there(asked), code=None), self.page_html(asked), self.nodes[asked].status("warning")):
                self.assertEqual(1, said.count("dqlite_recover("), said)
        # Both sides advise this.
        for old in ("n1", "n2"):
            self.assertNotIn("address conflict", self.ctl("status", *self.there(name), code=None))
            self.nodes.pop(old).end()
            shutil.rmtree(self.directory / old)
            self.prepare(old)
            self.open(old, f"tls={old}.key&join={self.addresses[name]}")
            if old == "n1":
                self.expect_member(self.nodes["n2"], old, "problem LIKE '%cluster id mismatch%'", 1)
        self.expect_voters(self.nodes[name], 3)
        wait_until(lambda: "warning" not in self.ctl("status", *self.there(name), code=None), "the end of the warnings", TIMEOUT_S)

    def test_a_removed_replica_is_told_once(self):
        self.add_two()
        replica = self.add("n3", "role=standby")
        self.expect_member(self.nodes["n1"], "n3", "is_replica", 1)
        self.nodes["n1"].sql(f"SELECT dqlite_remove('{self.addresses['n3']}')")
        self.expect_warning(replica, "this replica was removed")
        for said in (replica.status("warning"), self.ctl("status", *self.here("n3"), code=1)):
            self.assertEqual(1, said.count("was removed"), said)

    def test_the_page_counts_many_databases_and_shows_the_troubled_and_the_largest(self):
        node = self.open("n1", "tls=n1.key&archive=.")
        node.sql("CREATE TABLE t(x)")
        for i in range(30):
            node.run(run_in, f"n1/t{i}.db", f"CREATE TABLE t AS SELECT zeroblob({i} * 5000)")
        node.sql("SELECT dqlite_checkpoint()")
        (self.directory / "n1" / "t0.db").unlink()
        page = wait_until(lambda: "<strong>" in (page := self.page_html("n1")) and page, "the trouble", TIMEOUT_S)
        self.assertIn("31 databases", page)
        self.assertEqual(["t0.db", *(f"t{i}.db" for i in range(29, 20, -1))], re.findall(r"<tr><td>(\w+\.db)", page))
        self.assertLess(page.index("<h2>Archive"), page.index("<h2>Databases"))
        self.on_terminal(self.page("n1")[-1] + " | grep t15.db")


for each_state in STATES:
    for each_source in each_state.sources:
        setattr(AdviceTest, f"test_{each_state.arrange.__name__}_and_follow_{each_source}",
                lambda self, state=each_state, source=each_source: self.follow(state, source))
