"""The commands of the README, and the first steps of the pages to which it leads, run as they are printed.

sql-tests/scripts_test.py runs the tour, which is in the README's code blocks without a language. tests/integration/setup runs the tutorial.
"""

import re
import shlex
import unittest

from manual import add_python_module, blocks
from network_machines import KEY, NetworkMachinesTest
from processes import PYTHON, REPOSITORY

README = "../README.md"
START, = blocks("without-setup.md", "From one server to three")
DATABASE = "--database /var/lib/app/app.db"
INSTALL = "sudo cmake --install build\n"  # the files of the README's package, which tests/packages makes and installs


class CoverageTest(unittest.TestCase):
    def test_the_readme_has_only_the_code_blocks_that_tests_run(self):
        text, fenced = (REPOSITORY / "README.md").read_text(), re.compile(r"^```(\w*)\n.*?^```", re.MULTILINE | re.DOTALL)
        self.assertEqual(["text", "sh"], [language for language in fenced.findall(text) if language])
        self.assertIn("+------", *blocks(README, language="text"))  # a diagram
        self.assertNotRegex(fenced.sub("", text), r"```|~~~|\n\n {4}")

    def test_the_readme_installs_as_the_page_install_does(self):
        commands = re.sub(r" *#.*", "", *blocks(README))
        self.assertEqual("examples/cluster.sh\ntests/run.sh --quick\ntests/run.sh\n" + blocks("install.md")[0], commands)


class ReadmeTest(NetworkMachinesTest):
    HAS_KEY = True

    def installed(self, count):
        machines = [self.machine(number + 1) for number in range(count)]
        for machine in machines:
            machine.run(INSTALL)
        return machines

    def test_an_unmodified_program_and_the_python_lines_share_a_database(self):
        first, *others = machines = self.installed(3)
        for machine in machines:
            machine.run("sudo install -d -o nobody /var/lib/app")
        for machine in others:
            machine.start("cd examples/web; " + START.replace("--listen 10.0.0.1", f"--listen {machine.address}"))
        add_python_module(first.home)
        example, opening = blocks("applications.md", "Open the database", "python")
        lines = example.replace('db = sqlite_quorum.connect("app.db")\n', opening.replace("/etc/dqlite/notes.key", KEY))
        first.run("sudo ln -sf ~/dqlite/build/dqlite.so ~/sqlite_quorum/")  # the user may be unable to read the repository's own path
        first.run(f"PYTHONPATH=~ DQLITE_TIMEOUT=100s {PYTHON} -c {shlex.quote(lines)}")
        first.start("cd examples/web; " + START)
        for machine in machines:
            machine.wait_for("curl -f http://127.0.0.1:8000/", "1 hello\n")

    def test_server_with_data_becomes_three_machines(self):
        machines = self.installed(3)
        for machine in machines:
            machine.run("sudo install -d -o nobody /var/lib/app")
        machines[1].run("sqlite3 /var/lib/app/app.db \"CREATE TABLE note AS SELECT 1 AS id, 'existing' AS text\"")

        for machine in machines:
            machine.start("cd examples/web; " + START.replace("--listen 10.0.0.1", f"--listen {machine.address}"))
        for machine in machines:
            machine.wait_for("curl -f http://127.0.0.1:8000/", "1 existing\n")

    def test_one_server_starts_again_from_its_archive_and_undoes_an_accident(self):
        machine, = self.installed(1)
        lose_the_disk, restore = blocks("archive.md", "Try it in a shell")
        self.assertEqual("hello\n", machine.run(lose_the_disk))
        self.assertRegex(machine.run(restore), r" t +0 +0 +1 ")
        self.assertEqual("hello\n", machine.run("sqlite3 before.db 'SELECT x FROM t'"))
        self.assertEqual("hello\n", machine.run("dqlite-run --database data/app.db -- sqlite3 data/app.db 'SELECT x FROM t'"))

    def deploy(self, before_start=lambda first: None):
        """Follows the steps up to the start of the services. Returns the machines, and the commands of the remaining steps."""
        install, key, start, *remaining = blocks("without-setup.md", "A unit of your own")
        machines = [self.machine(number) for number in (1, 2, 3)]
        for machine in machines:
            machine.run(INSTALL + install)
        machines[0].run(key)
        before_start(machines[0])
        for machine in machines:
            machine.run(start)
        return machines, remaining

    def test_three_machines_have_tls_and_an_archive_and_survive_the_loss_of_one(self):
        (first, _, third), (migrate, check) = self.deploy()
        third.wait_for("curl -f http://127.0.0.1:8008/ready")
        third.run(f"sudo bash -ec {shlex.quote(migrate)}")
        third.wait_for(f"curl -f http://10.0.0.1:8000/; curl -f http://10.0.0.2:8000/; sudo dqlite-ctl archive {DATABASE}; sudo dqlite-ctl status {DATABASE}")
        self.assertEqual(3, third.run(f"sudo bash -ec {shlex.quote(check)}").count(" voter "))
        third.wait_for("curl http://10.0.0.2:8000/", "1 hello\n")
        self.assertEqual("value\non\n", third.run(f"sudo dqlite-ctl sql {DATABASE} \"SELECT value FROM dqlite_status WHERE name = 'encryption'\""))
        first.switch_off()
        third.wait_for("curl -f -d again http://10.0.0.3:8000/")
        third.run(f"sudo dqlite-ctl restore --at latest --to /srv/copy.db {DATABASE}")
        self.assertEqual("again\nhello\n", third.run("sudo sqlite3 /srv/copy.db 'SELECT DISTINCT text FROM note ORDER BY text'"))

    def test_three_machines_start_from_an_imported_file(self):
        def add_file(first):
            first.run("sudo install -d -o www-data /var/lib/app\n"
                      "sudo -u www-data sqlite3 /var/lib/app/app.db \"CREATE TABLE note AS SELECT 1 AS id, 'imported' AS text\"")
        machines, _ = self.deploy(add_file)
        for machine in machines:
            machine.wait_for("curl -f http://127.0.0.1:8000/", "1 imported\n")
