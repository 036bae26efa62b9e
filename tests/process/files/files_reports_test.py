"""dqlite-run --single --files: what the operator is told about unprotected paths, deleted files and mistaken patterns."""

import html
import json
import os
import shlex

from launching import RUN
from nodes import NODES
from replicated_files import FilesTest, write
from single import CTL
from supervising import until
from web import fetch


class PatternTest(FilesTest):
    def start(self, pattern, *options):
        return self.execute(RUN, "--single", "--database", "n1/app.db", "--files", "n1", "--forward=off", "--files-exclude", pattern, *options,
                            "--", CTL, "--version")

    def test_the_syntax_of_other_tools_is_refused(self):
        root = self.directory / "n1"
        mistakes = {
            "** for any depth": ["**/*.log", "./**/*.log", "**/cache/**", "dir/**/x", f"{root}/**/x"],
            "a regular expression": [r".*\.log", r"\.log$", r"^.*\.log$", r".*\.(log|tmp)$", "^cache$", "^a{2}$"],
            "a list": ["*.log,", "*.log,*.tmp", "*.log, *.tmp", "*.log *.tmp", "*.log;*.tmp", "*.log|*.tmp", "'*.log','*.tmp'", "cache,tmp",
                       "cache/ tmp/", "cache/* tmp/*", "cache\ntmp", f"{root}/a,{root}/b"],
            "a group of alternatives": ["*.{log,tmp}", "**/*.{log,tmp}", "*.(log|tmp)", "{a,b}" * 40],
            "negation with !": ["!keep"],
            "~ for the home directory": ["~/cache"],
        }
        for cause, patterns in mistakes.items():
            for pattern in patterns:
                done = self.start(pattern, "--check")
                self.assertNotEqual(0, done.returncode, pattern)
                self.assertIn(f"{cause} is not supported", done.stderr)

    def test_ordinary_patterns_cause_no_warning(self):
        root = self.directory / "n1"
        for pattern in ("*.log", "'*.log'", "data/cache", "cache/**", "**.log", "/tmp", "/data/cache", ".*", ".*.swp", "Crash Reports", "Smith, John",
                        "Copy of *.txt", "*,v", r"c\,d", r"\!a", r"a.b\$", r"\{a\,b}", "*[,;]*", "{1234-abcd}", "* (copy)*", "~$*", "$RECYCLE.BIN", "John's",
                        "c++", f"{root}/cache", f"{root}/a,b"):
            done = self.start(pattern, "--check")
            self.assertEqual(0, done.returncode, done.stderr)
            self.assertNotIn("may miss files", done.stderr)

    def test_a_name_that_begins_like_a_list_of_existing_names_causes_a_warning(self):
        (self.directory / "n1/logs").mkdir(parents=True)
        for pattern in ("logs, cache", "logs cache"):
            self.assertIn("not as a list", self.start(pattern, "--check").stderr)

    def test_a_path_outside_the_directories_causes_a_warning(self):
        done = self.start("/usr/lib/app", "--check")
        self.assertEqual(0, done.returncode, done.stderr)
        self.assertIn("not below", done.stderr)

    def test_a_start_refuses_too(self):
        done = self.start("**/*.log")
        self.assertEqual((True, ""), (done.returncode != 0, done.stdout))
        self.assertIn("invalid --files-exclude '**/*.log'", done.stderr)


