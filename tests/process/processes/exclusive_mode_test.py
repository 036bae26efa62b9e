"""PRAGMA locking_mode=EXCLUSIVE among processes and machines. lock_test.py has the lock that is lost in a pause."""

import sqlite3

import child
from locking import EXCLUSIVE, continue_in_child, ctl, press_ctrl_c_in
from nodes import NODES
from processes import ScratchTest, wait_until

COUNT = "SELECT count(*) FROM t"
WAITS = "waits without a time limit"


def migrate(uri):
    """Checks the version outside the transaction, as the migrators do that rely on this mode."""
    db = child.connect(uri, timeout=60)
    db.execute(EXCLUSIVE)
    for version in range(db.execute("PRAGMA user_version").fetchone()[0], 10):
        db.executescript(f"BEGIN; INSERT INTO t VALUES({version}); PRAGMA user_version = {version + 1}; COMMIT")
    db.close()


class ExclusiveModeTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.host = self.cluster.node("n1", "voters=1")
        self.host.sql("CREATE TABLE t(x)")

    def join(self, name):
        node = self.cluster.node(name, "voters=1")
        node.insist(COUNT, also="no such table")
        return node

    def exclusive(self, process):
        process.run(child.script, f"PRAGMA busy_timeout = 0; {EXCLUSIVE}")
        return process

    def holder(self, name="n1"):
        holder = self.exclusive(self.cluster.guest(name))
        holder.sql(COUNT)
        return holder

    def test_migrators_on_all_machines_apply_each_migration_once(self):
        for name in NODES:
            self.join(name)
        migrators = [(name, self.idle()) for name in NODES * 2]
        for name, migrator in migrators:
            migrator.send(migrate, self.cluster.uri(name))
        for _, migrator in migrators:
            migrator.answer()
        self.assertEqual(list(range(10)), self.host.rows())

    def test_a_restart_after_a_kill_needs_no_busy_timeout(self):
        self.holder().kill()
        self.exclusive(self.host).sql(COUNT)

        self.host.kill()
        restarted = self.exclusive(self.cluster.node("n1", "voters=1"))
        self.assertEqual([0], restarted.sql(COUNT))

    def test_the_first_transaction_of_a_new_node_takes_the_lock(self):
        def program():
            connections = [child.connect("file:new/app.db?vfs=dqlite", timeout=0) for _ in range(2)]
            for db in connections:
                db.execute(EXCLUSIVE)
            connections[0].execute("PRAGMA user_version").fetchall()
            print(child.refusal(connections[1], "PRAGMA user_version")[1])

        (self.directory / "new").mkdir()
        self.assertEqual("database is locked\n", self.program(program))

    def test_a_daemon_takes_the_lock_that_its_parent_has_left(self):
        daemon = self.holder()
        daemon.run(continue_in_child)
        daemon.insert("'beside the parent'")
        daemon.kill()
        self.holder().end()  # the parent's lock is gone now

        daemon.insert("'alone'")
        self.assertEqual(sqlite3.SQLITE_BUSY, self.exclusive(self.host).fails(COUNT)[0] & 0xff)

    def test_functions_that_change_the_database_take_the_lock(self):
        self.stock("backup.db", "CREATE TABLE t(x)")
        for change in ("SELECT dqlite_exec('INSERT INTO t VALUES(1)')", "SELECT c1 FROM dqlite_query(NULL, 'INSERT INTO t VALUES(1) RETURNING x')",
                       "SELECT dqlite_replace('backup.db')"):
            holder, second = self.holder(), self.exclusive(self.cluster.guest("n1"))
            before = holder.sql(COUNT)
            code, message = second.fails(change)
            self.assertEqual(sqlite3.SQLITE_BUSY, code & 0xff, (change, message))
            self.assertEqual(before, holder.sql(COUNT), change)

            holder.end()
            second.sql(change)
            self.assertEqual(sqlite3.SQLITE_BUSY, self.exclusive(self.host).fails(COUNT)[0] & 0xff, change)
            second.end()

    def test_tools_are_not_kept_out(self):
        self.holder()
        for words in (["sql", "INSERT INTO t VALUES(1)"], ["backup", "copy.db"]):
            code, output = ctl(self, "n1", *words)
            self.assertEqual(0, code, output)
        self.assertEqual(["1"], self.stock("copy.db", COUNT))

    def test_a_guest_fails_and_names_the_holder_and_the_remedy(self):
        self.join("n2")
        self.holder()
        code, message = self.exclusive(self.cluster.guest("n2")).fails(COUNT)
        self.assertEqual(sqlite3.SQLITE_BUSY, code & 0xff, message)
        self.assertRegex(message, f"another connection on {self.cluster.addresses['n1']} uses app.db .*--single")

    def test_a_host_fails_if_the_holder_is_on_its_machine(self):
        self.holder()
        self.assertEqual(sqlite3.SQLITE_BUSY, self.exclusive(self.host).fails(COUNT)[0] & 0xff)

    def test_a_host_waits_without_a_limit_and_status_fails_meanwhile(self):
        holder = self.holder()
        waiter = self.exclusive(self.join("n2"))
        wait_until(lambda: ctl(self, "n2", "status")[0] == 0, "a healthy cluster")
        waiter.send(COUNT)
        self.assertRegex(waiter.process.stdout.readline(), "waiting without a time limit.*--single")

        for name in ("n2", "n1"):
            wait_until(lambda: WAITS in ctl(self, name, "status")[1], f"the warning on {name}")
            code, output = ctl(self, name, "status")
            self.assertEqual(1, code, output)
            self.assertIn("--single", output)

        holder.insert(1)
        holder.end()
        self.assertEqual([1], waiter.answer())
        wait_until(lambda: ctl(self, "n2", "status")[0] == 0, "the warning to end")

    def test_an_interrupt_or_ctrl_c_ends_the_wait_without_a_limit(self):
        self.holder()
        self.assertEqual(sqlite3.SQLITE_INTERRUPT, self.join("n2").run(child.interrupted, self.cluster.uri("n2"), 0, COUNT, EXCLUSIVE, COUNT))
        self.assertIn("KeyboardInterrupt", press_ctrl_c_in(self.exclusive(self.join("n3")), COUNT))
