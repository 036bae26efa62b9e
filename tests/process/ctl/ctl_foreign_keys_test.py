"""In `dqlite-ctl sql`, DELETE cascades, and DROP TABLE deletes rows of other tables only if the script has set the pragma."""

import struct
from unittest import mock

from controlling import ControllingTest
from processes import free_port
from proxy import Accepted, Proxy

FAMILY = """PRAGMA foreign_keys = OFF; BEGIN; DROP TABLE IF EXISTS p; DROP TABLE IF EXISTS c;
CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p {}); INSERT INTO p VALUES(1), (2), (3); INSERT INTO c SELECT id FROM p; COMMIT"""
REBUILD = "CREATE TABLE new(id INTEGER PRIMARY KEY, x); INSERT INTO new(id) SELECT id FROM p; DROP TABLE p; ALTER TABLE new RENAME TO p;"
DEFERRED = "DEFERRABLE INITIALLY DEFERRED"
NOT_LEADER = struct.pack("<IIQ16s", 3, 0, 10 | 40 << 8, b"not leader")  # a failure in the client protocol


class ScriptForeignKeysTest(ControllingTest):
    def setUp(self):
        super().setUp()
        self.host = self.open("n1", "tls=n1.key")
        self.host.sql("CREATE TABLE t(x)")

    def assert_children(self, expected, script, action="ON DELETE CASCADE", code=0):
        for place in (self.here("n1"), self.there("n1", "/app.db")):
            self.ctl("sql", *place, input=FAMILY.format(action))
            self.ctl("sql", *place, input=script, code=code)
            self.assertEqual(expected, self.host.sql("SELECT p FROM c"), (place, script))

    def test_rebuild_keeps_child_rows(self):
        for action in ("ON DELETE CASCADE", "ON DELETE SET NULL", "ON DELETE RESTRICT", DEFERRED, ""):
            for script in (REBUILD, f"BEGIN; {REBUILD} COMMIT"):
                self.assert_children([1, 2, 3], script, action)

    def test_delete_cascades_before_and_after_a_rebuild(self):
        for form in ("{}", "BEGIN; {}; COMMIT", "SAVEPOINT s; {}; RELEASE s"):
            self.assert_children([2], form.format(f"DELETE FROM p WHERE id = 1; {REBUILD} DELETE FROM p WHERE id = 3"))
        self.assert_children([], "BEGIN; DROP TABLE p; ROLLBACK; DELETE FROM p")
        self.assert_children([1, 2, 3], f"BEGIN; {REBUILD} INSERT INTO c VALUES(7); COMMIT", code=1)

    def test_any_spelling_of_drop_is_recognized(self):
        for script in ("\ufeffdrop table p", ";; /*/ ; */ Drop -- x\n TABLE/**/IF EXISTS main . [p]", 'SELECT 1;;DROP\tTABLE"p"'):
            self.assert_children([1, 2, 3], script)
        self.assert_children([], "/* DROP TABLE p; */ DELETE FROM p WHERE id <> '; DROP TABLE p'")

    def test_pragma_of_the_script_decides(self):
        for pragma in ("PRAGMA foreign_keys = ON;", "pragma main.'FOREIGN_KEYS'(1);", "PRAGMA foreign_keys = OFF; PRAGMA foreign_keys = ON;"):
            self.assert_children([], f"{pragma} BEGIN; {REBUILD} COMMIT")
        self.assert_children([1, 2, 3], f"PRAGMA foreign_keys = OFF; {REBUILD} DELETE FROM p")
        self.assert_children([2, 3], f"{REBUILD} PRAGMA foreign_keys = ON; DELETE FROM p WHERE id = 1")

    def test_pragma_without_effect_does_not_count(self):
        for start in ("BEGIN; PRAGMA foreign_keys = ON;", "PRAGMA foreign_keys; BEGIN;",
                      "BEGIN; PRAGMA defer_foreign_keys = ON;", "-- PRAGMA foreign_keys = ON\nBEGIN;"):
            self.assert_children([2, 3], f"{start} {REBUILD} DELETE FROM p WHERE id = 1; COMMIT")

    def test_legacy_rename_keeps_the_references(self):
        self.assert_children([2, 3], "PRAGMA legacy_alter_table = ON; BEGIN; ALTER TABLE p RENAME TO old; CREATE TABLE p(id INTEGER PRIMARY KEY);"
                             "INSERT INTO p SELECT * FROM old; DROP TABLE old; COMMIT; DELETE FROM p WHERE id = 1")

    def test_deferred_violations_are_still_counted(self):
        self.assert_children([], "BEGIN; DELETE FROM p; DROP TABLE c; CREATE TABLE c(p); COMMIT", DEFERRED)
        orphan = f"BEGIN; INSERT INTO c VALUES(4); {REBUILD}"
        self.assert_children([1, 2, 3, 4], f"{orphan} INSERT INTO p(id) VALUES(4); COMMIT", f"ON DELETE CASCADE {DEFERRED}")
        self.assert_children([1, 2, 3], f"{orphan} COMMIT", DEFERRED, code=1)
        self.assert_children([1, 2, 3, 4], f"{orphan} INSERT INTO p(id) VALUES(4); COMMIT", DEFERRED)

    def test_drop_of_a_child_that_is_also_a_parent_resolves_its_violations(self):
        self.assert_children([2, 3], f"CREATE TABLE d(id INTEGER PRIMARY KEY, p REFERENCES p {DEFERRED}); CREATE TABLE e(d REFERENCES d);"
                             "INSERT INTO d VALUES(1, 1); BEGIN; DELETE FROM p WHERE id = 1; DROP TABLE d; DROP TABLE e; COMMIT")

    def test_new_column_cannot_violate_its_reference(self):
        for form in ("{}", "BEGIN; {}; COMMIT"):
            self.assert_children([1, 2, 3], form.format("ALTER TABLE c ADD COLUMN q REFERENCES p DEFAULT 99"), code=1)

    def test_off_within_a_transaction_lasts_until_on(self):
        refill = "CREATE TEMP TABLE kept AS SELECT * FROM p; DELETE FROM p; INSERT INTO p SELECT * FROM kept;"
        self.assert_children([1, 2, 3], f"BEGIN; PRAGMA foreign_keys = OFF; {REBUILD} {refill} COMMIT; DELETE FROM p")
        for off, on in (("OFF", "ON"), ("0", "1"), ("'no'", "true")):
            self.assert_children([2, 3], f"BEGIN; PRAGMA foreign_keys = {off}; {refill} PRAGMA foreign_keys = {on};"
                                 f"{REBUILD} DELETE FROM p WHERE id = 1; COMMIT")


class LeaderChangeTest(ControllingTest):
    def test_first_statement_is_retried_without_enforcement(self):
        port = free_port()
        proxy = Proxy(port, 0)
        self.addCleanup(proxy.end)
        host = self.enter(f"file:{self.directory}/n1/app.db?vfs=dqlite&listen=127.0.0.1:{port}&advertise=127.0.0.1:{proxy.port}")
        host.sql("CREATE TABLE t(x)")
        place = ("--node", f"127.0.0.1:{proxy.port}/app.db")
        forward, to_refuse = Accepted.data_received, []

        def refuse_once(end, data):
            if to_refuse and to_refuse[0] in data:
                to_refuse.clear()
                end.transport.write(NOT_LEADER)
            else:
                forward(end, data)

        with mock.patch.object(Accepted, "data_received", refuse_once):
            for statement in ("DROP TABLE p", "ALTER TABLE p RENAME TO q", "PRAGMA foreign_keys = 0"):
                self.ctl("sql", *place, input=FAMILY.format("ON DELETE CASCADE"))
                to_refuse.append(statement.encode())
                self.ctl("sql", *place, input=statement)
                self.assertEqual(([], [1, 2, 3]), (to_refuse, host.sql("SELECT p FROM c")))
