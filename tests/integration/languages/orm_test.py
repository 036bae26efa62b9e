"""The recipes of docs/node.md for Drizzle, Kysely and Prisma lose no write and repeat none, whichever way a COMMIT fails."""

import collections
import concurrent.futures
import itertools
import shutil
import threading

from cluster import wait_until
from node_application import ALONE, NAMES, PROGRAMS, NodeApplicationTest, recipe

SCHEMA = "CREATE TABLE IF NOT EXISTS note(id INTEGER PRIMARY KEY, text TEXT NOT NULL CHECK (text <> ''))"
WRITES = 20  # acknowledged by each machine before the leader is killed, and again afterwards
LONG_TIMEOUT = {"timeout": 200_000}


class OrmChecks:
    def start_alone(self):
        server = self.start_server(ALONE)
        server.result("sql", SCHEMA)
        return server

    def start_with_schema(self):
        servers = self.start_cluster()
        wait_until(lambda: "failure" not in servers["n1"].ask("sql", SCHEMA), "the schema")
        return servers

    def leader_of(self, servers):
        def leads(name):
            return servers[name].ask("sql", "SELECT is_leader FROM dqlite_cluster WHERE is_self").get("result") == [1]
        return wait_until(lambda: next(filter(leads, servers), None), "a leader")

    def read(self, server):
        def attempt():
            answer = server.ask("read")
            self.assertIn(answer.get("failure"), (None, "retry"), answer)
            return "result" in answer and answer
        return wait_until(attempt, "a read")["result"]

    def check_failure(self, answer, kind, message):
        self.assertEqual(kind, answer.get("failure"), answer)
        self.assertRegex(answer["message"], message)

    def test_a_killed_leader_loses_no_acknowledged_write_and_doubles_none(self):
        servers = self.start_with_schema()
        acknowledged = {name: [] for name in NAMES}
        stop = threading.Event()

        def write_until_stopped(name, is_idempotent):
            for number in itertools.count():
                if stop.is_set():
                    return
                text = f"{name} {is_idempotent} {number}"
                answer = servers[name].ask("add", text, {"idempotent": is_idempotent, **LONG_TIMEOUT})
                self.assertIn(answer.get("failure"), [None] if is_idempotent else [None, "unknown"], answer)
                if "failure" not in answer:
                    acknowledged[name].append(text)

        def wait_for_writes(names):
            wanted = {name: len(acknowledged[name]) + WRITES for name in names}

            def has_written(name):
                for writer in writers[name]:
                    if writer.done():
                        writer.result()  # raises its failure
                return len(acknowledged[name]) >= wanted[name]
            wait_until(lambda: all(map(has_written, names)), f"writes on {names}")

        with concurrent.futures.ThreadPoolExecutor(2 * len(NAMES)) as pool:
            writers = {name: [pool.submit(write_until_stopped, name, is_idempotent) for is_idempotent in (False, True)] for name in NAMES}
            try:
                wait_for_writes(NAMES)
                leader = self.leader_of(servers)
                survivors = [name for name in NAMES if name != leader]
                servers[leader].process.kill()
                wait_for_writes(survivors)
            finally:
                stop.set()
        self.assertEqual([None] * 4, [writer.exception() for name in survivors for writer in writers[name]])

        servers[leader] = self.start_server(self.variables_of(leader))
        for server in servers.values():
            stored = collections.Counter(self.read(server))
            self.assertEqual([], [text for texts in acknowledged.values() for text in texts if text not in stored], "lost")
            self.assertEqual([], [text for text, count in stored.items() if count > 1], "doubled")

    def test_without_a_majority_errors_are_clear_and_the_event_loop_runs(self):
        servers = self.start_with_schema()
        leader = self.leader_of(servers)
        server = servers.pop(next(name for name in NAMES if name != leader))
        server.result("add", "before", {"idempotent": True})
        for other in servers.values():
            other.kill()
        wait_until(lambda: server.ask("sql", "SELECT dqlite_leader() IS NULL").get("result") == [1], "the loss of the leader")

        # Each request waits for seconds. A blocked event loop would run its timer once at most.
        for request in ("read",), ("insert", "refused"), ("add", "refused", {"timeout": 0}):
            answer = server.ask(*request)
            self.check_failure(answer, "retry", "majority|no leader")
            self.assertGreater(answer["ticks"], 10, request)

        waiting = server.send("add", "after", LONG_TIMEOUT)
        self.start_server(self.variables_of(leader))
        self.assertNotIn("failure", waiting.result())
        self.assertEqual(["before", "after"], self.read(server))

    def test_other_errors_roll_back_and_are_not_classified(self):
        server = self.start_alone()
        self.check_failure(server.ask("insert", ""), "other", "CHECK constraint failed")
        self.check_failure(server.ask("add", ""), "other", "CHECK constraint failed")
        self.check_failure(server.ask("addAndThrow", "undone"), "other", "changed my mind")
        self.assertEqual(1, server.result("add", "kept"))
        self.assertEqual(["kept"], server.result("read"))

        server.process.stdin.close()
        self.assertEqual(0, server.process.wait(100), "idle workers must not keep the process alive")

    def test_retry_repeats_an_injected_failure_only_if_that_is_safe(self):
        server = self.start_alone()
        self.assertEqual(2, server.result("add", "repeated", {"failure": "not committed"}))
        for failure in "unknown", "unknown but committed":
            self.check_failure(server.ask("add", failure, {"failure": failure}), "unknown", "dqlite_fail_commit")
            self.assertEqual(2, server.result("add", f"idempotent, {failure}", {"failure": failure, "idempotent": True}))
        self.assertEqual(["repeated", "idempotent, unknown", "unknown but committed", "idempotent, unknown but committed"], server.result("read"))

    def test_an_injected_failure_of_a_single_statement_is_classified(self):
        reader = self.start_alone()
        modules = {name: (self.directory / name).read_text() for name in ("database.mjs", "db.mjs")}
        for failure, kind in ("not committed", "retry"), ("unknown", "unknown"), ("unknown but committed", "unknown"):
            for name, text in modules.items():
                self.write(name, text.replace("createClient({", f"createClient({{ setup: `SELECT dqlite_fail_commit('{failure}')`,"))
            self.check_failure(self.start_server(ALONE).ask("insert", failure), kind, "dqlite_fail_commit")
        self.assertEqual(["unknown but committed"], reader.result("read"))


