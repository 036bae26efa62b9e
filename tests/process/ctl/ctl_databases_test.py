"""A database for each tenant: `dqlite-ctl databases`, `backup --all`, and the recipes of docs/tenants.md."""

import contextlib
import itertools
import json
import os
import re
import sqlite3
import subprocess
import threading
import time
import unittest

import child
from child import connect
from controlling import CTL, ControllingTest
from manual import blocks, run_blocks
from processes import AS_NOBODY, IS_LONG, NOBODY, wait_until
from sharing import TIMEOUT_S, URI

LARGE = "CREATE TABLE t AS SELECT 1 AS x, randomblob(3000000) AS body"

# Each child process has its own copy.
acknowledged, errors, is_writing = [], [], True


def tenant(path):
    return connect(f"file:{path}?vfs=dqlite&timeout=60s", timeout=60)


def run_script(path, script):
    tenant(path).executescript(script).connection.close()


def in_background(step):
    """Calls step(0), step(1) and so on, until end_writing()."""
    def repeat():
        for number in itertools.takewhile(lambda _: is_writing, itertools.count()):
            try:
                step(number)
                acknowledged.append(number)
            except sqlite3.Error as error:
                errors.append(str(error))
            time.sleep(0.002)
    child.kept.writer = threading.Thread(target=repeat)
    child.kept.writer.start()


def end_writing():
    global is_writing
    is_writing = False
    child.kept.writer.join()
    return acknowledged


def transaction(statements):
    try:
        child.db.executescript(f"BEGIN; {statements}; COMMIT")
    finally:
        child.db.rollback()


def replace_tenant(directory, number):
    """Keeps one or two tenants at all times."""
    run_script(f"{directory}/t{number + 1}.db", "CREATE TABLE t(x)")
    child.sql(f"SELECT dqlite_drop('t{number}.db')")


def proceed():
    return False


def interrupt():
    return True


def back_up_with_pause():
    """Answers when app.db is written, and waits for the command `proceed` or `interrupt`."""
    order = []

    def pause():
        if not order and os.path.exists("all.part/app.db"):
            print((0, "paused"))
            order.append(child.run_call(input()))
        return any(order)
    child.db.set_progress_handler(pause, 1)
    try:
        return child.sql("SELECT dqlite_backup_all('all')")[0]
    finally:
        child.db.set_progress_handler(None, 0)


class TenantsTest(ControllingTest):
    LONGEST_S = 1800 if IS_LONG else 300  # the syncs of 10,000 databases

    def read(self, path, sql="SELECT x FROM t"):
        with contextlib.closing(sqlite3.connect(f"file:{self.directory / path}?mode=ro", uri=True)) as plain:
            self.assertEqual([("ok",)], plain.execute("PRAGMA integrity_check").fetchall())
            return [row[0] for row in plain.execute(sql)]

    def files(self, name):
        return sorted(str(path.relative_to(self.directory / name)) for path in (self.directory / name).rglob("*") if path.is_file())

    def leftovers(self):
        return [path.name for path in self.directory.glob("all*")]

    def back_up(self, name="all", code=0):
        return self.ctl("backup", "--all", name, "--database", "n1", code=code)

    def wait_for_progress(self, *programs):
        for program in programs:
            before = program.run(lambda: len(acknowledged))
            wait_until(lambda: program.run(lambda: len(acknowledged)) > before, "a commit", TIMEOUT_S)


