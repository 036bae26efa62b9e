#!/usr/bin/python3
"""Keeps what a release stores: writes directories of its nodes, in every state that a user may leave one in.

    write.py COMMIT EXTENSION [STATE...]

COMMIT: the released commit, whose name the folder gets; EXTENSION: its dqlite.so, with its dqlite-run beside it.
released_test.py opens the directories with every later build. With STATE only those states are written, the folder may
have any name, and no test builds that version.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time

from states import (HERE, MEMBERS, OPEN_PARAMETERS, ROW, STATIC_ROWS, TABLE, TENANTS, databases, facts, launcher_of, pack, run_static_program,
                    run_with_files, start, unpack, wait_until)

NAMES = ("n1", "n2", "n3")
# A page for each row: less than a transaction may have in memory, and several entries of the log. The same bytes in each,
# which make a page no smaller and an archive a hundred times.
LARGE = ("WITH once AS MATERIALIZED (SELECT randomblob(3600) AS x) "
         "INSERT INTO large SELECT value, x FROM once, generate_series(1, 3000);")


def write_rows(cluster, name, first, last):
    for row in range(first, last + 1):
        values = ROW.format(id=row)
        said = cluster.run(name, f"BEGIN; INSERT INTO main.t VALUES({values}); INSERT INTO second.t VALUES({values}); COMMIT;")
        assert not said, said


def begin(cluster, name, parameters=""):
    said = cluster.open(name, parameters)
    said += cluster.run(name, f"ATTACH 'file:{name}/second.db?vfs=dqlite' AS second; CREATE TABLE main.{TABLE};"
                              f"CREATE TABLE second.{TABLE}; CREATE TABLE large(id INTEGER PRIMARY KEY, x);")
    assert not said, said


def begin_three(cluster, addresses):
    begin(cluster, "n1", f"listen={addresses['n1']}")
    write_rows(cluster, "n1", 1, 20)
    for name in NAMES[1:]:
        said = cluster.open(name, f"listen={addresses[name]}&join={addresses['n1']}")
        assert not said, said
    cluster.wait_answer("n1", "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])


def choose_files(cluster, name):
    """Does what `dqlite-ctl files choose` does. Otherwise the first launcher would wait for the others, which run only after it."""
    choice = cluster.root / name / "dqlite-node/files/default.chosen"
    choice.parent.mkdir()
    choice.touch()


def written(cluster, name):
    """Bytes that the node's process has written to any file."""
    with open(f"/proc/{cluster.shells[name].pid}/io", encoding="ascii") as io:
        return next(int(line.split()[1]) for line in io if line.startswith("wchar:"))


def kill_all(cluster):
    """At one moment, as when the power fails: none hears of another's end."""
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for shell in cluster.shells.values():
            os.kill(shell.pid, number)
    cluster.end()


def kill_in_large(cluster, watched):
    """When some of the parts of a large transaction are in the log of `watched`, and not all."""
    before = written(cluster, watched)
    cluster.shells["n1"].send(LARGE)
    while written(cluster, watched) < before + (3 << 20):
        pass
    kill_all(cluster)


# --- the states: each leaves its node or nodes behind, and returns the numbers of rows that may be found ---

def alone_ended(cluster, _):
    begin(cluster, "n1")
    write_rows(cluster, "n1", 1, 40)
    cluster.quit("n1")
    return [40]


def alone_killed(cluster, _):
    begin(cluster, "n1")
    write_rows(cluster, "n1", 1, 20)
    assert cluster.run("n1", "SELECT dqlite_checkpoint() ->> 'index' > 0;") == ["1"]
    write_rows(cluster, "n1", 21, 40)
    kill_all(cluster)
    return [40]


def alone_adopted(cluster, _):
    """Its first state was a file of stock SQLite."""
    (cluster.root / "n1").mkdir()
    path = cluster.root / "n1" / "app.db"
    subprocess.run(["sqlite3", path, f"PRAGMA page_size = 1024; CREATE TABLE {TABLE};"
                    f"INSERT INTO t SELECT {ROW.format(id='value')} FROM generate_series(1, 500);"], check=True)
    cluster.open("n1")
    said = cluster.run("n1", f"ATTACH 'file:n1/second.db?vfs=dqlite' AS second; CREATE TABLE second.{TABLE};"
                             "INSERT INTO second.t SELECT * FROM main.t;")
    assert not said, said
    write_rows(cluster, "n1", 501, 510)
    kill_all(cluster)
    return [510]


