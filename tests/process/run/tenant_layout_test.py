"""dqlite-run --subdirectories, with programs that know nothing of dqlite."""

import contextlib
import pathlib
import sqlite3
import subprocess

import child
from calls import python_command
from launching import RUN, STATE, LaunchingTest
from nodes import Node
from processes import free_port, wait_until
from sharing import TIMEOUT_S
from tenants import ACME, make_plain, tree


def add_note(tenant, note):
    """Returns all notes of a tenant. Keeps them in storage/TENANT/main.sqlite3, as Rails' tenant gem does."""
    path = pathlib.Path("storage", tenant, "main.sqlite3")
    path.parent.mkdir(exist_ok=True)
    try:
        with contextlib.closing(sqlite3.connect(path, timeout=60, isolation_level="IMMEDIATE")) as db:
            db.execute("PRAGMA journal_mode=WAL")
            db.execute("CREATE TABLE IF NOT EXISTS notes(text PRIMARY KEY)")
            with db:
                db.execute("INSERT OR IGNORE INTO notes VALUES(?)", (note,))
            return [text for text, in db.execute("SELECT text FROM notes ORDER BY 1")]
    except sqlite3.Error:
        return None  # the driver would load the extension to report the error


class TenantLayoutTest(LaunchingTest):
    def test_the_option_or_the_variable_names_all_below_the_directory_before_the_node_exists(self):
        forms = (("", ["--subdirectories"], {}), ("app.db", ["--subdirectories", "true"], {}), ("", [], {"DQLITE_SUBDIRECTORIES": " Yes\r"}))
        for number, (file, options, variables) in enumerate(forms):
            make_plain(self.directory / str(number) / ACME)
            shell = ("sqlite3", f"{number}/{ACME}", "SELECT x, name FROM t, dqlite_databases")
            self.assertEqual(f"plain|{ACME}\n", self.launched(*shell, database=f"{number}/{file}", options=options, **variables))
            self.assertEqual(f"plain|{ACME}\n", self.launched(*shell, database=f"{number}/"), "the node remembers it")
            self.assertEqual(["acme", ACME], tree(self.directory / str(number)))

    def test_a_misspelled_value_is_refused(self):
        for option in ("--subdirectories=ture", "--role=stanby"):
            done = self.execute(RUN, "--database", "n1/", option, "--", "true")
            self.assertEqual((2, True), (done.returncode, "expected" in done.stderr))

    def test_a_link_out_of_the_directory_is_refused(self):
        (self.directory / "outside").mkdir()
        (self.directory / "n1/acme").symlink_to("../outside")
        done = self.execute(RUN, "--database", "n1/", "--subdirectories", "sqlite3", f"n1/{ACME}", "CREATE TABLE t(x)")
        self.assertIn("symbolic link", done.stderr)
        self.assertEqual([], tree(self.directory / "outside"))

    def test_an_unchanged_application_keeps_its_tenants_when_the_leader_is_killed(self):
        addresses = {name: f"127.0.0.1:{free_port()}" for name in ("a", "b", "c")}
        machines = {}
        for name, address in addresses.items():
            (self.directory / name / "storage").mkdir(parents=True)
            machines[name] = Node(self.enterContext(subprocess.Popen(
                [RUN, "--database", "storage/", "--subdirectories", "--listen", address, "--join", ",".join(addresses.values()), "--timeout", "60s",
                 "--", *python_command(child.serve)], cwd=self.directory / name, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL)))
            self.addCleanup(machines[name].kill)
            machines[name].send(add_note, "shared", name)
        for machine in machines.values():
            machine.answer()

        def request(name, tenant, note):
            return wait_until(lambda: machines[name].run(add_note, tenant, note), f"a request on {name}", TIMEOUT_S)

        def ask(name, sql):
            return self.execute(RUN, "--database", f"{name}/storage/", "sqlite3", f"{name}/storage/shared/main.sqlite3", sql).stdout.strip()

        for name in machines:
            request(name, "shared", name)
            request(name, f"tenant-{name}", "before")
            wait_until(lambda: ask(name, "SELECT count(*) FROM dqlite_cluster WHERE role = 'voter'") == "3", "three voters", TIMEOUT_S)
        machines.pop(wait_until(lambda: next((name for name in machines if ask(name, STATE) == "leader"), None), "a leader", TIMEOUT_S)).kill()
        for name in machines:
            self.assertEqual(["a", "b", "c", "later"], request(name, "shared", "later"))
            self.assertEqual(["later"], request(name, "new", "later"))
            for owner in addresses:
                self.assertEqual(["before", "later"], request(name, f"tenant-{owner}", "later"))
        self.assertEqual([], list(self.directory.glob("*/storage/*/dqlite-node")))
