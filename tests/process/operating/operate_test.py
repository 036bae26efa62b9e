"""The procedures of the manual work without `setup`. tests/integration/setup runs them with it."""

import re
import shutil
import sqlite3

from child import connect
from clusters import NAMES
from controlling import ControllingTest
from manual import blocks, commands_without_setup, run_blocks
from processes import wait_until


class OperateTest(ControllingTest):
    def setUp(self):
        super().setUp()
        self.form()
        self.run_commands(re.search(r"dqlite-ctl sql .*CREATE TABLE .*", "".join(blocks("without-setup.md", "A unit of your own")))[0])
        self.nodes["n1"].sql("INSERT INTO note(text) VALUES('kept')")

    def run_commands(self, commands):
        done = self.shell(commands)
        self.assertEqual(0, done.returncode, commands + done.stderr)
        return done.stdout

    def follow(self, page, heading, subcommand=""):
        return "".join(self.run_commands(text) for text in commands_without_setup(page, heading) if text.startswith(f"dqlite-ctl {subcommand}"))

    def wait_for_notes(self):
        for node in self.nodes.values():
            wait_until(lambda: node.sql("SELECT text FROM note") == ["kept"], "the note")
        wait_until(lambda: [member["role"] for member in self.members(*self.here("n1")).values()] == ["voter"] * 3, "three voters")

    def replace(self, name):
        self.nodes[name].kill()
        shutil.rmtree(self.directory / name)
        (self.directory / name).mkdir()

    def test_daily_work_an_accident_and_a_dead_machine(self):
        self.assertEqual(2, self.follow("operate.md", "Run SQL").count(" kept\n"))
        self.assertEqual(3, self.follow("operate.md", "Monitor").count(" ok\n"))
        self.run_commands("export DQLITE_DATABASE=n1/app.db\n" + blocks("security.md", "Client keys")[0].replace("sudo ", ""))
        self.assertEqual("n\n0\n", self.run_commands(next(block for block in blocks("clients.md") if "dqlite-ctl" in block).strip() + " --tls report.pem"))
        self.follow("backup.md", "Back up")
        self.run_commands(blocks("backup.md", "Back up", "text")[0].split(" root ")[1].replace("\\%", "%").strip() + " --database n1/app.db")
        self.assertEqual(1, len(list(self.directory.glob("app-20*.db"))))
        self.nodes["n1"].sql("DELETE FROM note")
        self.follow("backup.md", "Restore")
        self.wait_for_notes()
        self.nodes["n1"].sql("DELETE FROM note")
        recipe = blocks("backup.md", "Restore", "python")[0].replace("/var/backups/", "")
        self.program(lambda: run_blocks(recipe, sqlite3=sqlite3, db=connect("file:n1/app.db?vfs=dqlite")))
        self.wait_for_notes()
        self.assertIn("the node is ready", self.follow("operate.md", "Restart a machine"))
        self.replace("n2")
        self.ctl("sql", "BEGIN IMMEDIATE; COMMIT", "--timeout", "1min", *self.here("n1"))  # n2 may have been the leader
        self.follow("replace.md", "At another address", "remove")
        self.open("n2", joins=True)
        self.wait_for_notes()

    def test_the_loss_of_a_majority_and_then_of_all_machines(self):
        self.follow("backup.md", "Back up")
        self.replace("n2")
        self.replace("n3")
        self.nodes["n1"].kill()
        self.follow("replace.md", "Recover", "recover")
        for name in NAMES:
            self.open(name, joins=name != "n1")
        self.wait_for_notes()
        for name in NAMES:
            self.replace(name)
        self.run_commands("install -m 600 /var/backups/app.db /var/lib/app/app.db")
        for name in NAMES:
            self.open(name, joins=name != "n1")
        self.wait_for_notes()
