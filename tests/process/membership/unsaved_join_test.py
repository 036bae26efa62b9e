"""A node that is opened with join= shows no empty database, even if it cannot save that address in time."""

import sqlite3
import subprocess

import child
from archiving import compiled
from launching import RUN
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
        return node.run(read_schema, f"file:{name}/app.db?vfs=dqlite&listen=127.0.0.1:{free_port()}&join={join}&timeout=50ms")

    def test_slow_disk(self):
        for count in (1, 2):
            self.assertIn(JOINING, self.first_read(f"n{count}", "slow_disk.c", addresses=count))

    def test_full_disk(self):
        answers = [self.first_read(f"n{at}", "full_at_rename.c", f"FULL_AT_RENAME={at}") for at in range(1, 9)]
        self.assertNotIn("tables: []", answers)
        self.assertRegex("\n".join(answers), "cannot store the join address.*No space")
        self.assertIn(JOINING, answers[-1])

    def test_a_first_open_that_fails_before_its_join_leaves_the_node_joining(self):
        self.idle().enter("file:app.db?vfs=dqlite").end()
        node = self.idle()
        joining = f"listen=127.0.0.1:{free_port()}&join=127.0.0.1:{free_port()}"
        self.assertIn("missing.db", node.run(read_schema, f"file:missing.db?vfs=dqlite&mode=ro&{joining}"))
        self.assertIn(JOINING, node.run(read_schema, "file:app.db?vfs=dqlite"))

    def test_second_process_founds_nothing_after_a_full_disk(self):
        for at in range(2, 9):  # the first rename creates the node
            self.first_read(f"n{at}", "full_at_rename.c", f"FULL_AT_RENAME={at}")
            job = self.idle()
            self.assertIn(JOINING, job.run(read_schema, f"file:n{at}/app.db?vfs=dqlite&timeout=2s"))
            job.fails("CREATE TABLE t(x)")
            self.assertIn(job.status("state"), ("new", "joining"))

    def test_failed_start_is_followed_by_a_cluster_of_one_only_on_request(self):
        for name in ("ordered", "reconfigured"):
            self.assertIn("No space", self.first_read(name, "full_at_rename.c", "FULL_AT_RENAME=2"))

        job = self.idle()
        self.assertIn("an open with join= has failed", job.run(read_schema, "file:ordered/app.db?vfs=dqlite&timeout=60s"))
        job.sql("SELECT dqlite_found()")
        job.insist("CREATE TABLE t(x)")
        self.idle().enter(f"file:reconfigured/app.db?vfs=dqlite&timeout=60s&listen=127.0.0.1:{free_port()}").insist("CREATE TABLE t(x)")

    def test_refused_join_founds_nothing(self):
        node, port = self.idle(), free_port()
        self.assertIn("own address", node.run(read_schema, f"file:app.db?vfs=dqlite&timeout=60s&listen=127.0.0.1:{port}&join=localhost:{port}"))
        self.assertRegex(self.idle().run(read_schema, "file:app.db?vfs=dqlite"), JOINING + ".*own address")

        node.kill()
        self.assertIn("an open with join= has failed", self.idle().run(read_schema, "file:app.db?vfs=dqlite&timeout=60s"))

    def test_refused_join_of_a_later_open_founds_nothing(self):
        port = free_port()
        node = self.idle().enter(f"file:app.db?vfs=dqlite&timeout=60s&listen=127.0.0.1:{port}")
        self.assertIn("own address", node.run(read_schema, f"file:app.db?vfs=dqlite&join=localhost:{port}"))
        node.kill()
        self.assertIn("an open with join= has failed", self.idle().run(read_schema, "file:app.db?vfs=dqlite"))

    def test_start_without_join_names_the_remembered_target(self):
        def errors_of(*options):
            command = [RUN, "--database", "app.db", "--listen", f"127.0.0.1:{free_port()}", "--timeout", "1s", *options, "--", "sqlite3", "app.db", "SELECT 1"]
            return subprocess.run(command, cwd=self.directory, capture_output=True, text=True).stderr

        target = f"127.0.0.1:{free_port()}"
        errors_of("--join", target)
        self.assertRegex(errors_of(), f"continues to join {target}.*move")
