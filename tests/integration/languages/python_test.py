"""The recipes of docs/python.md with the newest Python, Django and SQLAlchemy. django_site is completed with the page's code blocks."""

import os
import pathlib
import re
import shutil
import subprocess

from cluster import REPOSITORY, Cluster, wait_until
from launching import LaunchingTest
from manual import add_python_module, code_blocks, section
from newest import frameworks_python, newest
from processes import SUPPORT

PAGE = "python.md"
SETTINGS_FOR_TESTS = re.search(r"--settings mysite\.(\w+)", section(PAGE, "Tests in Django"))[1]
NODES = ("n1", "n2", "n3")


class ModuleTest(LaunchingTest):
    def setUp(self):
        super().setUp()
        add_python_module(self.directory)

    def check_program(self, *arguments, **variables):
        done = self.execute(newest("python") / "bin/python", *arguments, PYTHONPATH=str(self.directory), **variables)
        self.assertEqual((0, ""), (done.returncode, done.stderr), done.stdout)

    def test_retry_in_each_transaction_mode(self):
        self.check_program(SUPPORT / "retry_checks.py")

    def test_the_recipe_for_asyncio(self):
        (self.directory / "recipe.py").write_text(*code_blocks(PAGE, "asyncio"))
        self.check_program(SUPPORT / "asyncio_checks.py", DQLITE_DATABASE=str(self.database))

    def sqlalchemy(self, text):
        recipe, = code_blocks(PAGE, "SQLAlchemy and Flask")
        return self.output(frameworks_python(), "-c", f"""{recipe}
import sqlalchemy.orm
def classified(*statements):
    try:
        with sqlalchemy.orm.Session(engine) as session, session.begin():
            for sql in statements: session.execute(sqlalchemy.text(sql))
    except sqlalchemy.exc.DBAPIError as error:
        return sqlite_quorum.classify(error)
classified("PRAGMA busy_timeout = 60000", "CREATE TABLE t(x)")
{text}""", DQLITE_DATABASE=str(self.database))

    def test_classify_looks_through_sqlalchemy(self):
        self.assertEqual("None retry\n", self.sqlalchemy("""
other = sqlite_quorum.connect(os.environ["DQLITE_DATABASE"])
other.execute("BEGIN IMMEDIATE")
print(classified("SELECT * FROM missing"), classified("PRAGMA busy_timeout = 1", "INSERT INTO t VALUES(1)"))"""))

    def test_classify_sees_a_failed_commit_of_sqlalchemy(self):
        self.assertEqual("retry\nunknown\n", self.sqlalchemy("""
for how in ("not committed", "unknown"):
    with engine.connect() as connection:
        connection.connection.driver_connection.execute("SELECT dqlite_fail_commit(?)", [how]).fetchall()
    print(classified("INSERT INTO t VALUES(1)"))"""))


