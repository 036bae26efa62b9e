"""docs/reference.md agrees with the code: functions, columns, URI parameters, error codes, status names and metrics."""

import re
import subprocess

from child import connect
from cluster import REPOSITORY
from clusters import ClusterTest
from launching import RUN
from nodes import TIMEOUT_S
from processes import ScratchTest, free_port, wait_until
from web import fetch
from wheel_sources import parameter_names

REFERENCE = (REPOSITORY / "docs" / "reference.md").read_text()
TABLES = re.findall(r"^### (dqlite_\w+)$", REFERENCE, re.M)
PRIMARY = {"SQLITE_READONLY": 8, "SQLITE_BUSY": 5, "SQLITE_IOERR": 10, "SQLITE_CANTOPEN": 14}


def rows(heading: str, title: str) -> list[list[str]]:
    """Returns the cells of each table row below `heading`. Only tables count whose first column has this title."""
    found = re.search(rf"^(#+) {heading}\n(.*)", REFERENCE, re.M | re.S)
    assert found, f"there is no heading {heading}"
    level, section = found.groups()
    section = re.split(rf"^#{{1,{len(level)}}} ", section, flags=re.M)[0]
    cells = []
    for table in re.findall(rf"^\| {title} \|.*\n\|[-|]+\|\n((?:\|.*\n)+)", section, re.M):
        cells += [re.split(r" *\| *", row.strip("| ")) for row in table.splitlines()]
    return cells


def names(heading: str, title: str) -> list[str]:
    """Returns everything in backticks in the first column."""
    return [name for row in rows(heading, title) for name in re.findall(r"`([^`]+)`", row[0])]


def signatures() -> list[str]:
    """Returns "name count" for each form of each function, as SQLite reports it: a count of -1 stands for any.

    The entry of a function is a heading with its name, and a text that begins with a call such as `name(a[, b])`.
    """
    found = []
    for name, arguments in re.findall(r"^#### (\w+)\(\)\n\n`\1\((.*?)\)`", REFERENCE, re.M):
        most = len(re.findall(r"\w+", arguments))
        counts = [-1] if "..." in arguments else range(most - arguments.count("["), most + 1)
        found += [f"{name} {count}" for count in counts]
    return found


def amounts(text: str) -> list[int]:
    """Returns the numbers in a text, in milliseconds or bytes if they have a unit."""
    factors = {"ms": 1, "s": 1000, "min": 60_000, "h": 3_600_000, "d": 86_400_000, "day": 86_400_000, "days": 86_400_000, "w": 604_800_000,
               "KB": 1 << 10, "MB": 1 << 20, "GB": 1 << 30, "TB": 1 << 40}
    return [int(number) * factors.get(unit, 1) for number, unit in re.findall(r"(\d+) ?([a-zA-Z]*)", text)]


def declared_parameters() -> dict[str, tuple[bool, str, str]]:
    """Returns whether each parameter is remembered, its values and its default, as dqlite-run prints them from the declarations."""
    table = subprocess.check_output([RUN, "--help"], text=True).partition("those with a *:\n")[2]
    found = re.findall(r"^  (\w+)( \*)? +(.*?)(?:; (.*) by default)?$", table, re.M)
    return {name: (bool(star), values, default) for name, star, values, default in found}


class ParametersTest(ScratchTest):
    def test_the_names_are_the_declared_ones(self):
        self.assertCountEqual(names("URI parameters", "parameter"), declared_parameters())
        self.assertCountEqual(parameter_names(), declared_parameters(), "a declaration is missing from parameter::kAll")

    def test_the_library_reads_each_declared_parameter(self):
        sources = "".join(path.read_text() for module in ("vfs", "extension/node", "extension/server") for path in (REPOSITORY / module).rglob("*.cc"))
        for name in parameter_names():
            self.assertTrue(re.search(rf"parameter::k{name.title().replace('_', '')}\b", sources), name)

    def test_the_values_and_the_defaults_are_the_declared_ones(self):
        declared = declared_parameters()
        for cell, values, default, _ in rows("URI parameters", "parameter"):
            for name in re.findall(r"`(\w+)`", cell):
                _, declared_values, declared_default = declared[name]
                if amounts(declared_values):
                    self.assertEqual(amounts(declared_values), amounts(values), name)
                if values != "see below":
                    words = {word for word in declared_values.split("|") if re.fullmatch("[a-z]+", word)}
                    self.assertEqual(words, set(re.findall(r"(?<!as )`([a-z]+)`", values)) - {"host"}, name)

                if amounts(declared_default):
                    self.assertEqual(amounts(declared_default), amounts(default), name)
                elif declared_default:
                    self.assertEqual(f"`{declared_default}`", default, name)
                else:
                    self.assertIn(default, ("none", "unset", "unlimited", "no network", "`listen`"), name)

    def test_the_stored_parameters_are_the_declared_ones(self):
        exceptions = re.search(r"^(.+\n)+.*The node stores all other parameters", REFERENCE, re.M)[0]
        forgotten = {name for name, (is_remembered, _, _) in declared_parameters().items() if not is_remembered}
        self.assertEqual(forgotten, set(re.findall(r"`(\w+)`", exceptions)))