class OneNodeTest(TenantsTest):
    def test_the_list_and_the_backup_take_any_name(self):
        host = self.open("n1")
        places = (("--database", "n1"), self.there("n1"))
        for place in places:
            self.assertEqual([], self.ctl_json("databases", *place))
        self.assertIn("has no database", self.back_up(code=1))
        self.assertIn("has no database", host.fails("SELECT dqlite_backup_all('all')")[1])
        names = [" 'a' \"b\" é.db", "e\x1b[2J.db", "x.db", "x.db.part"]
        for name in names:
            host.run(run_script, "n1/" + name, "CREATE TABLE t(x)")
        for place in places:
            self.assertEqual([{"name": name, "size": 8192, "state": "ok", "problem": None} for name in names], self.ctl_json("databases", *place))
            self.assertRegex(self.ctl("databases", *place), r"\ANAME +SIZE +STATE\n([^\x1b\n]+ 8 KB +ok\n){4}\Z")
        self.assertRegex(self.back_up("all/"), r"\Awrote all/ \(4 databases, 32 KB\), the state at p-\w+-\w+\n\Z")
        self.assertEqual(names, self.files("all"))
        self.ctl("backup", "one.db", "--database", "n1/x.db")
        self.assertEqual((self.directory / "one.db").read_bytes(), (self.directory / "all/x.db").read_bytes())

    def test_nothing_is_overwritten_and_a_schema_cannot_start_a_backup(self):
        host = self.found()
        (self.directory / "link").symlink_to("nowhere")
        (self.directory / "mine.part").mkdir()
        for name, message in (("n2", "already exists"), ("n1.key", "already exists"), ("link", "already exists"), ("mine", "mine.part already exists"),
                              ("n1/all", "directory of a node"), ("missing/all", "cannot access"), ("/", "expected the path")):
            self.assertIn(message, self.back_up(name, code=1))
        self.assertEqual(["mine.part"], [path.name for path in self.directory.glob("*.part")])
        host.sql("CREATE VIEW v AS SELECT dqlite_backup_all('all')")
        self.assertIn("unsafe use", host.fails("SELECT * FROM v")[1])

    def test_a_path_stands_for_its_file_name_in_an_archive_without_folders(self):
        host = self.found(URI + "&archive=n3")
        host.insert(1)
        host.sql("SELECT dqlite_archive_now()")
        self.ctl("restore", "--at", "latest", "--to", "old.db", "--database", "lost/app.db", "--archive", "n3")
        self.assertEqual([1], self.read("old.db"))

    def test_an_unavailable_database_is_named(self):
        host = self.found()
        host.run(run_script, "n1/a.db", "CREATE TABLE t(x)")
        host.end()
        (self.directory / "n1/a.db").unlink()
        self.enter()
        self.assertIn("a.db is unavailable", self.back_up(code=1))
        self.assertEqual([], self.leftovers())
        self.assertRegex(self.ctl("databases", "--database", "n1", code=1), r"a.db .* unavailable\napp.db .* ok\nwarning: a.db: ")

    def test_there_may_be_more_databases_than_descriptors(self):
        count, limit = (10000, 1024) if IS_LONG else (150, 128)
        limited = ["prlimit", f"--nofile={limit}"]
        self.found(prefix=limited).run(lambda: any(run_script(f"n1/{i}.db", f"CREATE TABLE t AS SELECT {i} AS x") for i in range(count)))
        subprocess.run([*limited, CTL, "backup", "--all", "all", "--database", "n1"], cwd=self.directory, check=True, stdout=subprocess.DEVNULL)
        self.assertEqual([[i] for i in range(count)], [self.read(f"all/{i}.db") for i in range(count)])
        self.assertEqual(count + 1, len(self.ctl_json("databases", "--database", "n1")))

    @unittest.skipUnless(os.geteuid() == 0, "only root can be several users")
    def test_G40_a_guest_writes_with_its_own_permissions_and_private_files_stay_private(self):
        self.give_to_nobody()
        os.chown(self.directory / "n1", NOBODY, NOBODY)
        self.found()
        (self.directory / "n1/app.db").chmod(0o600)
        guest = self.enter(prefix=AS_NOBODY, before=lambda: os.umask(0))
        self.assertIn("Permission denied", guest.fails("SELECT dqlite_backup_all('n2/all')")[1])
        self.assertEqual([], os.listdir(self.directory / "n2"))
        guest.sql("SELECT dqlite_backup_all('all')")
        found = [(self.directory / name).stat() for name in ("all", "all/app.db")]
        self.assertEqual([(NOBODY, 0o700), (NOBODY, 0o600)], [(each.st_uid, each.st_mode & 0o7777) for each in found])


class FullDestinationTest(TenantsTest):
    def test_a_full_disk_leaves_nothing(self):
        self.found().run(run_script, "n1/large.db", LARGE)
        self.mount_all([f"mount -t tmpfs -o size=1m tmpfs '{self.directory}/n2'"], "no user namespace with a file system of its own", as_user=True)
        done = subprocess.run([*self.inside, CTL, "backup", "--all", self.directory / "n2/all", "--database", self.directory / "n1"],
                              capture_output=True, text=True)
        self.assertEqual(1, done.returncode)
        self.assertIn(f"not enough space for the backup {self.directory}/n2/all.part/large.db", done.stderr)
        self.assertEqual([], os.listdir(self.path("n2")))


