"""dqlite-run --single --files with large files that grow or change in place, beside a database that the VFS replicates."""

import contextlib
import pathlib
import re
import sqlite3

import child
from nodes import NODES
from replicated_files import FilesTest, write
from supervising import until

ROWS = 10
LOG_BYTES = 6_000_000
JOURNAL_BYTES = 9 << 20


def open_second_database(path):
    child.second = sqlite3.connect(path, isolation_level=None)
    child.second.executescript("PRAGMA journal_mode = WAL; CREATE TABLE IF NOT EXISTS page(body)")


def add_pages(count):
    for _ in range(count):
        child.second.execute("INSERT INTO page VALUES(randomblob(1000000))")


def check_second_database():
    return child.second.execute("SELECT group_concat(integrity_check), (SELECT count(*) FROM page) FROM pragma_integrity_check").fetchone()


def size_of(path):
    with contextlib.suppress(FileNotFoundError):
        return path.stat().st_size


def append(path, text):
    with open(path, "a") as file:
        file.write(text)


def write_journal(path, text, count=1):
    """Keeps the file open, and not for appending."""
    if not hasattr(child, "journal"):
        child.journal = open(path, "wb", buffering=0)
    child.journal.write(text.encode() * count)


class SecondDatabaseTest(FilesTest):
    def test_an_open_database_that_grows_large_raises_the_feature_level_and_survives_a_killed_machine(self):
        level = "SELECT value FROM dqlite_status WHERE name = 'feature_level'"
        active, program = self.start_machines(NODES, takeover="4s")
        program.run(open_second_database, f"{active}/second.db")
        program.run(add_pages, 1)
        program.insert(1)
        self.assertEqual([5], program.sql(level))

        program.run(add_pages, ROWS - 1)
        program.insert(2)
        until(lambda: program.sql(level) == [6], "feature level 6")
        self.assertNotIn("protected", self.ctl(active, "status").stdout)
        self.kill_machine(active)

        successor, program = self.program_of_run(2)
        program.run(open_second_database, f"{successor}/second.db")
        self.assertEqual(("ok", ROWS), tuple(program.run(check_second_database)))
        self.assertEqual([1, 2], program.rows())


class LogTest(FilesTest):
    def written_bytes(self, name):
        return int(re.search(r"wchar: (\d+)", pathlib.Path(f"/proc/{self.files_process(name)}/io").read_text())[1])

    def test_the_answered_records_of_a_large_open_file_survive_a_killed_machine(self):
        active, program = self.start_machines(NODES, takeover="4s")
        program.run(write_journal, f"{active}/journal", ".", JOURNAL_BYTES)
        for number in range(5):
            program.run(write_journal, f"{active}/journal", str(number))
            program.insert(number)
        self.kill_machine(active)

        successor, _ = self.program_of_run(2)
        self.assertEqual("01234", self.content(f"{successor}/journal")[JOURNAL_BYTES:])

    def test_a_waiter_writes_only_the_end_of_a_log(self):
        log = "a line of the log, 30 letters\n" * (LOG_BYTES // 30)
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        write(self.directory / "n1/app.log", log)
        _, program = self.start_machines(NODES)
        self.expect_content("n2/app.log", log)

        before = self.written_bytes("n2")
        for number in range(10):
            line = f"request {number}\n"
            program.run(append, "n1/app.log", line)
            program.insert(number)
            log += line
            until(lambda: size_of(self.directory / "n2/app.log") == len(log), "the line")  # a file that is being read is replaced whole
        self.expect_content("n2/app.log", log)
        self.assertLess(self.written_bytes("n2") - before, LOG_BYTES // 4)
        self.assertEqual([], self.contents_aside("n2"))
