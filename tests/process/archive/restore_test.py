"""The functions, status values and commands with which users read the archive. sql-tests/one_node/restore.test has the arguments."""

import contextlib
import re
import signal
import socket
import sqlite3
import subprocess

import child
import s3_servers  # noqa: F401  (the import removes the cloud settings of this machine)
from clusters import ClusterTest
from controlling import ControllingTest, Terminal
from manual import blocks, commands_without_setup
from processes import EXTENSION, wait_until
from sharing import URI, SharingTest
from web import samples

ROWS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {}) INSERT INTO t SELECT randomblob(1000) FROM n"

progress_calls = []  # filled in the child process


def count_rows(path):
    with contextlib.closing(sqlite3.connect(path)) as plain:
        return plain.execute("SELECT count(*) FROM t").fetchone()[0]


class ArchivingTest(SharingTest):
    def setUp(self):
        super().setUp()
        (self.directory / "archive").mkdir()

    def found_with_archive(self, uri=URI + "&archive=archive", **how):
        """Returns the host of a node whose archive has a base."""
        host = self.found(uri, **how)
        host.sql("SELECT dqlite_archive_now()")
        return host

    def assert_no_file(self):
        self.assertEqual([], list(self.directory.glob("old.db*")))


class FunctionTest(ArchivingTest, ClusterTest):
    def test_a_restore_reports_its_progress_and_can_be_interrupted(self):
        self.found_with_archive().sql(ROWS.format(100))
        guest = self.enter()
        guest.run(lambda: child.db.create_function("dqlite_progress", 2, lambda *numbers: progress_calls.append(numbers)))
        guest.sql("SELECT dqlite_restore('whole.db', 'latest')")
        done, total = guest.run(lambda: progress_calls)[-1]
        self.assertTrue(100_000 < done <= total, (done, total))
        guest.run(lambda: child.db.create_function("dqlite_progress", 2, lambda *_: child.db.interrupt()))
        self.assertEqual(sqlite3.SQLITE_INTERRUPT, guest.fails("SELECT dqlite_restore('old.db', 'latest')")[0])
        self.assert_no_file()

    def test_a_corrupt_archive_is_no_failure_of_the_node(self):
        host = self.found_with_archive()
        subprocess.run(["cp", "-r", "archive", "copy"], cwd=self.directory, check=True)
        for path in self.directory.glob("copy/*/base/*"):
            path.write_bytes(path.read_bytes()[:-1])
        self.assertEqual(sqlite3.SQLITE_ERROR, host.fails("SELECT dqlite_restore('old.db', 'latest', 'copy')")[0])
        self.assert_no_file()
        host.insert(1)

    def test_a_node_that_cannot_archive_restores_its_newest_state_only_on_request(self):
        host = self.found_with_archive()
        (self.directory / "archive").rename(self.directory / "moved")
        host.insert(1)
        self.assertIn("No such file", host.fails("SELECT dqlite_archive_now()")[1])
        # Times have steps of 10 ms, and "0s" is not in the archive until the step of its first state has ended.
        wait_until(lambda: "does not have the state" not in host.fails("SELECT dqlite_restore('old.db', '0s', 'moved')")[1], "the next step")
        for at in ("latest", "0s"):
            self.assertRegex(host.fails("SELECT dqlite_restore('old.db', ?, 'moved')", at)[1], "may lack the newest transactions.*'stale'")
        self.assertIn("expected 'stale'", host.fails("SELECT dqlite_restore('old.db', 'latest', 'moved', NULL, 1)")[1])
        self.assert_no_file()

        host.sql("SELECT dqlite_restore('named.db', (SELECT position FROM dqlite_archive('moved')), 'moved')")
        host.sql("SELECT dqlite_restore('old.db', 'latest', 'moved', NULL, 'stale')")
        self.assertIn("the archive may lack the newest transactions", host.sql("SELECT dqlite_last_error()")[0])
        self.assertEqual(0, count_rows(self.directory / "old.db"))

    def test_a_node_that_cannot_archive_restores_from_the_archive_of_another_cluster(self):
        (self.directory / "other").mkdir()
        other = self.enter(self.uri("n2", "archive=other"))
        other.sql("CREATE TABLE t AS SELECT 1 AS x")
        other.sql("SELECT dqlite_archive_now()")

        host = self.found_with_archive()
        (self.directory / "archive").rename(self.directory / "moved")
        host.insert(1)
        host.sql("SELECT dqlite_restore('old.db', 'latest', 'other')")
        self.assertEqual(1, count_rows(self.directory / "old.db"))

    def test_a_guest_with_other_variables_is_told_so(self):
        with socket.socket() as closed:  # bound, so that nothing else listens on this port
            closed.bind(("127.0.0.1", 0))
            self.found().end()
            endpoint = f"AWS_ENDPOINT_URL=http://127.0.0.1:{closed.getsockname()[1]}"
            self.enter(URI + "&archive=s3://bucket/app", prefix=["env", "AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b", endpoint])
            for variables in ([], ["AWS_ACCESS_KEY_ID=a", "AWS_SECRET_ACCESS_KEY=b"]):
                guest = self.enter(prefix=["env", "-u", "AWS_ACCESS_KEY_ID", "-u", "AWS_SECRET_ACCESS_KEY", endpoint + "/other", *variables])
                self.assertRegex(guest.fails("SELECT * FROM dqlite_archive")[1], "cannot read the archive of the node: .* AWS_ variables")

    def test_clients_cannot_reach_the_archive(self):
        host = self.found_with_archive(self.uri("n1", "archive=archive"))
        remote = f"'{self.addresses['n1']}/app.db'"
        for sql in ("SELECT dqlite_restore('old.db', 'latest')", "SELECT dqlite_restore('old.db', 'latest', 'archive', 'app.db')",
                    "SELECT dqlite_archive_now()", "SELECT * FROM dqlite_archive", "SELECT count(*) FROM dqlite_archive('archive')",
                    "SELECT 1 FROM (SELECT 1 AS bytes) JOIN dqlite_archive USING (bytes)"):
            quoted = "'" + sql.replace("'", "''") + "'"
            for call in (f"SELECT * FROM dqlite_query({remote}, {quoted})", f"SELECT dqlite_exec({quoted})"):
                self.assertRegex(host.fails(call)[1], "not authorized|prohibited", call)
        hidden = "CREATE TEMP TABLE d(x DEFAULT (dqlite_restore('old.db', 'latest', 'archive', 'app.db'))); INSERT INTO d DEFAULT VALUES"
        self.assertIn("not authorized", host.fails("SELECT dqlite_exec(?)", hidden)[1])
        self.assert_no_file()

    def test_status_metrics_and_page_show_the_archive_and_its_problem(self):
        hostile = self.directory / "<img src=x>"
        hostile.mkdir()
        host = self.found_with_archive(self.uri("n1", f"archive={hostile.name}"))
        wait_until(lambda: host.status("archive_base_time"), "the base")
        status, metrics = self.status_json("n1")["status"], samples(self.get("n1", "/metrics")[1])
        self.assertEqual((0, None), (status["archive_lag_ms"], status["archive_problem"]))
        self.assertEqual([status["archive_index"], 0, 0], [metrics[f"dqlite_archive_{name}"] for name in ("index", "lag_seconds", "problem")])
        self.assertAlmostEqual(host.sql(f"SELECT unixepoch('{status['archive_base_time']}')")[0], metrics["dqlite_archive_base_time_seconds"], delta=1)
        self.assertIn(status["archive_base_time"], self.get("n1", "/")[1])
        hostile.rename(self.directory / "moved")
        host.insert(1)
        host.fails("SELECT dqlite_archive_now()")
        self.assertIn(hostile.name, wait_until(lambda: self.status_json("n1")["status"]["archive_problem"], "the problem"))
        wait_until(lambda: samples(self.get("n1", "/metrics")[1])["dqlite_archive_lag_seconds"] > 0, "the lag")
        self.assertEqual(1, samples(self.get("n1", "/metrics")[1])["dqlite_archive_problem"])
        page = self.wait_for("n1", "/", 200, "No such file")
        self.assertNotIn("<img", page)
        self.open("n2")
        self.assertNotIn("archive", (self.get("n2", "/metrics")[1] + self.get("n2", "/")[1]).lower())

    def test_dqlite_run_makes_the_location_absolute(self):
        def run(location):
            # A new node with restore=none sends no request before its first write.
            variables = {"AWS_ENDPOINT_URL": "http://127.0.0.1:1", "AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b", "PATH": "/usr/bin:/bin"}
            return subprocess.run([EXTENSION.with_name("dqlite-run"), "--database", "n1/app.db", "--archive", location, "--restore", "none", "--",
                                   "printenv", "DQLITE_ARCHIVE", "DQLITE_RESTORE"], cwd=self.directory, capture_output=True, text=True, env=variables)
        for typed, passed in (("./archive", self.directory / "archive"), ("s3://bucket/app", "s3://bucket/app"), ("off", "off")):
            self.assertEqual(f"{passed}\nnone\n", run(typed).stdout)
        refused = run("https://id:hidden@127.0.0.1/bucket")
        self.assertEqual((2, False), (refused.returncode, "hidden" in refused.stderr))