class ReferenceTest(ScratchTest):
    def setUp(self):
        super().setUp()
        (self.directory / "n1").mkdir()

    def lines(self, sql: str) -> list[str]:
        def program():
            node = connect("file:n1/app.db?vfs=dqlite")
            node.execute("CREATE TABLE IF NOT EXISTS t(x)")
            for row in node.execute(sql):
                print(*row)

        return self.program(program).splitlines()

    def test_the_functions_are_those_of_the_extension(self):
        found = self.lines("SELECT name, narg FROM pragma_function_list WHERE name LIKE 'dqlite%' "
                           "UNION SELECT name, -1 FROM pragma_module_list WHERE name = 'dqlite_query'")
        self.assertCountEqual(signatures(), found)

    def test_the_tables_are_those_of_the_extension(self):
        self.assertCountEqual([*TABLES, "dqlite_query"], self.lines("SELECT name FROM pragma_module_list WHERE name LIKE 'dqlite%'"))

    def test_the_columns_of_tables_are_those_of_the_extension(self):
        for table in set(TABLES) - {"dqlite_status"}:
            self.assertEqual(names(table, "column"), self.lines(f"SELECT name FROM pragma_table_info('{table}')"))

    def test_the_names_in_dqlite_status_are_those_of_the_extension(self):
        self.assertEqual(set(names("dqlite_status", "name")), set(self.lines("SELECT name FROM dqlite_status")))

    def test_the_error_codes_are_those_of_the_code(self):
        text = (REPOSITORY / "codec" / "result_codes.h").read_text()
        defined = {(PRIMARY[primary] | int(extension) << 8, re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).upper())
                   for name, primary, extension in re.findall(r"int k(\w+)\s*=\s*(SQLITE_\w+) \| \((\d+) << 8\);", text)}
        self.assertTrue(defined)
        documented = {(int(code.strip("`")), name) for code, name, *_ in rows("Errors", "code")}
        self.assertEqual(defined, {(code, name) for code, name in documented if code > 255})


class MetricsTest(ClusterTest):
    def test_the_metrics_are_those_of_a_node_with_tls_and_an_archive(self):
        (self.directory / "store").mkdir()
        address = f"127.0.0.1:{free_port()}"
        node = self.open("n1", f"tls=n1.key&http={address}&archive=store")
        node.sql("CREATE TABLE t(x)")
        node.fails("SELECT dqlite_remove(77)")  # dqlite_errors_total has no sample before the first error
        (self.directory / "uploads").mkdir()
        launcher = subprocess.Popen([RUN, "--single", "--files=uploads", "--forward=off", f"--health-check={free_port()}", "--database=n1/app.db",
                                     "--", "sleep", "600"], cwd=self.directory)
        self.addCleanup(launcher.wait)
        self.addCleanup(launcher.terminate)
        wait_until(lambda: fetch(address, "/active")[0] == 200, "a lock, without which its metrics have no samples", TIMEOUT_S)
        wait_until(lambda: "dqlite_files{" in fetch(address, "/metrics")[1], "the status of the files", TIMEOUT_S)
        served = {}
        for name, kind, samples in re.findall(r"^# TYPE (\w+) (\w+)\n((?:\w.*\n)*)", fetch(address, "/metrics")[1], re.M):
            self.assertTrue(samples, f"{name} has no sample, so its labels are unknown")
            served[name] = (kind, set(re.findall(r'[{,](\w+)="', samples)))
        documented = [(name.strip("`"), (kind, set(re.findall(r"\w+", labels)))) for name, kind, labels, _ in rows("Metrics", "metric")]
        self.assertTrue(served)
        self.assertCountEqual(documented, served.items())
