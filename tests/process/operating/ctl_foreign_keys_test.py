"""In `dqlite-ctl sql`, DELETE cascades, and DROP TABLE deletes rows of other tables only if the script has set the pragma."""

from controlling import ControllingTest

FAMILY = """PRAGMA foreign_keys = OFF; BEGIN; DROP TABLE IF EXISTS p; DROP TABLE IF EXISTS c;
CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(p REFERENCES p {}); INSERT INTO p VALUES(1), (2), (3); INSERT INTO c SELECT id FROM p; COMMIT"""
REBUILD = "CREATE TABLE new(id INTEGER PRIMARY KEY, x); INSERT INTO new(id) SELECT id FROM p; DROP TABLE p; ALTER TABLE new RENAME TO p;"
DEFERRED = "DEFERRABLE INITIALLY DEFERRED"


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
        for start in ("BEGIN; PRAGMA foreign_keys = OFF;", "BEGIN; PRAGMA foreign_keys = ON;", "PRAGMA foreign_keys; BEGIN;",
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
