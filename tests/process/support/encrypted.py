"""Helpers for tests of encrypted clusters: keys and certificates as `openssl` makes them."""

import contextlib
import hashlib
import random
import subprocess
import threading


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
