"""One program in each language: a node that joins, reads, writes, and exits cleanly."""

import os
import subprocess

from cluster import EXTENSION, REPOSITORY, Cluster
from launching import RUN, LaunchingTest
from newest import frameworks_python

PROGRAMS = REPOSITORY / "examples" / "languages"


class LanguagesTest(LaunchingTest):
    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.directory, timeout=100)
        self.addCleanup(self.cluster.end)
        self.cluster.open("n1", f"timeout=60s&listen={self.cluster.address('n1')}")
        self.cluster.run("n1", "CREATE TABLE note(id INTEGER PRIMARY KEY, text); INSERT INTO note(text) VALUES('from the shell');")

    def check(self, *command, extension=EXTENSION):
        """Runs the program twice. The second run finds the directory free, and the data of the first one."""
        (self.directory / "n2").mkdir()
        uri = (f"file:{self.directory}/n2/app.db?vfs=dqlite&timeout=60s&listen={self.cluster.address('n2')}"
               f"&join={self.cluster.address('n1')}")
        said = subprocess.run([*command, extension, uri, "from outside"], capture_output=True, text=True, timeout=120)
        self.assertEqual((0, ""), (said.returncode, said.stderr))
        self.assertIn("1: from the shell\n", said.stdout)
        self.assertEqual(["from the shell", "from outside"], self.cluster.run("n1", "SELECT text FROM note;"))
        again = subprocess.run([*command, extension, uri], capture_output=True, text=True, timeout=120)
        self.assertEqual((0, "1: from the shell\n2: from outside\n", ""), (again.returncode, again.stdout, again.stderr))

    def test_php(self):
        self.check("php", "-d", f"sqlite3.extension_dir={EXTENSION.parent}", PROGRAMS / "notes.php", extension=EXTENSION.name)

    def test_ruby(self):
        self.check("ruby", PROGRAMS / "notes.rb")

    def test_perl(self):
        self.check("perl", PROGRAMS / "notes.pl")

    def test_go(self):
        self.check(REPOSITORY / "build" / "notes_in_go")

    def test_django(self):
        """Django's migrations change tables in every way that SQLite has."""
        (self.directory / "n2").mkdir()
        environment = dict(os.environ, PYTHONPATH=str(PROGRAMS), DJANGO_SETTINGS_MODULE="django_settings",
                           DQLITE_DATABASE=f"{self.directory}/n2/app.db", DQLITE_TIMEOUT="60s")

        def django(*arguments):
            done = subprocess.run([RUN, "--", frameworks_python(), "-m", "django", *arguments], env=environment, capture_output=True, text=True,
                                  timeout=120)
            self.assertEqual((0, ""), (done.returncode, done.stderr))
            return done.stdout
        self.assertIn("Applying auth.0001_initial... OK", django("migrate"))
        said = django("shell", "--no-imports", "-c", "from django.contrib.auth.models import User; from django.db import transaction\n"
                      "with transaction.atomic(): print(User.objects.count(), User.objects.create(username='ada'))")
        self.assertEqual("0 ada\n", said)
        self.checkpoint("n2/app.db")
        self.assertEqual(["ada", "ok"], self.stock("n2/app.db", "SELECT username FROM auth_user; PRAGMA integrity_check"))
