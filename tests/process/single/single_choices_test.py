"""dqlite-run --single starts only if the command line says what happens to the program's files and responses."""

import os
import re
import shlex

from launching import RUN
from processes import free_port
from single import SingleTest


class ChoicesTest(SingleTest):
    def attempt(self, *options, program=("echo", "it's running")):
        return self.execute(RUN, "--database", "n1/app.db", *options, "--", *program)

    def refusal(self, *options, **settings):
        """Returns the error of a start, which --check must repeat."""
        started, checked = self.attempt(*options, **settings), self.attempt("--check", *options, **settings)
        self.assertEqual((2, 2, ""), (started.returncode, checked.returncode, started.stdout), started.stderr)
        self.assertEqual(started.stderr, checked.stderr.replace(" --check", ""))
        self.assertEqual([], os.listdir(self.directory / "n1"))
        return started.stderr

    def test_a_refusal_says_what_would_be_lost_and_each_of_its_commands_works(self):
        port = str(free_port())
        cases = [(["--single"], "--files DIR or --files off: a failover loses the uploads"),
                 (["--single=default", "--forward", port], "--files DIR or --files off"),
                 (["--single", "--files", "n1"], "--forward off: only responses"),
                 (["--single=web", "--files", "n1"], "--forward off"),
                 (["--single", "--files", "n1", "--forward", port, "--forward-to=1"], "with two ports")]
        errors = [self.refusal(*options) for options, _ in cases]
        for number, (error, (_, words)) in enumerate(zip(errors, cases)):
            self.assertIn(words, error)
            for choice, command in zip("ab", re.findall("run: dqlite-run ([^;\n]*)", error), strict=True):
                directory = f"{choice}{number}"
                (self.directory / directory).mkdir()
                command = re.sub(r"\b(DIR|n1)\b", directory, command).replace("PORT:PROGRAM_PORT", f"{port}:1")
                self.assertEqual("it's running\n", self.execute(RUN, *shlex.split(command)).stdout)

    def test_a_named_lock_needs_no_choice_and_off_stores_nothing(self):
        for options in (["--single=job"], ["--single", "--files", "off"], ["--single", "--files=off", "--forward=off"]):
            self.assertEqual("it's running\n", self.attempt(*options).stdout)
        self.assertFalse((self.directory / "n1/dqlite-files").exists())

    def test_files_off_claims_the_lock_as_a_launcher_without_files(self):
        """A claim with files would raise the feature level to 5."""
        self.launch("n1", "--files", "off", program=["sleep", "1000"], alone=True)
        self.run_number(1)
        self.assertRegex(self.ctl("n1", "status").stdout, r"\nfailover: .*\nfeature level 4: needed for cluster-wide locks")

    def test_off_excludes_other_values(self):
        self.assertIn("--files off cannot be combined", self.refusal("--single", "--files=off", "--files=n1"))
        self.assertIn("--forward off cannot be combined", self.refusal("--single", "--files=n1", "--forward=80:81", "--forward=off"))
        self.assertIn("requires --files DIR", self.refusal("--single", "--files=off", "--files-exclude=log"))

    def test_an_old_drop_in_is_told_to_repeat_the_setup(self):
        error = self.refusal("--single", "--unit", program=("ExecStart=", "/bin/true"))
        self.assertRegex(error, r"earlier setup.*sudo dqlite-ctl setup \S+ --files DIR.*sudo dqlite-ctl setup \S+ --files off")

    def test_an_accepted_loss_is_in_the_files_but_not_in_their_stored_options(self):
        files = ["--single", "--files=n1", "--forward=off"]
        self.assertIn("--accept-loss requires --files DIR", self.refusal("--single", "--files=off", "--accept-loss=n1/big"))
        for path in ("n2/big", "n1", "n1/../big", "n1x/big"):
            self.assertIn("not in a directory of --files", self.refusal(*files, "--accept-loss", path))

        for losses in (["--accept-loss=n1/missing", f"--accept-loss={self.directory}/n1/a/b/"], []):
            self.assertEqual("it's running\n", self.attempt(*files, *losses).stdout)