class FullDiskTest(ArchivingTest):
    def test_a_full_disk_leaves_no_file(self):
        (self.directory / "small").mkdir()
        self.mount_all([f"mount -t tmpfs -o size=64k none '{self.directory}/small'"], "no small disk can be made", as_user=True)
        host = self.found_with_archive()
        host.sql(ROWS.format(200))
        host.sql("SELECT dqlite_archive_now()")
        other = self.enter(":memory:", prefix=self.inside)
        restore = f"SELECT dqlite_restore('{self.directory}/small/old.db', 'latest', '{self.directory}/archive')"
        self.assertEqual(sqlite3.SQLITE_FULL, other.fails(restore)[0])
        self.assertEqual([], list(self.path("small").iterdir()))


class CommandTest(ArchivingTest, ControllingTest):
    def test_the_command_gets_a_warning_only_if_the_node_cannot_archive_first(self):
        host = self.found_with_archive()
        place = "--database", "n1/app.db"
        self.assertEqual("", self.run_ctl("archive", "check", *place).stderr)

        (self.directory / "archive").rename(self.directory / "moved")
        host.insert(1)
        sql = "SELECT dqlite_restore('old.db', 'latest', 'moved', NULL, 'stale'); SELECT dqlite_ctl_warning()"
        self.assertIn("the archive may lack the newest transactions", self.run_ctl("sql", sql, *place).stdout)

    def test_the_newest_state_needs_allow_stale_while_the_node_cannot_archive(self):
        host = self.found_with_archive()
        host.insert(1)
        host.sql("SELECT dqlite_archive_now()")
        folder, = self.directory.glob("archive/*/log")
        folder.symlink_to(folder.rename(self.directory / "log"))  # the node reads through a link, but does not write through it
        host.insert(2)

        restore = "restore", "--at", "latest", "--to", "old.db", "--database", "n1/app.db"
        self.assertRegex(self.run_ctl(*restore, code=1).stderr, "may lack the newest transactions.*--allow-stale")
        self.assert_no_file()

        self.assertIn("warning: the archive may lack the newest transactions", self.run_ctl(*restore, "--allow-stale").stderr)
        self.assertEqual(1, count_rows(self.directory / "old.db"))

    def test_the_first_steps_of_the_manual(self):
        done = self.shell("mkdir first && cd first\n" + blocks("archive.md", "Try it in a shell")[0])
        self.assertEqual((0, "hello\n"), (done.returncode, done.stdout), done.stderr)

    def test_the_manual_finds_an_accident(self):
        host = self.found_with_archive()
        host.sql("CREATE TABLE note(text)")
        host.sql("INSERT INTO note VALUES('a'), ('b')")
        host.sql("DELETE FROM note")
        search, restore, copy, _ = commands_without_setup("backup.md", "Undo a DELETE")
        row = self.shell(search).stdout.splitlines()[1]
        *_, table, _, _, deleted, before = row.split()
        self.assertEqual(("note", "2"), (table, deleted))
        for command in (re.sub(r"p-\S+", before, restore), copy):
            done = self.shell(command)
            self.assertEqual(0, done.returncode, command + done.stderr)
        self.assertEqual(["a", "b"], host.sql("SELECT text FROM note"))

    def test_the_commands_of_the_manual(self):
        host = self.found_with_archive()
        host.sql("CREATE TABLE note(id INTEGER PRIMARY KEY)")
        for commands in ("dqlite-ctl archive --database /var/lib/app/app.db", *blocks("archive.md", "Restoring")):
            done = self.shell(commands.replace("/mnt/backup/app", "archive"))
            self.assertEqual(0, done.returncode, commands + done.stderr)

    def test_a_machine_with_only_the_archive_lists_and_restores(self):
        self.assertIn("nothing can be restored", self.ctl("archive", "--archive", "archive", code=1))
        host = self.found_with_archive()
        host.insert(1)
        position, = host.sql("SELECT dqlite_archive_now()")
        wait_until(lambda: host.sql("SELECT drill_time FROM dqlite_archive") != [None], "the drill")
        host.kill()
        heading, row = self.ctl("archive", DQLITE_ARCHIVE="archive").splitlines()
        self.assertEqual(["CLUSTER", "FROM", "TO", "POSITION", "SIZE", "DRILL"], heading.split())
        self.assertRegex(row, rf"{position}.* \d+ (bytes|KB) +passed 20")
        self.assertEqual([None], [span["drill_problem"] for span in self.ctl_json("archive", "--archive", "archive")])
        result = self.ctl_json("restore", "--at", "latest", "--to", "a.db", "--archive", "archive")
        self.assertEqual(["file", "position", "time", "checksum"], list(result))
        self.assertIn(position, self.ctl("restore", "--at", position, "--to", "b.db", "--archive", "archive", "--database", "app.db"))
        self.assertIn("with --archive no node is needed", self.ctl("archive", *self.here("n1"), code=1))
        self.assertIn("without the node", self.ctl("restore", "--at", "latest", "--to", "c.db", DQLITE_ARCHIVE="archive", DQLITE_DATABASE="n1/app.db"))
        self.assertEqual([1, 1, 1], [count_rows(self.directory / f"{name}.db") for name in "abc"])

    def test_a_dropped_database_is_restored_by_its_path(self):
        host = self.found_with_archive()
        tenant = self.found(URI.replace("app.db", "tenant.db"))
        tenant.insert(1)
        position, = tenant.sql("SELECT dqlite_position()")
        host.sql("SELECT dqlite_drop('tenant.db')")
        where = "--to", "old.db", "--database", "n1/tenant.db"
        self.assertIn("no such database: 'tenant.db'", self.ctl("restore", "--at", "latest", *where, code=1))
        self.ctl("restore", "--at", position, *where)
        self.assertEqual(1, count_rows(self.directory / "old.db"))

    def test_a_store_that_hangs_shows_progress_and_ends_with_ctrl_c(self):
        with socket.create_server(("127.0.0.1", 0)) as silent:
            (self.directory / "settings").write_text(f"store=http://127.0.0.1:{silent.getsockname()[1]}/bucket\nid=a\nsecret=b\n")
            for activity, *arguments in (("restoring old.db (", "restore", "--at", "latest", "--to", "old.db"),
                                         ("checking the archive (", "archive"), ("listing the archive (", "archive", "list")):
                with Terminal(self.directory, *arguments, "--archive", "settings") as terminal:
                    terminal.expect(" s)")  # the end of the first progress line
                    self.assertIn(activity, terminal.seen)
                    terminal.type("\x03")
                    terminal.expect("interrupted")
                    self.assertEqual(128 + signal.SIGINT, terminal.exit_status())
        self.assert_no_file()

    def test_history_finds_the_position_before_an_accident(self):
        host = self.found_with_archive()
        for sql in (ROWS.format(50), "CREATE TABLE other(x)", "INSERT INTO other VALUES(1)", "DELETE FROM t WHERE rowid = 1", "DELETE FROM t"):
            host.sql(sql)
        heading, *rows = map(str.split, self.ctl("history", "--since", "1h", "--most", "deleted", *self.here("n1")).splitlines())
        self.assertEqual(["TIME", "TABLE", "INSERTED", "UPDATED", "DELETED", "BEFORE"], heading)
        self.assertEqual([["t", "0", "0", "49"], ["t", "0", "0", "1"]], [row[2:6] for row in rows])
        self.ctl("restore", "--at", rows[0][6], "--to", "old.db", *self.here("n1"))
        self.assertEqual(49, count_rows(self.directory / "old.db"))

        def changes(*options):
            return [(row["name"], row["inserted"] - row["deleted"]) for row in self.ctl_json("history", "--archive", "archive", *options)]
        self.assertEqual([("other", 1)], changes("--table", "OTHER"))
        self.assertEqual([("t", 50)], changes("--table", "t", "--limit", "1"))
        self.assertEqual([("t", -1)], changes("--since", rows[1][6], "--until", rows[0][6]))
        self.assertEqual([], changes("--most", "updated", "--since", "400d"))
        self.assertIn("position", self.ctl("history", "--since", "yesterday", "--archive", "archive", code=1))
