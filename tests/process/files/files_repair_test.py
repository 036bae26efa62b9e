"""dqlite-run --single --files keeps an administrator's repair, and what the program saves when it is stopped."""

import concurrent.futures
import json
import os
import re
import shlex
import signal
import subprocess
import unittest

from manual import console_commands
from nodes import NODES
from processes import EXTENSION
from replicated_files import FilesTest, write
from single import CTL
from supervising import stop_process, until

# Restarts its command as systemd does, and passes SIGTERM on.
RESTARTING = ["sh", "-c", 'trap \'kill $child; wait; exit\' TERM; while :; do "$@" & child=$!; wait $child; sleep 1 & child=$!; wait $child; done', "sh"]


class RepairTest(FilesTest):
    def start_service(self, name, *options, **settings):
        """The program notes each good start, and crashes if a setting is mistyped or a plugin is broken."""
        script = f"if grep -qrs 'bleu\\|broken' {name}/settings.ini {name}/plugins; then exit 1; fi; echo {name} >>served; exec sleep 1000"
        return self.launch_with_files(name, *options, program=["sh", "-c", script], **settings)

    def start_cluster(self, names=NODES, **settings):
        for path, content in (("settings.ini", "color=red\n"), ("plugins/export.py", "1.4"), ("uploads/photo.jpg", "photo")):
            write(self.directory / "n1" / path, content)
        for name in names:
            self.start_service(name, **settings)
        self.assertEqual("n1", self.run_number(1).launcher)
        self.wait_for_waiters("n1", len(names) - 1)

    def choose(self, name, *words):
        return self.ctl(name, "files", "choose", "--yes", *words)

    def expect_good_start(self, name, action):
        write(self.directory / "served", "")
        action()
        until(lambda: self.content("served").endswith(f"{name}\n"), f"a good start on {name}")


class ManualTest(RepairTest):
    def start_service(self, name, **settings):
        service = super().start_service(name, "--may-host", "0", prefix=RESTARTING, **settings)
        self.addCleanup(lambda: (service.process.terminate(), service.process.wait()))

    def follow(self, page, heading):
        for command in console_commands(page, heading):
            name = command.machine.replace("machine", "n")

            def localized(text):
                return text.replace("/var/lib/app", f"{self.directory}/{name}").replace("/var/backups", f"{self.directory}/backups")

            text = re.sub(r"^sudo (-u www-data )?", "", localized(command.text))
            if text == "systemctl stop notes":
                self.stop_machines(name)
            elif text == "systemctl start notes":
                self.expect_good_start(name, lambda: self.start_service(name))
            else:
                text = re.sub(r"^dqlite-ctl (.*)", rf"{CTL} \1 --database {name}" + " --yes" * ("choose" in text), text)
                shown = [localized(line) for line in command.output if "[y/N]" not in line]
                self.assertEqual(shown, self.output("sh", "-c", text).splitlines())

    def break_everywhere(self, path, content):
        write(self.directory / "n1" / path, content)
        for name in NODES:
            self.expect_content(f"{name}/{path}", content)
        before = len(self.runs())
        os.kill(self.runs()[-1].pid, signal.SIGKILL)
        until(lambda: {run.launcher for run in self.runs()[before:]} == set(NODES), "a crash on every machine")

    def test_a_bad_setting_a_bad_release_and_a_restore_of_files(self):
        for name in NODES:
            self.sidecar(name)
        self.start_cluster()
        (self.directory / "backups").mkdir()
        self.output("tar", "-cf", "backups/plugins-1.4.tar", "-C", "n1", "plugins")
        self.output(CTL, "backup", "--all", "backups/app", "--database", "n1")

        self.break_everywhere("settings.ini", "color=bleu\n")
        self.follow("troubleshooting.md", "A bad setting")
        self.expect_content("n2/settings.ini", "color=blue\n")

        write(self.directory / "n1/plugins/export.py", "1.5")
        self.break_everywhere("plugins/search.py", "broken")
        self.follow("troubleshooting.md", "A bad release")
        self.expect_content("n2/plugins/export.py", "1.4")
        self.expect_content("n2/plugins/search.py", None)

        for path, content in (("uploads/photo.jpg", "overwritten"), ("uploads/later.jpg", "later")):
            write(self.directory / "n1" / path, content)
            self.expect_content(f"n2/{path}", content)
        self.follow("troubleshooting.md", "A restore of files")
        self.expect_content("n3/uploads/photo.jpg", "photo")
        self.assertEqual("later", self.content("n3/uploads/later.jpg"))


