"""Helpers for tests of encrypted clusters: keys and certificates as `openssl` makes them."""

import hashlib
import subprocess

from processes import wait_until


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


class KeyRotation:
    """Replaces the key in several files by the steps of the manual, again and again."""

    def __init__(self, paths):
        self.paths, self.keys = paths, [new_key()]
        self._write()

    def advance(self, fingerprints_in_use, waits=True):
        """Adds a new key, or removes the old one when all nodes use the new one. Nodes reload their files up to two seconds later.
        Without `waits`, it does nothing if a node still uses the old key."""
        if len(self.keys) == 1:
            self.keys.insert(0, new_key())
        else:
            newest = fingerprint(self.keys[0])
            if not waits and fingerprints_in_use() != {newest}:
                return
            wait_until(lambda: fingerprints_in_use() == {newest}, "all nodes to use the new key")
            self.keys.pop()
        self._write()

    def _write(self):
        for path in self.paths:
            put(path, b"".join(self.keys))
