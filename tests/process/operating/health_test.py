"""A node that cannot serve says so wherever it is asked, a leader hands over, and the others keep writing."""

import ctypes
import html
import json
import re
import resource
import shutil
import sqlite3
import subprocess
import time
import typing
import unittest

from child import connect
from clusters import NAMES, ClusterTest
from encrypted import make_folder, make_key, put
from nodes import TIMEOUT_S
from processes import C_SOURCES, IS_LONG, free_port, wait_until
from web import fetch, samples

LEADER, FOLLOWER = "leader", "follower"
NOT_LEADER = 8 | 40 << 8


class Condition(typing.NamedTuple):
    begin: typing.Callable  # takes the test and the name of the node
    end: typing.Optional[typing.Callable]  # None if the node does not recover
    cause: str  # pattern of the warning
    quick: tuple = ()  # the roles that are tested in every run; the long run tests both
    keys: str = ""  # parameters of the nodes
    row: str = "1"  # what the other nodes insert meanwhile


def fault_variable(name):
    """Returns a variable of faults.c, which the calling process has preloaded."""
    return ctypes.c_int.in_dll(ctypes.CDLL(None), name)


def end_connections(port, is_inbound):
    ctypes.CDLL(None).end_connections(port, is_inbound)


def switch(name, value=1):
    return lambda test, node: test.set_fault(node, name, value)


def stop_calling(test, node):
    test.set_fault(node, "cannot_call", 1)
    test.nodes[node].run(end_connections, test.port(node), 0)


def stop_answering(test, node):
    test.set_fault(node, "closed_port", test.port(node))
    test.nodes[node].run(end_connections, test.port(node), 1)


def replace_file(test, node):
    test.stock("other.db", "CREATE TABLE other(x)")
    (test.directory / "other.db").rename(test.directory / node / "app.db")


def remove_file(test, node):
    (test.directory / node / "app.db").unlink()


def refuse_guests(test, node):
    """Shared memory is a file to this limit. A guest that never takes over tries to open the database again and again."""
    test.nodes[node].run(resource.setrlimit, resource.RLIMIT_FSIZE, (400000, resource.RLIM_INFINITY))

    def guest(uri):
        while True:
            try:
                connect(uri)
                break
            except sqlite3.Error:
                time.sleep(0.1)

    test.start(guest, test.uri(node) + "&may_host=0")


def serve_guests(test, node):
    test.nodes[node].run(resource.setrlimit, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)


CONDITIONS = {
    "disk_is_full": Condition(switch("disk_is_full"), switch("disk_is_full", 0), "No space left", (FOLLOWER,), row="randomblob(1000000)"),
    "disk_hangs": Condition(switch("disk_hangs"), switch("disk_hangs", 0), "no write to the Raft log has finished"),
    "disk_fails": Condition(switch("disk_fails"), None, "has failed: .*Input/output error", (LEADER,)),
    "file_is_replaced": Condition(replace_file, remove_file, "another file has replaced", (LEADER,)),
    "log_is_removed": Condition(lambda test, node: shutil.rmtree(test.directory / node / "dqlite-node", ignore_errors=True), None, "was deleted"),
    "memory_is_full": Condition(switch("memory_is_full"), None, "check the machine's memory"),
    "calls_fail": Condition(stop_calling, switch("cannot_call", 0), "is not responding"),
    "port_is_closed": Condition(stop_answering, switch("closed_port", 0), "this node is unreachable at"),
    "guests_are_refused": Condition(refuse_guests, serve_guests, "cannot serve other processes"),
    "key_is_wrong": Condition(lambda test, node: make_key(test.directory / f"{node}.key"),
                              lambda test, node: put(test.directory / f"{node}.key", test.key), "all nodes must use the same key file", keys="tls={}.key"),
    "certificate_expires": Condition(switch("days_ahead", 400), switch("days_ahead", 0), r"tls\.crt expired on", keys="tls={}-tls"),
}


