"""All machines under --single stop together. The nodes that the majority needs wait for the program."""

import os
import random
import sys

from nodes import NODES
from single import SingleTest
from supervising import until
from web import fetch

# The product waits only seconds for a holder to say that it stops, or to return. So the short form, which must pass on an overloaded
# machine, lets the holder go first.
IS_LONG = bool(os.environ.get("DQLITE_RELEASE"))
ROUNDS = 20 if IS_LONG else 1
# Writes until SIGTERM, and saves its state when the test creates the file `save`.
SERVER = """
import os, signal, sqlite3, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
db = sqlite3.connect(sys.argv[1], timeout=60, isolation_level=None)
db.executescript("CREATE TABLE IF NOT EXISTS load(x); CREATE TABLE IF NOT EXISTS saved(x)")
print("found", *db.execute("SELECT count(*) FROM saved").fetchone(), "saves", file=sys.stderr, flush=True)
while not signal.sigtimedwait([signal.SIGTERM], 0.01):
    db.execute("INSERT INTO load VALUES(1)")
while not os.path.exists("save"):
    time.sleep(0.01)
db.execute("INSERT INTO saved VALUES(?)", db.execute("SELECT count(*) FROM load").fetchall()[0])
os.remove("save")
"""
WAITS = "waiting to stop: a program under --single"


class FullStopTest(SingleTest):
    TAKEOVER = "1h"  # a start that waited for the lock to expire would time out

    def start_all(self, number, previous, has_sidecars):
        names = random.Random(number).sample(NODES, len(NODES))
        if not IS_LONG:
            names.sort(key=lambda name: name != previous)

        self.sidecars = []
        for name in names:
            for tag in name, f"{name}-node":
                (self.directory / f"{tag}.err").write_text("")
            if has_sidecars:
                self.sidecars.append(self.sidecar(name))
                until((self.directory / name / "dqlite-node" / "door").exists, "the sidecar")
            self.launch(name, program=[sys.executable, "-c", SERVER, f"{name}/app.db"])

        active = self.run_number(number + 1).launcher
        self.expect_error_output(active, f"found {number} saves")
        self.wait_for_waiters(active, 2)
        self.wait_for_voters(active)
        return active

    def stop_all(self, active):
        holder = self.launchers[active].process
        if not IS_LONG:
            holder.terminate()
            until(lambda: self.lock(active).get("state") == "stopping", "the holder's report")

        processes = [launcher.process for launcher in self.launchers.values()] + self.sidecars
        for process in processes:
            process.terminate()
        until(lambda: any(WAITS in path.read_text() for path in self.directory.glob("*.err")), "a node to wait for the program")
        (self.directory / "save").touch()

        for process in processes:
            process.wait()
        self.assertEqual(0, holder.returncode, self.errors(active))

    def test_program_saves_its_state_and_returns_to_its_machine(self, has_sidecars=False):
        active = self.start_all(0, None, has_sidecars)
        for number in range(1, ROUNDS + 1):
            self.stop_all(active)
            self.assertEqual(active, self.start_all(number, active, has_sidecars))

    def test_sidecars_stop_at_the_same_time(self):
        self.test_program_saves_its_state_and_returns_to_its_machine(has_sidecars=True)

    def test_job_runs_on_each_of_three_new_machines(self):
        self.launch_all()
        self.launchers[self.run_number(1).launcher].end()
        waiting = self.run_number(2).launcher
        self.launchers[waiting].process.stdin.close()

        last = self.run_number(3).launcher
        self.expect_error_output(waiting, WAITS)
        self.assertIn("needs this node's vote", str(fetch(self.addresses[waiting], "/ready")))
        self.assertIn(WAITS, str(self.rows(waiting, "SELECT value FROM dqlite_status WHERE name = 'warning'")))
        self.assertIsNotNone(self.rows(last, "CREATE TABLE migrated(x)"))

        self.launchers[last].process.stdin.close()
        self.assertEqual([0, 0, 0], [launcher.process.wait() for launcher in self.launchers.values()])
