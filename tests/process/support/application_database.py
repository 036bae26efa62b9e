"""The database of a typical application, and the ways in which applications read it.

SQLite reads a schema of many pages, its statistics and the tables of FTS5 and R-tree with statements of its own, whenever a
connection opens or the schema changes. A database with one small table shows none of that. All names begin with `app_`, so a test
can add its own tables.

    self.cluster.form_application()                           three voters with this database and the table t
    node.insist(create_application)                           adds it to the database of any node
    node.run(read_once, uri, "mode=ro", "SELECT x FROM t")    a request with a connection of its own
"""

import sqlite3
from typing import Any

import child

MODULES = ("account", "billing", "catalog", "content", "message", "project", "shipping", "support")
ENTITIES = ("group", "item", "comment", "attachment", "label", "permission", "revision", "setting")
ROWS = 5  # in each table; ANALYZE stores nothing about an empty one

# Queries and their results, which stay the same while `CHANGE` runs.
QUERIES = {
    "SELECT name FROM app_support_setting WHERE parent_id = 2": ["setting 2"],
    "SELECT count(*) FROM app_billing_overview": [ROWS],
    "SELECT rowid FROM app_search WHERE app_search MATCH 'item AND 3'": [3],
    "SELECT id FROM app_area WHERE west <= 4.5 AND east >= 4.5": [4],
}
# Its triggers also write to the audit table and the full-text index.
CHANGE = "UPDATE app_content_item SET body = hex(randomblob(8)), version = version + 1 WHERE id = 1"

# The kinds of connection that read: a URI parameter, and the statements before the query. With query_only, SQLite refuses BEGIN IMMEDIATE.
READERS = {
    "plain": ("", ()),
    "mode=ro": ("&mode=ro", ()),
    "mode=ro, immediate": ("&mode=ro", ("BEGIN IMMEDIATE",)),
    "query_only": ("", ("PRAGMA query_only = ON", "BEGIN")),
}


def _module_statements(database: str, module: str) -> list[str]:
    statements = []
    for parent, entity in zip((ENTITIES[0], *ENTITIES), ENTITIES):
        table = f"app_{module}_{entity}"
        rows = ", ".join(f"({row}, {row}, '{entity} {row}')" for row in range(1, ROWS + 1))
        statements += [
            f"CREATE TABLE IF NOT EXISTS {database}.{table}(id INTEGER PRIMARY KEY, parent_id INTEGER REFERENCES app_{module}_{parent}(id),"
            " name TEXT NOT NULL, body TEXT NOT NULL DEFAULT '', version INTEGER NOT NULL DEFAULT 1 CHECK(version > 0),"
            " created_at TEXT NOT NULL DEFAULT '2020-01-01 00:00:00', deleted_at TEXT)",
            f"CREATE INDEX IF NOT EXISTS {database}.{table}_by_parent ON {table}(parent_id, name)",
            f"INSERT OR IGNORE INTO {database}.{table}(id, parent_id, name) VALUES {rows}"]

    return [
        *statements,
        f"CREATE UNIQUE INDEX IF NOT EXISTS {database}.app_{module}_item_by_name ON app_{module}_item(lower(name)) WHERE deleted_at IS NULL",
        f"CREATE VIEW IF NOT EXISTS {database}.app_{module}_overview AS SELECT item.id, item.name, count(comment.id) AS comments"
        f" FROM app_{module}_item AS item LEFT JOIN app_{module}_comment AS comment ON comment.parent_id = item.id GROUP BY item.id",
        f"CREATE TRIGGER IF NOT EXISTS {database}.app_{module}_item_audit AFTER UPDATE ON app_{module}_item"
        f" BEGIN REPLACE INTO app_audit VALUES('{module}', new.id, new.version); END"]


def application_script(database: str = "main") -> str:
    """Returns one transaction, on one line, that creates the database. It can be repeated after an unknown outcome."""
    return "; ".join([
        "BEGIN IMMEDIATE",
        f"CREATE TABLE IF NOT EXISTS {database}.app_audit(module TEXT, item_id INTEGER, version INTEGER, PRIMARY KEY(module, item_id)) WITHOUT ROWID",
        *(statement for module in MODULES for statement in _module_statements(database, module)),
        f"CREATE VIRTUAL TABLE IF NOT EXISTS {database}.app_search USING fts5(name, body)",
        f"REPLACE INTO {database}.app_search(rowid, name, body) SELECT id, name, body FROM {database}.app_content_item",
        f"CREATE TRIGGER IF NOT EXISTS {database}.app_content_item_search AFTER UPDATE ON app_content_item"
        " BEGIN UPDATE app_search SET name = new.name, body = new.body WHERE rowid = new.id; END",
        f"CREATE VIRTUAL TABLE IF NOT EXISTS {database}.app_area USING rtree(id, west, east, south, north)",
        f"REPLACE INTO {database}.app_area SELECT id, id, id + 1, 0, 1 FROM {database}.app_shipping_item",
        f"ANALYZE {database}",
        "COMMIT;"])


# The functions below run in the process of a node.

def create_application(database: str = "main") -> None:
    try:
        child.script(application_script(database))
    except sqlite3.Error:
        child.roll_back(child.db)
        raise


def check_application(connection: sqlite3.Connection) -> None:
    """Reads an index, a view and both virtual tables."""
    for query, expected in QUERIES.items():
        found = [row[0] for row in connection.execute(query)]
        assert found == expected, f"{query} returned {found}"


def open_reader(uri: str, reader: str, busy_s: float = 60) -> sqlite3.Connection:
    connection: sqlite3.Connection = child.connect(uri + READERS[reader][0], timeout=busy_s)
    return connection


def read_as(connection: sqlite3.Connection, reader: str, query: str) -> list[Any]:
    """Runs one request: the query, and then those of the application. Returns the first value of each row of the query."""
    try:
        for statement in READERS[reader][1]:
            connection.execute(statement)
        values = [row[0] for row in connection.execute(query)]
        check_application(connection)
        return values
    finally:
        connection.rollback()


def read_once(uri: str, reader: str, query: str, busy_s: float = 60) -> list[Any]:
    """Like `read_as`, on a new connection. The message of an error includes its cause."""
    connection = open_reader(uri, reader, busy_s)
    try:
        return read_as(connection, reader, query)
    except sqlite3.Error as error:
        error.args = (f"{error}: {child.last_error(connection)}",)
        raise
    finally:
        connection.close()
