#!/usr/bin/python3
"""Writes a small archive with the current build or with EXTENSION, once plain and once encrypted, and records what it must give.

    archive_write.py FOLDER [EXTENSION]

Run it once for each release and each new format. archive_format_test.py reads the archives with every later build.
"""

import hashlib
import json
import pathlib
import sys

from states import HERE, pack

sys.path.insert(0, str(HERE.parent / "process" / "support"))
from archiving import DAY, EXTENSION, MINUTE, ArchiveTest  # noqa: E402

SETTINGS = {"plain": {}, "encrypted": {"key": bytes(range(32)).hex()}}
# Several entries of the Raft log, which compress well because all rows are equal.
LARGE = ("WITH once AS MATERIALIZED (SELECT randomblob(3600) AS x), s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < 700) "
         "INSERT INTO third.t SELECT x FROM once, s")


class Writer(ArchiveTest):
    def process(self, machine, prefix=(), extension=EXTENSION):
        return super().process(machine, prefix, pathlib.Path(sys.argv[2]).resolve() if sys.argv[2:] else extension)


def digest(content: bytes) -> str:
    """Leaves out the file's header, which names the version of SQLite."""
    return hashlib.sha256(content[100:]).hexdigest()


def observe(test: ArchiveTest, states: list[dict]) -> dict:
    """Returns what the archive of `test` says about itself and about these states."""
    def restore(number: int, state: dict) -> dict:
        (text,), = test.visitor.query("SELECT dqlite_restore(?, ?, ?, ?)", f"{number}.db", state["position"], str(test.settings), state["database"])
        return {key: json.loads(text)[key] for key in ("position", "time", "checksum")}

    def history(database: str) -> list[str]:
        rows = test.visitor.query("SELECT time, position, before, name, inserted, updated, deleted FROM dqlite_history('2000-01-01', 'latest', ?, ?)",
                                  str(test.settings), database)
        return ["|".join(map(str, row)) for row in rows]

    return {"spans": [list(row) for row in test.spans("cluster_id, first_time, last_time, position, bytes, drill_time, drill_problem")],
            "restores": [restore(number, state) for number, state in enumerate(states)],
            "history": {database: history(database) for database in ("app.db", "second.db")}}


def write_transactions(test: ArchiveTest) -> None:
    node = test.alone()
    test.wait(lambda: test.objects("drill"), "the drill")
    for schema in ("second", "third"):
        node.attach(f"{schema}.db", schema)
        node.sql(f"CREATE TABLE {schema}.t(x)")
    test.write(node, 20)
    for statement in ("BEGIN IMMEDIATE", "SELECT dqlite_transaction()", "INSERT INTO main.t VALUES('both')", "INSERT INTO second.t VALUES('both')", "COMMIT"):
        node.sql(statement)
    test.keep(node)
    test.keep(node, "second")
    node.sql(LARGE)
    test.keep(node, "third")
    for statement in ("DETACH third", "SELECT dqlite_drop('third.db')", "UPDATE main.t SET x = 'changed'"):
        node.sql(statement)
    test.keep(node)
    node.sql("SELECT dqlite_checkpoint()")
    node.archive_now()
    test.advance(DAY + MINUTE)
    test.wait(lambda: len(test.objects("base")) == 2, "the second base")
    test.write(node, 6000, "second.t")
    node.sql("DELETE FROM main.t")
    test.keep(node)
    test.end("n1")
    test.check_whole()
    if not test.objects("origin"):  # a version that writes format 1
        return
    # The second start goes back behind the first one's last transaction.
    for name, at in (("n2", "latest"), ("n3", -2), ("n4", "latest")):
        node = test.open(name, parameters=f"&restore={at if at == 'latest' else test.states[at].position}")
        test.write(node, 20)
        test.write(node, 20)
        test.end(name)
    test.check_restores()


def main() -> None:
    folder = pathlib.Path(sys.argv[1])
    folder.mkdir()
    for name, settings in SETTINGS.items():
        test = Writer()
        test.setUp()
        try:
            test.configure(every="1h", **settings)
            write_transactions(test)
            states = [{"position": state.position, "time": state.time, "database": state.database, "digest": digest(state.content)}
                      for state in test.states]
            (folder / f"{name}.json").write_text(json.dumps({"settings": settings, "states": states, **observe(test, states)}, indent=1) + "\n")
            pack(test.directory, ["store"], folder / f"{name}.tar.xz")
        finally:
            test.doCleanups()


if __name__ == "__main__":
    main()
