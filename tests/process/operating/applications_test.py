"""Runs every code block of docs/applications.md, and the migration recipe of docs/python.md, against real nodes."""

import contextlib
import os
import signal
import sqlite3
import subprocess
import sys
import urllib.request

from child import connect
from cluster import REPOSITORY, Cluster
from manual import add_python_module, code_blocks, run_blocks
from processes import EXTENSION, ScratchTest, free_port, wait_until

PAGE = "applications.md"
ONE_NODE = code_blocks(PAGE, "Open the database")[0].partition("db.execute")[0]
REQUEST_TABLE, RUN_ONCE, DELETE_REQUESTS = code_blocks(PAGE, "Retrying")
DIAGNOSIS, = code_blocks(PAGE, "Database is locked")
THREE_NODES, = code_blocks(PAGE, "Developing on one machine")
COMMITS, TRIGGERS, CHANGES, DELETE_CHANGES = code_blocks(PAGE, "Noticing changes on any machine")
MIGRATE, = code_blocks("python.md", "Migrations")

NODES = ("n1", "n2", "n3")
WITH_LAUNCHER = {**os.environ, "PATH": f"{EXTENSION.parent}:{os.environ['PATH']}"}


def tell(process, line):
    print(line, file=process.stdin, flush=True)


def run_requests(name):
    """Runs a request for each line of input. The first attempt waits for another line before its COMMIT. Prints each error code."""
    run_once = run_blocks(RUN_ONCE).run_once

    class Reporting(sqlite3.Connection):
        def commit(self):
            try:
                super().commit()
            except sqlite3.Error as error:
                print(error.sqlite_errorcode)
                raise

    connect(f"file:{name}/app.db?vfs=dqlite&timeout=60s").execute("SELECT * FROM request")  # waits for the host
    db = connect(f"file:{name}/app.db?vfs=dqlite&timeout=300ms", factory=Reporting)
    db.isolation_level = ""  # Python's default
    waited = set()
    for request in map(str.strip, sys.stdin):
        def work(db):
            db.execute("INSERT INTO effect VALUES(?)", [request])
            if request not in waited:
                waited.add(request)
                print("before commit")
                sys.stdin.readline()
        run_once(db, request, work, timeout=100)
        print("done")


class ApplicationsOnOneMachineTest(ScratchTest):
    def test_the_page_has_no_other_blocks(self):
        self.assertEqual(2 * 11, (REPOSITORY / "docs" / PAGE).read_text().count("```"))  # readme_test.py runs the first two

    def test_one_node_starts_empty_after_its_files_are_deleted(self):
        add_python_module(self.directory)

        def program():
            recipe = run_blocks(ONE_NODE + RUN_ONCE)
            db = recipe.db
            db.execute("PRAGMA busy_timeout = 60000")
            db.execute(REQUEST_TABLE)
            for request in "aab":
                recipe.run_once(db, request, lambda db: print(request))
            try:
                recipe.run_once(db, "c", lambda db: db.execute("DELETE FROM missing"), timeout=1000)
            except sqlite3.OperationalError as error:
                print(error, *db.execute("SELECT count(*) FROM request").fetchone())

        for _ in range(2):
            self.assertEqual("a\nb\nno such table: missing 2\n", self.program(program))
            subprocess.run(["rm", "-r", "app.db", "dqlite-node"], cwd=self.directory, check=True)

    def test_a_request_takes_effect_once_after_each_planned_failure(self):
        add_python_module(self.directory)

        def program():
            recipe = run_blocks(ONE_NODE + RUN_ONCE)
            recipe.db.executescript(f"PRAGMA busy_timeout = 60000; {REQUEST_TABLE} CREATE TABLE effect(request)")
            for how in ("not committed", "unknown", "unknown but committed"):
                attempts = []
                recipe.db.execute("SELECT dqlite_fail_commit(?)", [how]).fetchall()
                recipe.run_once(recipe.db, how, lambda db: attempts.append(db.execute("INSERT INTO effect VALUES(?)", [how])))
                print(len(attempts), *recipe.db.execute("SELECT count(*) FROM effect WHERE request = ?", [how]).fetchone())

        self.assertEqual("2 1\n2 1\n1 1\n", self.program(program))

    def test_a_failed_migration_is_rolled_back_and_releases_the_lock(self):
        def program():
            migrate = run_blocks(MIGRATE).migrate
            db, other = (connect("file:app.db?vfs=dqlite&timeout=60s") for _ in range(2))
            try:
                migrate(db, ["CREATE TABLE t(x)", "INSERT INTO t VALUES(1); DELETE FROM missing"])
            except sqlite3.OperationalError as error:
                print(error)
            print(*other.execute("SELECT dqlite_lock('migrate', '5s')").fetchone())
            print(*db.execute("SELECT user_version, (SELECT count(*) FROM t) FROM pragma_user_version").fetchone())

        self.assertEqual("no such table: missing\n1\n1 0\n", self.program(program))

    def test_three_nodes_form_a_cluster(self):
        script, ports = THREE_NODES, {}
        for number in (1, 2, 3):
            ports[f"port{number}"] = free_port()
            script = script.replace(f"900{number}", f"{{port{number}}}")
        shell = subprocess.Popen(["sh", "-c", script.format(**ports) + "wait"], cwd=self.directory, env=WITH_LAUNCHER,
                                 stderr=subprocess.DEVNULL, start_new_session=True)
        self.addCleanup(shell.wait)
        self.addCleanup(os.killpg, shell.pid, signal.SIGKILL)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def is_ready(port):
            with contextlib.suppress(OSError), direct.open(f"http://127.0.0.1:{port}/ready", timeout=10):
                return True
        wait_until(lambda: all(map(is_ready, ports.values())), "three ready nodes")

        def program(uri):
            print(*connect(uri).execute("SELECT count(*) FROM dqlite_cluster").fetchone())

        self.assertEqual("3\n", self.program(program,
                                             f"file:node{ports['port2']}/app.db?vfs=dqlite&timeout=60s"))