class ReportTest(FilesTest):
    def link_outside(self, program, path):
        write(self.directory / "outside/photo", "not replicated")
        program.run(os.symlink, str(self.directory / "outside"), path)

    def listed(self, name, action):
        return json.loads(self.ctl(name, "files", action, "--json").stdout)

    def test_an_unprotected_path_is_named_everywhere_and_at_a_switchover(self):
        active, program = self.start_machines(NODES, "--log", "stderr")
        other = min(set(NODES) - {active})
        self.link_outside(program, os.fsdecode(active.encode() + b'/<b>"\n\x1b\xff'))
        program.insert(1)

        warning = f'{active}/<b>"\\n\ufffd\ufffd is not protected'
        self.expect_status(other, warning)
        self.expect_status(other, ", current except for 1 unprotected path")
        self.assertFalse(json.loads(self.ctl(other, "status", "--json").stdout)["healthy"])

        self.assertEqual(0, self.ctl(other, "files", "accept-loss", self.directory / active, "--yes").returncode)
        until(lambda: json.loads(self.ctl(other, "status", "--json").stdout)["healthy"], "the mark to be lifted")
        self.wait_for_waiters(active, 2)
        self.expect_status(other, warning)
        page = fetch(self.addresses[active], "/")[1]
        self.assertIn(warning, html.unescape(page))
        self.assertNotIn("/<b>", page)
        self.assertIn('dqlite_files_unprotected{name="default"} 1', fetch(self.addresses[active], "/metrics")[1])
        until(lambda: any("needs attention" in line and "is not protected" in line for line in self.errors(active).splitlines()), "the event")
        self.assertEqual(1, len(self.listed(active, "unprotected")))

        done = self.ctl(other, "switchover", self.addresses[other])
        self.assertEqual((0, f"the program runs on {self.addresses[other]}\n"), (done.returncode, done.stdout))
        self.assertIn(warning, done.stderr)
        self.assertEqual(1, done.stderr.count("left behind"))

    def test_a_long_list_is_shortened_and_keeps_every_cause(self):
        _, program = self.start_machines(["n1"], alone=True)
        self.assertEqual(([], ""), (self.listed("n1", "unprotected"), self.ctl("n1", "files").stderr))
        for number in range(100):
            self.link_outside(program, f"n1/link-{number}")
        self.output("truncate", "--size", "5G", "n1/video")
        program.insert(1)

        self.expect_status("n1", "91 more paths are not protected")
        status = self.ctl("n1", "status").stdout
        self.assertRegex(status, "link-0 and 100 more paths, so no other machine may run the program; .*link-0 is not protected")
        self.assertEqual(1 + 10, status.count(" is not protected"))
        self.assertIn("n1/video is not protected", status)
        command = status.partition("to list all, run")[2].splitlines()[0].partition(": ")[2]
        self.assertEqual(101, len(self.output(*shlex.split(command)).splitlines()))
        self.assertIn("and 98 more", self.ctl("n1", "files").stderr)

        self.output("sh", "-c", "rm n1/link-* n1/video")
        until(lambda: "protected" not in self.ctl("n1", "status").stdout, "the warnings to end")

    def test_status_fails_on_every_machine_while_commits_are_blocked(self):
        own_limits = ["unshare", "--user", "--map-root-user"]
        if self.execute(*own_limits, "true").returncode != 0:
            self.skipTest("no user namespace can be created here")

        limit = "/proc/sys/user/max_inotify_watches"
        active, program = self.start_machines(NODES, prefix=own_limits)
        program.run(write, limit, "3")
        program.run(write, f"{active}/a/b/c/d/file", "deep")
        program.fails("INSERT INTO t VALUES(1)")
        for name in NODES:
            until(lambda: self.ctl(name, "status").returncode == 1, "the status to fail")
            self.assertFalse(json.loads(self.ctl(name, "status", "--json").stdout)["healthy"])
            self.assertEqual(200, fetch(self.addresses[name], "/ready")[0])

        program.run(write, limit, "100")
        program.insert(1)
        until(lambda: self.ctl(active, "status").returncode == 0, "the status to succeed")

    def test_a_waiter_lists_deleted_files_without_a_warning(self):
        active, program = self.start_machines(NODES)
        waiter = min(set(NODES) - {active})
        program.run(write, f"{active}/uploads/photo", "precious")
        self.expect_content(f"{waiter}/uploads/photo", "precious")
        program.run(os.remove, f"{active}/uploads/photo")

        kept, = until(lambda: self.listed(waiter, "deleted"), "the deleted file")
        self.assertEqual(("uploads/photo", 8, "precious"), (kept["path"], kept["bytes"], self.content(kept["kept_at"])))
        listing = self.ctl(waiter, "files")
        self.assertNotIn("photo", listing.stdout)
        self.assertRegex(listing.stderr, "1 deleted file in .*files-deleted: uploads/photo")
        self.assertNotIn("deleted", self.ctl(waiter, "status").stdout)

    def test_files_that_were_moved_aside_are_counted_listed_and_cleared_by_an_order(self):
        write(self.directory / "n1/report", "the original")
        self.stock("n1/app.db", "CREATE TABLE t(x)")
        write(self.directory / "n2/report", "nightly")
        write(self.directory / "n2/mail/draft", "unsent")
        self.start_machines(NODES)
        self.expect_status("n1", "n2/dqlite-node/files-aside (2 files, 13 bytes, the newest moved at 2")
        draft, report = self.listed("n2", "aside")
        self.assertEqual(("mail/draft", 6, "unsent"), (draft["path"], draft["bytes"], self.content(draft["kept_at"])))

        self.assertIn("confirmation required", self.ctl("n2", "files", "clear-aside").stderr)
        for path in ("", "n2", "n2/report", "/", report["kept_at"] + "s"):
            self.assertEqual(1, self.ctl("n2", "files", "clear-aside", draft["kept_at"], path, "--yes").returncode, path)
        self.assertEqual(["nightly", "unsent"], self.contents_aside("n2"))

        self.assertIn("deleted 1 file, 7 bytes", self.ctl("n2", "files", "clear-aside", report["kept_at"], "--yes").stdout)
        self.expect_status("n1", "files-aside (1 file, 6 bytes, moved at " + draft["moved"])
        self.assertEqual({"files": 1, "bytes": 6}, json.loads(self.ctl("n2", "files", "clear-aside", "--yes", "--json").stdout))
        self.assertFalse((self.directory / "n2/dqlite-node/files-aside").exists())
        until(lambda: "files-aside" not in self.ctl("n1", "status").stdout, "the warning to end")

    def test_the_list_of_deleted_files_follows_no_link(self):
        write(self.directory / "outside/directory/file", "not deleted")
        for link in ("n1/dqlite-node/files-deleted/20270103T15Z/link", "n1/dqlite-node/files-deleted/20270103T16Z", "n2/dqlite-node/files-deleted"):
            (self.directory / link).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / link).symlink_to(self.directory / "outside")
        self.assertEqual(["link"], [each["path"] for each in self.listed("n1", "deleted")])
        self.assertEqual([], self.listed("n2", "deleted"))

    def test_the_local_lists_need_a_local_node(self):
        for action in ("deleted", "unprotected", "aside", "clear-aside"):
            self.assertEqual(2, self.execute(CTL, "files", action, "--node", self.addresses["n1"]).returncode)
            self.assertEqual(1, self.ctl("n1", "files", action).returncode)
