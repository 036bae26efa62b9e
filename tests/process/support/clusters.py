"""The base class of tests that open up to three nodes, with or without TLS, and ask them by SQL and HTTP."""

import functools
import hashlib
import json
import subprocess

import child
from encrypted import new_key, put
from networks import new_network
from nodes import TIMEOUT_S, Node
from processes import free_port, wait_until
from retries import LAG
from sharing import SharingTest
from web import fetch

NAMES = ("n1", "n2", "n3")
WITHOUT_KEY = ["env", "DQLITE_TLS=off"]  # command prefix for nodes in a network that nothing else can reach
OWN_NETWORK = ["unshare", "-U", "-r", "-n", "sh", "-c", 'ip link set lo up && ip address add 192.0.2.1/32 dev lo && exec "$@"', "sh", *WITHOUT_KEY]
TLS = "tls={}.key"

cluster_key = functools.cache(new_key)


def network_with(test, *hosts):
    """Returns the command prefix for a network with these addresses, which nothing else can reach. It lasts as long as the test."""
    return new_network(test, *(f"ip address add {host}/32 dev lo" for host in hosts)).enter


def files_below(directory):
    """Returns what a change of any file or directory would alter."""
    return {path: (path.lstat().st_ctime_ns, path.is_file() and hashlib.sha256(path.read_bytes()).digest()) for path in (directory, *directory.rglob("*"))}


class ClusterTest(SharingTest):
    """Each node has its own copy of one key, in NAME.key. A class uses it with `PARAMETERS = TLS`."""

    PARAMETERS = ""  # of a URI for which a test names none

    def setUp(self):
        super().setUp()
        self.key = cluster_key()
        self.addresses = {name: self.cluster.addresses[name] for name in NAMES}
        self.nodes = self.cluster.nodes
        for name in NAMES:
            (self.directory / name).mkdir(exist_ok=True)
            put(self.directory / f"{name}.key", self.key)

    def uri(self, name, parameters=None):
        parameters = self.PARAMETERS.format(name) if parameters is None else parameters
        return f"file:{name}/app.db?vfs=dqlite&timeout=60s&listen={self.addresses[name]}&{parameters}"

    def open(self, name, parameters=None, joins=False):
        self.nodes[name] = self.enter(self.uri(name, parameters) + (f"&join={self.addresses['n1']}" if joins else ""))
        return self.nodes[name]

    def in_own_network(self, program, *arguments):
        if subprocess.run([*OWN_NETWORK, "true"], capture_output=True).returncode != 0:
            self.skipTest("no network namespace can be made here")
        return self.start(program, *arguments, prefix=OWN_NETWORK).stdout.read()

    def refusal(self, uri):
        """Returns the message with which the open is refused."""
        program = self.idle()
        _, message = program.fails(child.enter, uri)
        program.end()
        return message.removeprefix("unable to open database file: ")

    def form(self, parameters=None, voters=3):
        """Starts three nodes with the table t. {} in `parameters` is the name of the node."""
        for name in NAMES:
            node = self.open(name, (self.PARAMETERS if parameters is None else parameters).format(name) + f"&voters={voters}", joins=name != "n1")
            node.sql("CREATE TABLE IF NOT EXISTS t(x)")
        wait_until(lambda: node.sql("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == [voters], "the voters")
        return self.nodes.values()

    def client_key(self, name, *rights):
        self.nodes["n1"].sql(f"SELECT dqlite_client_key({', '.join(map(repr, (f'{name}.pem', name, *rights)))})")
        return self.directory / f"{name}.pem"

    def wait_for_keys(self, key):
        """Waits until every node sees this key at every member."""
        wait_until(lambda: all(node.sql("SELECT key FROM dqlite_cluster") == [key] * 3 for node in self.nodes.values()), f"the key {key}")

    def form_around_one_voter(self, parameters=""):
        """Returns the names of a leader and two standbys: no pause of a busy machine can change who leads."""
        self.form(parameters, voters=1)
        return NAMES

    def prepare(self, name: str) -> None:
        self.addresses.setdefault(name, f"127.0.0.1:{free_port()}")
        (self.directory / name).mkdir(exist_ok=True)
        put(self.directory / f"{name}.key", self.key)

    def add(self, name: str, parameters: str = "") -> Node:
        """Lets a node with any name join n1, with TLS."""
        self.prepare(name)
        return self.open(name, f"tls={name}.key&{parameters}", joins=True)

    def expect_rows(self, node: Node, sql: str, rows: list, also: str = LAG) -> None:
        wait_until(lambda: node.insist(sql, also=also) == rows, f"{rows} from {sql}", TIMEOUT_S)

    def expect_member(self, node: Node, name: str, column: str, *values: object) -> None:
        self.expect_rows(node, f"SELECT {column} FROM dqlite_cluster WHERE address = '{self.addresses[name]}'", list(values))

    def expect_voters(self, node: Node, count: int) -> None:
        self.expect_rows(node, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'", [count])

    def expect_warning(self, node: Node, text: str) -> None:
        wait_until(lambda: text in (node.status("warning") or ""), f"the warning '{text}'", TIMEOUT_S)

    # HTTP

    def get(self, name, path):
        return fetch(self.addresses[name], path)[:2]

    def wait_for(self, name, path, status, words=""):
        def has_come():
            got, text = self.get(name, path)
            return got == status and words in text and text
        return wait_until(has_come, f"{status} and '{words}' from {path} of {name}", TIMEOUT_S)

    def status_json(self, name):
        return json.loads(self.get(name, "/status")[1])

    def roles(self):
        """Returns the name of the leader, and those of the two others."""
        leader = wait_until(lambda: [name for name in NAMES if self.get(name, "/leader")[0] == 200], "a leader", TIMEOUT_S)[0]
        return leader, *(name for name in NAMES if name != leader)