class ApplicationsTest(ScratchTest):
    def setUp(self):
        super().setUp()
        add_python_module(self.directory)
        self.cluster = Cluster(self.directory, timeout=100)
        self.addCleanup(self.cluster.end)
        for name in NODES:
            join = "" if name == "n1" else f"&join={self.cluster.address('n1')}"
            self.assertEqual([], self.cluster.open(name, f"timeout=60s&listen={self.cluster.address(name)}{join}"))
            if name == "n1":
                self.assertEqual([], self.cluster.run(name, f"{REQUEST_TABLE}{TRIGGERS}CREATE TABLE effect(request);"))
        for name in NODES:
            self.cluster.wait_answer(name, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])
        self.leader = self.cluster.wait_leader(NODES)
        self.followers = [name for name in NODES if name != self.leader]

    def read_until(self, process, wanted):
        """Skips error codes."""
        while (line := process.stdout.readline().strip()) != wanted:
            self.assertTrue(line.isdigit(), f"expected {wanted}, found: {line}")

    def commit_with_unknown_outcome(self, client, request, suspended):
        tell(client, request)
        self.read_until(client, "before commit")
        for name in suspended:
            self.cluster.shells[name].hold()
        tell(client, "")
        # LEADERSHIP_LOST, unless a slow machine notices the failure before it sends the transaction.
        self.assertRegex(client.stdout.readline(), "^(10506|10762|10245|5)$")

    def test_each_request_takes_effect_once_although_its_commit_fails(self):
        # The leader has the transaction in its Raft log, and usually commits it when the followers are back.
        client = self.start(run_requests, self.leader)
        self.commit_with_unknown_outcome(client, "a", self.followers)
        for name in self.followers:
            self.cluster.shells[name].resume()
        self.read_until(client, "done")
        client.kill()

        # The leader is killed before it reads the transaction.
        leader = self.cluster.wait_leader(NODES)
        survivors = [name for name in NODES if name != leader]
        client = self.start(run_requests, survivors[0])
        self.commit_with_unknown_outcome(client, "b", [leader])
        self.cluster.kill(leader)
        self.read_until(client, "done")

        tell(client, "a")  # as a client does that got no answer from the first machine
        self.read_until(client, "done")
        self.cluster.write(survivors, f"UPDATE request SET created = datetime('now', '-8 days') WHERE id = 'a'; {DELETE_REQUESTS}")
        for name in survivors:
            self.cluster.wait_answer(name, "SELECT id FROM request;", ["b"])
            self.assertEqual(["a", "b"], self.cluster.run(name, "SELECT request FROM effect;"))

    def test_retry_reports_a_real_unknown_outcome_and_does_not_repeat_it(self):
        def program(name):
            module = run_blocks("import sqlite_quorum").sqlite_quorum
            connect(f"file:{name}/app.db?vfs=dqlite&timeout=60s").execute("SELECT * FROM effect")  # waits for the host
            db = connect(f"file:{name}/app.db?vfs=dqlite&timeout=300ms")
            attempts = []

            def work(db):
                db.execute("INSERT INTO effect VALUES('a')")
                attempts.append(True)
                if len(attempts) == 1:
                    print("before commit")
                    sys.stdin.readline()
            try:
                module.retry(db, work, timeout=100)
                print("committed")
            except sqlite3.Error as error:
                print(module.classify(error), *error.__notes__)

        client = self.start(program, self.leader)
        self.assertEqual("before commit\n", client.stdout.readline())
        for name in self.followers:
            self.cluster.shells[name].hold()
        tell(client, "")
        # A slow machine may notice the failure before it sends the transaction. retry() then waits for the followers.
        wait_until(lambda: client.poll() is not None or not self.cluster.leads(self.leader), "the COMMIT to fail")
        for name in self.followers:
            self.cluster.shells[name].resume()
        outcome = client.stdout.readline()
        self.assertRegex(outcome, "^(unknown .*outcome unknown|committed)")

        leader = self.cluster.write(NODES, "INSERT INTO request(id) VALUES('last') ON CONFLICT DO NOTHING;")
        self.assertIn(self.cluster.run(leader, "SELECT count(*) FROM effect;"), [["1"]] if outcome == "committed\n" else [["0"], ["1"]])

    def test_three_machines_apply_each_migration_once(self):
        def program(name):
            db = connect(f"file:{name}/app.db?vfs=dqlite&timeout=60s", timeout=60)
            db.isolation_level = ""  # Python's default
            db.set_trace_callback(lambda sql: "dqlite_lock" in sql and print("locking"))
            run_blocks(MIGRATE).migrate(db, ["INSERT INTO effect VALUES(1)", "INSERT INTO effect VALUES(2);", "INSERT INTO effect VALUES(3) -- last"])
            print(*db.execute("SELECT user_version, (SELECT group_concat(request) FROM effect) FROM pragma_user_version").fetchone())

        # The test holds the lock until all three have found the migrations missing.
        self.assertEqual(["1"], self.cluster.run(self.leader, "SELECT dqlite_lock('migrate');"))
        migrators = [self.start(program, name) for name in NODES]
        self.assertEqual(["locking\n"] * 3, [migrator.stdout.readline() for migrator in migrators])
        self.assertEqual(["1"], self.cluster.run(self.leader, "SELECT dqlite_unlock();"))
        self.assertEqual(["3 1,2,3\n"] * 3, [migrator.stdout.read() for migrator in migrators])

        # A current schema needs no lock.
        self.assertEqual("3 1,2,3\n", self.program(program, self.followers[0]))

    def test_the_diagnosis_names_the_writer(self):
        self.assertEqual([], self.cluster.run(self.followers[0], "BEGIN IMMEDIATE; INSERT INTO effect VALUES(1);"))
        self.assertIn("database is locked", str(self.cluster.run(self.leader, "PRAGMA busy_timeout = 1; INSERT INTO effect VALUES(2);")))
        wait_until(lambda: any(line.startswith("writer|app.db") for line in self.cluster.run(self.leader, DIAGNOSIS)), "the writer")

    def test_a_consumer_gets_each_change_once_and_in_order(self):
        def consumer(name, last_id):
            def program():
                for row in run_blocks(COMMITS + CHANGES).changes(connect(f"file:{name}/app.db?vfs=dqlite&timeout=60s"), last_id):
                    print(*row)

            return self.start(program)

        first = consumer(self.followers[0], 0)
        for name, sql, expected in (("n1", "INSERT INTO note VALUES(7, 'a');", "1 insert 7\n"),
                                    ("n2", "BEGIN; INSERT INTO note VALUES(8, 'b'); ROLLBACK; UPDATE note SET text = 'c';", "2 update 7\n"),
                                    ("n3", "DELETE FROM note;", "3 delete 7\n")):
            self.assertEqual([], self.cluster.run(name, sql))
            self.assertEqual(expected, first.stdout.readline())
        second = consumer(self.followers[1], 2)
        self.assertEqual("3 delete 7\n", second.stdout.readline())

        self.assertEqual(["0"], self.cluster.run("n1", f"{DELETE_CHANGES}SELECT changes();"))
        self.assertEqual(["3"], self.cluster.run("n1", f"UPDATE change SET created = datetime('now', '-2 days'); {DELETE_CHANGES}SELECT changes();"))
        self.assertEqual([], self.cluster.run("n2", "INSERT INTO note VALUES(9, 'd');"))
        self.assertEqual(["4 insert 9\n"] * 2, [first.stdout.readline(), second.stdout.readline()])
