"""What an operator sees of dqlite-run --single, and dqlite-ctl switchover."""

import json
import os
import re
import signal
import subprocess

from encrypted import make_key
from manual import blocks
from nodes import NODES
from processes import REPOSITORY
from single import CTL, SingleTest, until
from web import fetch, samples

SLEEP = ("sleep", "600")


class SingleStatusTest(SingleTest):
    """No program opens a database, so these clusters have none."""

    def get(self, name, path):
        return fetch(self.addresses[name], path)[:2]

    def expect_http(self, name, path, status, words=""):
        def has_come():
            got, text = self.get(name, path)
            return got == status and words in text
        until(has_come, f"{status} and '{words}' from {path} of {name}")

    def lock_metrics(self, name):
        return {key: value for key, value in samples(self.get(name, "/metrics")[1]).items() if key.startswith("dqlite_single")}

    def places(self, name):
        return ("--database", name), ("--node", self.addresses[name])

    def control(self, *words, code=0):
        """Returns the standard output and then the standard error of dqlite-ctl."""
        done = self.execute(CTL, *words)
        self.assertEqual(code, done.returncode, (words, done.stdout, done.stderr))
        return done.stdout + done.stderr

    def status(self, *words):
        return self.execute(CTL, "status", *words).stdout

    def test_every_report_names_the_holder_and_the_waiters(self):
        active = self.launch_all("--log", "stderr", program=SLEEP)
        holder = self.addresses[active]
        waiters = [name for name in NODES if name != active]
        self.expect_http(active, "/active", 200)
        self.assertEqual(200, self.get(active, "/active/default")[0])
        self.assertEqual((503, "nobody holds the lock 'other'\n"), self.get(active, "/active/other"))
        for path in ("/active/<b>", "/active/default/x"):
            self.assertEqual(400, self.get(active, path)[0], path)

        for name in NODES:
            is_active = int(name == active)
            self.wait_for_waiters(name, 2)
            if not is_active:
                self.expect_http(name, "/active", 503, f"held by {holder}, which runs the program")
            row = self.lock(name)
            self.assertEqual(("default", holder, is_active, 60000), (row["name"], row["address"], row["is_self"], row["takeover_ms"]))
            self.assertRegex(row["since"], r"^20\d\d-\d\d-\d\d \d\d:\d\d:\d\d")
            self.assertCountEqual([self.addresses[each] for each in waiters], row["waiting_on"].split(","))

            until(lambda: json.loads(self.get(name, "/status")[1])["single"] == [row], "/status to have the row")
            self.assertEqual({'dqlite_single_active{name="default"}': is_active, 'dqlite_single_waiting{name="default"}': 2}, self.lock_metrics(name))
            self.expect_http(name, "/", 200, "Failover: yes")
            section = self.get(name, "/")[1].split("Single instances")[1].split("</table>")[0]
            self.assertEqual([holder, *row["waiting_on"].split(",")], re.findall(r"127[\d.]+:\d+", section))
            self.assertIn(row["since"], section)
            self.assertNotIn("no failover", section)

            for place in self.places(name):
                self.assertEqual([row], json.loads(self.status(*place, "--json"))["single"])
                self.assertRegex(self.status(*place), rf"\n\nLOCK .*\ndefault +{holder} +{row['since']} +{row['waiting_on']}\n")
            self.expect_error_output(name, f'"a lock was granted" name=default holder={holder} epoch={row["epoch"]}')
            self.expect_error_output(name, '"the launchers that wait for a lock have changed" name=default waiting=2')

    def test_a_lock_without_waiters_is_marked_but_is_no_warning(self):
        self.launch("n1", "--log", "stderr", program=SLEEP, alone=True, single="--single=scheduler")
        self.expect_http("n1", "/active/scheduler", 200)
        self.assertEqual(503, self.get("n1", "/active")[0])
        self.assertIn("no failover", self.get("n1", "/")[1])
        self.assertIsNone(json.loads(self.get("n1", "/status")[1])["status"]["warning"])
        self.assertEqual(0, self.lock_metrics("n1")['dqlite_single_waiting{name="scheduler"}'])
        for place in self.places("n1"):
            output = self.control("status", *place)
            self.assertIn("no failover", output)
            self.assertNotIn("warning", output)

        # A released lock leaves no trace in the reports.
        self.launch("n1", "--log", "stderr", program=SLEEP, alone=True, single="--single=brief", tag="brief")
        self.expect_http("n1", "/active/brief", 200)
        os.kill(self.run_number(2).pid, signal.SIGTERM)
        self.expect_http("n1", "/active/brief", 503, "nobody holds")
        self.expect_error_output("n1", '"a lock was released or has expired" name=brief')
        self.assertNotIn("brief", self.status("--database", "n1") + str(self.lock_metrics("n1")) + self.get("n1", "/")[1].split("<h2>", 1)[1])

    def test_a_cluster_without_locks_shows_none(self):
        for name in NODES:
            self.sidecar(name)
        self.expect_http("n1", "/ready", 200)
        self.assertEqual((503, "nobody holds the lock 'default'\n"), self.get("n1", "/active"))
        self.assertEqual([], json.loads(self.get("n1", "/status")[1])["single"])
        self.assertNotIn("Single instances", self.get("n1", "/")[1])
        for place in self.places("n1"):
            self.assertEqual(["healthy", "members"], list(json.loads(self.status(*place, "--json"))))
            self.assertNotRegex(self.status(*place), "LOCK|\n\n")
            self.assertIn("no program runs under dqlite-run --single", self.control("switchover", *place, code=1))

    def test_without_a_leader_the_last_holder_is_shown_and_no_waiters(self):
        nodes = {name: self.sidecar(name) for name in NODES}
        self.expect_http("n1", "/ready", 200)
        self.launch("n1", program=SLEEP, takeover="4s")
        self.expect_http("n1", "/active", 200)
        nodes["n2"].kill()
        nodes["n3"].kill()

        self.expect_http("n1", "/active", 503, "not known to run")
        self.expect_http("n1", "/", 200, "unknown without a leader")
        self.assertEqual({'dqlite_single_active{name="default"}': 0}, self.lock_metrics("n1"))
        for place in self.places("n1"):
            self.assertRegex(self.control("status", *place, code=1), rf"\ndefault +{self.addresses['n1']} \(last known\) .* unknown without a leader\n")

    def test_two_machines_move_the_only_vote_as_the_switchover_advises(self):
        del self.addresses["n3"]
        for name in self.addresses:
            self.launch(name, "--voters", "1", program=SLEEP)
        self.wait_for_waiters(self.run_number(1).launcher, 1)
        first = self.run_number(1).launcher
        second, = set(self.addresses) - {first}
        self.control("transfer", self.addresses[first], "--database", first, "--timeout", "60s")

        for target, place in ((second, self.places(first)[0]), (first, self.places(first)[1])):
            self.wait_for_waiters(first, 1)
            output = self.control("switchover", self.addresses[target], *place)
            advised = re.search(r"only vote .* run: \S+ (transfer .*)", output)[1].split()
            self.assertEqual(f"the leader is now {self.addresses[target]}\n", self.control(*advised, "--timeout", "60s"))
            self.assertNotIn("vote", self.control("switchover", self.addresses[target], *place))
        until(lambda: self.ctl(second, "status").returncode == 0, "a healthy cluster")
        self.assertIn("two machines have no failover", self.status("--database", second))

        self.control("transfer", "--database", second, "--timeout", "60s")
        os.kill(self.launchers[first].pid, signal.SIGTERM)
        self.assertEqual(second, self.run_number(4).launcher)
        self.assertEqual([{"address": self.addresses[second]}], self.rows(second, "SELECT address FROM dqlite_cluster WHERE role = 'voter'"))

    def test_a_switchover_moves_the_program(self):
        first = self.launch_all(program=SLEEP)
        second, third = (name for name in NODES if name != first)
        self.assertEqual(f"the program runs on {self.addresses[third]}\n", self.control("switchover", self.addresses[third], "--database", second))
        self.assertEqual(third, self.run_number(2).launcher)
        self.expect_http(third, "/active", 200)
        self.expect_http(first, "/active", 503, self.addresses[third])

        self.wait_for_waiters(third, 2)
        holder = str(self.lock(third)["holder"])
        self.assertIn(self.addresses[third], self.control("switchover", holder, "--database", first))
        self.assertEqual(2, len(self.runs()))

        # The member that has waited longest is the first in line.
        moved = self.control("switchover", "--json", "--single", "default", "--node", self.addresses[first])
        self.assertEqual({"address": self.addresses[second]}, json.loads(moved))
        self.assertEqual(second, self.run_number(3).launcher)

    def test_a_switchover_is_refused_with_the_reason(self):
        for name in NODES:
            self.sidecar(name)
        self.expect_http("n1", "/ready", 200)
        for lock in ("web", "scheduler"):
            self.launch("n1", program=SLEEP, single=f"--single={lock}", tag=lock)
            self.expect_http("n1", f"/active/{lock}", 200)

        for words, code, expected in (
                ((), 1, "several locks are held; name one of these locks with --single: scheduler, web"),
                (("--single", "wbe"), 1, "nobody holds the lock 'wbe'"),
                (("--single", "web"), 1, "no launcher on a ready node waits for the lock 'web' on any machine"),
                ((self.addresses["n2"], "--single=web"), 1, f"waits for the lock 'web' on {self.addresses['n2']}"),
                (("77", "--single", "web"), 1, "there is no member 77"),
                (("web",), 1, "to name a lock, write --single web"),
                (("--single", "a b"), 2, "invalid --single 'a b'"),
                (("--lock", "web"), 2, "did you mean --single?"),
                (("1", "2"), 2, "one too many")):
            for place in self.places("n2"):
                self.assertIn(expected, self.control("switchover", *words, *place, code=code))
        for typed in ("failover", "switch", "locks"):
            self.assertIn("'switchover'", self.control(typed, code=2))
        self.assertEqual(2, len(self.runs()))

    def test_a_switchover_continues_after_a_timeout_or_an_interrupt(self):
        slow = ("sh", "-c", "trap 'touch stopping' TERM; touch started; until [ -e may-exit ]; do sleep 0.05; done; rm may-exit")
        self.launch("n1", program=slow, alone=True)
        until((self.directory / "started").exists, "the program")
        self.launch("n1", program=SLEEP, alone=True, tag="next")
        self.wait_for_waiters("n1", 1)

        with subprocess.Popen([CTL, "switchover", "--database", "n1"], cwd=self.directory, stderr=subprocess.PIPE, text=True) as waiting:
            until((self.directory / "stopping").exists, "SIGTERM")
            waiting.terminate()
            self.assertIn("continues", waiting.communicate()[1])
        self.assertEqual(128 + signal.SIGTERM, waiting.returncode)
        self.assertRegex(self.control("switchover", "--database", "n1", "--timeout", "500ms", code=1), "has not exited after SIGTERM.*--force")
        self.assertEqual(200, self.get("n1", "/active")[0])

        (self.directory / "may-exit").touch()
        self.assertEqual("next", self.run_number(2).launcher)

    def test_a_program_that_does_not_stop_is_shown_and_can_be_forced(self):
        active = self.launch_all(program=("sh", "-c", "trap '' TERM; touch started; sleep 600"))
        other = next(name for name in NODES if name != active)
        until((self.directory / "started").exists, "the program")
        until(lambda: self.lock(other).get("state") == "running", "the first renewal")

        command = [CTL, "switchover", self.addresses[other], "--database", other]
        with subprocess.Popen(command, cwd=self.directory, stderr=subprocess.PIPE, text=True) as waiting:
            self.expect_http(active, "/active", 200, "stopping")
            self.expect_http(other, "/active", 503, "stopping")
            self.expect_http(other, "/", 200, "<strong>stopping")
            for place in self.places(other):
                until(lambda: f"{self.addresses[active]} (stopping)" in self.status(*place), "the status")
            self.assertIn("--force", waiting.stderr.readline())
            self.assertIn(self.addresses[other], self.control("switchover", "--force", "--database", active))
        self.assertEqual(0, waiting.returncode)
        self.assertIn("was forced", self.errors(active))
        self.assertIn("did you mean --yes?", self.control("remove", "9", "--force", "--database", active, code=2))

    def test_the_commands_of_the_manual_and_the_units_have_valid_options(self):
        texts = [*blocks("without-setup.md", "One instance"), *(path.read_text() for path in (REPOSITORY / "examples/deploy").glob("app-*.service"))]
        commands = re.findall(r"dqlite-run (--(?:single|database).*?)(?: -- .*)?$", "\n".join(texts).replace("\\\n", ""), re.M)
        self.assertEqual(5, len(commands))
        make_key(self.directory / "n1.key")
        for options in commands:
            options = options.replace("/var/lib/app", "n1").replace("10.0.0.", "127.0.0.").replace("/etc/dqlite/notes.key", "n1.key")
            options = options.replace("--may-host 0", "--may-host 1")  # the node's unit does not run here
            self.output(CTL.with_name("dqlite-run"), "--check", *options.split(), "--", "sqlite3", DQLITE_DATABASE="n1/app.db")
