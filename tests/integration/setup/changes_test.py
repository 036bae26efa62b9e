"""Removed options, clusters that were set up by hand, tokens of an earlier release, and required choices."""

import re
import shutil

from app_service import ALONE, DATABASE, PAIR, AppTest
from machines import EARLIER_RELEASE, JOIN, WORK, type_command
from manual import blocks


class ChangesTest(AppTest):
    def own(self, machine, column):
        return machine.run(f"dqlite-ctl sql --json 'SELECT {column} AS value FROM dqlite_cluster WHERE is_self' | grep -o '\"value\".*[^]}},]'")

    def test_options_are_removed(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install_web_server(machine)
        self.set_up_all(f"{PAIR} --single --files /var/lib/app --files-exclude log --forward 8080:8000 --url wiki --failure-domain rack --weight 2")

        for option, advice, status in (("--single=off", "--unset single", 2), ("--unset files", "--files off", 2), ("--unset fles", "--files?", 2),
                                       ("--unset join", "--undo", 1)):
            self.assertIn(advice, self.refusal(first, f"dqlite-ctl setup app {option} --yes", "app", status=status))

        plan = self.refusal(first, "dqlite-ctl setup app --health-check '8000/?key=hush'", "app", status=2)
        self.assertEqual((True, False), ("8000/?QUERY" in plan, "hush" in plan), plan)
        said = first.said("dqlite-ctl setup app --forward-as-remote=off --yes")
        self.assertRegex(said, "(?s)--forward-as-remote=off.*--print-token")
        self.assertNotIn("dqlite1.", said)

        for machine in self.machines:
            said = machine.said("dqlite-ctl setup app --files off --unset forward --unset url --unset failure-domain --unset weight --yes")
        first.run(next(line.split("run: ")[1] for line in said.splitlines() if "dqlite-ctl drop" in line) + " --yes")
        first.wait_for("dqlite-ctl status | grep '^default  *10.0.0'")
        members = first.run("dqlite-ctl sql --json 'SELECT url, failure_domain, weight FROM dqlite_cluster'")
        self.assertNotRegex(members, "wiki|rack|2")

        for machine in self.machines:
            said = machine.said("dqlite-ctl setup app --unset single --yes")
        self.assertIn("has forgotten the service 'default'", said)
        for machine in self.machines:
            self.assertNotRegex(machine.run("pgrep -x web; systemctl cat app dqlite-app; dqlite-ctl status | grep -v ^feature"), "single|files|forward")

    def test_each_database_beside_the_replicated_one_must_be_imported_or_accepted(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
            machine.run("sudo -u www-data sqlite3 /var/lib/app/cache.db 'CREATE TABLE t(x)'; sqlite3 /var/lib/app/roots.db 'CREATE TABLE t(x)'")

        said = self.refusal(first, f"dqlite-ctl setup {PAIR} --yes", "app")
        self.assertRegex(said, "(?s)each machine: /var/lib/app/cache.db\n.*--database /var/lib/app/\n.*add: --accept-loss /var/lib/app/cache.db")
        self.set_up_all(f"{PAIR} --accept-loss /var/lib/app/cache.db")
        self.assertIn("--accept-loss=/var/lib/app/cache.db", second.show("app", "ExecStart"))
        second.run("dqlite-ctl run -- sqlite3 /var/lib/app/cache.db 'INSERT INTO t VALUES(1)'")

        first.run("sudo -u www-data sqlite3 /var/lib/app/queue.db 'CREATE TABLE t(x)'")
        said = self.refusal(first, "dqlite-ctl setup app --yes", "app")
        self.assertIn("add: --accept-loss /var/lib/app/cache.db --accept-loss /var/lib/app/queue.db", said)
        first.run(re.search("run there: (.*)", said)[1] + "; dqlite-ctl setup app --yes")

    def test_tls_is_enabled_and_disabled_as_the_manual_says(self):
        first, second, third = self.boot(3)
        for machine in self.machines:
            self.install(machine)
        self.set_up_all(f"{PAIR},10.0.0.3 --tls off")
        create, *rounds = [block.replace("notes.service", "app") for block in blocks("security.md", "Enable TLS in a running cluster")]
        key = first.run(f"({create}) >&2; cat /etc/dqlite/notes.key")
        for machine in (second, third):
            machine.run("install -D -o www-data -m 600 /dev/stdin /etc/dqlite/notes.key", key + "\n")

        def run_rounds(rounds, encryption):
            for commands in rounds:
                for machine in self.machines:
                    machine.run(commands)
            self.wait_for_health()
            for machine in self.machines:
                machine.run(f"dqlite-ctl sql \"SELECT value FROM dqlite_status WHERE name = 'encryption'\" | grep -x '{encryption}'")

        run_rounds(rounds, "on")
        first.run("cd /root\n" + blocks("security.md", "Client keys")[0] + "dqlite-ctl sql 'SELECT 1' --node 10.0.0.2:9001 --tls report.pem")
        run_rounds([f"dqlite-ctl setup app {options} --yes; dqlite-ctl wait" for options in ("--plaintext 1", "--tls off --unset plaintext")], "off.*")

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

    def test_a_node_without_a_key_is_taken_over_only_with_a_choice(self):
        machine, = self.boot(1)
        self.install(machine)
        machine.run("systemctl stop app")
        launcher = "dqlite-run --serve --listen 127.0.0.1 --join 127.0.0.1:9001,127.0.0.1:9002"
        self.install(machine, "ExecStart=", f"ExecStart={launcher} --database {DATABASE} -- /usr/local/bin/app {DATABASE}", start=False)
        machine.run("systemctl start app")
        machine.wait_for("grep without_key /var/lib/app/dqlite-node/parameters")
        self.assertIn("it has no key; repeat the setup with --tls off", machine.run("! dqlite-ctl setup app --yes 2>&1"))

    def test_a_node_that_the_service_does_not_use_is_refused(self):
        machine, = self.boot(1)
        self.install(machine)
        machine.run(f"systemctl stop app; dqlite-run --database {DATABASE} -- sqlite3 {DATABASE} 'DELETE FROM run'")
        self.assertIn("put dqlite-run before the command", self.refusal(machine, ALONE, "app"))

    def test_the_token_of_an_earlier_release_needs_the_choice_that_it_lacks(self):
        first, second, third = self.boot(3)
        for machine in self.machines:
            self.install(machine)
        first.install_release(EARLIER_RELEASE)
        old_token = first.run(f"dqlite-ctl setup {PAIR},10.0.0.3 --single --yes")
        shutil.copy(*WORK.glob("package/*.deb"), first.root / "root")
        first.run("systemctl stop app dqlite-app; apt-get install -y /root/*.deb; dqlite-ctl setup app --files off --yes")

        error = self.refusal(second, "dqlite-ctl setup --token --yes", "app", stdin=old_token, status=2)
        second.run(re.search("run: sudo (.*--files off.*)", error)[1], old_token)
        token = second.run("dqlite-ctl setup app --print-token --yes")
        self.assertIn("--token", self.refusal(third, "dqlite-ctl setup --token --forward off --yes", "app", stdin=token, status=2))
        third.run("dqlite-ctl setup --token --yes", token)
        first.wait_for("dqlite-ctl status | grep 'failover: yes'")

    def test_the_choices_for_files_and_ports_are_asked_for_and_never_guessed(self):
        machine, = self.boot(1)
        self.install(machine, "ExecStart=", "ExecStart=python3 -m http.server 8000", start=False)
        machine.run(f"systemctl start app; cd /var/lib/app; sqlite3 app.db 'CREATE TABLE t(x)'; touch secret.key; chown www-data: *; ls {DATABASE}")
        machine.wait_for("curl -sf http://127.0.0.1:8000/")

        command = ALONE.replace(" --yes", " --single")
        for options in ("", "--yes"):
            self.assertRegex(self.refusal(machine, f"{command} {options}", "app", status=2), "(?s)secret.key.*--files DIR --forward PORT:8000.*--files off")
        self.assertEqual(2, type_command(machine, f"{command} --yes", [])[0])
        self.assertEqual(1, type_command(machine, command, [("or off: ", "")])[0])
        error = self.refusal(machine, f"{command} --files /var/lib/app --forward 8000 --yes", "app", status=2)
        self.assertIn("listens on port 8000", error)

        status, shown = type_command(machine, command, [("may use, or off: ", "/var/lib/app"), ("clients, or off: ", "8080:8000"), ("[y/N] ", "y")])
        self.assertEqual(0, status, shown)
        machine.wait_for("curl -sf http://127.0.0.1:8080/ && dqlite-ctl files | grep secret.key")

        machine.run(re.search("run: sudo (.*--forward off.*)", error)[1] + " --accept-loss /var/lib/app/big")
        self.assertRegex(machine.show("app", "ExecStart"), "--accept-loss=/var/lib/app/big .*--forward=off")
        self.assertIn("not in a directory of --files", self.refusal(machine, "dqlite-ctl setup app --accept-loss /srv/big --yes", "app"))
