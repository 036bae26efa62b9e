"""--node-directory keeps the node of a static program out of the program's directory."""

import os
import re
import shutil

from launching import RUN
from nodes import NODES
from processes import EXTENSION
from single import CTL
from static_machines import StaticMachinesTest
from static_program import static_server

PAGED = ["--single", "--database", "n1/app.db", "--files", "n1", "--forward", "8080:8000"]
VALUES = "SELECT group_concat(x) FROM t"
OWN_MOUNTS = ["unshare", "--user", "--map-root-user", "--mount"]


class NodeDirectoryTest(StaticMachinesTest):
    def setUp(self):
        super().setUp()
        self.places = {name: f"nodes/{name}" for name in NODES}

    def launch_server(self, name, *options, **settings):
        super().launch_server(name, "--node-directory", self.places[name], *options, **settings)

    def ctl(self, name, *words):
        return super().ctl(name, *words, "--node-directory", self.places[name])

    def names(self):
        return sorted(path for path in self.directory.rglob("*") if path.suffix != ".err")

    def refusal(self, *options, program=None, prefix=()):
        """Returns the error of a start, which --check must repeat. Neither may change anything."""
        before = self.names()
        program = program or [static_server(), "n1/app.db", "SELECT 1"]
        started, checked = (self.execute(*prefix, RUN, *check, *options, "--", *program) for check in ([], ["--check"]))
        self.assertEqual((1, 1), (started.returncode, checked.returncode), started.stderr + checked.stderr)
        self.assertIn(checked.stderr, started.stderr)
        self.assertEqual(before, self.names())
        return started.stderr

    def start_alone(self, *options):
        self.launch_server("n1", *options, alone=True)
        return self.connect("n1")

    def test_machines_with_both_layouts_work_together(self):
        self.places["n2"] = "n2"
        self.start_servers().ask("INSERT INTO t VALUES('n1')")
        (self.directory / "n1/upload").write_text("text")
        for name in ("n2", "n3"):
            self.switch_over(name).ask(f"INSERT INTO t VALUES('{name}')")
        self.wait_until_ready("n3")

        for name in NODES:
            self.assertEqual(0, self.ctl(name, "status").returncode)
            self.assertRegex(self.ctl(name, "files").stdout, r"(?s)app\.db.*upload")
            self.assertEqual(0, self.ctl(name, "backup", f"{name}.copy").returncode)
            self.assertEqual("n1,n2,n3\n", self.output("sqlite3", f"{name}.copy", VALUES))
        self.assertEqual([], [name for name in os.listdir(self.directory / "n1") if "dqlite" in name])

    def test_a_backup_finds_the_database_if_the_files_begin_above_its_directory(self):
        """The keys of the store are then absolute."""
        (self.directory / "n1/data").mkdir()
        self.launch_server("n1", alone=True, database="data/app.db", opened="data/app.db")
        self.connect("n1").ask("CREATE TABLE t(x); INSERT INTO t VALUES('kept')")
        done = self.execute(CTL, "backup", "copy.db", "--database", "n1/data/app.db", "--node-directory", "nodes/n1")
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertEqual("kept\n", self.output("sqlite3", "copy.db", VALUES))

    def test_dqlite_ctl_takes_the_option_or_the_variable(self):
        self.start_alone().ask("CREATE TABLE t(x)")
        self.assertIn("add the --node-directory", self.execute(CTL, "status", "--database", "n1/app.db").stderr)
        self.assertIn("HOLDER", self.output(CTL, "status", "--node-directory", "nodes/n1"))
        self.assertIn("HOLDER", self.output(CTL, "status", DQLITE_NODE_DIRECTORY="nodes/n1"))
        self.execute(CTL, "backup", "copy.db", DQLITE_NODE_DIRECTORY="nodes/n1", DQLITE_DATABASE="n1/app.db")
        self.assertEqual("t\n", self.output("sqlite3", "copy.db", "SELECT name FROM sqlite_schema"))
        self.assertIn("stored page by page", self.ctl("n1", "sql", "SELECT 1").stderr)

    def test_a_new_node_needs_a_place_of_its_own_and_pages(self):
        self.assertIn("requires --node-directory", self.refusal(*PAGED))
        self.assertIn("requires --node-directory", self.refusal(*PAGED, "--allow-unreplicated"))
        for place in ("n1/node", "."):
            self.assertIn("overlaps", self.refusal(*PAGED, "--node-directory", place))
        self.assertIn("overlaps", self.refusal(*PAGED, "--files", "n2", "--node-directory", "n2"))
        for options in (PAGED, PAGED[1:3]):
            self.assertIn("require a database that is stored page by page", self.refusal(*options, "--node-directory=node", program=["sqlite3"]))

    def test_an_existing_node_stays_until_it_is_moved_as_advised(self):
        self.places["n1"] = "n1"
        self.start_alone().ask("CREATE TABLE t(x); INSERT INTO t VALUES('beside')")
        self.stop_machines("n1")
        self.assertIn("beside", self.execute(RUN, *PAGED[:-1], f"{self.port}:1", "--", static_server(), "n1/app.db", VALUES).stdout)

        command = re.search("run as its user: (.*)", self.refusal(*PAGED, "--node-directory=nodes/n1"))[1]
        (self.directory / "copy/dqlite-node").mkdir(parents=True)
        self.assertIn("has a node too", self.refusal(*PAGED, "--node-directory=copy"))

        self.output("sh", "-ec", "mkdir -p nodes/n1; mv n1/dqlite-node nodes/n1")
        self.assertIn(command, self.refusal(*PAGED, "--node-directory=nodes/n1"))
        self.output("sh", "-ec", command)
        self.places["n1"] = "nodes/n1"
        shutil.rmtree(self.directory / "n1")
        (self.directory / "n1").mkdir()
        self.assertEqual(["beside"], self.start_alone().ask(VALUES))

    def test_no_tool_creates_a_second_node_beside_a_running_launcher(self):
        client = self.start_alone()
        client.ask("CREATE TABLE t(x); INSERT INTO t VALUES('kept')")
        for command in ([RUN, "--database", "n1/app.db", "--", "sqlite3", "n1/app.db", "DELETE FROM t"],
                        [RUN, "--check", "--database", "n1/app.db"], [RUN, "--database", "n1/app.db"],
                        [RUN, *PAGED, "--node-directory=other", "--", static_server(), "n1/app.db", "SELECT 1"],
                        ["sqlite3", ":memory:", f".load {EXTENSION}", ".open file:n1/app.db?vfs=dqlite", ".open :memory:", "SELECT dqlite_last_error()"]):
            done = self.execute(*command)
            self.assertIn("cannot create a second node", done.stdout + done.stderr, command)
            self.assertEqual([], list(self.directory.glob("*/dqlite-node")), command)
        self.assertEqual(["kept"], client.ask(VALUES))

    def test_in_a_container_both_directories_are_on_a_volume_or_neither_is(self):
        if self.execute(*OWN_MOUNTS, "true").returncode != 0:
            self.skipTest("mount namespaces are not available")
        container = [*OWN_MOUNTS, "sh", "-ec", 'mount -t tmpfs none /run; touch /run/.containerenv; mount -t tmpfs none n1; exec "$@"', "sh"]

        def check(place):
            return self.execute(*container, RUN, "--check", *PAGED, "--paged", "--node-directory", place)
        self.assertIn("n1 is on a volume, but /no-volume is lost with the container", check("/no-volume").stderr)
        self.assertEqual(0, check("/run/node").returncode)

    def test_in_a_container_the_start_warns_of_files_that_are_not_on_a_volume(self):
        if self.execute(*OWN_MOUNTS, "true").returncode != 0:
            self.skipTest("mount namespaces are not available")
        container = [*OWN_MOUNTS, "sh", "-ec", 'mount -t tmpfs none /run; touch /run/.containerenv; mount --bind n1 n1; exec "$@"', "sh"]

        # The start fails afterwards, at the invalid port.
        done = self.execute(*container, RUN, "--single", "--database", "n1/app.db", "--files", "n1", "--files", "/no-volume", "--forward", "off",
                            "--listen", "127.0.0.1:x", "--", "true")
        self.assertEqual(["/no-volume"], re.findall(r"warning: (\S+) of --files is not on a volume", done.stderr), done.stderr)