class PausedBackupTest(TenantsTest):
    def setUp(self):
        super().setUp()
        self.host = self.found()
        for name in "bcd":
            self.host.run(run_script, f"n1/{name}.db", LARGE)
        self.host.sql("SELECT dqlite_checkpoint()")
        self.guest = self.enter(URI)
        self.assertEqual("paused", self.guest.run(back_up_with_pause))

    def test_commits_checkpoints_and_drops_continue_and_are_not_in_the_backup(self):
        self.host.run(run_script, "n1/c.db", "UPDATE t SET x = 2, body = NULL; VACUUM")
        self.host.sql("SELECT dqlite_drop('d.db')")
        for name in "de":
            self.host.run(run_script, f"n1/{name}.db", "CREATE TABLE t AS SELECT 2 AS x")
        self.host.sql("SELECT dqlite_checkpoint()")
        self.assertEqual(4, json.loads(self.guest.run(proceed))["databases"])
        self.assertEqual([[1]] * 3, [self.read(f"all/{name}.db") for name in "bcd"])

    def test_it_begins_again_if_the_host_is_killed(self):
        self.host.insert(2)
        self.host.run(run_script, "n1/d.db", "UPDATE t SET x = 2")
        self.host.kill()
        self.guest.run(proceed)
        self.assertEqual([[2], [2]], [self.read("all/app.db"), self.read("all/d.db")])

    def test_an_interrupt_leaves_nothing(self):
        self.assertEqual(sqlite3.SQLITE_INTERRUPT, self.guest.fails(interrupt)[0])
        self.assertEqual([], self.leftovers())

    def test_a_kill_leaves_only_the_part(self):
        self.guest.kill()
        self.assertEqual(["all.part"], self.leftovers())
        self.back_up("next")
        self.host.end()

    def test_a_directory_that_appears_meanwhile_is_not_replaced(self):
        (self.directory / "all").mkdir()
        self.assertIn("File exists", self.guest.fails(proceed)[1])
        self.assertEqual((["all"], []), (self.leftovers(), self.files("all")))

    def test_a_link_in_place_of_the_part_is_not_followed(self):
        (self.directory / "all.part").rename(self.directory / "moved")
        (self.directory / "all.part").symlink_to("n2")
        self.guest.attempt(proceed)
        self.assertEqual([], self.files("n2"))


class SubdirectoriesTest(TenantsTest):
    NAME = "acme/main.sqlite3"
    NAMES = [NAME, "app.db", "eu/b c/main.sqlite3", "eu/main.sqlite3", "main.sqlite3"]

    def setUp(self):
        super().setUp()
        (self.directory / "store").mkdir()
        self.host = self.open("n1", "tls=n1.key&subdirectories=1&archive=store")
        self.host.sql("CREATE TABLE t(x)")
        self.host.sql("SELECT dqlite_archive_now()")
        for name in self.NAMES:
            (self.directory / "n1" / name).parent.mkdir(parents=True, exist_ok=True)
            self.host.run(run_script, f"n1/{name}", f"CREATE TABLE IF NOT EXISTS t(x); INSERT INTO t VALUES('{name}')")
        self.local, self.remote = ("--database", f"n1/{self.NAME}"), self.there("n1", f"/{self.NAME}")

    def test_the_subcommands_and_functions_take_a_name_with_folders(self):
        for number, place in enumerate((self.local, self.remote)):
            self.assertEqual([{"x": self.NAME}], self.ctl_json("sql", "SELECT x FROM t", *place))
            self.assertEqual(self.NAMES, [row["name"] for row in self.ctl_json("databases", *place)])
            self.assertEqual(self.NAMES, sorted(row["database"] for row in self.ctl_json("verify", *place)))
            self.ctl("backup", f"{number}.db", *place)
            self.assertEqual([self.NAME], self.read(f"{number}.db"))
        guest = self.enter(f"file:n1/{self.NAME}?vfs=dqlite")
        guest.sql("SELECT dqlite_exec('UPDATE t SET x = 2')")
        self.assertEqual(['{"x":2}'], guest.sql("SELECT * FROM dqlite_query(NULL, 'SELECT x FROM t')"))
        self.ctl("restore", "0.db", "--yes", *self.local)
        self.ctl("backup", "--all", "all", "--database", "n1/eu")
        self.assertEqual(self.NAMES, self.files("all"))
        self.assertEqual([[name] for name in self.NAMES], [self.read(f"all/{name}") for name in self.NAMES])
        self.ctl("drop", self.NAME, "--yes", *self.remote)
        self.assertIn(f"no database {self.NAME}", self.ctl("sql", "SELECT 1", *self.local, code=1))
        self.assertFalse((self.directory / "n1/acme").exists())
        (self.directory / "n1/acme").mkdir()
        (self.directory / "0.db").rename(self.directory / "n1" / self.NAME)
        self.assertEqual([{"x": self.NAME}], self.ctl_json("sql", "SELECT x FROM t", *self.local))

    def test_a_folder_of_the_node_is_no_place_for_a_backup(self):
        (self.directory / "link").symlink_to("n1/eu")
        for arguments in (("backup", "n1/eu/copy.db"), ("backup", "link/copy.db"), ("backup", "--all", "n1/eu/all"),
                          ("restore", "--at", "latest", "--to", "n1/eu/copy.db"), ("restore", "--yes", "n1/eu/main.sqlite3")):
            self.assertIn("directory of a node", self.ctl(*arguments, *self.local, code=1))

    def test_a_link_in_place_of_a_folder_of_the_backup_is_not_followed(self):
        self.host.run(run_script, "n1/b.db", LARGE)
        self.assertEqual("paused", self.host.run(back_up_with_pause))
        (self.directory / "all.part/eu").symlink_to("../n3")
        (self.directory / "n3/mine").touch()
        self.assertIn("cannot write the backup", self.host.fails(proceed)[1])
        self.assertEqual(([], ["mine"]), (self.leftovers(), os.listdir(self.directory / "n3")))

    def test_a_dropped_tenant_is_restored_from_the_archive(self):
        position = self.ctl_json("backup", "--all", "all", *self.local)["position"]
        self.ctl("drop", self.NAME, "--yes", *self.local)
        for number, place in enumerate((self.local, (*self.local, "--archive", "store"), ("--database", self.NAME, "--archive", "store"))):
            self.ctl("restore", "--at", position, "--to", f"{number}.db", *place)
            self.assertEqual((self.directory / "all" / self.NAME).read_bytes(), (self.directory / f"{number}.db").read_bytes())
            self.assertEqual([(1, 0), (0, 1)], [(row["inserted"], row["deleted"]) for row in self.ctl_json("history", "--table", "t", *place)])
            self.assertIn("no such database", self.ctl("restore", "--at", "latest", "--to", "late.db", *place, code=1))
        self.assertFalse((self.directory / "n1/acme").exists())
        self.ctl("archive", "base", *self.local)
        wait_until(lambda: self.host.sql("SELECT count(drill_time) FROM dqlite_archive") == [1], "a drill", TIMEOUT_S)
        self.ctl("archive", "check", *self.local)


