"""Each driver's recipe, taken from docs/frameworks.md or docs/node.md, joins a cluster and writes while another node has the write lock."""

import os
import re
import subprocess
import textwrap

from cluster import EXTENSION, Cluster, wait_until
from javascript import JavaScriptRuntimes, node_recipe
from manual import add_python_module, code_blocks, section
from newest import frameworks_python
from processes import IS_LONG, PYTHON

INSERT = "INSERT INTO note VALUES('from the recipe')"
WAITING = "SELECT value LIKE '% 1 writer%' FROM dqlite_status WHERE name = 'database';"
READ_URI = 'import os\nuri = os.environ["URI"]\n'
WITHOUT_PACKAGES = "Without the wheel or the npm package"


def recipes(heading):
    return code_blocks("frameworks.md", heading)


def with_uri(driver):
    """Returns the code with which the table says that the driver opens a URI."""
    return re.search(rf"^\| {driver} \| `(.*?)`", section("frameworks.md", "Opening a URI"), re.M)[1]


class RecipesTest(JavaScriptRuntimes):
    def check(self, name, text, *command):
        """Saves `text` as `name`, and runs it with `command`. A recipe that imports a package cannot find the library by name.
        A text that reads the variable URI gets no DQLITE_DATABASE."""
        if "import sqlite_quorum" in text:
            add_python_module(self.directory)
        has_package = "import sqlite_quorum" in text or "from 'sqlite-quorum'" in text
        cluster = Cluster(self.directory, timeout=100)
        self.addCleanup(cluster.end)
        cluster.open("n1", f"timeout=60s&listen={cluster.address('n1')}")
        self.assertEqual([], cluster.run("n1", "CREATE TABLE note(text); BEGIN IMMEDIATE; INSERT INTO note VALUES('from the shell');"))
        (self.directory / name).write_text(text)
        database = self.directory / "n2" / "app.db"
        database.parent.mkdir()
        database.touch()
        location = {"URI": f"file:{database}?vfs=dqlite"} if '"URI"' in text else {"DQLITE_DATABASE": str(database)}
        variables = {**location, "DQLITE_TIMEOUT": "60s",
                     "DQLITE_LISTEN": cluster.address("n2"), "DQLITE_JOIN": cluster.address("n1"),
                     "LD_LIBRARY_PATH": "" if has_package else str(EXTENSION.parent)}
        with subprocess.Popen([*command, name], cwd=self.directory, env={**os.environ, **variables}, text=True,
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as program:
            try:
                wait_until(lambda: program.poll() is not None or cluster.run("n1", WAITING) == ["1"], "the recipe to wait", 100)
                self.assertEqual([], cluster.run("n1", "COMMIT;"))
                self.assertEqual(("", 0), (program.communicate(timeout=100)[0], program.returncode))
            finally:
                program.kill()
        self.assertEqual(["from the shell", "from the recipe"], cluster.run("n1", "SELECT text FROM note;"))

    def check_php(self, text):
        self.check("recipe.php", f"<?php {text}", "php", "-d", f"sqlite3.extension_dir={EXTENSION.resolve().parent}")

    def test_python(self):
        recipe, = code_blocks("python.md", "sqlite3")
        self.check("recipe.py", f'{recipe}database.execute("{INSERT}")\ndatabase.commit()', PYTHON)

    def check_django(self, settings, wsgi):
        self.check("recipe.py", f"import django.conf\n{settings}django.conf.settings.configure(DATABASES=DATABASES)\ndjango.setup()\n"
                                f'{wsgi}connection.cursor().execute("{INSERT}")', frameworks_python())

    def test_django(self):
        self.check_django(*code_blocks("python.md", "Django"))

    def test_django_with_a_uri(self):
        settings, wsgi = code_blocks("python.md", "Django")
        self.check_django(READ_URI + re.sub('"NAME".*', with_uri("Django") + ",", settings), wsgi)

    def check_sqlalchemy(self, recipe):
        self.check("recipe.py", f'{recipe}with engine.begin() as each: each.exec_driver_sql("{INSERT}")', frameworks_python())

    def test_sqlalchemy(self):
        self.check_sqlalchemy(*code_blocks("python.md", "SQLAlchemy and Flask"))

    def test_sqlalchemy_with_a_uri(self):
        recipe, = code_blocks("python.md", "SQLAlchemy and Flask")
        self.check_sqlalchemy(READ_URI + re.sub("create_engine.*", with_uri("SQLAlchemy"), recipe))

    def test_python_without_the_wheel(self):
        recipe, = code_blocks("python.md", "sqlite3")
        recipe = recipe.replace("import sqlite_quorum\n", "").replace("sqlite_quorum.load()\n", recipes(WITHOUT_PACKAGES)[0])
        self.check("recipe.py", f'{recipe}database.execute("{INSERT}")\ndatabase.commit()', PYTHON)

    def test_php(self):
        self.check_php(f'{recipes("PHP and Laravel")[0]}$database->exec("{INSERT}");')

    def check_doctrine(self, doctrine):
        load = recipes("PHP and Laravel")[0].splitlines()[0]
        self.check_php(f"require 'Doctrine/DBAL/autoload.php'; use Doctrine\\DBAL\\DriverManager; {load}"
                       f'{doctrine}$doctrine->executeStatement("{INSERT}");')

    def test_doctrine(self):
        self.check_doctrine(recipes("PHP and Laravel")[1])

    def test_doctrine_with_a_uri(self):
        doctrine = recipes("PHP and Laravel")[1].replace("'path' => getenv('DQLITE_DATABASE')", with_uri("Doctrine"))
        self.check_doctrine(f'$uri = getenv("URI"); {doctrine}')

    def test_laravel(self):
        if not IS_LONG:
            self.skipTest("Laravel is installed with DQLITE_LONG=1")
        self.check_php(f"""require 'Illuminate/Database/autoload.php'; {recipes("PHP and Laravel")[0].splitlines()[0]}
            $manager = new Illuminate\\Database\\Capsule\\Manager;
            $manager->addConnection(['driver' => 'sqlite', 'database' => getenv('DQLITE_DATABASE')]);
            $manager->getConnection()->insert("{INSERT}");""")

    def test_ruby(self):
        recipe, = recipes("Ruby")
        self.check("recipe.rb", f"require 'sqlite3'\n{recipe}database.execute(\"{INSERT}\")", "ruby")

    def check_rails(self, configuration, initializer):
        """Active Record runs without the rest of Rails, so the test calls the block of after_initialize."""
        (self.directory / "database.yml").write_text(configuration)
        self.check("recipe.rb", textwrap.dedent("""
            %w[active_record erb yaml].each { |name| require name }
            ActiveRecord::Base.establish_connection(YAML.load(ERB.new(File.read('database.yml')).result)['production'])
            """) + initializer.replace("Rails.application.config.after_initialize", "tap") + f'ActiveRecord::Base.connection.execute("{INSERT}")', "ruby")

    def test_rails(self):
        self.check_rails(*recipes("Rails"))

    def test_rails_with_a_uri(self):
        configuration, initializer = recipes("Rails")
        self.check_rails(f"{configuration.replace('DQLITE_DATABASE', 'URI')}  {with_uri('Ruby, Rails')}\n", f'ENV.fetch("URI")\n{initializer}')

    def test_perl(self):
        recipe, = recipes("Perl")
        self.check("recipe.pl", f'use DBI;\n{recipe}$database->do("{INSERT}") or exit 1;', "perl")

    def test_go(self):
        recipe, = recipes("Go")
        self.check("recipe.go", 'package main\nimport ("database/sql"; "os"; "github.com/mattn/go-sqlite3")\n'
                                f'func main() {{\n{recipe}if _, err := database.Exec("{INSERT}"); err != nil {{ panic(err) }}\n}}',
                   "go", "run", "-tags", "libsqlite3")

    def check_node(self, recipe):
        self.check("recipe.mjs", f'{recipe}database.exec("{INSERT}")', *self.node())

    def test_node_sqlite(self):
        self.check_node(node_recipe())

    def test_node_sqlite_without_the_npm_package(self):
        self.check_node(re.sub(r"import { load }.*\n\nload.*\n", recipes(WITHOUT_PACKAGES)[1], node_recipe()))

    def test_better_sqlite3(self):
        self.add_module("better-sqlite3")
        self.check_node(node_recipe("better-sqlite3"))

    def test_better_sqlite3_with_a_uri(self):
        self.add_module("better-sqlite3")
        recipe = node_recipe("better-sqlite3").replace("new Database(process.env.DQLITE_DATABASE)", with_uri("better-sqlite3"))
        self.check("recipe.mjs", f'const uri = process.env["URI"]\n{recipe}database.exec("{INSERT}")', "env", "SQLITE_USE_URI=1", *self.node())

    def check_client(self, runtime):
        recipe, = code_blocks("node.md", "The client")
        self.check("recipe.mjs", f'{recipe}await client.execute("{INSERT}")', *runtime)

    def test_the_asynchronous_client(self):
        self.check_client(self.node())

    def test_the_asynchronous_client_in_bun(self):
        self.check_client(self.bun())

    def test_the_module_sqlite3(self):
        self.add_module("sqlite3")
        recipe, = code_blocks("node.md", "The sqlite3 module")
        self.check("recipe.mjs", f'{recipe}database.run("{INSERT}")', *self.node())

    def test_bun(self):
        recipe, = recipes("Bun")
        self.check("recipe.mjs", f'{recipe}database.exec("{INSERT}")', *self.bun())