class HealthTest(ClusterTest):
    def setUp(self):
        super().setUp()
        self.http = dict(self.addresses)

    def get(self, name, path):
        return fetch(self.http[name], path)[:2]

    def port(self, name):
        return int(self.addresses[name].partition(":")[2])

    def set_fault(self, name, variable, value):
        self.nodes[name].run(lambda: setattr(fault_variable(variable), "value", value))

    def form_with_faults(self, keys, has_http_port):
        library = self.directory / "faults.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, C_SOURCES / "faults.c"], check=True)
        if "-tls" in keys:
            make_folder(self.directory / "ca", days=3650)
            for name in NAMES:
                make_folder(self.directory / f"{name}-tls", self.directory / "ca")
        for name in NAMES:
            uri = self.uri(name, keys.format(name)) + ("" if name == "n1" else f"&join={self.addresses['n1']}")
            if has_http_port:
                self.http[name] = f"127.0.0.1:{free_port()}"
                uri += f"&http={self.http[name]}"
            self.nodes[name] = self.enter(uri, prefix=["env", f"LD_PRELOAD={library}"])
            self.nodes[name].sql("CREATE TABLE IF NOT EXISTS t(x)")
        wait_until(lambda: self.nodes["n3"].sql("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == [3], "the voters")

    def writes(self, name, row="1"):
        return self.nodes[name].attempt(f"INSERT INTO t VALUES({row})")[0] == 0

    def view(self, name, cause):
        """Returns what each interface says about the node. A text is given as whether it names the cause."""
        metrics = samples(self.get(name, "/metrics")[1])
        banners = re.findall(r'<p class="(good|bad)">(.*)</p>', html.unescape(self.get(name, "/")[1]))
        return {"/ready": self.get(name, "/ready")[0],
                "/leader or /replica": min(self.get(name, path)[0] for path in ("/leader", "/replica")),
                "page": [kind for kind, _ in banners[:1]] + [any(re.search(cause, text, re.IGNORECASE) for _, text in banners)],
                "metrics": (metrics.get("dqlite_ready"), bool(metrics.get("dqlite_warnings"))),
                "warning": bool(re.search(cause, self.nodes[name].status("warning") or "")),
                "/status": bool(re.search(cause, json.loads(self.get(name, "/status")[1])["status"]["warning"] or ""))}

    def wait_for_view(self, name, cause, expected, meanwhile=lambda: None):
        seen = {}

        def is_as_expected():
            meanwhile()
            seen.update(self.view(name, cause))
            return seen == expected

        try:
            wait_until(is_as_expected, f"the health of {name}", TIMEOUT_S)
        finally:
            self.assertEqual(expected, seen, self.nodes[name].status("warning"))

    def wait_until_healthy(self, name, cause):
        self.wait_for_view(name, cause, {"/ready": 200, "/leader or /replica": 200, "page": ["good", False], "metrics": (1, False),
                                         "warning": False, "/status": False})
        wait_until(lambda: self.writes(name), f"a write on {name}", TIMEOUT_S)

    def check_condition(self, name, role):
        condition = CONDITIONS[name]
        # The node's own port is used wherever the condition leaves it able to answer.
        self.form_with_faults(condition.keys, bool(condition.keys) or name in ("memory_is_full", "port_is_closed"))
        leader, follower, _ = self.roles()
        victim = leader if role == LEADER else follower
        others = [each for each in NAMES if each != victim]
        self.wait_until_healthy(victim, condition.cause)
        condition.begin(self, victim)
        # Its reads are current while its connections last.
        replica = 200 if name == "certificate_expires" else 503
        self.wait_for_view(victim, condition.cause, {"/ready": 503, "/leader or /replica": replica, "page": ["bad", True], "metrics": (0, True),
                                                     "warning": True, "/status": True}, lambda: self.writes(others[0], condition.row))
        self.assertEqual(503, self.get(victim, "/leader")[0])
        if name == "disk_fails":
            self.assertRegex(self.wait_for(victim, "/health", 503), condition.cause)
        wait_until(lambda: any(self.get(each, "/leader")[0] == 200 for each in others), "another leader", TIMEOUT_S)
        for each in others:
            wait_until(lambda: self.writes(each), f"a write on {each}", TIMEOUT_S)
            self.wait_for(each, "/ready", 200)
        if condition.end:
            condition.end(self, victim)
            self.wait_until_healthy(victim, condition.cause)

    def test_every_process_of_a_follower_notices_a_replaced_file(self):
        leader, follower, _ = self.form_around_one_voter()
        guest = self.enter(self.uri(follower))
        replace_file(self, follower)
        self.wait_for(follower, "/ready", 503, "another file has replaced")
        for program in (self.nodes[follower], guest):
            code, message = program.fails("INSERT INTO t VALUES(1)")
            self.assertEqual(NOT_LEADER, code)
            for text in (message, program.status("warning")):
                self.assertIn("another file has replaced", text)
        self.assertIn("another file has replaced", self.refusal(self.uri(follower)))
        self.assertEqual([], self.nodes[leader].rows())

    def test_a_restarted_member_is_not_ready_without_the_commits_that_it_missed(self):
        leader, standby, _ = self.form_around_one_voter()
        self.wait_for(standby, "/ready", 200)
        self.nodes[standby].end()
        self.nodes[leader].insert(1)
        self.nodes[leader].stop()

        self.open(standby)
        self.assertEqual(503, self.get(standby, "/ready")[0])
        self.nodes[leader].resume()
        self.wait_for(standby, "/ready", 200)
        self.assertEqual([1], self.nodes[standby].rows())

    def test_a_member_that_restarts_at_once_is_not_taken_for_a_copy(self):
        self.form()
        query = "SELECT address, state, problem FROM dqlite_health WHERE state = 'refused'"
        for restarted in NAMES * 3:
            self.nodes[restarted].end()
            self.open(restarted)

            def is_ready():
                for node in self.nodes.values():
                    self.assertEqual([], node.query(query))
                return self.nodes[restarted].sql("SELECT sum(is_ready) FROM dqlite_health") == [3]

            wait_until(is_ready, "three ready members", TIMEOUT_S, longest_pause_s=0.01)

    def test_no_member_is_ready_while_the_only_voter_cannot_commit(self):
        leader, standby, _ = self.form_around_one_voter()
        replace_file(self, leader)
        self.wait_for(standby, "/ready", 503, "cannot commit")
        self.assertFalse(self.writes(standby))
        self.wait_for(standby, "/replica", 200)
        remove_file(self, leader)
        self.wait_until_healthy(standby, "cannot commit")

    @unittest.skipUnless(IS_LONG, "only in the long run")
    def test_no_member_is_ready_while_a_new_cluster_waits_for_its_voters(self):
        everybody = "join=" + ",".join(self.addresses.values())
        self.open("n1").sql("CREATE TABLE t(x)")
        self.nodes["n1"].end()
        self.open("n1", everybody)
        self.open("n2", everybody)
        self.wait_for("n1", "/ready", 503, "cannot commit until it has 3 voters")
        self.wait_for("n2", "/ready", 503, "cannot commit")
        self.open("n3", everybody)
        self.wait_until_healthy("n2", "cannot commit")

    @unittest.skipUnless(IS_LONG, "only in the long run")
    def test_a_node_that_has_no_memory_for_long_fails_and_its_program_keeps_running(self):
        self.form_with_faults("", has_http_port=True)
        self.set_fault("n3", "skips_pauses", 1)
        self.set_fault("n3", "memory_is_full", 1)
        # The thread gives up after a thousand attempts, and then finds no memory for its report either.
        wait_until(lambda: self.nodes["n3"].run(lambda: fault_variable("refused_allocations").value) > 10000, "many attempts", TIMEOUT_S)
        self.set_fault("n3", "memory_is_full", 0)
        self.wait_for("n3", "/health", 503, "bad_alloc")
        self.assertEqual([], self.nodes["n3"].rows())

    def test_a_single_node_whose_file_is_overwritten_stays_up_and_serves_nothing(self):
        self.open("n1").sql("CREATE TABLE t(x)")
        self.nodes["n1"].sql("SELECT dqlite_checkpoint()")
        self.stock("other.db", "CREATE TABLE other(x)")
        shutil.copyfile(self.directory / "other.db", self.directory / "n1" / "app.db")
        for path in ("/ready", "/leader"):
            self.wait_for("n1", path, 503, "another program overwrote")
        self.assertEqual(200, self.get("n1", "/health")[0])


for _name, _condition in CONDITIONS.items():
    for _role in (LEADER, FOLLOWER) if IS_LONG else _condition.quick:
        setattr(HealthTest, f"test_a_{_role}_whose_{_name}", lambda self, name=_name, role=_role: self.check_condition(name, role))
