"""The ways in which docs/node.md migrates a database with Drizzle and Kysely."""

import json

from node_application import ALONE, OFFLINE, NodeApplicationTest, recipe

# The second migration rebuilds a table to which rows refer. It is slow, so that the migrations of several machines overlap.
MIGRATIONS = {
    "0000_create": ["CREATE TABLE IF NOT EXISTS applied(name)",
                    "CREATE TABLE IF NOT EXISTS author(id INTEGER PRIMARY KEY)",
                    "CREATE TABLE IF NOT EXISTS book(author REFERENCES author ON DELETE CASCADE)",
                    "INSERT OR IGNORE INTO author VALUES(7)",
                    "INSERT INTO book VALUES(7)",
                    "INSERT INTO applied VALUES('create')"],
    "0001_rebuild": ["CREATE TABLE new_author(id INTEGER PRIMARY KEY, name)",
                     "INSERT INTO new_author(id) SELECT id FROM author",
                     "DROP TABLE author",
                     "ALTER TABLE new_author RENAME TO author",
                     "WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 1e6) INSERT INTO applied SELECT 'rebuild' FROM n WHERE i = 1e6"],
}
BROKEN = {"0000_broken": ["CREATE TABLE half(x)", "INSERT INTO missing VALUES(1)"]}

KYSELY_MIGRATIONS = """import { sql } from 'kysely'

const migrationOf = (statements) => ({ async up (db) { for (const each of statements) await sql.raw(each).execute(db) } })
export const migrations = Object.fromEntries(Object.entries(STATEMENTS).map(([name, statements]) => [name, migrationOf(statements)]))
"""
DRIZZLE_SCHEMA = """import { integer, sqliteTable } from 'drizzle-orm/sqlite-core'

export const note = sqliteTable('note', { id: integer().primaryKey() })
"""


class MigrationChecks:
    def test_three_machines_at_once_apply_each_migration_once(self):
        self.write_migrations(MIGRATIONS)
        servers = self.start_cluster().values()
        for answer in [server.send("run", "./migrate.mjs") for server in servers]:
            self.assertNotIn("failure", answer.result())
        for server in servers:
            self.assertEqual(["create", "rebuild"], server.result("sql", "SELECT name FROM applied ORDER BY rowid"))
            self.assertEqual([7], server.result("sql", "SELECT author FROM book"))

    def test_a_failed_migration_names_its_cause_and_changes_nothing(self):
        self.write_migrations(BROKEN)
        server = self.start_server(ALONE)
        self.assertIn("no such table: missing", server.ask("run", "./migrate.mjs").get("message", ""))
        self.assertEqual([], server.result("sql", "SELECT name FROM sqlite_schema"))


class KyselyTest(MigrationChecks, NodeApplicationTest):
    def setUp(self):
        super().setUp()
        self.use_orm("kysely", recipe("Kysely"))
        self.write("migrate.mjs", recipe("Migrations with Kysely"))

    def write_migrations(self, migrations):
        self.write("migrations.mjs", KYSELY_MIGRATIONS.replace("STATEMENTS", json.dumps(migrations)))


class DrizzleTest(MigrationChecks, NodeApplicationTest):
    def setUp(self):
        super().setUp()
        self.use_orm("drizzle", recipe("Drizzle"))
        self.write("migrate.mjs", recipe("Migrations with Drizzle"))
        self.write("drizzle.config.js", recipe("drizzle-kit"))

    def write_migrations(self, migrations):
        (self.directory / "drizzle" / "meta").mkdir(parents=True)
        entries = [{"idx": index, "when": index + 1, "tag": name, "breakpoints": True} for index, name in enumerate(migrations)]
        self.write("drizzle/meta/_journal.json", json.dumps({"version": "7", "dialect": "sqlite", "entries": entries}))
        for name, statements in migrations.items():
            self.write(f"drizzle/{name}.sql", ";\n--> statement-breakpoint\n".join(statements))

    def shell(self, command, variables):
        return self.execute("sh", "-c", command, **OFFLINE, **variables)

    def test_drizzle_kit_migrates_all_machines(self):
        self.write("schema.mjs", DRIZZLE_SCHEMA)
        done = self.shell("npx drizzle-kit generate", {})
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)

        servers = self.start_cluster()
        done = self.shell(recipe("drizzle-kit", 1), self.variables_of("n2"))
        self.assertEqual(0, done.returncode, done.stdout + done.stderr)
        for server in servers.values():
            self.assertEqual([0], server.result("sql", "SELECT count(*) FROM note"))

        # The application's own migrator must recognize that work. Otherwise it would fail to create the table.
        servers["n3"].result("run", "./migrate.mjs")

    def test_drizzle_kit_exits_with_1_after_a_failed_migration(self):
        self.write_migrations(BROKEN)
        done = self.shell(recipe("drizzle-kit", 1), ALONE)
        self.assertEqual(1, done.returncode, done.stdout + done.stderr)
        self.assertIn("applying migrations", done.stdout)
        self.assertNotIn("no such table", done.stdout + done.stderr, "the manual says that it prints no cause")
        self.assertEqual("", self.launched("sqlite3", "n1/app.db", ".tables half"))