def alone_in_large(cluster, _):
    begin(cluster, "n1")
    write_rows(cluster, "n1", 1, 40)
    kill_in_large(cluster, "n1")
    return [40]


def alone_in_checkpoint(cluster, _):
    """Killed when the journal was whole, and pages were on their way into the file."""
    begin(cluster, "n1")
    write_rows(cluster, "n1", 1, 20)
    assert not cluster.run("n1", LARGE)
    assert cluster.run("n1", "SELECT dqlite_checkpoint() ->> 'index' > 0;") == ["1"]
    write_rows(cluster, "n1", 21, 40)
    assert not cluster.run("n1", "UPDATE large SET x = (SELECT randomblob(3600)) WHERE id <= 1000;")
    file = cluster.root / "n1" / "app.db"
    before = file.stat().st_mtime_ns
    cluster.shells["n1"].send("SELECT dqlite_checkpoint();")
    while file.stat().st_mtime_ns == before:
        pass
    kill_all(cluster)
    journal = cluster.root / "n1" / "app.db-journal"
    assert journal.exists() and journal.stat().st_size > 1 << 20, "killed too late: try again"
    return [40]


def three_ended(cluster, addresses):
    begin_three(cluster, addresses)
    write_rows(cluster, "n1", 21, 40)
    for name in reversed(NAMES):
        cluster.quit(name)
    return [40]


def three_killed(cluster, addresses):
    """The last row is in the leader's log only: it may be found or not, and on all nodes alike."""
    begin_three(cluster, addresses)
    write_rows(cluster, "n1", 21, 40)
    for name in NAMES[1:]:
        cluster.shells[name].hold()
    before = written(cluster, "n1")
    values = ROW.format(id=41)
    cluster.shells["n1"].send(
        f"BEGIN; INSERT INTO main.t VALUES({values}); INSERT INTO second.t VALUES({values}); COMMIT;")
    wait_until(lambda: written(cluster, "n1") > before, "the row in the leader's log")
    time.sleep(0.05)  # for its sync; the state is a valid one without it, too
    kill_all(cluster)
    return [40, 41]


def three_in_large(cluster, addresses):
    begin_three(cluster, addresses)
    write_rows(cluster, "n1", 21, 40)
    kill_in_large(cluster, "n2")
    return [40]


def three_dropped(cluster, addresses):
    """At feature level 2. The Raft log has the entries of a dropped database, and n3 has yet to learn of the drop."""
    begin_three(cluster, addresses)
    assert not cluster.run("n1", "ATTACH 'file:n1/third.db?vfs=dqlite' AS third; CREATE TABLE third.u(x); DETACH third;")
    wait_until((cluster.root / "n3" / "third.db").exists, "n3 to create the file")
    cluster.kill("n3")
    assert cluster.run("n1", "SELECT dqlite_drop('third.db') > 0;") == ["1"]
    write_rows(cluster, "n1", 21, 40)
    kill_all(cluster)
    return [40]


def three_with_subdirectories(cluster, addresses):
    """At feature level 3. One tenant has a checkpoint, and the other is only in the Raft log, which n3 has yet to receive."""
    begin_three(cluster, addresses)
    assert not cluster.run("n1", "ATTACH 'file:n1/app.db?vfs=dqlite&subdirectories=1' AS again; DETACH again;")
    create = "ATTACH 'file:n1/{}?vfs=dqlite' AS tenant; CREATE TABLE tenant.t AS SELECT * FROM main.t;"
    assert not cluster.run("n1", create.format(TENANTS[0]) + "DETACH tenant;")
    assert cluster.run("n1", "SELECT dqlite_checkpoint() ->> 'index' > 0;") == ["1"]
    cluster.kill("n3")
    assert not cluster.run("n1", create.format(TENANTS[1]))
    kill_all(cluster)
    return [20]