class DjangoTest(LaunchingTest):
    def setUp(self):
        super().setUp()
        add_python_module(self.directory)
        shutil.copy(REPOSITORY / "examples/web/django_middleware.py", self.directory)
        site = self.directory / "shop"
        shutil.copytree(pathlib.Path(__file__).with_name("django_site") / "shop", site)
        (site / "management/commands").mkdir(parents=True)
        settings_for_tests, tests = code_blocks(PAGE, "Tests in Django")
        own_settings = 'INSTALLED_APPS = ["django.contrib.contenttypes", "django.contrib.auth", "shop"]\nSECRET_KEY = "for tests"\n'
        files = {"settings.py": code_blocks(PAGE, "Django")[0] + own_settings, f"{SETTINGS_FOR_TESTS}.py": settings_for_tests, "tests.py": tests,
                 "retries.py": code_blocks(PAGE, "Retries in Django")[0],
                 "management/commands/locked_migrate.py": code_blocks(PAGE, "Migrations in Django")[0]}
        for name, text in files.items():
            (site / name).write_text(text)

    def run_tests(self, label):
        """The variables of production are set, and must have no effect."""
        done = self.execute(frameworks_python(), "-m", "django", "test", "--settings", f"shop.{SETTINGS_FOR_TESTS}", label,
                            DQLITE_DATABASE=str(self.database), DQLITE_ARCHIVE=str(self.directory / "archive"))
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertRegex(done.stderr, r"\nRan [1-9]\d* tests .*\n\nOK\nDestroying test database.*\n$")
        self.assertEqual([], [*self.database.parent.iterdir(), *self.directory.glob("archive")])

    def test_the_middleware_answers_503_only_if_nothing_was_committed(self):
        self.run_tests("shop.checks.MiddlewareTest")

    def test_the_middleware_after_failed_commits(self):
        self.run_tests("shop.checks.FailedCommitTest")

    def test_the_tests_of_the_manual(self):
        self.run_tests("shop.tests")

    def test_the_settings_for_tests_do_not_disturb_a_run_without_them(self):
        """Django imports every test*.py of the project while it looks for tests."""
        (self.directory / "shop/test_plain.py").write_text("import django.test\nclass PlainTest(django.test.TestCase):\n    def test(self): pass\n")
        done = self.execute(frameworks_python(), "-m", "django", "test", "--settings", "shop.settings", "-k", "PlainTest", "shop",
                            DQLITE_DATABASE=str(self.database))
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertIn("Ran 1 test ", done.stderr)

    def start_migrator(self, name, before_stock):
        variables = {"DQLITE_DATABASE": f"{self.directory}/{name}/app.db", "DQLITE_TIMEOUT": "60s", "BEFORE_STOCK": before_stock}
        # The file shows that the migrator has reached the lock.
        program = ("import django.core.management, django.db, pathlib, sys\ndjango.setup()\n"
                   "def announce(execute, sql, *rest):\n"
                   "    if 'dqlite_lock' in sql: pathlib.Path(sys.argv[1] + '.started').touch()\n"
                   "    return execute(sql, *rest)\n"
                   "with django.db.connection.execute_wrapper(announce): django.core.management.execute_from_command_line(['', 'locked_migrate'])")
        process = subprocess.Popen([frameworks_python(), "-c", program, name], cwd=self.directory, text=True,
                                   env={**os.environ, **variables, "DJANGO_SETTINGS_MODULE": "shop.settings"},
                                   stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.enterContext(process)
        self.addCleanup(process.kill)
        return process

    def test_three_migrators_succeed_and_each_migration_runs_once(self):
        cluster = Cluster(self.directory, timeout=100)
        self.addCleanup(cluster.end)
        for name in NODES:
            join = "" if name == "n1" else f"&join={cluster.address('n1')}"
            self.assertEqual([], cluster.open(name, f"timeout=60s&listen={cluster.address(name)}{join}"))
            if name == "n1":
                self.assertEqual([], cluster.run(name, "PRAGMA user_version = 1;"))  # the first write creates the cluster
        for name in NODES:
            cluster.wait_answer(name, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter';", ["3"])

        # The data migration stays unfinished until all three have started.
        migrators = [self.start_migrator(name, "import os, time\nwhile not os.path.exists('continue'): time.sleep(0.01)") for name in NODES]
        wait_until(lambda: all((self.directory / f"{name}.started").exists() for name in NODES), "three migrators", 100)
        (self.directory / "continue").touch()
        outputs = [migrator.communicate()[0] for migrator in migrators]

        self.assertEqual([0, 0, 0], [migrator.returncode for migrator in migrators], outputs)
        self.assertEqual([0, 0, 1], sorted(output.count("Applying shop.0002_stock... OK") for output in outputs), outputs)
        self.assertEqual(2, sum("No migrations to apply" in output for output in outputs), outputs)
        for name in NODES:
            cluster.wait_answer(name, "SELECT count(*) FROM shop_stock; SELECT DISTINCT count(*) FROM django_migrations GROUP BY app, name;", ["1", "1"])

    def test_a_migration_that_closes_the_connection_does_not_continue_without_the_lock(self):
        migrator = self.start_migrator("n1", "editor.connection.close()")
        self.assertIn("migration lock lost", migrator.communicate()[0])
        self.assertEqual(1, migrator.returncode)
        self.assertEqual("0\n", self.launched("sqlite3", "n1/app.db", "SELECT count(*) FROM shop_stock"))
