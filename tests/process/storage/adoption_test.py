"""An existing SQLite file becomes a replicated database when it is opened, and a file that loses is kept aside."""

import os
import shutil
import sqlite3

import child
from archiving import C_SOURCES, compiled
from child import connect, last_error
from nodes import Node
from processes import ScratchTest, free_port, on_disk, wait_until

LARGE_ROWS = 6000  # more than a transaction keeps in memory


def first_value(uri, sql):
    """Returns the first value of a statement on a new connection, or the message of an error."""
    try:
        return connect(uri).execute(sql).fetchone()[0]
    except sqlite3.Error as error:
        return f"{error}: {last_error()}"


class Program(Node):
    def __init__(self, test, name, prefix=()):
        super().__init__(test.start(child.serve, prefix=prefix))
        self.directory = test.directory / name
        self.directory.mkdir(exist_ok=True)

    def uri(self, name, more=""):
        timeout = "" if "timeout=" in more else "&timeout=60s"
        return f"file:{self.directory}/{name}?vfs=dqlite{timeout}{more}"

    def write(self, name, script):
        """Runs a script, which must succeed, on a new connection."""
        def write(uri):
            connect(uri).executescript(script)
        self.run(write, self.uri(name))

    def value(self, name, sql="SELECT group_concat(DISTINCT x) FROM t", more="&read=linearizable"):
        return self.run(first_value, self.uri(name, more), sql)

    def warning(self):
        return self.value("app.db", "SELECT value FROM dqlite_status WHERE name = 'warning'", "") or ""

    def files(self, name):
        return sorted(path.name for path in self.directory.glob(name + "*") if path.name != name + "-journal")


def make(path, text, rows=1, before=""):
    """Makes a plain database, and returns the connection to it."""
    path.parent.mkdir(exist_ok=True)
    plain = sqlite3.connect(path, isolation_level=None)
    plain.executescript(f"""{before}; CREATE TABLE t(x, filler);
        WITH n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {rows})
        INSERT INTO t SELECT '{text}', randomblob(3000) FROM n""")
    return plain


