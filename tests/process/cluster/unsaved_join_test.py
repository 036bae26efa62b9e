"""A node that is opened with join= shows no empty database, even if it cannot save that address in time."""

import sqlite3

import child
from archiving import compiled
from processes import C_SOURCES, ScratchTest, free_port

JOINING = "has not received its data yet"


def read_schema(uri):
    try:
        child.enter(uri, 0)
        return f"tables: {child.sql('SELECT name FROM sqlite_master')}"
    except sqlite3.Error:
        return child.last_error(child.db)


class UnsavedJoinTest(ScratchTest):
    def first_read(self, name, source, *variables, addresses=1):
        (self.directory / name).mkdir()
        join = ",".join(f"127.0.0.1:{free_port()}" for _ in range(addresses))
        node = self.idle(["env", f"LD_PRELOAD={compiled(C_SOURCES / source)}", *variables])
        return node.run(read_schema, f"file:{name}/app.db?vfs=dqlite&listen=127.0.0.1:{free_port()}&join={join}&timeout=50")

    def test_slow_disk(self):
        for count in (1, 2):
            self.assertIn(JOINING, self.first_read(f"n{count}", "slow_disk.c", addresses=count))

    def test_full_disk(self):
        answers = [self.first_read(f"n{at}", "full_at_rename.c", f"FULL_AT_RENAME={at}") for at in range(1, 9)]
        self.assertNotIn("tables: []", answers)
        self.assertRegex("\n".join(answers), "cannot store the join address.*No space")
        self.assertIn(JOINING, answers[-1])

    def test_a_first_open_that_fails_before_its_join_blocks_no_other_open(self):
        self.idle().enter("file:app.db?vfs=dqlite").end()
        node = self.idle()
        joining = f"listen=127.0.0.1:{free_port()}&join=127.0.0.1:{free_port()}"
        self.assertIn("missing.db", node.run(read_schema, f"file:missing.db?vfs=dqlite&mode=ro&{joining}"))
        self.assertEqual("tables: []", node.run(read_schema, "file:app.db?vfs=dqlite"))
