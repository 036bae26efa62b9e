"""Removed options, clusters that were set up by hand, and the files of an earlier release."""

import shutil

from app_service import ALONE, DATABASE, PAIR, AppTest
from machines import EARLIER_RELEASE, JOIN


class ChangesTest(AppTest):
    def own(self, machine, column):
        return machine.run(f"dqlite-ctl sql --json 'SELECT {column} AS value FROM dqlite_cluster WHERE is_self' | grep -o '\"value\".*[^]}},]'")

    def test_options_are_removed(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
        self.set_up_all(f"{PAIR} --single --files /var/lib/app --files-exclude log --forward 8080:8000 --url wiki --failure-domain rack --weight 2")

        for option, advice, status in (("--single=off", "--unset single", 2), ("--files off", "--unset files", 2), ("--unset fles", "--files?", 2),
                                       ("--unset join", "--undo", 1)):
            self.assertIn(advice, self.refusal(first, f"dqlite-ctl setup app {option} --yes", "app", status=status))

        for machine in self.machines:
            said = machine.said("dqlite-ctl setup app --unset files,forward --unset url --unset failure-domain --unset weight --yes")
        first.run(next(line.split("run: ")[1] for line in said.splitlines() if "dqlite-ctl drop" in line) + " --yes")
        first.wait_for("dqlite-ctl status | grep '^default  *10.0.0'")
        members = first.run("dqlite-ctl sql --json 'SELECT url, failure_domain, weight FROM dqlite_cluster'")
        self.assertNotRegex(members, "wiki|rack|2")

        for machine in self.machines:
            machine.run("dqlite-ctl setup app --unset single --yes")
        for machine in self.machines:
            self.assertNotRegex(machine.run("pgrep -x app; systemctl cat app dqlite-app; dqlite-ctl status"), "single|files|forward")

    def test_a_cluster_that_was_set_up_by_hand_is_taken_over(self):
        first, second, third = self.boot(3)
        key = first.run("dqlite-ctl key /root/key >&2; cat /root/key")
        for machine in self.machines:
            self.install(machine)
            machine.write("/etc/app/key", key + "\n")
            machine.write("/etc/app/env", f"DQLITE_LISTEN={machine.address}:9005\nDQLITE_TLS=/etc/app/key\nOPTIONS=--timeout 20s\n")
            machine.run("systemctl stop app; chown www-data /etc/app/key; chmod 600 /etc/app/key" + ("" if machine is first else f"; rm {DATABASE}"))
            launcher = f"dqlite-run --serve --database app.db --join {JOIN.replace(',', ':9005,')}:9005 $OPTIONS --"
            self.install(machine, "EnvironmentFile=/etc/app/env", "WorkingDirectory=/var/lib/app", "ExecStart=",
                         f"ExecStart={launcher} /usr/local/bin/app {DATABASE}", start=False)
            machine.run("systemctl start app")
        self.wait_for_runs(third, 4)
        members = f"dqlite-ctl sql 'SELECT id, address FROM dqlite_cluster ORDER BY 1' --database {DATABASE}"
        before = first.run(members)

        for runs, machine in enumerate(self.machines, 5):
            self.assertIn("open through the node", machine.said("dqlite-ctl setup app --yes"))
            self.wait_for_runs(third, runs)
        self.wait_for_health()
        self.assertEqual(before, first.run(members))
        self.assertIn("--timeout=20s", first.show("app", "ExecStart"))
        self.assertIn("nothing was changed", second.said("dqlite-ctl setup app"))

        self.assertIn("remove it there", third.said("dqlite-ctl setup --undo --yes"))
        self.assertEqual("inactive", third.show("app", "ActiveState"))

    def test_a_node_that_the_service_does_not_use_is_refused(self):
        machine, = self.boot(1)
        self.install(machine)
        machine.run(f"systemctl stop app; dqlite-run --database {DATABASE} -- sqlite3 {DATABASE} 'DELETE FROM run'")
        self.assertIn("put dqlite-run before the command", self.refusal(machine, ALONE, "app"))

    def test_the_units_and_tokens_of_an_earlier_release(self):
        first, second, third = self.boot(3)
        for machine in self.machines:
            self.install(machine, "ExecReload=/bin/true", "ExecStartPre=/bin/true")
        for machine in (first, third):
            for file in EARLIER_RELEASE.iterdir():
                shutil.copy(file, machine.root / "usr/bin")

        # Each version reads the other's token.
        old_token = first.run(f"dqlite-ctl setup {PAIR},10.0.0.3 --single --yes")
        second.run("dqlite-ctl setup --token --yes", old_token)
        third.run("dqlite-ctl setup --token --yes", second.run("dqlite-ctl setup app --yes"))
        self.wait_for_health()

        for machine in (first, third):
            machine.run("cd /usr/bin; rm dqlite*; cp /clone/build/machines/product/usr/bin/dqlite* .; systemctl restart dqlite-app app")
            self.wait_for_health()
        self.assertNotIn("warning", first.run("dqlite-ctl status"))
        self.install(third, "ExecReload=/bin/false", "ExecStartPre=/bin/true", start=False)
        self.assertIn("ExecReload= of app.service has changed", third.run("dqlite-ctl status"))

        for machine in (first, third):
            self.assertIn("--if-active", machine.run("dqlite-ctl setup app --yes >/dev/null; systemctl cat app"))
        first.wait_for("dqlite-ctl status | grep 'failover: yes'")