class ClusterTest(TenantsTest):
    def setUp(self):
        super().setUp()
        self.form(voters=1)  # an election would interrupt the recipes, which cannot be repeated

    def worker(self, path):
        return self.enter(f"file:{path}?vfs=dqlite&timeout=60s")

    def follow(self, commands, code=0):
        """Adds the confirmation that an operator would type. The files stay with the user of the test."""
        done = self.shell(commands.replace("-o www-data ", "").replace("dqlite-ctl drop ", "dqlite-ctl drop --yes "))
        self.assertEqual(code, done.returncode, commands + done.stderr)
        return done.stdout

    def succeeds(self, name, sql):
        return self.nodes[name].attempt(sql)[0] == 0

    def catch_up(self, name):
        wait_until(lambda: self.succeeds(name, "INSERT INTO t VALUES(0)"), "a commit", TIMEOUT_S)

    def test_a_backup_is_at_one_position_during_transactions_creates_and_drops(self):
        for name in ("b", "t0", "z"):
            self.nodes["n1"].run(run_script, f"n1/{name}.db", "CREATE TABLE t AS SELECT 0 AS x")
        for name in self.nodes:
            self.catch_up(name)
        workers = [self.worker("n1/b.db"), self.worker("n2/b.db"), self.worker("n3/app.db")]
        for name, worker in zip(("n1", "n2"), workers):
            worker.sql(f"ATTACH 'file:{name}/z.db?vfs=dqlite&timeout=60s' AS z")
            worker.run(in_background, lambda _: transaction("UPDATE main.t SET x = x + 1; UPDATE z.t SET x = x + 1"))
        workers[2].run(in_background, lambda number: replace_tenant("n3", number))
        states = []
        for number in range(300 if IS_LONG else 9):
            self.wait_for_progress(*workers)
            name = f"all{number}"
            result = self.ctl_json("backup", "--all", name, "--database", f"n{number % 3 + 1}")
            self.assertEqual(self.read(f"{name}/b.db"), self.read(f"{name}/z.db"))
            self.assertEqual(result["databases"], len(self.files(name)))
            tenants = [int(file[1:-3]) for file in self.files(name) if re.fullmatch(r"t\d+\.db", file)]
            self.assertNotEqual([], tenants)
            states.append((int(result["position"].split("-")[2], 16), self.read(f"{name}/b.db"), max(tenants)))
        for column in zip(*sorted(states)):
            self.assertEqual(sorted(column), list(column))

    def test_an_application_creates_a_tenant_from_a_template_and_restores_it(self):
        create, = blocks("tenants.md", "Copy a template", "sql")
        create = create.replace("/var/lib/app", "n2")
        restore, = blocks("tenants.md", "Restore one tenant", "sql")
        with contextlib.closing(sqlite3.connect(self.directory / "template.db")) as template:
            template.executescript("CREATE TABLE t AS SELECT 7 AS x")
        creator = self.worker("n2/app.db")
        creator.run(child.enter, "file:template.db?vfs=unix&mode=ro")
        creator.run(child.script, create)
        self.catch_up("n3")
        application = self.worker("n3/acme.db")
        self.assertEqual([7], application.rows())

        self.follow(*blocks("tenants.md", "Back up all databases"))
        application.insert(8)
        self.assertIn("already exists", creator.fails(child.script, create)[1])
        self.assertEqual([7, 8], application.rows())
        self.worker("n2/acme.db").sql(restore.replace("/backup/", ""))
        self.assertEqual([7], application.rows())

    def test_a_poller_learns_which_databases_other_machines_have_changed(self):
        recipe, = blocks("tenants.md", "Learn which databases have changed", "python")

        def program():
            for name in run_blocks(recipe).changed_databases(tenant("n3/app.db")):
                print(name)

        self.nodes["n1"].run(run_script, "n1/acme.db", "CREATE TABLE t(x)")
        self.catch_up("n3")
        poller = self.start(program)
        self.assertEqual({"acme.db\n", "app.db\n"}, {poller.stdout.readline() for _ in range(2)})
        for machine, name, sql in (("n1", "acme.db", "INSERT INTO t VALUES(1)"),
                                   ("n2", "apex.db", "CREATE TABLE t(x)"),
                                   ("n2", "acme.db", "DELETE FROM t")):
            self.nodes[machine].run(run_script, f"{machine}/{name}", sql)
            self.assertEqual(f"{name}\n", poller.stdout.readline())

    def test_a_template_is_copied_and_the_tenant_is_renamed_while_all_machines_write(self):
        schema = """CREATE TABLE t(x); CREATE TABLE "a 'b"" c"(id INTEGER PRIMARY KEY AUTOINCREMENT); CREATE VIRTUAL TABLE words USING fts5(x)"""
        self.nodes["n1"].run(run_script, "n1/template.db", schema)
        for call in ("role('{n2}', 'voter')", "transfer('{n2}')", "role('{n1}', 'standby')"):
            wait_until(lambda: self.succeeds("n1", "SELECT dqlite_" + call.format(**self.addresses)), "n1 to follow", TIMEOUT_S)
        self.catch_up("n1")
        self.follow(*blocks("tenants.md", "Copy a template"))
        workers = {}
        for name, table in (("n1", "t"), ("n2", "words"), ("n3", "t")):
            self.catch_up(name)
            workers[name] = self.worker(f"{name}/acme.db")
            workers[name].run(in_background, lambda number: transaction(f"SELECT count(*) FROM t; INSERT INTO {table} VALUES('{name} {number}')"))
        self.wait_for_progress(*workers.values())
        freeze, copy, drop = blocks("tenants.md", "Rename a tenant")
        self.follow(freeze + copy)
        for worker in workers.values():
            wait_until(lambda: worker.run(lambda: any("renamed" in error or "constraint" in error for error in errors)), "a refused write", TIMEOUT_S)
        self.follow(freeze.splitlines()[0] + "\n" + drop)
        acknowledged = {f"{name} {number}" for name, worker in workers.items() for number in worker.run(end_writing)}
        self.catch_up("n3")
        renamed = self.worker("n3/apex.db")
        self.assertEqual(set(), acknowledged - set(renamed.sql("SELECT x FROM t UNION SELECT x FROM words")))
        renamed.insert(1)
        self.follow(*blocks("tenants.md", "Back up all databases"))
        self.assertEqual(["apex.db", "app.db", "template.db"], self.files("monday"))
        self.assertEqual(*(self.read(f"monday/{name}.db", "SELECT sql FROM sqlite_schema ORDER BY name") for name in ("template", "apex")))
        self.assertEqual(3, self.follow(*blocks("tenants.md", "List the databases")).count(" ok\n"))
        self.follow(blocks("tenants.md", "Copy a template")[0].replace("acme", "apex"), code=1)
        self.assertIn(1, renamed.rows())
