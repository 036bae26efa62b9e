"""Helpers for tests of encrypted clusters: keys and certificates as `openssl` makes them, and nodes that use them."""

import contextlib
import hashlib
import random
import subprocess
import threading

import child
from processes import free_port, wait_until
from sharing import SharingTest

NAMES = ("n1", "n2", "n3")
OWN_NETWORK = ["unshare", "-U", "-r", "-n", "sh", "-c", 'ip link set lo up && ip address add 192.0.2.1/32 dev lo && exec "$@"', "sh"]


def openssl(*arguments, **options):
    return subprocess.run(["openssl", *map(str, arguments)], check=True, capture_output=True, **options).stdout


def new_key():
    return openssl("genpkey", "-algorithm", "ed25519")


def fingerprint(key):
    return hashlib.sha256(openssl("pkey", "-pubout", "-outform", "DER", input=key)).hexdigest()[:16]


def put(path, content):
    """Replaces a file in one step. Only its owner may read it."""
    beside = path.with_name(path.name + ".new")
    beside.touch(0o600)
    beside.write_bytes(content)
    beside.rename(path)


def make_key(path):
    put(path, new_key())
    return fingerprint(path.read_bytes())


def make_folder(folder, signer=None, days=365, kind="ed25519"):
    """Makes tls.crt and tls.key. With such a folder as `signer` that is the authority; without, it signs itself."""
    folder.mkdir(exist_ok=True)
    request = ["req", "-newkey", kind, "-nodes", "-keyout", folder / "tls.key", "-subj", f"/CN={folder.name}",
               "-addext", "subjectAltName=DNS:orders.example"]
    if signer is None:
        return openssl(*request, "-x509", "-days", days, "-out", folder / "tls.crt")
    openssl("x509", "-req", "-CA", signer / "tls.crt", "-CAkey", signer / "tls.key", "-days", days, "-copy_extensions", "copy",
            "-out", folder / "tls.crt", input=openssl(*request))
    put(folder / "ca.crt", (signer / "tls.crt").read_bytes())


@contextlib.contextmanager
def changing_keys(paths, seed):
    """Gives the files a new key beside the old one, takes that away, and so on: one file after the other, whether
    its node runs or not."""
    dice, done, keys = random.Random(seed), threading.Event(), [new_key()]

    def change():
        while not done.is_set():
            keys[:] = [new_key(), *keys] if len(keys) == 1 else keys[:1]
            for path in dice.sample(paths, len(paths)):
                put(path, b"".join(keys))
                done.wait(dice.uniform(0, 0.5))
            done.wait(2.5)
    for path in paths:
        put(path, keys[0])
    changer = threading.Thread(target=change)
    changer.start()
    try:
        yield
    finally:
        done.set()
        changer.join()


class EncryptedTest(SharingTest):
    """Each node has its own copy of one key, in NAME.key."""

    PARAMETERS = "tls={}.key"  # of a URI for which a test names none

    def setUp(self):
        super().setUp()
        self.key = new_key()
        self.addresses = {name: f"127.0.0.1:{free_port()}" for name in NAMES}
        self.nodes = {}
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
