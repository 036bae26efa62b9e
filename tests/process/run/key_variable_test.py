"""DQLITE_TLS may contain the key itself, which then appears nowhere else."""

import json
import subprocess

from launching import RUN, LaunchingTest
from processes import PYTHON, free_port

CTL = RUN.with_name("dqlite-ctl")
STATUS = "SELECT value FROM dqlite_status WHERE name IN ('encryption', 'key') ORDER BY name"


class KeyVariableTest(LaunchingTest):
    def setUp(self):
        super().setUp()
        self.key, self.other_key = (self.output(CTL, "key", "-").strip() for _ in range(2))
        self.address = f"127.0.0.1:{free_port()}"

    def attempt(self, *command, key):
        environment = {"PATH": "/usr/bin:/bin", "DQLITE_TLS": key, "DQLITE_TIMEOUT": "60s"}
        done = subprocess.run(command, cwd=self.directory, env=environment, text=True, capture_output=True, timeout=120)
        self.assertNotIn(self.key[-30:-10], done.stdout + done.stderr)
        return done

    def query_node(self, *command, key):
        """Runs the command while the node is running."""
        return self.attempt(RUN, "--serve", "--database", "app.db", "--listen", self.address, "--log", "stderr", "--", *command, key=key)

    def test_a_key_is_one_line_that_equals_its_file(self):
        self.assertRegex(self.key, r"^[A-Za-z0-9+/]{64}$")
        self.assertNotEqual(self.key, self.other_key)
        self.assertEqual(["key"], list(json.loads(self.output(CTL, "key", "-", "--json"))))

        pem = f"-----BEGIN PRIVATE KEY-----\n{self.key}\n-----END PRIVATE KEY-----\n"
        (self.directory / "file.key").touch(0o600)
        (self.directory / "file.key").write_text(pem)
        expected = self.query_node("sqlite3", "app.db", STATUS, key="file.key").stdout
        self.assertRegex(expected, r"^on\n\S+\n$")
        for form in (self.key, f' "{self.key}"\r\n', pem, f"{self.key}, {self.other_key}"):
            self.assertEqual(expected, self.query_node("sqlite3", "app.db", STATUS, key=form).stdout, form)

    def test_clients_need_the_key_and_no_file_or_status_has_it(self):
        self.assertEqual(0, self.query_node("sqlite3", "app.db", "CREATE TABLE t(x); SELECT * FROM dqlite_status, dqlite_cluster", key=self.key).returncode)
        for key, status in ((self.key, 0), (self.other_key, 1), ("off", 1)):
            done = self.query_node("env", "DQLITE_DATABASE=", f"DQLITE_TLS={key}", CTL, "status", "--node", self.address, key=self.key)
            self.assertEqual(status, done.returncode, done.stderr)

        for path in self.directory.rglob("*"):
            self.assertFalse(path.is_file() and self.key[-30:].encode() in path.read_bytes(), path)

    def test_the_node_never_starts_without_its_key(self):
        self.query_node("sqlite3", "app.db", "CREATE TABLE t(x)", key=self.key)
        for key, cause in (("", "DQLITE_TLS, which has none"), (self.key[:-5], "$DQLITE_TLS is truncated"), (self.key[1:], "contains no Ed25519 key"),
                           (f"-----BEGIN PRIVATE KEY-----\\n{self.key}\\n-----END PRIVATE KEY-----", "its line ends are escaped")):
            done = self.query_node("true", key=key)
            self.assertEqual(1, done.returncode)
            self.assertIn(cause, done.stderr)

        self.output("sqlite3", "backup.db", "CREATE TABLE restored(x)")
        done = self.attempt(CTL, "restore", "backup.db", "--yes", "--database", "app.db", key=self.key)
        self.assertEqual(0, done.returncode, done.stderr)

    def test_a_program_may_clear_its_environment(self):
        program = "import os, sqlite3; sqlite3.connect(':memory:'); os.environ.clear(); print(sqlite3.connect('app.db').execute(%r).fetchone())" % STATUS
        done = self.attempt(RUN, "--database", "app.db", "--listen", self.address, "--tls", "$DQLITE_TLS", "--", PYTHON, "-c", program, key=self.key)
        self.assertEqual("('on',)\n", done.stdout, done.stderr)

    def test_a_child_with_an_empty_environment_is_a_guest_without_the_key(self):
        script = f"""env; sqlite3 app.db "CREATE TABLE IF NOT EXISTS t(x); {STATUS}" """
        for key in (self.key, f"-----BEGIN PRIVATE KEY-----\n{self.key}\n-----END PRIVATE KEY-----\n"):
            done = self.attempt(RUN, "--database", "app.db", "--listen", self.address, "--", "env", "-i", "/bin/sh", "-c", script, key=key)
            self.assertRegex(done.stdout, r"(?s)DQLITE_MAY_HOST=0\n.*\bon\n\S+\n$", done.stderr)

    def test_a_key_as_an_argument_is_refused_without_repeating_it(self):
        for command in ((RUN, "--database", "app.db"), (CTL, "status", "--node", self.address), (CTL, "setup", "app")):
            done = self.attempt(*command, "--tls", self.key, key="")
            self.assertEqual(2, done.returncode)
            self.assertIn("belongs in the variable DQLITE_TLS", done.stderr)
