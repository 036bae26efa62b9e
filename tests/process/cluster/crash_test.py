"""Three nodes under load, killed at random moments: no acknowledged row is lost, none is doubled."""

import os
import random
import time

import child
from application_database import READERS, create_application, read_once
from processes import WritersTest, on_disk

NAMES = ("n1", "n2", "n3")


@on_disk("a kill must be able to come during a sync")
class CrashTest(WritersTest):
    LONGEST_S = 3600  # with 200 rounds

    def check_first_read(self, name, reader):
        """Reads on a new connection while the others write."""
        acknowledged = self.acknowledged()
        [count] = self.workers[name].run(read_once, f"file:{self.directory}/{name}/app.db?vfs=dqlite&timeout=60s", reader, "SELECT count(*) FROM t")
        self.assertGreaterEqual(count, acknowledged, reader)

    def test_no_acknowledged_row_is_lost_and_none_is_doubled(self):
        seed = int(os.environ.get("DQLITE_SEED", time.time_ns() % 2**32))
        print(f"(DQLITE_SEED={seed}", end="", flush=True)
        dice = random.Random(seed)
        self.found("n1")
        self.program(lambda: child.enter("file:n1/app.db?vfs=dqlite&timeout=60s") or create_application())
        for name in NAMES:
            self.begin(name)
        self.wait_until_all_vote()
        self.wait_for_progress()
        for _ in range(int(os.environ.get("DQLITE_CRASH_ROUNDS", "20"))):
            victims = dice.sample(NAMES, dice.choice((1, 1, 1, 2, 3)))
            time.sleep(dice.uniform(0.0, 0.4))  # the kill comes at a random moment
            for name in victims:
                self.workers[name].kill()
            if len(victims) == 1 and dice.random() < 0.5:
                self.wait_for_progress()  # the two others must continue without it
            self.begin_together(victims)
            self.check_first_read(victims[-1], dice.choice(list(READERS)))
            self.wait_for_progress()
        self.check()
        for name in NAMES:
            self.workers[name].go()
        self.wait_for_progress()
        count = self.check()
        print(f", {count} rows) ", end="", flush=True)
        for name in reversed(NAMES):
            self.assertEqual(0, self.workers[name].quit(), name)
        for name in NAMES:
            self.assertEqual([str(count), "ok"],
                             self.stock(f"{name}/app.db", "SELECT count(*) FROM t; PRAGMA integrity_check"), name)
