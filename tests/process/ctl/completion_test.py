"""The bash completion offers the subcommands, choices and options that the commands have."""

import subprocess
import unittest

from cluster import REPOSITORY
from controlling import CTL
from wheel_sources import parameter_names

SCRIPT = 'source "$0"; COMP_WORDS=("${@:2}"); COMP_CWORD=$(($# - 2)); "$1"; echo "${COMPREPLY[@]}"'


def offered(*words, command="dqlite-ctl"):
    """The last word is the one that is being typed."""
    done = subprocess.run(["bash", "-uc", SCRIPT, REPOSITORY / "packaging/completion.bash", "_" + command.replace("-", "_"), CTL.with_name(command), *words],
                          capture_output=True, text=True, check=True)
    assert not done.stderr, done.stderr
    return set(done.stdout.split())


class CompletionTest(unittest.TestCase):
    def test_every_subcommand_is_offered_with_options_that_it_accepts(self):
        listed = subprocess.check_output([CTL, "--help"], text=True).split("Subcommands:\n")[1].split("\n\n")[0]
        names = {line.split()[0] for line in listed.splitlines()}
        self.assertEqual(names | {"help"}, offered(""))
        manual = (REPOSITORY / "packaging/dqlite-ctl.1").read_text().replace("\\-", "-")
        for name in names:
            self.assertRegex(manual, rf'\.TP\n\.B[IR]? "?{name}\b')
            options = offered(name, "--")
            self.assertLessEqual({"--database", "--help"} if name == "run" else {"--database", "--timeout", "--json", "--help"}, options)
            for option in options:
                self.assertIn(option, manual)
                said = subprocess.run([CTL, name, option, "1", "2", "3", "4"], capture_output=True, text=True).stderr
                self.assertNotRegex(said, "unknown option|not an option")

    def test_the_offer_depends_on_the_place(self):
        for words, expected in (
                (("re",), "remove recover restore"),
                (("help", "ba"), "backup"),
                (("--json", "--node", "db1", ":", "9001", "st"), "status"),
                (("--database", "status", "st"), "status"),
                (("history", "--s"), "--since"),
                (("status", "--s"), ""),
                (("sw",), "switchover"),
                (("switchover", "--f"), "--force"),
                (("switchover", "--s"), "--single"),
                (("recover", "--n"), "--node-directory"),
                (("key", "k.pem", "--r"), "--read-only"),
                (("sql", "--read", ""), "fresh local linearizable"),
                (("history", "--most", ""), "deleted updated inserted"),
                (("history", "--most", "=", "d"), "deleted"),
                (("role", ""), ""),
                (("role", "db1", ":", "9001", "--yes", "s"), "standby spare"),
                (("archive", "--archive", "=", "x", "c"), "check choose"),
                (("files", ""), "list extract choose deleted unprotected accept-loss aside clear-aside"),
                (("files", "extract", ""), ""),
                (("files", "accept-loss", ""), ""),
                (("files", "choose", "--f"), "--force"),
                (("setup", "--k"), "--keep-journal"),
                (("run", "--i"), "--if-active"),
                (("run", "--", "dqlite-none", "--i"), ""),
                (("setup", "--acc"), "--accept-loss"),
                (("setup", "--files", "of"), "off"),
                (("setup", "--forward", "=", "o"), "off"),
                (("setup", "--forward", ""), ""),
                (("backup", ""), ""),
                (("status", "--database", ""), ""),
                (("nonsense", "--"), "")):
            self.assertEqual(set(expected.split()), offered(*words), words)

    def test_the_launcher_offers_every_parameter_and_then_a_program(self):
        options = {"--" + name.replace("_", "-") for name in parameter_names()} | {"--database", "--serve", "--check", "--allow-unreplicated"}
        options |= {"--single", "--takeover", "--stop-timeout", "--forward", "--forward-to", "--files", "--files-exclude", "--paged"}
        options |= {"--forward-as-remote", "--health-check", "--health-timeout", "--health-start-period", "--node-directory", "--accept-loss"}
        self.assertLessEqual(options, offered("--", command="dqlite-run"))
        self.assertEqual({"off"}, offered("--files", "of", command="dqlite-run"))
        self.assertEqual(set(), offered("--files", "", command="dqlite-run"))
        self.assertIn("bash", offered("--database", "app.db", "--", "bas", command="dqlite-run"))
        self.assertEqual(set(), offered("--", "bash", "--", command="dqlite-run"))
