"""New nodes beside the archive of a lost cluster: they restore all of its databases, or refuse to create a cluster."""

import contextlib
import itertools
import os
import shutil
import signal
import sqlite3
import subprocess

import child
from child import connect
from launching import RUN
from nodes import Node, ProcessExited
from processes import C_SOURCES, IS_LONG, ScratchTest, free_port, wait_until
from s3_servers import MockServer

NAMES = ("app.db", "large.db", "small-pages.db", "users.db")
NOT_EMPTY = "cannot create an empty cluster"


def reply_to(sql, name, uri):
    """Runs a statement in a database. Only app.db stays open, and the name `-` is a connection without a node."""
    plain = connect(":memory:")
    try:
        if name == "-":
            rows = plain.execute(sql).fetchall()
        elif name == "app.db":
            child.db = child.db or connect(uri)
            rows = child.query(sql)
        else:
            with contextlib.closing(connect(uri)) as db:
                rows = db.execute(sql).fetchall()
    except sqlite3.Error as error:
        asked = child.db if name == "app.db" and child.db else plain
        return {"error": f"{error}: {child.last_error(asked)}"}
    return {"rows": [list(row) for row in rows]}


class Machine(Node):
    """A process that opens its node with the first statement."""

    def __init__(self, test, name, parameters, prefix=()):
        super().__init__(test.start(child.serve, prefix=[*test.inside, *prefix]))
        self.test, self.directory, self.parameters = test, test.directory / name, parameters
        self.directory.mkdir(exist_ok=True)

    def tell(self, sql, database="app.db"):
        page_size = "&page_size=512" if database == "small-pages.db" else ""
        self.send(reply_to, sql, database, f"file:{self.directory}/{database}?vfs=dqlite&{self.parameters}{page_size}")

    def ask(self, sql, database="app.db"):
        self.tell(sql, database)
        try:
            return self.answer()
        except ProcessExited as error:
            return {"error": str(error)}

    def value(self, sql, database="app.db"):
        answer = self.ask(sql, database)
        self.test.assertIn("rows", answer)
        return answer["rows"][0][0] if answer["rows"] else None

    def error(self, sql, database="app.db"):
        return self.ask(sql, database).get("error", "no error")

    def leftovers(self):
        return [path.name for path in (self.directory / "dqlite-node").glob("restor*")]


def pages_of(path):
    """Returns the content of a backup without the two change counters, which depend on the position."""
    content = path.read_bytes()
    return content[:24] + content[28:92] + content[96:]


class FoundingFromArchiveTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.store = self.directory / "store"
        self.store.mkdir()
        self.archive = f"archive={self.store}&timeout=30s"
        self.numbers = itertools.count()

    def backups(self, node, names=NAMES):
        paths = {name: self.directory / f"backup-{next(self.numbers)}" for name in names}
        for name, path in paths.items():
            node.value(f"SELECT dqlite_backup('{path}')", name)
        return {name: pages_of(path) for name, path in paths.items()}

    def fill(self, node):
        for name in ("dropped.db", *NAMES):
            node.value("CREATE TABLE t(x)", name)
            node.value(f"INSERT INTO t VALUES('{name}'), (randomblob({1_000_000 if name == 'large.db' else 1000}))", name)
        node.value("SELECT dqlite_drop('dropped.db')")
        node.value("SELECT dqlite_archive_now()")
        self.before = self.backups(node)
        self.cluster_id = node.status("cluster_id")

    def lose_cluster(self):
        node = Machine(self, "old", self.archive)
        self.fill(node)
        node.kill()
        shutil.rmtree(node.directory)

    def assert_restored(self, node):
        self.assertEqual(self.before, self.backups(node))
        self.assertNotIn(node.status("cluster_id"), (None, self.cluster_id))
        self.assertFalse((node.directory / "dropped.db").exists())
        self.assertEqual([], node.leftovers())

    def signalled(self, number, sync, thread=None):
        """Returns the prefix of a command that gets a signal at one of its syncs."""
        library = self.directory / "killing.so"
        if not library.exists():
            subprocess.run(["cc", "-shared", "-fPIC", "-o", library, C_SOURCES / "killing.c"], check=True)
        return ["env", f"LD_PRELOAD={library}", f"SIGNAL={int(number)}", f"SIGNAL_AT_SYNC={sync}",
                *([f"SIGNAL_IN_THREAD={thread}"] if thread else [])]

    def start_three(self, parameters, prefix=()):
        nodes = [Machine(self, f"n{i}", f"listen={address}&join={','.join(self.addresses)}&{self.archive}&{parameters}", prefix)
                 for i, address in enumerate(self.addresses)]
        for node in nodes:
            node.tell("SELECT 1")
        return nodes

    def wait_for_three(self, nodes):
        for node in nodes:
            self.assertIn("rows", node.answer())
        voters = "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'"
        wait_until(lambda: all(node.value(voters) == 3 for node in nodes), "three voters")

    def lose_three(self):
        self.addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        nodes = self.start_three("restore=latest")  # the store is still empty
        self.wait_for_three(nodes)
        self.fill(nodes[0])
        for node in nodes:
            node.kill()
            shutil.rmtree(node.directory)

    def test_all_machines_are_lost_and_the_founder_is_killed_while_it_restores(self):
        self.lose_three()
        self.archive = f"archive={self.store}&timeout=300ms"
        nodes = self.start_three("")
        for node in nodes:
            self.assertIn("rows", node.answer())
        wait_until(lambda: any(NOT_EMPTY in (node.status("warning") or "") for node in nodes), "the refusal")
        founder, = [node for node in nodes if NOT_EMPTY in node.status("warning")]
        self.assertIn("restore=latest", founder.error("SELECT dqlite_found()"))
        for node in nodes:
            node.value("PRAGMA busy_timeout = 0")
            self.assertIn("has not received its data", node.error("SELECT * FROM sqlite_schema"))
            self.assertIsNone(node.status("cluster_id"))
            node.kill()

        self.archive = f"archive={self.store}&timeout=30s"
        nodes = self.start_three("restore=latest", self.signalled(signal.SIGKILL, 4, "dqlite-restore"))
        wait_until(lambda: any(node.process.poll() is not None for node in nodes), "the founder's end")
        self.assertEqual([founder.directory], [node.directory for node in nodes if node.leftovers()])
        for node in nodes:
            node.kill()
        nodes = self.start_three("")
        self.wait_for_three(nodes)
        for node in nodes:
            self.assert_restored(node)
        self.assertEqual(1, len({node.status("cluster_id") for node in nodes}))

        # The new cluster continues the archive of the old one, and is not mistaken for an empty archive without it.
        for node, name in zip(nodes, NAMES):
            node.value("INSERT INTO t VALUES('new')", name)
        leader, = [node for node in nodes if node.status("state") == "leader"]
        leader.value("SELECT dqlite_archive_now()")
        self.before = self.backups(leader)
        for node in nodes:
            node.kill()
        third = Machine(self, "third", f"{self.archive}&restore=latest")
        self.assert_restored(third)
        third.kill()  # it would replace the lost base if its first inspection came late
        shutil.rmtree(self.store / self.cluster_id)
        self.assertIn("no base leads to", Machine(self, "fourth", f"{self.archive}&restore=latest").error("SELECT 1"))

    def test_a_founder_that_is_killed_at_any_step_restores_at_its_next_start(self):
        self.lose_cluster()
        shutil.copytree(self.store, self.directory / "original")
        outcomes = set()
        for sync in itertools.count(1, 1 if IS_LONG else 9):
            name = f"killed-at-{sync}"
            node = Machine(self, name, f"{self.archive}&restore=latest", self.signalled(signal.SIGKILL, sync))
            has_survived = "rows" in node.ask("SELECT 1")
            node.kill()
            progress = ("restoring" in node.leftovers(), (node.directory / "app.db").exists())
            outcomes.add(progress)
            node = Machine(self, name, self.archive, self.signalled(0, 0))
            if any(progress):
                self.assert_restored(node)
            else:
                self.assertIn(NOT_EMPTY, node.error("CREATE TABLE t(x)"))
            node.kill()
            shutil.rmtree(self.store)
            shutil.copytree(self.directory / "original", self.store)
            if has_survived:
                break
        self.assertEqual({(False, False), (True, False), (True, True), (False, True)}, outcomes)

    def test_no_way_of_founding_creates_an_empty_cluster(self):
        self.lose_cluster()
        address = f"127.0.0.1:{free_port()}"
        node = Machine(self, "n1", f"{self.archive}&listen={address}")
        for sql in ("CREATE TABLE t(x)", "SELECT dqlite_found()"):
            self.assertIn(NOT_EMPTY, node.error(sql), sql)
        guest = Machine(self, "n1", "")
        self.assertIn(NOT_EMPTY, guest.error("CREATE TABLE t(x)"))
        guest.kill()
        self.assertIn(NOT_EMPTY, node.error(f"SELECT dqlite_start('{node.directory}', 'found')", "-"))
        node.kill()
        for database in (node.directory / "app.db", node.directory):
            done = subprocess.run([RUN, "--database", database], capture_output=True, text=True, stdin=subprocess.DEVNULL)
            self.assertIn(NOT_EMPTY, done.stderr)

        node = Machine(self, "n1", "restore=none")
        node.value("CREATE TABLE fresh(x)")
        self.assertEqual("fresh", node.value("SELECT group_concat(name) FROM sqlite_schema"))
        # A node that was refused can still join.
        other = Machine(self, "n2", f"{self.archive}&listen=127.0.0.1:{free_port()}")
        self.assertIn(NOT_EMPTY, other.error("CREATE TABLE t(x)"))
        other.value(f"SELECT dqlite_join('{address}')")
        self.assertEqual(0, other.value("SELECT count(*) FROM fresh"))

    def test_a_store_that_does_not_answer_is_not_empty_and_stops_no_member(self):
        server = MockServer()
        self.addCleanup(server.end)
        (self.directory / "settings").write_text(server.settings())
        archive = f"archive={self.directory}/settings"
        for fault in ("hang", "refuse"):
            server.fault = fault
            for parameters in (archive, f"{archive}&restore=latest"):
                node = Machine(self, "n1", f"{parameters}&timeout=200ms")
                self.assertRegex(node.error("SELECT dqlite_found()"), "is known to be empty: .*restore=none")
                node.process.stdin.close()
                self.assertEqual(0, node.process.wait())
        server.fault = None
        self.assertIn("it is empty", Machine(self, "n2", f"{archive}&restore=2026-01-01").error("SELECT 1"))
        self.assertIn("without an archive", Machine(self, "n3", "restore=latest").error("SELECT 1"))
        node = Machine(self, "n1", "timeout=30s")
        node.value("CREATE TABLE t(x)")
        node.kill()
        server.fault = "hang"
        for parameters in ("restore=latest", "restore=latest&archive=off"):
            node = Machine(self, "n1", parameters)
            node.value("INSERT INTO t VALUES(1)")
            node.kill()

    def test_a_position_is_restored_in_all_databases_and_restore_may_stay_in_the_uri(self):
        node = Machine(self, "old", self.archive)
        self.fill(node)
        position = node.value("SELECT dqlite_archive_now()")
        for name in (*NAMES, "later.db"):
            node.value("CREATE TABLE later(x)", name)
        node.value("SELECT dqlite_archive_now()")
        node.kill()
        self.assertIn("cannot apply restore=yesterday", Machine(self, "n0", f"{self.archive}&restore=yesterday").error("SELECT 1"))
        address = f"127.0.0.1:{free_port()}"
        parameters = f"{self.archive}&restore={position}"
        node = Machine(self, "n1", f"{parameters}&listen={address}")
        self.assert_restored(node)
        self.assertFalse((node.directory / "later.db").exists())
        node.value("INSERT INTO t VALUES('new')")
        self.before = self.backups(node)
        node.kill()
        node = Machine(self, "n1", parameters)
        self.assert_restored(node)
        joiner = Machine(self, "n2", f"{parameters}&listen=127.0.0.1:{free_port()}&join={address}")
        self.assert_restored(joiner)
        self.assertEqual(node.status("cluster_id"), joiner.status("cluster_id"))

    def test_an_existing_file_is_neither_overwritten_nor_mixed_in(self):
        self.lose_cluster()
        (self.directory / "n1").mkdir()
        self.stock("n1/users.db", "CREATE TABLE mine(x)")
        content = (self.directory / "n1/users.db").read_bytes()
        node = Machine(self, "n1", f"{self.archive}&restore=latest")
        for name in ("app.db", "users.db"):
            self.assertIn("users.db exists", node.error("SELECT 1", name))
        self.assertEqual(content, (node.directory / "users.db").read_bytes())
        (node.directory / "users.db").rename(self.directory / "mine.db")
        self.assert_restored(node)
        # A file with data is no empty cluster.
        (self.directory / "n2").mkdir()
        (self.directory / "mine.db").rename(self.directory / "n2/app.db")
        Machine(self, "n2", self.archive).value("INSERT INTO mine VALUES(1)")

    def test_an_open_waits_for_a_restore_that_outlasts_the_timeout_and_so_does_a_guest(self):
        self.lose_cluster()
        parameters = f"archive={self.store}&restore=latest&timeout=200ms"
        node = Machine(self, "n1", parameters, self.signalled(signal.SIGSTOP, 3, "dqlite-restore"))
        node.tell("SELECT count(*) FROM t")
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)
        self.assertIn("error", Machine(self, "n1", parameters).ask("SELECT count(*) FROM sqlite_schema"))  # after its timeout
        guest = Machine(self, "n1", self.archive)
        guest.tell("SELECT count(*) FROM t", "users.db")
        node.process.send_signal(signal.SIGCONT)
        self.assertEqual([{"rows": [[2]]}] * 2, [node.answer(), guest.answer()])

    def test_connections_that_had_the_empty_database_open_see_the_restored_one(self):
        self.lose_cluster()
        hidden = (self.store / self.cluster_id).rename(self.directory / "hidden")
        node, guest = Machine(self, "n1", self.archive), Machine(self, "n1", self.archive)
        for each in (node, guest):
            self.assertEqual(0, each.value("SELECT count(*) FROM sqlite_schema"))
        hidden.rename(self.store / self.cluster_id)
        self.assertEqual(2, node.value("SELECT count(*) FROM t", "users.db?vfs=dqlite&restore=latest&ignored="))
        for each in (node, guest):
            self.assertEqual(2, each.value("SELECT count(*) FROM t"))
            self.assert_restored(each)

    def test_a_full_disk_fails_the_restore_until_there_is_space(self):
        self.lose_cluster()
        (self.directory / "n1").mkdir()
        self.mount_all([f"mount -t tmpfs -o size=64m tmpfs {self.directory}/n1",
                        f"fallocate -l 65000k {self.directory}/n1/ballast"], "no tmpfs", as_user=True)
        node = Machine(self, "n1", f"{self.archive}&restore=latest")
        self.assertRegex(node.error("SELECT 1"), "cannot apply restore=latest.*(No space|full)")
        self.assertEqual(["restoring"], [path.name for path in self.path("n1/dqlite-node").glob("restor*")])
        self.path("n1/ballast").unlink()
        self.assertEqual(self.before, self.backups(node))

    def test_more_databases_than_descriptors(self):
        databases, descriptors = (2000, 1024) if IS_LONG else (100, 96)
        names = [f"{number}.db" for number in range(databases)]
        without_syncs = self.signalled(0, 0)
        limited = ["prlimit", f"--nofile={descriptors}", *without_syncs]
        node = Machine(self, "old", self.archive, limited)
        for name in names:
            node.value(f"CREATE TABLE t AS SELECT '{name}' AS x", name)
        node.value("SELECT dqlite_archive_now()")
        node.kill()
        node = Machine(self, "n1", f"{self.archive}&restore=latest", limited)
        self.assertEqual(names, [node.value("SELECT x FROM t", name) for name in names])
