"""The wheel, installed into an empty folder."""

import zipfile

from cluster import REPOSITORY
from installed import HERE, TIMEOUT_S, InstalledTest, Machine, long_run, python_package, with_module
from manual import code_blocks
from newest import frameworks_python
from processes import PYTHON, SUPPORT, free_port, wait_until
from wheel_sources import parameter_names


class WheelTest(InstalledTest):
    def test_main_job(self):
        self.pip_install(python_package())
        self.check_main_job(with_module(PYTHON, "node.py"))
        self.check_launcher("site/bin/dqlite-run")
        self.check_ctl("site/bin/dqlite-ctl")
        for command in ("dqlite-run", "dqlite-ctl"):
            self.check_completion(f"site/share/bash-completion/completions/{command}", "site/bin/dqlite-ctl")

    def test_the_lines_in_the_manual_write_to_a_new_cluster(self):
        self.pip_install(python_package())
        self.environment["DQLITE_TIMEOUT"] = f"{TIMEOUT_S}s"
        self.output("openssl", "genpkey", "-algorithm", "ed25519", "-out", "cluster.key")
        example, opening = code_blocks("applications.md", "Open the database")
        lines = example.replace('db = sqlite_quorum.connect("app.db")\n', opening)
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        others = []
        for number in range(3):
            (self.directory / f"n{number}").mkdir()
            lines = lines.replace(f"10.0.0.{number + 1}", addresses[number])
        for number in (1, 2):
            command = [PYTHON, HERE / "node.py", f"n{number}/app.db", addresses[number], ",".join(addresses)]
            others.append(Machine(command, cwd=self.directory, env={**self.environment, "DQLITE_TLS": "cluster.key"}))
            self.addCleanup(others[-1].kill)
        self.output(PYTHON, "-c", lines.replace("/var/lib/app", "n0").replace("/etc/dqlite/notes.key", "cluster.key"))
        wait_until(lambda: all(other.run("SELECT text FROM note") == [["hello"]] for other in others), "the row", TIMEOUT_S)

    def test_the_first_machine_of_a_new_cluster_names_the_missing_ones(self):
        self.pip_install(python_package())
        own, *missing = (f"127.0.0.1:{free_port()}" for _ in range(3))
        said = self.output(PYTHON, "-c", f"""import sqlite_quorum, sys
sys.stderr = sys.stdout
for _ in range(2): sqlite_quorum.connect("app.db", listen={own!r}, join={[own, *missing]!r}, commit_timeout="1s")""")
        self.assertEqual([1, 1], [said.count(address) for address in missing], said)

    def test_the_recipes_of_the_manual_and_the_web_example(self):
        self.pip_install(python_package())
        self.environment.update(DQLITE_DATABASE=str(self.directory / "app.db"), DQLITE_TIMEOUT="60s", LD_LIBRARY_PATH="")
        query = "SELECT value FROM dqlite_status WHERE name = 'process'"
        python, = code_blocks("python.md", "sqlite3")
        settings, wsgi = code_blocks("python.md", "Django")
        sqlalchemy, = code_blocks("python.md", "SQLAlchemy and Flask")
        for recipe, execute in ((python, "database.execute"),
                                (f"{settings}import django.conf\ndjango.conf.settings.configure(DATABASES=DATABASES)\ndjango.setup()\n{wsgi}",
                                 "connection.cursor().execute"),
                                (sqlalchemy, "engine.connect().exec_driver_sql")):
            self.assertEqual("host\n", self.output(frameworks_python(), "-c", f"{recipe}print(list({execute}({query!r}))[0][0])"))
        application = (REPOSITORY / "examples/web/app.py").read_text()
        self.assertEqual("host\n", self.output("site/bin/dqlite-run", "--", PYTHON, "-c", f"{application}print(run({query!r})[0][0])"))

    def test_retry_and_the_recipe_for_asyncio(self):
        self.pip_install(python_package())
        self.output(PYTHON, SUPPORT / "retry_checks.py")
        (self.directory / "site/recipe.py").write_text(*code_blocks("python.md", "asyncio"))
        self.environment.update(DQLITE_DATABASE=str(self.directory / "app.db"), DQLITE_TIMEOUT="60s")
        self.output(PYTHON, SUPPORT / "asyncio_checks.py")

    @long_run
    def test_types(self):
        self.pip_install(python_package())
        said = self.output("mypy", "--strict", "-c", "import sqlite_quorum; reveal_type(sqlite_quorum.connect('a', join=['b'], weight=1))")
        self.assertRegex(said, r'Revealed type is "sqlite3\..*Connection"')
        said = self.output("mypy", "--strict", "-c", "import sqlite_quorum as q; reveal_type(q.retry(q.connect('a'), lambda db: db.total_changes)); "
                                                     "reveal_type(q.classify(ValueError()))\nreveal_type(q.NO_QUORUM)")
        self.assertRegex(said, r"(?s)\bint\b.*Literal\['unknown'\].*\bint\b")


class ModuleTest(InstalledTest):
    def python(self, text, *arguments):
        with zipfile.ZipFile(python_package()) as wheel:
            wheel.extractall(self.directory)
        return self.output(PYTHON, "-c", "import os, sqlite3, sys, sqlite_quorum\n" + text, *arguments)

    def test_a_python_that_cannot_load_extensions(self):
        """Imitates Pythons as pyenv builds them: their connections lack the two methods."""
        self.python("""
import functools
class Plain(sqlite3.Connection):
    enable_load_extension = load_extension = property()
sqlite3.connect = functools.partial(sqlite3.connect, factory=Plain)
sqlite_quorum.connect("app.db", commit_timeout="100s").execute("CREATE TABLE t(x)")
""")
        self.assertTrue((self.directory / "dqlite-node").is_dir())

    def test_names_and_values_reach_the_library_as_they_are(self):
        said = self.python("""
sqlite_quorum.connect("/" + os.path.abspath("a ?#%41&.db"), commit_timeout=" 100s ", failure_domain="rack").execute("CREATE TABLE t(x)")
try: sqlite_quorum.connect("app\\0.db")
except ValueError as error: print(error)
""")
        self.assertTrue((self.directory / "a ?#%41&.db").is_file())
        self.assertIn("null byte", said)

    def test_connect_hands_on_each_parameter_and_says_why_it_is_refused(self):
        names = parameter_names()
        names.remove("timeout")  # is that of sqlite3.connect()
        names = [name for name in names if name not in ("failure_domain", "url", "log")]  # have no wrong value
        # Without the equals sign, the value would pass for that of an application under the newer names.
        said = self.python("""
for name in sys.argv[1:]:
    try: sqlite_quorum.connect("app.db", **{name: "[no=good"})
    except sqlite3.OperationalError as error: print(name if "[no=good" in str(error) else error, error.sqlite_errorname)
""", *names)
        self.assertEqual([f"{name} SQLITE_CANTOPEN" for name in names], said.splitlines())
