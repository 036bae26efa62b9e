"""An archive that is configured by variables alone, beside a program with variables of its own. The servers are mocks on loopback."""

import fcntl
import os
import re
import signal
import sqlite3
import subprocess

from calls import python_command
from controlling import CTL
from launching import RUN
from manual import blocks
from processes import EXTENSION, ScratchTest
from s3_servers import ID, SECRET, MockServer

KEY, NEW_KEY = "a1" * 32, "b2" * 32
ARCHIVE = "--archive", "s3://bucket/app"


def write_note(variables=None):
    os.environ.update(variables or {})
    db = sqlite3.connect("app.db", isolation_level=None, timeout=60)
    db.executescript("CREATE TABLE IF NOT EXISTS note(text); INSERT INTO note VALUES('confidential')")
    print(*db.execute("SELECT count(*) FROM note").fetchone())
    try:
        db.execute("SELECT dqlite_archive_now()")
    except sqlite3.Error as error:
        raise SystemExit(error)


class ArchiveVariablesTest(ScratchTest):
    def setUp(self):
        super().setUp()
        self.store, self.other = MockServer(), MockServer()
        self.addCleanup(self.store.end)
        self.addCleanup(self.other.end)
        self.credentials = {"AWS_ACCESS_KEY_ID": ID, "AWS_SECRET_ACCESS_KEY": SECRET}
        # A request for any other host would end at the proxy.
        self.variables = {"PATH": f"{RUN.parent}:{os.environ['PATH']}", "AWS_ENDPOINT_URL": self.store.url, "HTTPS_PROXY": self.other.url,
                          "DQLITE_TIMEOUT": "60s"}

    def execute(self, *command, disk="disk", status=0, **variables):
        (self.directory / disk).mkdir(exist_ok=True)
        done = subprocess.run(command, cwd=self.directory / disk, env={**os.environ, **self.variables, **self.credentials, **variables},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True)
        self.assertEqual(status, done.returncode, done.stderr)
        return done

    def write(self, options=ARCHIVE, prefix=(), own=None, **arguments):
        return self.execute(RUN, "--database", "app.db", *options, "--", *prefix, *python_command(write_note, own), **arguments)

    def has_clear_text(self):
        return any(b"confidential" in content for content in self.store.objects.values())

    def test_container_of_the_manual(self):
        text, = blocks("archive.md", "One container with a bucket", "ini")
        variables = {**dict(line.split("=") for line in text.splitlines()), **self.credentials, "DQLITE_ARCHIVE_KEY": KEY}
        start, check = blocks("archive.md", "One container with a bucket")
        command = *start.split()[:-1], *python_command(write_note)

        self.assertEqual("1\n", self.execute(*command, disk="first", **variables).stdout)
        self.assertEqual("2\n", self.execute(*command, disk="second", **variables).stdout)
        self.execute("sh", "-c", check, **variables)
        self.assertFalse(self.has_clear_text())

        del variables["DQLITE_ARCHIVE_KEY"]
        self.assertIn("DQLITE_ARCHIVE_KEY", self.execute(*command, disk="third", status=1, **variables).stderr)

    def test_key_is_replaced_with_a_list(self):
        self.write()
        self.assertTrue(self.has_clear_text())
        self.write(DQLITE_ARCHIVE_KEY=f"{KEY},none")
        self.write(DQLITE_ARCHIVE_KEY=f"{NEW_KEY},{KEY},none")

        restore = CTL, "restore", *ARCHIVE, "--at", "latest", "--to", "../copy.db"
        self.assertIn("encrypted with a key", self.execute(*restore, status=1, DQLITE_ARCHIVE_KEY=f"{KEY},none").stderr)
        self.execute(*restore, DQLITE_ARCHIVE_KEY=f'"{NEW_KEY}, {KEY}, none"\r')
        self.assertEqual("3\n", self.execute("sqlite3", "../copy.db", "SELECT count(*) FROM note").stdout)

    def test_later_host_without_the_variables_archives_nothing(self):
        self.write(DQLITE_ARCHIVE_KEY=KEY, DQLITE_ARCHIVE_KEEP="forever")
        objects = set(self.store.objects)
        self.assertIn("DQLITE_ARCHIVE_KEY is not set", self.write((), status=1).stderr)
        self.assertIn("DQLITE_ARCHIVE_KEEP is not set", self.write(status=1, DQLITE_ARCHIVE_KEY=KEY).stderr)
        self.assertEqual(objects, set(self.store.objects))
        self.assertNotIn(KEY, (self.directory / "disk/dqlite-node/parameters").read_text())

        self.write((), DQLITE_ARCHIVE_KEY=KEY, DQLITE_ARCHIVE_KEEP="7d")

    def test_last_upload_after_a_crash_is_encrypted(self):
        def crash():
            write_note()
            sqlite3.connect("app.db", isolation_level=None).execute("INSERT INTO note VALUES('last')")
            os._exit(0)

        self.execute(RUN, "--database", "app.db", *ARCHIVE, "--", *python_command(crash), DQLITE_ARCHIVE_KEY=KEY, DQLITE_ARCHIVE_EVERY="1h")
        self.assertEqual("3\n", self.write((*ARCHIVE, "--restore", "required"), disk="next", DQLITE_ARCHIVE_KEY=KEY).stdout)

    def test_mistakes_are_reported_without_the_key(self):
        refused = self.write(status=2, DQLITE_ARCHIVE_KEY=KEY[1:]).stderr
        self.assertIn("DQLITE_ARCHIVE_KEY: key= must be", refused)
        misspelled = self.write(status=2, DQLITE_ARCHIVE_KYE=KEY).stderr
        self.assertIn("unknown variable DQLITE_ARCHIVE_KYE", misspelled)
        self.assertNotIn(KEY[1:], refused + misspelled)
        self.assertEqual({}, self.store.objects)

    def test_empty_key_fails_if_an_archive_is_set(self):
        def opens(parameters):
            script = f".load {EXTENSION}", f".open file:app.db?vfs=dqlite{parameters}", "SELECT dqlite_last_error()"
            return self.execute("sqlite3", ":memory:", *script, DQLITE_ARCHIVE_KEY="").stdout

        refusal = "DQLITE_ARCHIVE_KEY: key= is empty"
        for empty in "", '""', " \r":
            self.assertIn(refusal, self.write(status=2, DQLITE_ARCHIVE_KEY=empty).stderr)
        self.assertIn(refusal, opens("&archive=s3://bucket/app"))
        self.assertEqual({}, self.store.objects)

        self.write()
        objects = dict(self.store.objects)
        self.assertIn(refusal, opens(""))  # the node remembers its archive
        self.assertEqual(objects, self.store.objects)

        self.execute(RUN, "--database", "app.db", "--archive", "off", "--", "sqlite3", "app.db", "DELETE FROM note", DQLITE_ARCHIVE_KEY="")

    def test_variables_of_the_program_are_ignored(self):
        self.write(own={"AWS_ENDPOINT_URL_S3": self.other.url, "AWS_ACCESS_KEY_ID": "uploads", "AWS_SESSION_TOKEN": "uploads"})
        self.assertEqual([], self.other.received)
        self.assertNotIn("uploads", "".join(str(request.headers) for request in self.store.received))

    def test_launcher_archives_for_a_child_with_an_empty_environment(self):
        self.variables["AWS_ENDPOINT_URL_S3"] = self.variables.pop("AWS_ENDPOINT_URL")
        self.write(prefix=("env", "-i", f"HTTPS_PROXY={self.other.url}"), DQLITE_ARCHIVE_KEY=KEY)
        self.assertTrue(self.store.objects)
        self.assertFalse(self.has_clear_text())

    def test_no_secret_reaches_a_child_that_was_denied_it(self):
        secrets = {"DQLITE_ARCHIVE_KEY": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_SESSION_TOKEN": "hush-1", "DQLITE_ARCHIVE_TOKEN": "hush-2",
                   "DQLITE_ARCHIVE_SECRET": SECRET, "AWS_CONTAINER_AUTHORIZATION_TOKEN": "hush-3", "AWS_BEARER_TOKEN_BEDROCK": "hush-4",
                   "HTTPS_PROXY": self.other.url.replace("//", "//user:hush-5@")}

        def clear_and_print():
            os.environ.clear()
            os.system("/usr/bin/env")

        shell = python_command(clear_and_print)
        for names in (secrets, secrets.keys() - {"DQLITE_ARCHIVE_SECRET", "DQLITE_ARCHIVE_TOKEN"}):
            for child in (["env", "-i", "env"], ["env", *(f"--unset={name}" for name in secrets), "DQLITE_MAY_HOST=1", "env"], shell):
                shown = self.execute(RUN, "--database", "app.db", *ARCHIVE, "--", *child, **{name: secrets[name] for name in names}).stdout
                self.assertNotRegex(shown, f"hush|{KEY}|{re.escape(SECRET)}")
                self.assertEqual(["0"], re.findall("^DQLITE_MAY_HOST=(.*)", shown, re.M))
                self.assertIn("DQLITE_ARCHIVE=s3://bucket/app\n", shown)

    def test_launcher_hosts_the_node_for_a_secret_and_creates_no_file(self):
        script = """[ -e app.db ] || echo new; sqlite3 app.db "CREATE TABLE t(x); SELECT value FROM dqlite_status WHERE name = 'process'" """
        self.assertEqual("new\nguest\n", self.execute(RUN, "--database", "app.db", *ARCHIVE, "--", "sh", "-c", script).stdout)

        self.credentials = {}
        (self.directory / "bucket.conf").write_text(self.store.settings("other"))
        done = self.execute(RUN, "--database", "app.db", "--archive", "../bucket.conf", "--", "env", "-i", "/bin/sh", "-c", script, disk="other")
        self.assertEqual("new\nhost\n", done.stdout)

    def test_key_that_the_program_empties_still_encrypts(self):
        self.write(prefix=("env", "DQLITE_ARCHIVE_KEY="), DQLITE_ARCHIVE_KEY=KEY)
        self.write(own={"DQLITE_ARCHIVE_KEY": ""}, DQLITE_ARCHIVE_KEY=KEY)
        self.assertTrue(self.store.objects)
        self.assertFalse(self.has_clear_text())

    def test_key_that_the_launchers_node_lacks_is_refused(self):
        self.assertIn("set it before dqlite-run starts", self.write(own={"DQLITE_ARCHIVE_KEY": KEY}, status=1).stderr)
        self.assertFalse(self.has_clear_text())

    def test_program_may_supply_the_credentials(self):
        own, self.credentials = self.credentials, {}
        self.write(own=own)
        self.assertTrue(self.has_clear_text())

    def test_program_may_supply_the_location_for_the_same_credentials(self):
        (self.directory / "credentials").write_text(f"[default]\naws_access_key_id={ID}\naws_secret_access_key={SECRET}\n")
        self.credentials = {"AWS_SHARED_CREDENTIALS_FILE": str(self.directory / "credentials")}
        self.write(own={"AWS_ENDPOINT_URL": self.variables.pop("AWS_ENDPOINT_URL"), "AWS_REGION": "eu-north-1"})
        self.assertTrue(self.has_clear_text())
        self.assertIn("/eu-north-1/", str(self.store.received[0].headers))

    def test_region_of_other_credentials_is_ignored(self):
        self.write(own={"AWS_ACCESS_KEY_ID": "uploads", "AWS_REGION": "eu-north-1"})
        self.assertNotIn("eu-north-1", "".join(str(request.headers) for request in self.store.received))

    def test_location_that_hangs_stops_no_program(self):
        # A lease blocks every other open of the file, by default for 45 s.
        with open(self.directory / "bucket.conf", "w") as settings:
            fcntl.fcntl(settings, fcntl.F_SETSIG, signal.SIGURG)
            fcntl.fcntl(settings, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            locks = self.execute(RUN, "--database", "app.db", "--archive", "../bucket.conf", "--", "cat", "/proc/locks").stdout
            self.assertRegex(locks, f"BREAKING.*:{os.fstat(settings.fileno()).st_ino} ")

    def test_settings_file_takes_the_launchers_credentials(self):
        (self.directory / "bucket.conf").write_text("store=s3://bucket/app")
        self.write(("--archive", "../bucket.conf"), own={"AWS_ACCESS_KEY_ID": "uploads", "AWS_ENDPOINT_URL": self.other.url})
        self.assertTrue(self.has_clear_text())

    def test_secret_is_not_passed_on_unless_the_archive_needs_it(self):
        (self.directory / "bucket.conf").write_text(self.store.settings())
        (self.directory / "directory.conf").write_text("store=.")
        for location in ("off", "../bucket.conf", "../directory.conf"):
            self.assertNotIn(SECRET, self.execute(RUN, "--database", "app.db", "--archive", location, "--", "env", "-i", "env").stdout)
