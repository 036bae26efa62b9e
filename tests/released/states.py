"""What a released node's directory holds, for the script that writes such directories and the test that opens them.

Every state has the databases app.db and second.db, each with a table whose rows can be told from their number alone: so
any number of rows can be checked, and none needs to be stored.
"""

import atexit
import functools
import lzma
import os
import pathlib
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parent / "lib"))
sys.path.insert(0, str(HERE.parent / "process" / "support"))
from cluster import Cluster, free_port, wait_until  # noqa: E402, F401
from static_program import static_server  # noqa: E402

DATABASES = ("app.db", "second.db")
TENANTS = ("acme/main.db", "eu/apex/main.db")  # only in the states with subdirectories
STATIC_ROWS = 3000  # in static.db, which only the state with pages has
TABLE = "t(id INTEGER PRIMARY KEY, word TEXT UNIQUE, square INT)"
ROW = "{id}, 'word ' || {id}, {id} * {id}"
# Of a table with these rows 1 to N, without a gap, this gives N; else NULL.
COUNT_ROWS = """SELECT CASE WHEN count(*) = ifnull(max(id), 0) AND total(word = 'word ' || id AND square = id * id) = count(*)
                       THEN count(*) END FROM t;"""
# What holds for a member as long as it lives.
FACTS = ("node_id", "cluster_id", "listen", "role")
MEMBERS = "SELECT id, role, is_replica, remove_after_ms FROM dqlite_cluster ORDER BY id;"
# By state. These nodes remember the path of an archive that no longer exists.
OPEN_PARAMETERS = {"alone_restored": "archive=off", "alone_provisional": "archive=off"}
WITHOUT_OFF = """#!/bin/bash
options=()
while [ $# -gt 0 ] && [ "$1" != -- ]; do
  case "$1 ${2-}" in
    "--files off" | "--forward off") shift ;;
    *) options+=("$1") ;;
  esac
  shift
done
exec LAUNCHER "${options[@]}" "$@"
"""


def start(root, extension, scratch):
    """A cluster of shells that take their directories for those of the machine that wrote them."""
    library = pathlib.Path(scratch) / "same_identity.so"
    if not library.exists():
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, HERE / "same_identity.c"], check=True)
    return Cluster(root, extension, environment={"LD_PRELOAD": str(library)})


def knows_off(library):
    """Returns True if the commands beside a library take `--files off` and `--forward off`. Earlier versions mean that by no option."""
    version = subprocess.check_output([library.with_name("dqlite-run"), "--version"], text=True).split()[1]
    return tuple(map(int, version.split("."))) >= (0, 31, 0)


@functools.cache
def launcher_of(library):
    """Returns the dqlite-run that belongs to a library. If that does not know `off`, it returns a script that omits those options."""
    launcher = library.with_name("dqlite-run")
    if knows_off(library):
        return launcher

    script = pathlib.Path(tempfile.mkdtemp(prefix="dqlite-launcher-")) / launcher.name
    atexit.register(shutil.rmtree, script.parent, ignore_errors=True)
    script.write_text(WITHOUT_OFF.replace("LAUNCHER", shlex.quote(str(launcher.absolute()))))
    script.chmod(0o755)
    return script


def run_with_files(cluster, name, script):
    """Returns the output of a shell script that runs in the node's directory `uploads`, under --single --files."""
    uploads = cluster.root / name / "uploads"
    uploads.mkdir(exist_ok=True)
    return subprocess.run([launcher_of(cluster.extension), "--database", f"{uploads.parent}/", "--single", "--files", uploads,
                           "--forward", "off", "--", "sh", "-ec", script], cwd=uploads, env=os.environ | cluster.environment, check=True,
                          timeout=100, stdout=subprocess.PIPE, text=True).stdout


def run_static_program(cluster, name, sql):
    """Returns the columns of the last row of SQL that a static program runs on `static.db`, which --files stores page by page."""
    database = cluster.root / name / "static.db"
    return subprocess.run([launcher_of(cluster.extension), "--database", database, "--single", "--files", database.parent,
                           "--forward", f"127.0.0.1:{free_port()}:{free_port()}", "--", static_server(), database, sql],
                          env=os.environ | cluster.environment, check=True, timeout=100, stdout=subprocess.PIPE, text=True).stdout.split()[1:]


def pack(root, names, archive):
    """Segments of the log are written ahead with zeros: they become holes. An archive cannot hold the socket for guests."""
    tar = subprocess.run(["tar", "--create", "--sparse", "--hole-detection=raw", "--sort=name", "--owner=0", "--group=0",
                          "--numeric-owner", "--exclude=door", "--directory", root, *names], check=True, stdout=subprocess.PIPE).stdout
    archive.write_bytes(lzma.compress(tar, preset=9 | lzma.PRESET_EXTREME))


def unpack(archive, root):
    with tarfile.open(archive) as tar:
        tar.extractall(root)


def databases(cluster, name):
    """{file: (rows, checksum)} of a node that is up; its shell has app.db open then, as before."""
    result = {}
    for file in reversed(DATABASES):
        cluster.run(name, f".open 'file:{name}/{file}?vfs=dqlite'")
        rows = cluster.run(name, COUNT_ROWS)
        checksum = cluster.run(name, "SELECT substr(value, instr(value, 'checksum ') + 9, 16) FROM dqlite_status "
                                     f"WHERE name = 'database' AND value LIKE '{file}:%';")
        assert len(rows) == len(checksum) == 1, (rows, checksum)
        result[file] = (int(rows[0]) if rows[0].isdigit() else rows[0], checksum[0])
    return result


def facts(cluster, name):
    """{name in dqlite_status: value}"""
    return {fact: cluster.run(name, f"SELECT value FROM dqlite_status WHERE name = '{fact}';")[0] for fact in FACTS}