def three_with_replica(cluster, addresses):
    """n3 is a replica, and a fourth member was removed."""
    begin(cluster, "n1", f"listen={addresses['n1']}&voters=1")
    removed = addresses["n3"].replace(":9001", ":9002")
    for name, address, role in (("n2", addresses["n2"], ""), ("n3", addresses["n3"], "&role=standby&remove_after=1h"), ("n4", removed, "&role=standby")):
        assert not cluster.open(name, f"listen={address}&join={addresses['n1']}&voters=1{role}")
    cluster.wait_answer("n1", f"SELECT dqlite_remove('{removed}');", ["3"])
    write_rows(cluster, "n1", 1, 40)
    kill_all(cluster)
    return [40]


def three_with_locks(cluster, addresses):
    """At feature level 4. The Raft log has the grant and the release of one lock, and another lock is held."""
    begin_three(cluster, addresses)
    launcher = [launcher_of(cluster.extension), "--database", "n2/", "--takeover", "1h"]
    options = {"cwd": cluster.root, "env": os.environ | cluster.environment}
    subprocess.run([*launcher, "--single=migrate", "--", "true"], check=True, **options)
    holder = subprocess.Popen([*launcher, "--single", "--files", "off", "--", "sleep", "60"], **options)
    cluster.wait_answer("n1", "SELECT name FROM dqlite_single WHERE epoch;", ["default"])
    write_rows(cluster, "n1", 21, 40)
    holder.send_signal(signal.SIGSTOP)
    with open(f"/proc/{holder.pid}/task/{holder.pid}/children", encoding="ascii") as children:
        for pid in children.read().split():
            os.kill(int(pid), signal.SIGKILL)
    holder.kill()
    kill_all(cluster)
    return [40]


def three_with_files(cluster, addresses):
    """At feature level 5. n1 has stored a file of several chunks and a link, and has deleted a file. The others have no files yet."""
    begin_three(cluster, addresses)
    choose_files(cluster, "n1")
    run_with_files(cluster, "n1", "mkdir 2026; seq 30000 >2026/numbers; ln -s 2026/numbers link; touch deleted")
    run_with_files(cluster, "n1", "rm deleted")
    write_rows(cluster, "n1", 21, 40)
    kill_all(cluster)
    return [40]


def three_stale_with_files(cluster, addresses):
    """Each machine has run the program, n3 last. Only their launchers' state shows that the stale files of n1 and n2 were stored."""
    begin_three(cluster, addresses)
    choose_files(cluster, "n1")
    run_with_files(cluster, "n1", "mkdir 2025; seq 100 >2025/numbers; echo old >deleted")
    run_with_files(cluster, "n2", "mv 2025 2026; ln -s 2026/numbers link")
    run_with_files(cluster, "n3", "seq 30000 >2026/numbers; rm deleted")
    write_rows(cluster, "n1", 21, 40)
    kill_all(cluster)
    return [40]


