"""The tables of docs/reference.md agree with the code: functions, columns, URI parameters, error codes, status names."""

import re
import sys

from processes import ScratchTest
from cluster import REPOSITORY

sys.path.append(str(REPOSITORY / "tests" / "released"))
from interface import parameters  # noqa: E402

# The page without its examples, which sql-tests/run.py tests.
REFERENCE = re.sub(r"^```.*?^```\n", "", (REPOSITORY / "docs" / "reference.md").read_text(), flags=re.M | re.S)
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


def signature(text: str) -> tuple[str, int]:
    """Returns the name and the number of arguments as SQLite reports it: -1 stands for any."""
    name, _, arguments = text.rstrip(")").partition("(")
    return name, -1 if "..." in arguments else len(arguments.split(",")) if arguments else 0


class ReferenceTest(ScratchTest):
    def setUp(self):
        super().setUp()
        (self.directory / "n1").mkdir()

    def lines(self, sql: str) -> list[str]:
        return self.program(f"""
node = connect("file:n1/app.db?vfs=dqlite")
node.execute("CREATE TABLE IF NOT EXISTS t(x)")
for row in node.execute({sql!r}): print(*row)
""").splitlines()

    def test_the_functions_are_those_of_the_extension(self):
        found = self.lines("SELECT name, narg FROM pragma_function_list WHERE name LIKE 'dqlite%' "
                           "UNION SELECT name, -1 FROM pragma_module_list WHERE name = 'dqlite_query'")
        documented = {"{} {}".format(*signature(text)) for text in names("Functions", "function")}
        self.assertEqual(documented, set(found))

    def test_the_tables_are_those_of_the_extension(self):
        self.assertEqual(set(names("Tables", "table")),
                         set(self.lines("SELECT name FROM pragma_module_list WHERE name LIKE 'dqlite%'")))

    def test_the_columns_of_tables_are_those_of_the_extension(self):
        for table in ("dqlite_cluster", "dqlite_health", "dqlite_verify", "dqlite_history", "dqlite_archive"):
            self.assertEqual(names(table, "column"), self.lines(f"SELECT name FROM pragma_table_info('{table}')"))

    def test_the_names_in_dqlite_status_are_those_of_the_extension(self):
        self.assertEqual(set(names("dqlite_status", "name")), set(self.lines("SELECT name FROM dqlite_status")))

    def test_the_uri_parameters_are_those_the_extension_asks_for(self):
        asked = (REPOSITORY / "vfs/options/open_request.cc").read_text()
        self.assertEqual(parameters(), set(re.findall(r'"([a-z_]+)"', asked))
                         - {"local", "linearizable", "immutable", "nolock", "on", "off", "drop", "latest", "required", "none", "standby"})
        self.assertEqual(set(names("URI parameters", "parameter")), parameters())

    def test_the_error_codes_are_those_of_the_code(self):
        text = (REPOSITORY / "vfs" / "sqlite" / "error_codes.h").read_text()
        defined = {(PRIMARY[primary] | int(extension) << 8, re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).upper())
                   for name, primary, extension in re.findall(r"int k(\w+)\s*=\s*(SQLITE_\w+) \| \((\d+) << 8\);", text)}
        self.assertTrue(defined)
        documented = {(int(code.strip("`")), name) for code, name, *_ in rows("Errors", "code")}
        self.assertEqual(defined, {(code, name) for code, name in documented if code > 255})
