"""dqlite-ctl sql loads the output of the shell's .dump."""

from controlling import ControllingTest

TABLES = """
CREATE TABLE notes(id INTEGER PRIMARY KEY AUTOINCREMENT, x UNIQUE);
CREATE VIRTUAL TABLE five USING fts5(x);
CREATE VIRTUAL TABLE four USING fts4(x);
CREATE VIRTUAL TABLE boxes USING rtree(id, low, high);
CREATE TRIGGER copies AFTER INSERT ON notes BEGIN
  INSERT INTO five VALUES(new.x); INSERT INTO four VALUES(new.x); INSERT INTO boxes VALUES(new.id, 1, 2);
END;
INSERT INTO notes(x) VALUES('red fox'), ('blue;' || char(13, 10));
DELETE FROM notes WHERE id = 2;
ANALYZE;
"""
EDIT = "UPDATE sqlite_master SET sql = sql"


class DumpTest(ControllingTest):
    def setUp(self):
        super().setUp()
        self.host = self.open("n1", "tls=n1.key")
        self.host.sql("PRAGMA user_version = 1")
        self.remote = (*self.there("n1", "/app.db"), "--timeout", "60s")
        self.stock("old.db", TABLES)

    def dump(self, path="old.db"):
        return "\n".join(self.stock(path, ".dump"))

    def check_load(self, place):
        self.ctl("sql", *place, input=self.dump())
        self.ctl("backup", "new.db", *place)
        self.assertCountEqual(self.dump().splitlines(), self.dump("new.db").splitlines())

        self.host.sql("INSERT INTO notes(x) VALUES('grey fox')")
        for query in ("rowid FROM five('fox')", "rowid FROM four WHERE x MATCH 'fox'", "id FROM notes JOIN boxes USING(id) WHERE low < 2"):
            self.assertEqual([1, 3], self.host.sql(f"SELECT {query} ORDER BY 1"))

    def test_dump_loads_on_the_machine(self):
        self.check_load((*self.here("n1"), "--timeout", "60s"))

    def test_dump_loads_with_the_cluster_key(self):
        self.check_load(self.remote)
        for settings in ("", "PRAGMA writable_schema;", "PRAGMA writable_schema = ON; PRAGMA writable_schema = OFF;"):
            self.assertIn("may not be modified", self.ctl("sql", settings + "DELETE FROM five_data", *self.remote, code=1))

    def test_dump_loads_if_the_shadow_tables_come_first(self):
        self.stock("old.db", "VACUUM")
        self.check_load(self.remote)

    def test_client_keys_cannot_write_the_schema(self):
        for name, options in (("writer", ()), ("reader", ("--read-only",))):
            self.ctl("key", f"{name}.pem", "--client", name, *options, *self.here("n1"))
            client = ("--node", self.addresses["n1"] + "/app.db", "--tls", f"{name}.pem", "--timeout", "60s")
            self.ctl("sql", *client, input=self.dump(), code=1)
            self.assertIn("use the cluster key", self.ctl("sql", f"PRAGMA writable_schema = ON; {EDIT}", *client, code=1))
        self.assertEqual([], self.host.sql("SELECT name FROM sqlite_master"))
