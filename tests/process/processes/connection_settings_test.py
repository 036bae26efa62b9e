"""What a driver and a forked child see of the pragmas and of dqlite_fail_commit(). sql-tests has the rest."""

import os
import sqlite3

from child import connect, last_error
from processes import ScratchTest

URI = "file:n1/app.db?vfs=dqlite"


class ConnectionSettingsTest(ScratchTest):
    def setUp(self):
        super().setUp()
        (self.directory / "n1").mkdir()

    def test_cached_statements_show_and_set_the_present_value(self):
        def program():
            db = connect(URI)
            for mode in ("local", "linearizable", "local", "linearizable"):
                db.execute(f"PRAGMA dqlite_read = {mode}")
                print(db.execute("PRAGMA dqlite_read").fetchone()[0])

        self.assertEqual(["local", "linearizable"] * 2, self.program(program).split())

    def test_each_planned_failure_has_the_code_of_a_real_one(self):
        def program():
            db = connect(URI)
            db.execute("CREATE TABLE t(x)")
            for how in ("not committed", "unknown", "unknown but committed"):
                db.execute("SELECT dqlite_fail_commit(?)", [how])
                connect(URI).execute("INSERT INTO t VALUES('another connection')")
                db.execute("BEGIN")
                db.execute("INSERT INTO t VALUES(?)", [how])
                try:
                    db.execute("COMMIT")
                except sqlite3.OperationalError as error:
                    rows = db.execute("SELECT count(*) FROM t WHERE x = ?", [how]).fetchone()[0]
                    print(error.sqlite_errorcode, db.in_transaction, rows, "dqlite_fail_commit" in last_error(db))

        self.assertEqual(["10762 False 0 True", "10506 False 0 True", "10506 False 1 True"], self.program(program).splitlines())

    def test_a_forked_child_inherits_the_settings_but_not_a_planned_failure(self):
        def program():
            db = connect(URI)
            db.execute("CREATE TABLE t(x)")
            db.executescript("PRAGMA dqlite_read = linearizable; PRAGMA dqlite_timeout = '42s'; SELECT dqlite_fail_commit('not committed')")

            def insert(who):
                try:
                    db.execute("INSERT INTO t VALUES(?)", [who])
                except sqlite3.OperationalError as error:
                    print(who, error.sqlite_errorcode, flush=True)
                print(who, *(db.execute(f"PRAGMA dqlite_{name}").fetchone()[0] for name in ("read", "timeout", "idle")), flush=True)

            child = os.fork()
            if child == 0:
                db.execute("PRAGMA dqlite_idle = '3s'")
                insert("child")
                os._exit(0)
            os.waitpid(child, 0)
            insert("parent")
            print(db.execute("SELECT x FROM t").fetchall())

        self.assertEqual(["child linearizable 42s 3s", "parent 10762", "parent linearizable 42s 10s", "[('child',)]"],
                         self.program(program).splitlines())
