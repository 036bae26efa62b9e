"""Runs in the guest of power_cut_test.py:  writers.py SEED NAME=PARAMETERS...

Forks one process for each node, whose disk is /mnt/NAME. It reports what has survived, waits for /tmp/write, and then writes until the
power fails. It reports each acknowledgment to the host, where the cut cannot lose it.
"""

import contextlib
import itertools
import json
import os
import random
import shutil
import sqlite3
import sys
import time
import traceback

# SQLITE_BUSY, NO_QUORUM, NOT_LEADER, LEADERSHIP_LOST and NOT_COMMITTED
ELECTION_ERRORS = (5, 10245, 10248, 10506, 10762)
SCHEMA = """BEGIN IMMEDIATE;
    CREATE TABLE IF NOT EXISTS row(writer, number, PRIMARY KEY(writer, number));
    CREATE TABLE IF NOT EXISTS bulk(id INTEGER PRIMARY KEY, data);
    CREATE TABLE IF NOT EXISTS second.last(writer PRIMARY KEY, number);
    COMMIT"""


def column(connection, sql, *values):
    return [row[0] for row in connection.execute(sql, values)]


def check_integrity(connection):
    result = column(connection, "PRAGMA integrity_check")
    assert result == ["ok"], result


class Writer:
    def __init__(self, seed, name, parameters):
        self.name, self.parameters, self.directory = name, parameters, f"/mnt/{name}/data"
        self.dice = random.Random(f"{seed} {name}")
        self.new_names = (f"{name}-{seed}-{number}" for number in itertools.count())

    def report(self, event, value):
        os.write(1, f"!{json.dumps([self.name, event, value])}\n".encode())

    def uri(self, file):
        return f"file:{self.directory}/{file}?vfs=dqlite&subdirectories=1&read=linearizable&timeout=5min&{self.parameters}"

    def connect(self, file):
        return sqlite3.connect(self.uri(file), uri=True, isolation_level=None, timeout=300)

    def attempt(self, action):
        """Returns False if an election has interrupted the action."""
        try:
            action()
            return True
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode not in ELECTION_ERRORS or "join=" not in self.parameters:
                raise
            with contextlib.suppress(MemoryError):  # the transaction has read a commit that the election has lost
                self.main.rollback()
            return False

    def check_plain_file(self):
        """Stock SQLite must be able to use the file as the cut has left it."""
        for suffix in ("", "-journal"):
            with contextlib.suppress(FileNotFoundError):
                shutil.copy(f"{self.directory}/app.db{suffix}", f"/tmp/{self.name}.db{suffix}")
        with contextlib.closing(sqlite3.connect(f"/tmp/{self.name}.db")) as copy:
            check_integrity(copy)

    def has_content(self, tenant):
        with contextlib.closing(self.connect(tenant)) as connection:
            check_integrity(connection)
            return column(connection, "SELECT name FROM sqlite_schema") and column(connection, "SELECT name FROM tenant") == [tenant]

    def recover(self):
        self.main.executescript(SCHEMA)
        check_integrity(self.main)
        rows = dict(self.main.execute("SELECT writer, count(*) FROM row GROUP BY writer"))
        last = dict(self.main.execute("SELECT writer, number FROM second.last"))
        assert rows == last, f"a transaction over two databases is torn: {rows}, {last}"

        if "archive=" in self.parameters:
            self.main.executescript("SELECT dqlite_archive_now(); SELECT dqlite_archive_check()")
        self.tenants = column(self.main, "SELECT name FROM dqlite_databases WHERE name GLOB ?", f"{self.name}-*")
        self.report("recovered", {"rows": rows, "tenants": list(filter(self.has_content, self.tenants))})

    def commit(self):
        size = self.dice.randrange(self.dice.choice((6000, 6000, 6000, 600000)))
        self.main.execute("BEGIN IMMEDIATE")
        number, = column(self.main, "INSERT INTO row SELECT ?1, count(*) + 1 FROM row WHERE writer = ?1 RETURNING number", self.name)
        self.main.execute("REPLACE INTO bulk VALUES(?, randomblob(?))", (self.dice.randrange(16), size))
        self.main.execute("REPLACE INTO second.last VALUES(?, ?)", (self.name, number))
        self.main.execute("COMMIT")
        self.report("committed", number)

    def checkpoint(self):
        self.main.executescript("SELECT dqlite_checkpoint()")

    def vacuum(self):
        self.main.executescript("DELETE FROM bulk WHERE id % 2; VACUUM; SELECT dqlite_checkpoint()")

    def create_tenant(self):
        tenant = next(self.new_names) + self.dice.choice((".db", "/main.db"))
        os.makedirs(os.path.dirname(f"{self.directory}/{tenant}"), exist_ok=True)
        with contextlib.closing(self.connect(tenant)) as connection:
            connection.execute("CREATE TABLE tenant AS SELECT ? AS name", (tenant,))
        self.tenants.append(tenant)
        self.report("created", tenant)

    def create_or_drop_tenant(self):
        if len(self.tenants) <= self.dice.randrange(3):
            return self.create_tenant()
        tenant = self.tenants.pop(0)
        self.report("dropping", tenant)
        column(self.main, "SELECT dqlite_drop(?)", tenant)
        self.report("dropped", tenant)

    def write_forever(self):
        self.check_plain_file()
        self.main = self.connect("app.db")
        self.main.execute("ATTACH ? AS second", (self.uri("second.db"),))
        while not self.attempt(self.recover):
            pass
        while not os.path.exists("/tmp/write"):
            time.sleep(0.1)

        actions = [self.commit] * 36 + [self.create_or_drop_tenant] * 8 + [self.checkpoint] * 3 + [self.vacuum] * 3
        while True:
            self.attempt(self.dice.choice(actions))

    def run(self):
        loader = sqlite3.connect(":memory:")
        try:
            loader.enable_load_extension(True)
            loader.load_extension("/kit/dqlite.so")
            self.write_forever()
        except Exception:
            self.report("failed", traceback.format_exc())


if __name__ == "__main__":
    for node in sys.argv[2:]:
        if os.fork() == 0:  # much faster under emulation than a new interpreter
            Writer(sys.argv[1], *node.split("=", 1)).run()
            os._exit(1)