class AdoptionTest(ScratchTest):
    def open_node(self, program):
        address = self.addresses[int(program.directory.name[1]) - 1]
        program.send(child.enter, program.uri("app.db", f"&listen={address}&join={','.join(self.addresses)}&timeout=60s"))

    def form(self):
        """Returns the programs of three nodes, the leader first."""
        self.addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        programs = [Program(self, name) for name in ("n1", "n2", "n3")]
        for program in programs:
            self.open_node(program)
        self.assertEqual([(0, None)] * 3, [program.outcome() for program in programs])
        programs[0].insist("CREATE TABLE IF NOT EXISTS t(x)")
        leader = self.addresses.index(programs[0].value("app.db", "SELECT dqlite_leader()"))
        return programs[leader:] + programs[:leader]

    def check_everywhere(self, programs, name, text):
        self.assertEqual([text] * len(programs), [program.value(name) for program in programs])

    def test_a_file_is_adopted_on_every_kind_of_node_and_keeps_its_mode(self):
        programs = self.form()
        guest = Program(self, programs[2].directory.name)
        for number, program in enumerate([*programs[:2], guest]):
            name = f"new{number}.db"
            make(program.directory / name, name, 400, f"PRAGMA page_size = {1024 << number}; PRAGMA journal_mode = wal").close()
            os.chmod(program.directory / name, 0o600)
            self.assertEqual(400, program.value(name, "SELECT count(*) FROM t", "&mode=rw"))
            self.check_everywhere(programs, name, name)
            self.assertEqual("ok", programs[0].value(name, "PRAGMA integrity_check"))
            for each in programs:
                self.assertEqual([name], each.files(name))
                self.assertEqual(0o600, (each.directory / name).stat().st_mode & 0o777)
        path = programs[1].directory / "attached.db"
        make(path, "attached").close()
        programs[1].sql(f"ATTACH 'file:{path}?vfs=dqlite' AS other")
        self.check_everywhere(programs, "attached.db", "attached")

    def test_the_time_to_read_the_first_file_does_not_count_against_the_timeout(self):
        program = Program(self, "n1", ["env", f"LD_PRELOAD={compiled(C_SOURCES / 'slow_read.c')}"])
        make(program.directory / "app.db", "first", 400).close()
        self.assertEqual("first", program.value("app.db", more="&timeout=4s"))

    def test_a_template_is_adopted_over_an_empty_database_and_after_a_drop(self):
        programs = self.form()
        make(self.directory / "template.db", "template").close()
        for name, program in (("host.db", programs[1]), ("guest.db", Program(self, programs[1].directory.name))):
            self.assertEqual(0, program.value(name, "SELECT count(*) FROM sqlite_schema"))
            for _ in range(2):
                shutil.copyfile(self.directory / "template.db", program.directory / name)
                self.check_everywhere([program, *programs], name, "template")
                program.write(name, "UPDATE t SET x = 1")
                self.assertIsInstance(programs[1].value("app.db", f"SELECT dqlite_drop('{name}')"), int)

    def test_of_two_files_one_wins_and_an_identical_one_needs_no_warning(self):
        programs = self.form()
        make(self.directory / "template.db", "same").close()
        for program in programs:
            shutil.copyfile(self.directory / "template.db", program.directory / "same.db")
            make(program.directory / "own.db", program.directory.name).close()
        self.check_everywhere(programs, "same.db", "same")
        for program in programs:
            self.assertEqual(["same.db"], program.files("same.db"))
            self.assertNotIn("same.db", program.warning())
        for program in programs:
            program.send(first_value, program.uri("own.db"), "SELECT x FROM t")
        (winner,) = {program.answer() for program in programs}
        for program in programs:
            name = program.directory.name
            self.assertEqual(["own.db"] if name == winner else ["own.db", "own.db.aside-1"], program.files("own.db"))
            if name != winner:
                self.assertEqual([name], self.stock(f"{name}/own.db.aside-1", "SELECT x FROM t"))
                self.assertIn("own.db.aside-1", program.warning())

    def test_a_new_cluster_begins_with_files_on_several_machines(self):
        make(self.directory / "n1" / "app.db", "app").close()
        make(self.directory / "n1" / "second.db", "second").close()
        make(self.directory / "n2" / "third.db", "third").close()
        self.addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        programs = [Program(self, name) for name in ("n1", "n2", "n3")]
        for program in programs:
            self.open_node(program)
        self.assertEqual([(0, None)] * 3, [program.outcome() for program in programs])
        self.check_everywhere(programs, "app.db", "app")
        self.check_everywhere(programs, "second.db", "second")
        self.check_everywhere([programs[1], programs[2]], "third.db", "third")

    def test_a_file_that_cannot_be_adopted_is_left_as_it_is(self):
        leader, follower, other = self.form()
        make(self.directory / "sound.db", "sound", 50, "PRAGMA journal_mode = wal").close()
        sound = (self.directory / "sound.db").read_bytes()

        def check(name, content, more, reason):
            (follower.directory / name).write_bytes(content)
            self.assertIn(reason, follower.value(name, more=more))
            self.assertEqual([name], follower.files(name))
            self.assertEqual(content, (follower.directory / name).read_bytes())
        check("text.db", b"x" * 5000, "", "not a database")
        check("short.db", sound[:-4096], "", "it is truncated")
        check("damaged.db", sound[:8192] + b"x" * 4096 + sound[12288:], "", "failed the integrity check")
        check("read.db", sound, "&mode=ro", "this open is read-only")
        leader.kill()
        other.kill()
        check("alone.db", sound, "&timeout=300ms", "cannot import")

    def test_a_corrupt_first_file_of_a_single_node_opens_with_a_warning(self):
        program = Program(self, "n1")
        make(program.directory / "app.db", "lost", 50, "CREATE TABLE sound AS SELECT 'kept' AS x").close()
        with open(program.directory / "app.db", "r+b") as file:
            file.seek(4 * 4096)
            file.write(b"x" * 4096)

        self.assertEqual("kept", program.value("app.db", "SELECT x FROM sound", "&timeout=60s"))
        self.assertRegex(program.warning(), "app.db is corrupt.*integrity check")

    @on_disk("the kill must come during the adoption")
    def test_an_adoption_that_is_killed_is_completed_by_the_next_open(self):
        leader, follower, other = self.form()
        make(follower.directory / "large.db", "large", LARGE_ROWS).close()
        follower.send(child.enter, follower.uri("large.db"))
        wait_until(lambda: (other.directory / "large.db").exists(), "the CREATE")
        follower.kill()
        whole = "SELECT count(*) FROM t"
        self.assertRegex(str(other.value("large.db", whole, "&timeout=300ms")), f"^{LARGE_ROWS}$|database is locked")
        follower = Program(self, follower.directory.name)
        self.open_node(follower)
        follower.answer()
        for program in (follower, leader, other):
            self.assertEqual(LARGE_ROWS, program.value("large.db", whole))
        self.assertEqual(["large.db"], follower.files("large.db"))

    @on_disk("the kill must come during the adoption")
    def test_the_database_of_a_leader_that_dies_during_its_adoption_is_not_used_as_an_empty_one(self):
        leader, *others = self.form()
        make(leader.directory / "large.db", "large", LARGE_ROWS).close()
        leader.send(child.enter, leader.uri("large.db"))
        wait_until(lambda: (others[0].directory / "large.db").exists(), "the CREATE")
        leader.kill()
        for program in others:
            program.insist("DELETE FROM t")
            program.run(child.enter, program.uri("large.db", "&timeout=300ms"), 1)
            self.assertRegex(program.fails("CREATE TABLE t(x)")[1], "not replicated yet|already exists")

        leader = Program(self, leader.directory.name)
        self.open_node(leader)
        leader.answer()
        wait_until(lambda: others[0].value("large.db", "SELECT count(*) FROM t") == LARGE_ROWS, "the adoption")

    def test_stray_files_are_moved_aside_and_stop_nothing(self):
        programs = leader, writer, other = self.form()
        held = []
        for program in (leader, other):
            directory = program.directory
            (directory / "text.db").write_text("text")
            (directory / "folder.db").mkdir()
            (directory / "folder.db" / "inside").write_text("inside")
            held.append(make(directory / "wal.db", "stray", before="PRAGMA journal_mode = wal"))
            held.append(make(directory / "locked.db", "stray").execute("BEGIN IMMEDIATE").connection)
            held.append(sqlite3.connect(directory / "empty.db", isolation_level=None).execute("BEGIN IMMEDIATE").connection)
            self.assertEqual(0, program.value("late.db", "SELECT count(*) FROM sqlite_schema"))
            (directory / "late.db").write_text("late")
        names = ("text.db", "folder.db", "wal.db", "locked.db", "empty.db", "late.db")
        for name in names:
            writer.write(name, "CREATE TABLE t(x); INSERT INTO t VALUES(1)")
        for name in names:
            self.check_everywhere(programs, name, "1")
        for plain in held:
            plain.close()
        for program in (leader, other):
            for name in names:
                self.assertIn(f"{program.directory}/{name}.aside-1", program.warning())
            self.assertEqual("late", (program.directory / "late.db.aside-1").read_text())
            self.assertEqual("inside", (program.directory / "folder.db.aside-1" / "inside").read_text())
            self.assertEqual(["stray"], self.stock(program.directory / "wal.db.aside-1", "SELECT x FROM t"))
        (other.directory / "text.db.aside-1").unlink()
        wait_until(lambda: "text.db" not in other.warning(), "the end of the warning")

    def test_a_name_that_is_too_long_for_an_adoption_is_refused_and_harms_no_member(self):
        leader, follower, _ = self.form()
        for size in (231, 232, 239):
            name = str(size).ljust(size, "n")
            make(follower.directory / name, "template").close()
            self.assertIn("template" if size == 231 else "name is too long", follower.value(name))
            self.assertEqual([name], follower.files(name))
            self.assertEqual(size == 231, leader.value("app.db", f"SELECT count(*) FROM dqlite_databases WHERE name = '{name}'"))
            leader.write(name, "CREATE TABLE u(x)")
            self.assertIsInstance(follower.value("app.db", f"SELECT dqlite_drop('{name}')"), int)
        follower.insert(1)

    def test_a_file_that_cannot_be_moved_affects_only_its_database(self):
        leader, follower, _ = self.form()
        name = "n" * 241 + ".db"  # no room for the longer name
        (follower.directory / name).write_text("stray")
        leader.write(name, "CREATE TABLE t(x)")
        follower.insert(1)
        self.check_everywhere([leader, follower], "app.db", "1")
        wait_until(lambda: name in follower.warning(), "the warning")
        kept = [path.read_bytes() for path in follower.directory.glob(name + "*")]
        self.assertIn(b"stray", kept)