def three_with_pages(cluster, addresses):
    """At feature level 6, with a store of format 2. A static program ran on n1 and then on n2, so n1 has a stale database and n3 has none."""
    def insert(first, last):
        return f"WITH s(i) AS (VALUES({first}) UNION ALL SELECT i + 1 FROM s WHERE i < {last}) INSERT INTO t SELECT {ROW.format(id='i')} FROM s"

    begin_three(cluster, addresses)
    choose_files(cluster, "n1")
    run_static_program(cluster, "n1", f"PRAGMA journal_mode = WAL; CREATE TABLE {TABLE}; {insert(1, STATIC_ROWS // 2)}")
    run_static_program(cluster, "n2", insert(STATIC_ROWS // 2 + 1, STATIC_ROWS))
    write_rows(cluster, "n1", 21, 40)
    kill_all(cluster)
    return [40]


def three_with_mark(cluster, addresses):
    """With a store of format 3. The program on n1 has left a link to an outside directory, so no other machine may run it."""
    begin_three(cluster, addresses)
    choose_files(cluster, "n1")
    run_with_files(cluster, "n1", "mkdir 2026; seq 30000 >2026/numbers; ln -s 2026/numbers link")
    run_with_files(cluster, "n1", "ln -s /var outside")
    write_rows(cluster, "n1", 21, 40)
    kill_all(cluster)
    return [40]


def archive_and_lose(cluster):
    """Returns the archive of another cluster, which has 20 rows."""
    store = cluster.root / "store"
    store.mkdir()
    begin(cluster, "lost", f"archive={store}")
    write_rows(cluster, "lost", 1, 20)
    assert cluster.run("lost", "SELECT dqlite_archive_now() IS NOT NULL;") == ["1"]
    cluster.quit("lost")
    return store


def alone_restored(cluster, _):
    """Its first state came from an archive."""
    assert not cluster.open("n1", f"archive={archive_and_lose(cluster)}&restore=latest")
    assert not cluster.run("n1", "ATTACH 'file:n1/second.db?vfs=dqlite' AS second;")
    write_rows(cluster, "n1", 21, 40)
    kill_all(cluster)
    return [40]


def alone_provisional(cluster, _):
    """dqlite-run has restored the databases, and its program has opened none of them."""
    (cluster.root / "n1").mkdir()
    subprocess.run([launcher_of(cluster.extension), "--database", "n1/app.db", "--archive", archive_and_lose(cluster),
                    "--restore", "latest", "--", "true"], cwd=cluster.root, env=os.environ | cluster.environment, check=True)
    assert (cluster.root / "n1" / "dqlite-node" / "provisional").exists()
    return [20]


STATES = (alone_ended, alone_killed, alone_adopted, alone_in_large, alone_in_checkpoint, three_ended, three_killed,
          three_in_large, three_dropped, three_with_subdirectories, three_with_replica, alone_restored, alone_provisional, three_with_locks,
          three_with_files, three_stale_with_files, three_with_pages, three_with_mark)


def describe(archive, addresses, extension, scratch):
    """What the release itself finds there, in a copy."""
    state = archive.name.split(".")[0]
    with tempfile.TemporaryDirectory(dir=scratch) as root:
        unpack(archive, root)
        cluster = start(root, extension, scratch)
        try:
            for name in addresses:
                said = cluster.open(name, OPEN_PARAMETERS.get(state, ""))
                assert not said, said
            leader = cluster.wait_leader(list(addresses))
            found = {file: checksum for file, (_, checksum) in databases(cluster, leader).items()}
            if state.endswith("in_large"):
                assert cluster.run(leader, "SELECT count(*) FROM large;") == ["0"], "killed too late: try again"
            return {"checksums": found, "members": cluster.run(leader, MEMBERS), "facts": {name: facts(cluster, name) for name in addresses}}
        finally:
            cluster.end()


def main():
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    commit, extension = sys.argv[1:3]
    folder = HERE / commit
    folder.mkdir(exist_ok=True)
    described, selected = {}, sys.argv[3:]
    with tempfile.TemporaryDirectory() as scratch:
        for number, state in enumerate(STATES, 1):
            name = state.__name__
            if selected and name not in selected:
                continue
            # Addresses of their own, since members find each other at those that they had.
            addresses = {node: f"127.19.{number}.{node[1]}:9001" if name.startswith("three") else None
                         for node in (NAMES if name.startswith("three") else NAMES[:1])}
            with tempfile.TemporaryDirectory(dir=scratch) as root:
                cluster = start(root, extension, scratch)
                try:
                    rows = state(cluster, addresses)
                finally:
                    cluster.end()
                archive = folder / f"{name}.tar.xz"
                pack(root, addresses, archive)
            described[name] = {"addresses": addresses, "rows": rows, **describe(archive, addresses, extension, scratch)}
            if len(rows) > 1:
                del described[name]["checksums"]  # they depend on the row whose outcome is unknown
            print(f"{name}: {archive.stat().st_size} bytes", flush=True)
    (folder / ("selected_states.json" if selected else "states.json")).write_text(json.dumps(described, indent=1) + "\n")


if __name__ == "__main__":
    main()
