"""dqlite-run --check says what an open would do, and changes nothing."""

import os
import socket
import subprocess

from launching import RUN, STATE, LaunchingTest
from processes import free_port

WRITE = "CREATE TABLE t(x)"


class CheckTest(LaunchingTest):
    def files(self):
        return {path: path.is_file() and (path.stat().st_mtime_ns, path.read_bytes()) for path in self.directory.rglob("*")}

    def check(self, *words, database="n1/app.db", code=0):
        before = self.files()
        done = self.execute(RUN, "--check", "--database", database, *words)
        self.assertEqual(code, done.returncode, done.stdout + done.stderr)
        self.assertTrue(code or not done.stderr, done.stderr)
        self.assertEqual(before, self.files())
        return done.stdout.replace(f"{self.directory}/", "")

    def assert_refused(self, phrase, *options):
        """Checks that a real start is refused, too."""
        self.assertRegex(self.check(*options, code=1), f"An open would be refused: .*{phrase}")
        self.assertEqual(1, self.execute(RUN, "--database", "n1/app.db", *options).returncode)

    def test_it_reports_the_program_the_files_and_the_cluster(self):
        self.stock("n1/cache.db", WRITE)
        address = f"127.0.0.1:{free_port()}"
        program, files, cluster, network = self.check("--listen", address, "--log", "events.log", "--", "sqlite3").splitlines()
        self.assertIn("sqlite3 can be reached", program)
        self.assertRegex(files, "n1/app.db would be replicated.*stay plain, including cache.db")
        self.assertRegex(cluster, "create a node in n1.*found a new cluster")
        self.assertRegex(network, f"listen on {address}.*Encryption is off")

    def test_it_promises_nothing_for_a_program_that_cannot_be_reached(self):
        program = self.compile("static", "-static", "-lsqlite3", "-lm")
        self.assertRegex(self.check("--", program, code=1), "static executable.*\nThe next lines hold only for a program that can be reached")

    def test_it_tells_a_directory_from_a_tree(self):
        self.assertIn("directly in n1/ would be replicated", self.check(database="n1/"))
        self.assertIn("below n1/ would be replicated", self.check("--subdirectories", database="n1/"))

    def test_it_follows_a_file_from_its_adoption_to_a_running_node(self):
        self.stock("n1/app.db", WRITE)
        self.assertIn("import the existing app.db", self.check())
        self.launched("sqlite3", "n1/app.db", STATE)
        said = self.check()
        self.assertIn("start the existing node", said)
        self.assertNotIn("import", said)
        node = self.enterContext(subprocess.Popen([RUN, "--database", self.database], stderr=subprocess.PIPE, text=True))
        self.addCleanup(node.kill)
        self.assertIn("is running", node.stderr.readline())
        self.assertIn(f"use the node that is running in process {node.pid}", self.output(RUN, "--check", DQLITE_DATABASE="n1/app.db"))
        self.assertIn("already running without a key", self.execute(RUN, "--check", "--database", "n1/app.db", "--tls", "a.key").stdout)

    def test_it_says_which_cluster_would_be_joined(self):
        own, other = (f"127.0.0.1:{free_port()}" for _ in range(2))
        self.assertIn(f"join the cluster of {other}.", self.check("--listen", own, "--join", other))
        self.assertIn("or found it with these machines", self.check("--listen", own, "--join", f"{own},{other}"))

    def test_it_refuses_what_an_open_refuses(self):
        own = f"127.0.0.1:{free_port()}"
        busy = self.enterContext(socket.create_server(("127.0.0.1", 0))).getsockname()[1]
        for number, (phrase, *options) in enumerate(((r"\(--listen\): .*127.0.0.1:x", "--listen", "127.0.0.1:x"),
                                                     ("missing.key", "--tls", "missing.key"),
                                                     ("already in use", "--listen", f"127.0.0.1:{busy}"),
                                                     ("no network address", "--join", own),
                                                     ("own address", "--listen", own, "--join", own),
                                                     ("requires listen=", "--advertise", own),
                                                     ("must be an existing directory", "--archive", "missing"),
                                                     ("requires an archive", "--restore", "latest"),
                                                     ("never founds a cluster", "--role", "standby"),
                                                     ("is empty", "--restore-from", "."))):
            self.assert_refused(phrase, *options)
            self.database.parent.rename(self.directory / f"refused{number}")
            self.database.parent.mkdir()
        self.database.write_text("text " * 1000)
        self.assert_refused("not an SQLite database")
        os.mkfifo(self.directory / "fifo")
        self.assertIn("not an SQLite database", self.check(database="fifo", code=1))

    def test_it_says_that_a_read_replica_without_join_cannot_be_written(self):
        self.assertIn("Writes would fail", self.check("--role", "standby", "--", "sqlite3"))
        self.assertIn("readonly", self.execute(RUN, "--database", "n1/app.db", "--role", "standby", "sqlite3", "n1/app.db", WRITE).stderr)

    def test_it_reads_the_archive_of_a_new_node(self):
        for name in ("archive", "old"):
            (self.directory / name).mkdir()
        self.assertIn("found a new cluster", self.check("--archive", "archive"))
        self.launched("sqlite3", "old/app.db", WRITE, "SELECT dqlite_archive_now()", database="old/app.db", options=["--archive", "archive"])
        self.assertIn("with the databases of the archive archive", self.check("--archive", "archive", "--restore", "latest"))
        self.assertIn("provided that it has the state of", self.check("--archive", "archive", "--restore", "2001-01-01T00:00:00Z"))
        self.assert_refused("has the databases of another cluster", "--archive", "archive")

    def test_the_variable_alone_does_not_change_the_exit_status_for_a_program(self):
        for variables, said in (({"DQLITE_DATABASE": "missing/app.db"}, "missing does not exist"),
                                ({"DQLITE_DATABASE": "n1/app.db", "DQLITE_TLS": "missing.key"}, "An open would be refused")):
            done = self.execute(RUN, "--check", "--", "sqlite3", **variables)
            self.assertEqual(0, done.returncode, done.stdout + done.stderr)
            self.assertIn("sqlite3 can be reached", done.stdout)
            self.assertIn(said, done.stdout + done.stderr)
            self.assertNotEqual(0, self.execute(RUN, "--check", **variables).returncode)

    def test_it_does_not_call_another_database_of_the_node_plain(self):
        self.launched("sqlite3", "n1/other.db", WRITE, "PRAGMA wal_checkpoint(TRUNCATE)", database="n1/")
        self.assertIn("that the node does not already replicate stay plain.", self.check())

    def test_wrong_usage_is_reported_as_for_a_start(self):
        done = self.execute(RUN, "--check", "--database", "missing/app.db", "--", "sqlite3")
        self.assertEqual(2, done.returncode)
        self.assertIn("missing does not exist", done.stderr)