class DrizzleTest(OrmChecks, NodeApplicationTest):
    def setUp(self):
        super().setUp()
        self.use_orm("drizzle", recipe("Drizzle"))


class KyselyTest(OrmChecks, NodeApplicationTest):
    def setUp(self):
        super().setUp()
        self.use_orm("kysely", recipe("Kysely"))

    def test_better_auth(self):
        self.assertEqual("Ada\n", self.output(*self.node(), shutil.copy(PROGRAMS / "better_auth.mjs", self.directory), **ALONE))
        self.assertEqual("ada@example.com\n", self.launched("sqlite3", "n1/app.db", "SELECT email FROM user"))


class PrismaTest(OrmChecks, NodeApplicationTest):
    def setUp(self):
        super().setUp()
        self.use_orm("prisma", recipe("Prisma", 1))
        self.write("schema.prisma", recipe("Prisma") + "model note {\n id Int @id @default(autoincrement())\n text String\n}\n")
        # The variables keep the command from contacting Prisma's servers, for updates and for the migrator's binary.
        done = self.execute(*self.node(), "node_modules/.bin/prisma", "generate", CHECKPOINT_DISABLE="1", PRISMA_SCHEMA_ENGINE_BINARY="/bin/false")
        self.assertEqual(0, done.returncode, done.stderr)

    def test_a_query_after_disconnect_connects_again(self):
        server = self.start_alone()
        self.write("disconnect.mjs", "import { db } from './db.mjs'\nawait db.$disconnect()")
        server.result("run", "./disconnect.mjs")
        server.result("add", "again")
        self.assertEqual(["again"], server.result("read"))


class ManualTest(NodeApplicationTest):
    def run_tests(self, notes):
        self.write("notes.mjs", notes)
        self.write("notes.test.mjs", recipe("Testing"))
        return self.execute(*self.node(), "--test", "--test-reporter=tap", "notes.test.mjs", TMPDIR=str(self.directory))

    def test_the_injected_failures_of_node_test_pass_with_a_request_id(self):
        done = self.run_tests(recipe("Errors and retries"))
        self.assertEqual((0, ""), (done.returncode, done.stderr), done.stdout)
        self.assertIn("# pass 3\n", done.stdout)
        self.assertEqual([], list(self.directory.glob("notes-*")))

    def test_the_injected_failures_of_node_test_find_a_duplicate(self):
        done = self.run_tests(recipe("Errors and retries").replace("if (rowsAffected === 1) ", ""))
        self.assertIn('not ok 3 - a note is added once after "unknown but committed"', done.stdout)
        self.assertIn("# pass 2\n", done.stdout)
