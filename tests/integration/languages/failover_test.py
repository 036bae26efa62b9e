"""Programs that have their own SQLite and know nothing of dqlite. Each runs on three nodes with dqlite-run, and the leader is killed."""

import concurrent.futures
import itertools
import shutil
import subprocess
import threading

from cluster import REPOSITORY, free_port, wait_until
from javascript import JavaScriptRuntimes
from launching import RUN
from retries import check_retry

NAMES = ("n1", "n2", "n3")
WRITES = 20  # acknowledged by each node before the leader is killed, and again afterwards


class Session:
    """A program of the folder `unchanged` that responds to each line of SQL with a line."""

    def __init__(self, command, directory):
        self.process = subprocess.Popen(command, cwd=directory, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.acknowledged = []

    def ask(self, statement):
        """Returns the words of the response. Raises EOFError if the program has exited."""
        try:
            self.process.stdin.buffer.raw.write(f"{statement}\n".encode())
        except BrokenPipeError:
            pass
        response = self.process.stdout.readline()
        if not response:
            raise EOFError(f"the program exited with {self.process.wait()}")
        return response.split()

    def try_write(self, statement):
        """Returns false after the error of a failover. Any other error fails the test."""
        response = self.ask(statement)
        if response != ["ok"]:
            check_retry(" ".join(response), " ".join(self.ask("SELECT dqlite_last_error()")))
        return response == ["ok"]

    def write_until(self, stop, ids):
        while not stop.is_set():
            row = str(next(ids))
            if self.ask(f"INSERT INTO note VALUES({row})") == ["ok"]:
                self.acknowledged.append(row)

    def end(self):
        with self.process:
            self.process.kill()


class FailoverTest(JavaScriptRuntimes):
    def start_session(self, name, program):
        (self.directory / name).mkdir(exist_ok=True)
        database = f"{name}/app.db"
        session = Session([RUN, "--database", database, "--listen", self.addresses[name], "--join", ",".join(self.addresses.values()),
                           "--timeout", "60s", "--", *program, database], self.directory)
        self.addCleanup(session.end)
        return session

    def write_through_a_failover(self, sessions, leader):
        """Every node writes while the leader is killed. Returns the ids of the acknowledged rows."""
        stop, ids = threading.Event(), itertools.count()
        survivors = [name for name in NAMES if name != leader]

        def wait_for_writes(names):
            wanted = {name: len(sessions[name].acknowledged) + WRITES for name in names}
            wait_until(lambda: all(len(sessions[name].acknowledged) >= wanted[name] for name in names), f"writes on {names}")

        with concurrent.futures.ThreadPoolExecutor(len(NAMES)) as pool:
            writers = {name: pool.submit(sessions[name].write_until, stop, ids) for name in NAMES}
            try:
                wait_for_writes(NAMES)
                sessions[leader].process.kill()
                wait_for_writes(survivors)
            finally:
                stop.set()
        self.assertEqual([None, None], [writers[name].exception() for name in survivors])
        return {row for session in sessions.values() for row in session.acknowledged}

    def check(self, *program):
        self.addresses = {name: f"127.0.0.1:{free_port()}" for name in NAMES}
        sessions = {name: self.start_session(name, program) for name in NAMES}

        def ask_all(statement):
            with concurrent.futures.ThreadPoolExecutor(len(NAMES)) as pool:  # a node waits for the others when it first starts
                return list(pool.map(lambda session: session.ask(statement), sessions.values()))

        self.assertEqual(["ok"] * 3, [response[0] for response in ask_all("SELECT count(*) FROM dqlite_cluster")])
        wait_until(lambda: ask_all("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == [["ok", "3"]] * 3, "three voters")
        wait_until(lambda: sessions["n1"].try_write("CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY)"), "the table")
        self.assertNotIn("/libsqlite3", self.mapped_files(sessions["n1"]))
        address, = wait_until(lambda: sessions["n1"].ask("SELECT address FROM dqlite_cluster WHERE is_leader")[1:], "a leader")
        leader, = (name for name in NAMES if self.addresses[name] == address)

        acknowledged = self.write_through_a_failover(sessions, leader)

        sessions[leader] = self.start_session(leader, program)
        wait_until(lambda: all(acknowledged <= set(rows) for rows in ask_all("SELECT id FROM note")), "every acknowledged row on every node")
        self.assertEqual(["ok"] + ["ok"] * 3, sessions[leader].ask("SELECT result FROM dqlite_verify"))

    def mapped_files(self, session):
        with open(f"/proc/{session.process.pid}/maps") as mappings:
            return mappings.read()

    def check_javascript(self, runtime, driver):
        shutil.copy(REPOSITORY / "tests" / "integration" / "languages" / "unchanged" / "session.mjs", self.directory)  # beside node_modules
        self.check(*runtime, "session.mjs", driver)

    def test_go(self):
        program = REPOSITORY / "build" / "session_in_go"
        self.assertFalse("sqlite3_open" in self.output("readelf", "--symbols", "--wide", program).split(), "SQLite must have no symbols")
        self.check(program)

    def test_node_sqlite(self):
        self.check_javascript(self.node(), "node:sqlite")

    def test_better_sqlite3(self):
        self.add_module("better-sqlite3")
        self.check_javascript(self.node(), "better-sqlite3")

    def test_the_module_sqlite3(self):
        self.add_module("sqlite3")
        self.check_javascript(self.node(), "sqlite3")

    def test_bun(self):
        self.check_javascript(self.bun(), "bun:sqlite")
