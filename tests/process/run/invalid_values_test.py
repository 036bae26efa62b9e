"""An invalid value of a parameter fails, whether it is in a URI, a variable or an option."""

import os

from controlling import CTL
from launching import RUN, LaunchingTest
from processes import EXTENSION

TIMEOUT = "PRAGMA busy_timeout"
INVALID = ("role=stanby", "on_delete=cascade", "may_host=x", "plaintext=utf8", "subdirectories=a,b", "remove_after=30", "file_delay=1h",
           "commit_timeout=never", "advertise=true", "log=debug", "http=keepalive", "restore=yesterday", "archive=sotre", "archive=1")


class InvalidValuesTest(LaunchingTest):
    def refusal(self, parameters: str, **variables: str) -> str:
        done = self.execute("sqlite3", ":memory:", f".load {EXTENSION}", f".open file:n1/app.db?vfs=dqlite&{parameters}", "SELECT dqlite_last_error()",
                            **variables)
        self.assertIn("unable to open", done.stderr, (parameters, variables))
        return done.stdout

    def check_all_fail(self) -> None:
        for parameter in INVALID:
            name, value = parameter.split("=")
            self.assertIn(f"{name}=", self.refusal(parameter))
            self.assertIn(f"{name}=", self.refusal("", **{f"DQLITE_{name.upper()}": value}))
        self.assertIn("did you mean 'archive'", self.refusal(f"arhcive={self.directory}"))

    def test_a_new_node_is_not_created(self) -> None:
        self.check_all_fail()
        self.assertEqual([], os.listdir(self.directory / "n1"))

    def test_an_existing_node_keeps_its_parameters(self) -> None:
        (self.directory / "store").mkdir()
        self.launched("sqlite3", "n1/app.db", "CREATE TABLE t(x)", options=["--archive", "store"])
        stored = (self.directory / "n1/dqlite-node/parameters").read_text()
        self.check_all_fail()
        self.assertEqual(stored, (self.directory / "n1/dqlite-node/parameters").read_text())

    def test_a_guest_is_refused_too(self) -> None:
        for parameter in INVALID:
            done = self.execute(RUN, "--serve", "--database", "n1/app.db", "--", "sqlite3", ":memory:",
                                f".open file:n1/app.db?vfs=dqlite&{parameter}", "SELECT dqlite_last_error()")
            self.assertIn("unable to open", done.stderr, parameter)
            self.assertIn(parameter.split("=")[0] + "=", done.stdout)

    def test_an_option_keeps_the_program_from_starting(self) -> None:
        for parameter in "role=stanby", "on-delete=cascade", "file-delay=1h", "voters=three", "archive=":
            done = self.execute(RUN, "--database", "n1/app.db", f"--{parameter}", "--", "echo", "started")
            self.assertEqual((True, ""), (done.returncode > 0, done.stdout), parameter)

    def test_a_pasted_or_exported_setting_keeps_the_program_from_starting(self) -> None:
        for options, variables, cause in ((["--single=\u201cweb\u201d"], {}, "invalid --single: it has typographic quotes"),
                                          (["--serve\u00a0"], {}, "no-break or zero-width space"),
                                          ([], {"DQLITE_JOIN": "127.0.0.1\u00a0"}, "invalid DQLITE_JOIN: it begins or ends with a no-break"),
                                          ([], {"export DQLITE_JOIN": "127.0.0.1"}, "DQLITE_JOIN: it begins with 'export'")):
            done = self.execute(RUN, "--database", "n1/app.db", *options, "--", "echo", "started", **variables)
            self.assertEqual((2, ""), (done.returncode, done.stdout), cause)
            self.assertIn(cause, done.stderr)
        self.assertIn("begins with 'export'", self.execute(RUN, "--", "true", **{"export DQLITE_DATABASE": "n1/app.db"}).stderr)

    def test_a_short_duration_of_an_option_needs_a_unit(self) -> None:
        for option in "--timeout", "--commit-timeout", "--idle", "--grace", "--file-delay", "--remove-after":
            for command in (RUN, "--database", "n1/app.db", option, "30", "--", "true"), (CTL, "setup", "absent.service", option, "30"):
                done = self.execute(*command)
                self.assertEqual(2, done.returncode, command)
                self.assertIn(f"invalid {option} '30': the unit is missing; write 30s", done.stderr)
        self.assertEqual(2, self.execute(RUN, "--database", "n1/app.db", "--timeout=999", "--", "true").returncode)
        self.assertFalse(self.has_node("n1"))

    def test_other_numbers_count_milliseconds(self) -> None:
        self.launched("sqlite3", "n1/app.db", "CREATE TABLE t(x)")
        for typed, milliseconds in ("1000", 1000), ("30s", 30000), ("900ms", 900):
            self.assertEqual(f"{milliseconds}\n", self.launched("sqlite3", "n1/app.db", TIMEOUT, options=["--timeout", typed]))

    def test_a_short_duration_in_a_uri_or_a_variable_needs_a_unit(self) -> None:
        for name in "timeout", "commit_timeout", "idle":
            for query, variables in (f"?{name}=30", {}), ("", {f"DQLITE_{name.upper()}": "30"}):
                done = self.execute(RUN, "--database", "n1/app.db", "--", "sqlite3", f"file:n1/app.db{query}", "CREATE TABLE t(x)", **variables)
                self.assertNotEqual(0, done.returncode, (query, variables))
                self.assertIn("the unit is missing; write 30s for seconds, or 30ms for milliseconds", done.stderr)
        self.assertFalse(self.has_node("n1"))

    def test_an_application_keeps_its_own_timeout_beside_commit_timeout(self) -> None:
        for query, variables in (("?timeout=30&commit_timeout=8s", {}), ("?timeout=30", {"DQLITE_COMMIT_TIMEOUT": "8s"}),
                                 ("", {"DQLITE_TIMEOUT": "30", "DQLITE_COMMIT_TIMEOUT": "8s"})):
            self.assertEqual("8000\n", self.launched("sqlite3", f"file:n1/app.db{query}", TIMEOUT, **variables))
