"""`dqlite-ctl sql` prints a result of any size in bounded memory."""

import json
import pathlib
import re
import subprocess

from controlling import CTL, ControllingTest
from sharing import TIMEOUT_S
from sql_shell import SqlShell

ROW_BYTES = 100_000


def rows_query(count: int, size: int = ROW_BYTES) -> str:
    """A negative `count` gives an endless result."""
    return f"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT {count}) SELECT i, hex(zeroblob({size // 2})) AS text FROM n"


def peak_memory_mb(process: subprocess.Popen) -> int:
    return int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{process.pid}/status").read_text())[1]) >> 10


class OutputTest(ControllingTest):
    def setUp(self) -> None:
        super().setUp()
        self.host = self.open("n1", "tls=n1.key&idle=10min")
        self.host.sql("CREATE TABLE t(x)")
        self.places = self.here("n1"), self.there("n1")

    def start_sql(self, sql: str, *options: str) -> subprocess.Popen:
        # The limit ends a command that collects an endless result.
        limited = "sh", "-c", 'ulimit -v 3000000; exec "$@"', "sh"
        command = self.enterContext(subprocess.Popen([*limited, CTL, "sql", sql, *options], cwd=self.directory, stdin=subprocess.DEVNULL,
                                                     stdout=subprocess.PIPE, stderr=subprocess.PIPE))
        self.addCleanup(command.kill)
        return command

    def test_an_endless_result_is_printed_in_bounded_memory_until_the_reader_leaves(self) -> None:
        for place in self.places:
            command = self.start_sql(f"{rows_query(-1)}; INSERT INTO t VALUES(1)", *place)
            command.stdout.readline()
            for number in range(1, 151):
                self.assertEqual([b"%d" % number, b"0" * ROW_BYTES], command.stdout.readline().split())
            self.assertLess(peak_memory_mb(command), 200)

            command.stdout.close()
            self.assertNotEqual(0, command.wait())
        self.assertEqual([], self.host.rows())

    def test_a_signal_ends_a_result_that_nobody_reads(self) -> None:
        for place in self.places:
            command = self.start_sql(rows_query(-1), *place)
            command.stdout.readline()
            command.terminate()
            self.assertIn(command.wait(TIMEOUT_S), (-15, 143))

    def test_the_parts_of_a_result_form_one_json_array(self) -> None:
        for place in self.places:
            output = self.run_ctl("sql", f"SELECT 0 AS i; {rows_query(60)}", "--json", *place).stdout
            first, _, second = output.partition("\n")
            self.assertEqual([{"i": 0}], json.loads(first))
            self.assertEqual([{"i": i, "text": "0" * ROW_BYTES} for i in range(1, 61)], json.loads(second))

    def test_a_failure_after_the_first_rows_fails_the_command(self) -> None:
        for place in self.places:
            done = self.run_ctl("sql", rows_query(60) + " WHERE i < 55 OR json('{' || i)", *place, code=1)
            self.assertIn("malformed JSON", done.stderr)
            self.assertIn("\n1 ", done.stdout)

    def test_the_shell_prints_an_endless_result_until_ctrl_c(self) -> None:
        for place in self.places:
            shell = SqlShell(self.directory, *place, parent=("sh", "-c", 'ulimit -v 3000000; exec "$@"', "sh"))
            self.addCleanup(shell.close)
            shell.type(rows_query(-1, 1000) + ";\n")
            shell.expect(r"\n2 +0{1000}")
            shell.type("\x03")
            self.assertIn("interrupted", shell.answer())
            self.assertEqual("n\n0\n", shell.enter("SELECT count(*) AS n FROM t;"))
