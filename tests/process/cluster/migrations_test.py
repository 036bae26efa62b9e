"""No write fails because another machine keeps changing the schema."""

import itertools
import sqlite3
import threading

import child
from application_database import create_application
from processes import ScratchTest

TABLES = 200  # the fewest that are created; each CREATE and each DROP is a migration
KEPT_TABLES = 50
ROWS = 20  # of each writer


def begin_migrating(uri):
    """Changes the schema without a pause until `end_migrating`, so a writer cannot succeed by waiting for the last migration."""
    connection = child.connect(uri, timeout=60)

    def migrate(number):
        connection.execute(f"CREATE TABLE migrated_{number}(id INTEGER PRIMARY KEY, name TEXT UNIQUE)")
        if number >= KEPT_TABLES:
            connection.execute(f"DROP TABLE migrated_{number - KEPT_TABLES}")

    def run():
        for number in itertools.count(1):
            if number >= TABLES and child.kept.may_end.is_set():
                return
            try:
                migrate(number)
            except sqlite3.Error as error:
                child.kept.errors.append(f"{error}: {child.last_error(connection)}")
                return

    migrate(0)
    child.kept.errors, child.kept.may_end = [], threading.Event()
    child.kept.migrator = threading.Thread(target=run)
    child.kept.migrator.start()


def end_migrating():
    child.kept.may_end.set()
    child.kept.migrator.join()
    return child.kept.errors


def insert_rows(values):
    for value in values:
        child.sql("INSERT INTO t VALUES(?)", value)


class MigrationsTest(ScratchTest):
    def test_inserts_on_a_follower_and_in_guests_succeed_during_migrations(self):
        """The cluster has one voter, so no election can excuse an error."""
        leader = self.cluster.node("n1")
        leader.run(create_application)
        leader.sql("CREATE TABLE t(x)")
        follower = self.cluster.node("n2", "read=fresh")
        self.assertEqual([], follower.rows())
        writers = [follower, *(self.idle().enter(self.cluster.uri(name, "read=fresh")) for name in ("n2", "n1"))]

        leader.run(begin_migrating, self.cluster.uri("n1"))
        for number, writer in enumerate(writers):
            writer.send(insert_rows, range(number * ROWS, (number + 1) * ROWS))
        outcomes = [writer.outcome() for writer in writers]

        self.assertEqual([], leader.run(end_migrating))
        self.assertEqual([(0, None)] * len(writers), outcomes)
        self.assertEqual(list(range(len(writers) * ROWS)), sorted(follower.rows()))
