"""The codes, classify() and retry() of the Python module, and their recipes in docs/python.md.

applications_test.py has real failovers, and tests/integration/languages has the newest Python, Django and SQLAlchemy.
"""

import re

from launching import LaunchingTest
from manual import add_python_module, code_blocks, run_blocks, section
from processes import PYTHON, SUPPORT

ADD_NOTE, = code_blocks("python.md", "Retries")
ASYNCIO, = code_blocks("python.md", "asyncio")


class PythonModuleTest(LaunchingTest):
    def setUp(self):
        super().setUp()
        add_python_module(self.directory)

    def check_program(self, name, **variables):
        done = self.execute(PYTHON, SUPPORT / name, PYTHONPATH=str(self.directory), **variables)
        self.assertEqual((0, ""), (done.returncode, done.stderr), done.stdout)

    def test_the_codes_are_those_of_the_reference(self):
        def program():
            module = run_blocks("import sqlite_quorum").sqlite_quorum
            print(sorted((str(getattr(module, name)), name) for name in module.__all__ if name.isupper()))

        documented = re.findall(r"^\| `(\d{5})` \| (\w+) ", section("reference.md", "Errors"), re.M)
        self.assertEqual(f"{sorted(documented)}\n", self.program(program))

    def test_retry_in_each_transaction_mode(self):
        self.check_program("retry_checks.py")

    def test_the_recipe_for_asyncio(self):
        (self.directory / "recipe.py").write_text(ASYNCIO)
        self.check_program("asyncio_checks.py", DQLITE_DATABASE=str(self.database))

    def test_retry_commits_once_after_each_planned_failure(self):
        def program():
            recipe = run_blocks(ADD_NOTE)
            db = recipe.sqlite_quorum.connect("app.db", commit_timeout="60s", timeout=60)
            db.execute("CREATE TABLE note(id INTEGER PRIMARY KEY, text)")
            for how in ("not committed", "unknown", "unknown but committed"):
                db.execute("SELECT dqlite_fail_commit(?)", [how]).fetchall()
                print(recipe.add_note(db, how))
            for how in ("unknown", "unknown but committed"):
                db.execute("SELECT dqlite_fail_commit(?)", [how]).fetchall()
                recipe.sqlite_quorum.retry(db, lambda db: db.execute("REPLACE INTO note VALUES(?, 'idempotent')", [len(how)]), idempotent=True)
            print(*(text for text, in db.execute("SELECT text FROM note ORDER BY id")), sep=",")

            db.execute("SELECT dqlite_fail_commit('not committed')").fetchall()
            try:
                recipe.sqlite_quorum.retry(db, lambda db: db.execute("DELETE FROM note"), timeout=0)
            except Exception as error:
                print(error.sqlite_errorcode, "dqlite_fail_commit" in error.__notes__[0])

        self.assertEqual("1\nNone\nNone\nnot committed,unknown but committed,idempotent,idempotent\n10762 True\n", self.program(program))
