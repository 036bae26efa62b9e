"""Nodes in better-sqlite3, whose SQLite has no progress callback, and whose connections have no mutex."""

import concurrent.futures
import json
import os
import subprocess
import time

from cluster import EXTENSION, Cluster, wait_until
from javascript import JavaScriptRuntimes, node_recipe

# Each line of the input is a statement. The answer is the first value of its result.
SESSION = """import { createInterface } from 'node:readline'

for await (const sql of createInterface({ input: process.stdin })) {
  try {
    const statement = database.prepare(sql)
    console.log(statement.reader ? String(statement.pluck().get()) : (statement.run(), 'ok'))
  } catch (error) {
    console.log(error.message, database.prepare('SELECT dqlite_last_error()').pluck().get())
  }
}
"""
IMPORT_ROWS = 75  # 15 s at five a second, which is longer than the default of `idle` for other drivers


class BetterSqlite3Test(JavaScriptRuntimes):
    def setUp(self):
        """n1 and n2 are shells, n1 leads, and better-sqlite3 hosts n3."""
        super().setUp()
        self.add_module("better-sqlite3")
        self.shells = shells = Cluster(self.directory, timeout=100)
        self.addCleanup(shells.end)
        shells.open("n1", f"timeout=60s&listen={shells.address('n1')}")
        self.assertEqual([], shells.run("n1", "CREATE TABLE note(text);"))
        shells.open("n2", f"timeout=60s&listen={shells.address('n2')}&join={shells.address('n1')}")

        (self.directory / "n3").mkdir()
        (self.directory / "session.mjs").write_text(node_recipe("better-sqlite3") + SESSION)
        variables = {"DQLITE_DATABASE": "n3/app.db", "DQLITE_LISTEN": shells.address("n3"), "DQLITE_JOIN": shells.address("n1"), "DQLITE_TIMEOUT": "60s"}
        self.session = self.enterContext(subprocess.Popen([*self.node(), "session.mjs"], cwd=self.directory, env={**os.environ, **variables},
                                                          text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.addCleanup(self.session.kill)
        wait_until(lambda: self.ask("SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == "3", "three voters")

    def ask(self, sql):
        print(sql, file=self.session.stdin, flush=True)
        return self.session.stdout.readline().strip()

    def test_other_machines_get_the_report_of_its_node(self):
        address = self.shells.address("n3")
        self.shells.wait_answer("n1", f"SELECT state, is_ready FROM dqlite_health WHERE address = '{address}';", ["follower|1"])

        for place in ("--database", "n1/app.db"), ("--node", address):
            done = self.execute(EXTENSION.with_name("dqlite-ctl"), "status", "--json", *place)
            member, = (each for each in json.loads(done.stdout)["members"] if each["address"] == address)
            self.assertEqual(("follower", 1), (member["state"], member["is_ready"]), done.stdout + done.stderr)

    def test_as_the_leader_it_runs_the_sql_of_other_machines(self):
        self.shells.run("n1", f"SELECT dqlite_transfer('{self.shells.address('n3')}');")
        wait_until(lambda: self.ask("SELECT is_leader FROM dqlite_cluster WHERE is_self") == "1", "the transfer")
        self.shells.wait_answer("n2", "SELECT dqlite_leader();", [self.shells.address("n3")])

        self.assertEqual(["1"], self.shells.run("n2", "SELECT dqlite_exec('INSERT INTO note VALUES(?)', 'remote');"))
        self.assertEqual("remote", self.ask("SELECT text FROM note"))

    def test_a_slow_import_on_a_follower_commits(self):
        self.assertEqual("0", self.ask("SELECT is_leader FROM dqlite_cluster WHERE is_self"))
        self.assertEqual("ok", self.ask("BEGIN IMMEDIATE"))
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            # An idle transaction loses the write lock only if another machine waits for it.
            waiting = pool.submit(self.shells.run, "n1", "INSERT INTO note VALUES('after the import');")
            for row in range(IMPORT_ROWS):
                self.assertEqual("ok", self.ask(f"INSERT INTO note VALUES({row})"))
                time.sleep(0.2)  # the pace is the subject of this test
            self.assertEqual("ok", self.ask("COMMIT"))
        self.assertEqual([], waiting.result())
        self.assertEqual([*map(str, range(IMPORT_ROWS)), "after the import"], self.shells.run("n1", "SELECT text FROM note ORDER BY rowid;"))
