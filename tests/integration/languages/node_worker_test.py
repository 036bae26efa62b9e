"""The recipe for Node.js in docs/frameworks.md keeps the event loop running while a write waits."""

import os
import subprocess

from cluster import REPOSITORY, Cluster, wait_until
from javascript import JavaScriptRuntimes, node_recipe

# Each line of the input is "read SQL" or "write SQL". The answer is printed when the statement has ended.
SERVER = """import { createInterface } from 'node:readline'
import { database, write } from './database.mjs'

createInterface({ input: process.stdin }).on('line', async (line) => {
  const [, kind, sql] = /(\\w+) (.*)/.exec(line)
  try {
    const rows = kind === 'write' ? await write(sql, 'new') : database.prepare(sql).all()
    console.log(kind, rows.flatMap(Object.values).join())
  } catch (error) {
    console.log(kind, 'failed', String(error.errcode ?? error.code), error.message)
  }
})
"""
INSERT = "write INSERT INTO note VALUES(?) RETURNING text"
# This listener runs just before that of the recipe.
ANNOUNCE_WRITES = """import { writeSync } from 'node:fs'
if (workerData === 'writer') parentPort.on('message', () => writeSync(1, 'started\\n'))
"""


class NodeWorkerTest(JavaScriptRuntimes):
    def start(self, cluster, runtime, recipe):
        """Starts the server as the node n3."""
        (self.directory / "n3").mkdir()
        (self.directory / "database.mjs").write_text(ANNOUNCE_WRITES + recipe)
        (self.directory / "server.mjs").write_text(SERVER)
        variables = {"DQLITE_DATABASE": "n3/app.db", "DQLITE_LISTEN": cluster.address("n3"), "DQLITE_JOIN": cluster.address("n1"),
                     "DQLITE_TIMEOUT": "100s", "DQLITE_WEIGHT": "1", "DQLITE_READ": "local"}
        self.server = self.enterContext(subprocess.Popen([*runtime, "server.mjs"], cwd=self.directory, env={**os.environ, **variables},
                                                         text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.addCleanup(self.server.kill)

    def ask(self, line):
        print(line, file=self.server.stdin, flush=True)
        return self.server.stdout.readline().strip()

    def wait_answer(self, line, expected):
        wait_until(lambda: self.ask(line) == expected, f"{expected} from {line}", 100)

    def check(self, runtime, recipe, constraint_code):
        cluster = Cluster(self.directory, timeout=100)
        self.addCleanup(cluster.end)
        cluster.open("n1", f"timeout=60s&listen={cluster.address('n1')}")
        self.assertEqual([], cluster.run("n1", "CREATE TABLE note(text UNIQUE); INSERT INTO note VALUES('old');"))
        cluster.open("n2", f"timeout=60s&listen={cluster.address('n2')}&join={cluster.address('n1')}")
        self.start(cluster, runtime, recipe)
        self.wait_answer("read SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'", "read 3")
        self.wait_answer("read SELECT text FROM note", "read old")
        cluster.kill("n1")
        cluster.kill("n2")
        self.wait_answer("read SELECT dqlite_leader() IS NULL", "read 1")

        # The majority returns only after these answers, so a write that stopped the event loop would fail before them.
        self.assertEqual("started", self.ask(INSERT))
        for _ in range(100):
            self.assertEqual("read old", self.ask("read SELECT text FROM note"))
        cluster.reopen("n1")
        cluster.reopen("n2")
        self.assertEqual("write new\n", self.server.stdout.readline())
        self.assertEqual("read old,new", self.ask("read SELECT text FROM note ORDER BY rowid"))

        self.assertEqual("started", self.ask(INSERT))
        self.assertEqual(f"write failed {constraint_code} UNIQUE constraint failed: note.text\n", self.server.stdout.readline())
        self.server.stdin.close()
        self.assertEqual(0, self.server.wait(100), "the idle worker must not keep the process alive")

    def test_reads_are_answered_while_a_write_waits_for_a_majority(self):
        self.check(self.node(), node_recipe(), 2067)

    def test_the_recipe_works_with_better_sqlite3(self):
        self.add_module("better-sqlite3")
        self.check(self.node(), node_recipe("better-sqlite3"), "SQLITE_CONSTRAINT_UNIQUE")

    def test_the_recipe_works_in_bun(self):
        self.check(self.bun(), node_recipe("bun:sqlite"), "SQLITE_CONSTRAINT_UNIQUE")

    def test_the_example_is_the_recipe(self):
        self.assertIn(node_recipe(), (REPOSITORY / "examples/languages/database.mjs").read_text())
