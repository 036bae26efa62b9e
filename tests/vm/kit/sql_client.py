"""Runs in the guest of power_cut_test.py, as a client of the static SQL server.

    sql_client.py create FILE      creates a database of 9 MiB with the server as a command-line tool
    sql_client.py check HOST       prints the number of transactions that the forwarder on HOST serves, or fails if they are damaged
    sql_client.py write HOST SEED  commits until the power fails, and reports each answer to the host

Each transaction has a number. It fills a range of slots with that number's letter, records the range, and appends the number to an ordinary file.
"""

import json
import os
import random
import socket
import subprocess
import sys
import traceback

SLOTS = 320
CONTENT = "printf('%.*c', 30000, char(65 + {} % 26))"
NEWEST = "(SELECT max(number) FROM change)"
SCHEMA = f"""CREATE TABLE change(number INTEGER PRIMARY KEY, first, last);
    CREATE TABLE slot(id INTEGER PRIMARY KEY, number, content);
    CREATE INDEX by_number ON slot(number);
    INSERT INTO change VALUES(0, 0, {SLOTS});
    WITH RECURSIVE n(id) AS (VALUES(0) UNION ALL SELECT id + 1 FROM n LIMIT {SLOTS}) INSERT INTO slot SELECT id, 0, {CONTENT.format(0)} FROM n"""
CORRECT_SLOTS = f"""SELECT count(*) FROM slot
    WHERE content = {CONTENT.format('number')} AND number = (SELECT max(number) FROM change WHERE id BETWEEN first AND last)"""
MAINTENANCE = [f"PRAGMA wal_checkpoint({mode})" for mode in ("PASSIVE", "RESTART", "TRUNCATE")] + [".close"]


class Connection:
    def __init__(self, host):
        self.stream = socket.create_connection((host, 8080)).makefile("rw")

    def ask(self, sql):
        """Returns the columns of the last row."""
        print(" ".join(sql.split()), file=self.stream, flush=True)
        answer = self.stream.readline()
        if not answer.endswith("\n"):
            raise ConnectionError("the connection was closed before the answer")
        result, *columns = answer[:-1].split("\t")
        assert result == "ok", f"{sql}: {answer}"
        return columns


def report(event, value):
    os.write(1, f"!{json.dumps([event, value])}\n".encode())


def create(file):
    subprocess.run(["/kit/sql_server", file, SCHEMA], check=True)


def check(host):
    server = Connection(host)
    problems = server.ask("SELECT group_concat(integrity_check) FROM pragma_integrity_check")
    assert problems == ["ok"], problems
    correct, = server.ask(CORRECT_SLOTS)
    assert int(correct) == SLOTS, f"only {correct} slots have the content of their last transaction"

    count, newest, file = server.ask("SELECT count(*) - 1, max(number), (SELECT file FROM pragma_database_list) FROM change")
    assert count == newest, f"only {count} of {newest} transactions are left"
    with open(os.path.join(os.path.dirname(file), "numbers")) as numbers:
        missing = set(range(1, int(newest) + 1)) - set(map(int, numbers))
    assert not missing, f"the ordinary file is older than the database, and lacks {missing}"
    print(newest)


def commit(server, dice):
    first = dice.randrange(SLOTS)
    last = first + dice.choice((0, 0, 0, 3, 30))
    number, = server.ask(f"""BEGIN;
        INSERT INTO change VALUES({NEWEST} + 1, {first}, {last});
        UPDATE slot SET number = {NEWEST}, content = {CONTENT.format(NEWEST)} WHERE id BETWEEN {first} AND {last};
        SELECT append_file('numbers', {NEWEST} || char(10));
        COMMIT;
        SELECT {NEWEST}""")
    report("committed", int(number))


def write(host, seed):
    dice = random.Random(seed)
    try:
        server = Connection(host)
        while True:
            commit(server, dice)
            if dice.random() < 0.15:
                server.ask(dice.choice(MAINTENANCE))
    except Exception:
        report("failed", traceback.format_exc())


if __name__ == "__main__":
    {"create": create, "check": check, "write": write}[sys.argv[1]](*sys.argv[2:])