class ChooseTest(RepairTest):
    def test_on_a_waiter_and_on_the_active_machine(self):
        self.start_cluster()
        self.wait_for_voters("n1")
        write(self.directory / "n2/settings.ini", "color=blue")
        (self.directory / "n2/plugins/export.py").unlink()
        write(self.directory / "n3/settings.ini", "color=green")
        write(self.directory / "n1/uploads/later.jpg", "later")
        self.expect_content("n2/uploads/later.jpg", "later")
        self.assertIn("confirmation required", self.ctl("n2", "files", "choose", "n2").stderr)

        done = self.choose("n2", "n2")
        self.assertEqual([f"replace {self.directory}/n2/settings.ini", "published 1 change, and the program runs on this machine"], done.stdout.splitlines())
        self.assertIn("deletions count only before the launcher starts", done.stderr)
        self.assertEqual(["n1", "n2"], [run.launcher for run in self.runs()])
        self.expect_content("n1/settings.ini", "color=blue")
        self.assertEqual(["1.4", "later"], [self.content("n2/plugins/export.py"), self.content("n2/uploads/later.jpg")])
        self.assertIn("settings.ini", self.ctl("n2", "files", "deleted").stdout)

        # The other edit is older than the stored version, and has been moved aside.
        self.expect_error_output("n3", "to use them on all machines")
        command = shlex.split(re.search("to use them on all machines, run: dqlite-ctl (.*)", self.errors("n3"))[1])
        self.assertIn(command[2], self.choose("n3", "n3/settings.ini").stderr)
        self.assertIn("add --force", self.execute(CTL, *command, "--yes").stderr)

        self.assertEqual(0, self.ctl("n3", "switchover", self.addresses["n3"]).returncode)
        self.assertIn("stores its changes by itself", self.choose("n3", "n3/settings.ini").stdout)
        self.assertEqual("published", json.loads(self.execute(CTL, *command, "--yes", "--force", "--json").stdout)["outcome"])
        self.assertEqual(["n3", "n3"], [run.launcher for run in self.runs()[2:]])
        self.expect_content("n1/settings.ini", "color=green")
        self.assertEqual([], self.contents_aside("n3"))

        write(self.directory / "n1/settings.ini", "color=bleu")
        done = self.choose("n1", "n1/settings.ini")
        self.assertEqual(1, done.returncode)
        self.assertIn("published 1 change, but the program has exited", done.stderr)

    def test_a_takeover_that_fails_is_reported_and_publishes_nothing(self):
        self.start_cluster()
        self.wait_for_voters("n1")
        write(self.directory / "n2/dqlite-node/files-deleted", "no directory, so the replaced version cannot be kept")
        write(self.directory / "n2/settings.ini", "color=blue")

        done = self.choose("n2", "n2/settings.ini")
        self.assertEqual(1, done.returncode, done.stdout)
        self.assertIn("were not published: cannot keep the replaced versions", done.stderr)
        self.assertEqual("color=red\n", self.content(f"{self.run_number(2).launcher}/settings.ini"))
        until(lambda: self.contents_aside("n2") == ["color=blue"], "the edit to be moved aside")

    def choose_at_once(self, holder, paths):
        """Returns the completed commands by machine. The holder keeps the lock until all orders are given."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            stop_process(self.launchers[holder].pid)
            commands = {name: pool.submit(self.choose, name, f"{name}/{path}") for name, path in paths.items()}
            for name, command in commands.items():
                until(lambda: command.done() or (self.directory / name / "dqlite-node/files/default.order").exists(), f"the order on {name}")
            os.kill(self.launchers[holder].pid, signal.SIGCONT)
        return {name: command.result() for name, command in commands.items()}

    def test_orders_on_two_machines_at_once_lose_nothing(self):
        self.start_cluster()
        self.wait_for_voters("n1")
        paths = {"n2": "plugins/export.py", "n3": "uploads/photo.jpg"}
        for name, path in paths.items():
            write(self.directory / name / path, name)

        # The second order may move the program before the first command has seen it run.
        for done in self.choose_at_once("n1", paths).values():
            self.assertRegex(done.stderr if done.returncode else done.stdout, "published 1 change, " + ("but" if done.returncode else "and"))
        for name in NODES:
            for author, path in paths.items():
                self.expect_content(f"{name}/{path}", author)

        # Only one of two orders for the same file is published.
        holder = self.run_number(3).launcher
        self.wait_for_waiters(holder, 2)
        rivals = [name for name in NODES if name != holder]
        for name in rivals:
            write(self.directory / name / "settings.ini", name)
        commands = self.choose_at_once(holder, dict.fromkeys(rivals, "settings.ini"))

        winner, loser = sorted(rivals, key=lambda name: "were not published" in commands[name].stderr)
        self.assertIn("published 1 change", commands[winner].stdout + commands[winner].stderr)
        self.assertIn("were not published: the cluster has changed", commands[loser].stderr)
        self.assertEqual(1, commands[loser].returncode)
        for name in NODES:
            self.expect_content(f"{name}/settings.ini", winner)
        self.assertEqual([loser], self.contents_aside(loser))

    def test_an_order_does_not_interrupt_the_takeover_of_another_machine(self):
        self.start_cluster()
        self.wait_for_voters("n1")
        write(self.directory / "n2/settings.ini", "color=blue")
        write(self.directory / "n3/plugins/export.py", "1.5")
        waiter = self.files_process("n2")

        # The takeover cannot publish while a client has the write lock of the store.
        client = ["sqlite3", "-cmd", f".load {EXTENSION}", "-cmd", ".open 'file:n1/dqlite-files?vfs=dqlite&may_host=0'", "-cmd", ".timeout 60000"]
        with concurrent.futures.ThreadPoolExecutor() as pool:
            with subprocess.Popen(client, cwd=self.directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as shell:
                print("BEGIN IMMEDIATE; SELECT 'locked';", file=shell.stdin, flush=True)
                self.assertEqual("locked\n", shell.stdout.readline())
                first = pool.submit(self.choose, "n2", "n2/settings.ini")
                until(lambda: self.files_process("n2") != waiter, "the takeover")
                holder = self.files_process("n2")
                stop_process(holder)

            second = self.execute(CTL, "files", "choose", "--yes", "n3/plugins", "--database", "n3", "--timeout", "2s")
            os.kill(holder, signal.SIGCONT)

        self.assertIn("nothing is published yet", second.stderr)
        self.assertIn("published 1 change", first.result().stdout + first.result().stderr)
        self.expect_content("n1/settings.ini", "color=blue")
        self.expect_content("n1/plugins/export.py", "1.5")

    def test_while_all_machines_and_their_nodes_are_stopped(self):
        self.start_cluster()
        self.wait_for_voters("n1")
        self.stop_machines("n3", "n2", "n1")
        for name in NODES:
            write(self.directory / name / "settings.ini", f"color={name}")
        (self.directory / "n2/uploads/photo.jpg").unlink()
        for path, refusal in (("n2/app.db", "does not store it"), ("runs", "it is not in"), ("n2/dqlite-node/files-aside", "does not exist")):
            self.assertIn(refusal, self.choose("n2", path).stderr)
        unchanged = self.choose("n2", "n2/plugins", "--force")
        self.assertEqual(1, unchanged.returncode)
        self.assertIn("nothing was chosen", unchanged.stderr)

        # The second order adds to the first, unless only the first is forced.
        self.choose("n2", "n2/uploads", "--force")
        self.assertIn("cancels the earlier order with --force", self.choose("n2", "n2/settings.ini").stderr)
        self.assertIn("start it within 15 minutes", self.choose("n2", "n2/settings.ini").stdout)
        self.assertIn(f"delete  {self.directory}/n2/uploads/photo.jpg", self.choose("n2", "n2/uploads").stdout)
        self.choose("n3", "n3/settings.ini")
        write(self.directory / "n1/settings.ini", "color=red\n")
        self.start_service("n1")
        self.expect_good_start("n2", lambda: self.start_service("n2"))
        self.expect_content("n1/settings.ini", "color=n2")
        self.expect_content("n1/uploads/photo.jpg", None)

        self.start_service("n3")
        self.expect_error_output("n3", "the chosen files were not stored: the cluster has changed")
        self.expect_content("n3/settings.ini", "color=n2")
        self.assertEqual("n2", self.runs()[-1].launcher)

    def test_emptying_a_directory_during_a_stop_needs_the_command_of_the_warning(self):
        uploads = [self.directory / f"n1/uploads/{number}" for number in range(30)]
        for path in uploads:
            write(path, path.name)
        self.start_cluster(["n1"], alone=True)

        for number in (2, 3):
            self.stop_machines("n1")
            for path in uploads:
                path.unlink()
            if number == 3:
                command = shlex.split(re.search("which needs an order; .* run: dqlite-ctl (.*)", self.errors())[1])
                self.assertEqual(0, self.execute(CTL, *command, "--yes").returncode)
            self.start_service("n1", alone=True)
            self.run_number(number)
            self.assertEqual([number == 2] * len(uploads), [path.exists() for path in uploads])


class LastChangesTest(FilesTest):
    def start_service(self, script, *options, **settings):
        """Returns when the program has run the script, which begins with its signal handlers."""
        (self.directory / "started").unlink(missing_ok=True)
        program = ["sh", "-c", f"{script}; touch started; while test -e started; do sleep 0.05; done"]
        launcher = self.launch_with_files("n1", *options, program=program, alone=True, **settings)
        until((self.directory / "started").exists, "the program")
        return launcher

    def test_a_save_during_an_outage_counts_unless_the_program_was_killed(self):
        node = self.sidecar("n1", alone=True)
        until(lambda: self.execute(CTL, "status", "--database", "n1").stdout, "the node")
        write(self.directory / "n1/state", "old")
        # Only the first run exits at SIGTERM. The test saves in its place, because a busy machine may not do that before the kill.
        self.start_service("test -e ran && trap '' TERM; touch ran", "--may-host", "0", takeover="5s")

        for content, sign in (("saved", "the last changes of the files may not be stored"), ("half", "killed the program")):
            started_ns = (self.directory / "started").stat().st_mtime_ns
            stop_process(self.files_process("n1"))
            stop_process(node.pid)
            write(self.directory / "n1/state", content)
            self.expect_error_output("n1", sign)

            node.send_signal(signal.SIGCONT)
            until(lambda: (self.directory / "started").stat().st_mtime_ns != started_ns, "the next run")
            self.assertEqual("saved", self.content("n1/state"), self.errors())
        self.assertEqual(["half"], self.contents_aside("n1"))

    def test_a_save_does_not_count_if_the_launcher_dies_while_the_program_stops(self):
        write(self.directory / "n1/state", "old")
        # The first launcher dies while its program runs, and the second after it has passed on SIGTERM.
        for content in ("saved", "half"):
            launcher = self.start_service("trap 'touch stopping' TERM", takeover="5s")
            stop_process(self.files_process("n1"))
            if content == "half":
                launcher.process.terminate()
                until((self.directory / "stopping").exists, "the program to get the signal")
            write(self.directory / "n1/state", content)
            self.kill_machine("n1")

        self.start_service(":")
        self.assertEqual("saved", self.content("n1/state"), self.errors())
        self.assertEqual(["half"], self.contents_aside("n1"))

    def test_a_stop_that_timed_out_is_clean(self):
        write(self.directory / "n1/state", "old")
        self.start_service("trap '' TERM", "--stop-timeout", "1s")
        self.stop_machines("n1")
        self.assertIn("it did not exit in time", self.errors())

        write(self.directory / "n1/state", "edited")
        self.start_service(":")
        self.assertEqual("edited", self.content("n1/state"))

    def test_a_launcher_fails_if_the_last_changes_of_a_successful_program_are_not_stored(self):
        launcher = self.start_service("trap '' TERM; sleep 1000 & :")
        files_process = self.files_process("n1")
        (self.directory / "started").unlink()
        until(lambda: not os.path.exists(f"/proc/{self.run_number(1).pid}"), "the program to exit")

        os.kill(files_process, signal.SIGKILL)
        self.assertEqual(1, launcher.process.wait())
        self.assertIn("the last changes of the files may not be stored", self.errors())


if __name__ == "__main__":
    unittest.main()
