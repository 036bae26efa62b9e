"""What `setup` and `status` find out about the real service, and the conditions of a real machine."""

import json
import shutil

from app_service import ALONE, DATABASE, PAIR, AppTest
from machines import JOIN, call, type_command
from static_program import WAL, static_server

# Starts as root and works as www-data, like Apache.
DROPS_PRIVILEGES = ("User=", "StateDirectory=", "ExecStart=", f"ExecStart=setpriv --reuid 33 --regid 33 --clear-groups /usr/local/bin/app {DATABASE}")


class ChecksTest(AppTest):
    def failure(self, machine):
        """Returns the output of a `status` that fails."""
        return machine.wait_for("! dqlite-ctl status")

    def test_the_end_of_the_setup_says_what_it_has_checked(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
        done = first.attempt(f"dqlite-ctl setup {PAIR} --yes")
        self.assertIn("Not checked: app.service has not started, because its node waits for the other machines", done.stderr)

        said = second.said("dqlite-ctl setup --token --yes", done.stdout)
        for fact in ("app.service is running", f"{DATABASE} open through the node", "www-data may write"):
            self.assertRegex(said, f"\nChecked: .*{fact}")

    def test_a_repeated_setup_lists_links_and_its_trial_is_left_alone_by_the_launchers(self):
        for machine in self.boot(2):
            self.install(machine)
        self.set_up_all(f"{PAIR} --single --files /var/lib/app --forward off")
        first = self.machines[0]
        first.wait_for("dqlite-ctl status | grep '^default'")

        for machine in self.machines:
            machine.run("install -o www-data /dev/null /srv/settings; runuser -u www-data -- ln -sfn /srv/settings /var/lib/app/settings")
        for takeover in ("5s", "6s"):
            for machine in self.machines:
                said = machine.said(f"dqlite-ctl setup app --takeover {takeover} --yes")
                self.assertRegex(said, "no failover after the first write to /var/lib/app/settings: .*--accept-loss")
        for machine in self.machines:
            self.assertNotIn("trial", machine.run("find /var/lib/app; dqlite-ctl files"))

    def test_a_trial_fails_if_its_launcher_waits(self):
        machine, = self.boot(1)
        self.install(machine, "SystemCallFilter=~inotify_init1", "SystemCallErrorNumber=EPERM")
        error = self.refusal(machine, f"{ALONE} --single --files /var/lib/app --forward off", "app")
        self.assertRegex(error, "(?s)cannot watch the files.*the trial has timed out")

    def test_a_service_that_fails_or_has_no_port_is_reported(self):
        machine, = self.boot(1)
        self.install(machine)
        script = "echo hello; test ! -e /run/crash; test -e /run/silent && exec sleep infinity; exec python3 -m http.server -d /etc"
        self.install(machine, "ExecStart=", f"ExecStart=/bin/sh -ec '{script}'", start=False)
        machine.run("systemctl restart app")
        machine.wait_for("curl -sf http://127.0.0.1:8000/os-release; touch /run/crash")

        done = machine.attempt(ALONE)
        self.assertEqual(1, done.returncode)
        self.assertIn("app.service has failed on this machine", done.stderr)
        self.assertIn("journalctl -u app.service", self.failure(machine))
        report = json.loads(machine.attempt("dqlite-ctl status --json").stdout)
        self.assertEqual((False, 1), (report["healthy"], report["service"][0]["is_failure"]))
        self.assertEqual(2, machine.run("journalctl -q -o cat -t sh").count("hello"))

        self.assertIn("Checked: it listens on port 8000", machine.said(f"rm /run/crash; {ALONE}"))
        machine.run("touch /run/silent; systemctl restart app; dqlite-ctl status")
        self.assertIn("does not listen on port 8000", self.failure(machine))
        machine.run(f"{ALONE}; dqlite-ctl status")

        machine.run("systemctl stop app dqlite-app")
        self.assertIn("journalctl -u dqlite-app.service", self.failure(machine))

    def test_a_changed_unit_is_reported_on_every_machine(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
        self.set_up_all(PAIR)
        warning = "ExecStartPre= of app.service has changed since the setup"
        second.write("/etc/systemd/system/app.service.d/override.conf", "[Service]\nExecStartPre=/bin/true\n")
        self.assertEqual(1, second.run("systemctl daemon-reload; dqlite-ctl status").count(warning))

        self.assertEqual(1, second.run("systemctl restart app; dqlite-ctl status").count(warning))
        self.assertIn(warning, second.run("journalctl --sync; journalctl -u app"))
        self.assertIn(warning, second.run("""dqlite-ctl sql "SELECT value FROM dqlite_status WHERE name = 'warning'" """))
        self.assertIn(f"10.0.0.2:9001: {warning}", first.run("dqlite-ctl status"))

        second.run("dqlite-ctl setup app --yes")
        self.assertNotIn(warning, first.run("dqlite-ctl status") + second.run("dqlite-ctl status"))

    def test_a_further_machine_gets_the_directory_of_the_first(self):
        first, second = self.boot(2)
        first.run("install -d -o www-data -g adm -m 2750 /var/lib/app; touch /var/lib/app/.htaccess")
        self.install(first, *DROPS_PRIVILEGES)
        self.install(second, *DROPS_PRIVILEGES, start=False)
        done = first.attempt(f"dqlite-ctl setup {PAIR} --yes")
        self.assertIn("stay on this machine only: .htaccess.", done.stderr)

        self.assertIn("lacks files that the first machine has: /var/lib/app/.htaccess",
                      self.refusal(second, "dqlite-ctl setup --token", "app", stdin=done.stdout, status=2))
        second.run("mkdir /var/lib/app")
        self.assertIn("chown www-data:adm /var/lib/app", self.refusal(second, "dqlite-ctl setup --token --yes", "app", stdin=done.stdout))

        second.run("rmdir /var/lib/app; dqlite-ctl setup --token --yes", done.stdout)
        self.assertEqual("www-data adm 2750", second.run("stat -c '%U %G %a' /var/lib/app"))
        self.wait_for_runs(second, 3)

    def test_a_further_machine_finds_its_address_although_it_may_bind_to_any(self):
        first, second = self.boot(2)
        for machine in self.machines:
            # /proc/sys is read-only within the machine.
            call("nsenter", f"--net=/run/netns/{machine.name}", "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind")
            self.assertEqual("1", machine.run("cat /proc/sys/net/ipv4/ip_nonlocal_bind"))
            self.install(machine)
        second.run("dqlite-ctl setup --token --yes", first.run(f"dqlite-ctl setup {PAIR} --yes"))
        self.wait_for_runs(second, 3)

    def test_a_user_who_may_not_write_is_reported(self):
        machine, = self.boot(1)
        machine.run(f"mkdir /var/lib/app; sqlite3 {DATABASE} 'CREATE TABLE t(x)'")
        self.install(machine, *DROPS_PRIVILEGES[:3], "ExecStart=setpriv --reuid 33 --regid 33 --clear-groups sleep infinity", start=False)
        said = machine.said(f"{ALONE}; dqlite-ctl status")
        self.assertRegex(said, "\nNot checked: the database belongs to root, .* the user www-data")
        self.assertNotIn("chown", said)

        # The database was meant for that user after all.
        self.assertIn("www-data may write", machine.said(f"chown -R www-data: /var/lib/app; {ALONE}"))
        self.assertEqual("www-data", machine.show("dqlite-app", "User"))

        machine.write("/etc/systemd/system/worker.service", "[Service]\nUser=www-data\nExecStart=sleep infinity\n")
        machine.run(f"systemctl daemon-reload; dqlite-ctl setup app worker --yes; chown root: {DATABASE}")
        said = self.failure(machine)
        self.assertIn("the user www-data, who may not write", said)
        self.assertNotIn("chown", said)

    def test_a_static_program_behind_a_script(self):
        machine, = self.boot(1)
        self.install(machine)
        shutil.copy(static_server(), machine.root / "usr/local/bin/server")
        machine.write("/srv/start", f'exec /usr/local/bin/server {DATABASE} "{WAL}" 8000\n')
        self.install(machine, "ExecStart=", "ExecStart=/bin/sh /srv/start", start=False)
        ask = 'exec 3<>/dev/tcp/127.0.0.1/{}; echo "DELETE FROM run" >&3; head -1 <&3 | grep ^ok'
        machine.run("systemctl restart app")
        machine.wait_for(ask.format(8000))
        self.assertIn("--single --files /var/lib/app --forward PORT:PROGRAM_PORT", self.refusal(machine, ALONE, "app"))

        machine.run("systemctl stop app")
        machine.write("/srv/start", f'exec /usr/local/bin/server {DATABASE} "SELECT 1" 8000\n')
        self.assertRegex(machine.attempt(ALONE).stderr, "without the node.*--forward PORT:PROGRAM_PORT")
        self.assertIn("without the node", self.failure(machine))
        self.assertEqual(1, machine.attempt(ALONE).returncode)

        machine.run("dqlite-ctl setup --undo --yes; rm -r /var/tmp/archive/*")
        machine.wait_for(ask.format(8000))
        said = machine.said(f"{ALONE} --single --files /var/lib/app --forward 8080:8000")
        self.assertIn("page by page", said)
        self.assertIn("note: all forwarded visitors share one address", said)
        machine.wait_for(ask.format(8080))

    def test_a_port_of_another_process_is_refused(self):
        machine, = self.boot(1)
        self.install(machine)
        machine.run("systemctl start nginx")
        self.assertIn("(nginx) listens on", self.refusal(machine, f"{ALONE} --single --files off --forward 80:8000", "app"))

    def test_the_programs_own_port_is_refused_until_it_has_moved(self):
        machine, = self.boot(1)
        self.install_web_server(machine)
        self.assertIn("let it listen on port 8001 instead", self.refusal(machine, f"{ALONE} --single --files off --forward 8000:8001", "app"))

    def test_a_health_check_that_can_never_pass_is_refused(self):
        machine, = self.boot(1)
        self.install_web_server(machine)
        command = f"{ALONE} --single --files off --health-check"
        for check, cause in (("8000/401?key=hush", r"\(GET /401: status 401\); .* without a login"), ("8001", "listens on port 8000")):
            self.assertRegex(self.refusal(machine, f"{command} {check}", "app"), cause)

        unconfirmed = command.replace(" --yes", "")
        self.assertRegex(self.refusal(machine, f"{unconfirmed} 8000/503", "app", status=2), "warning: .*status 503")
        self.assertNotIn("warning", self.refusal(machine, f"{unconfirmed} 8000/200", "app", status=2))
        machine.run("systemctl stop app")
        self.assertIn("warning: --health-check was not tried", self.refusal(machine, f"{unconfirmed} 8000/401", "app", status=2))

    def test_the_last_setup_fails_for_a_program_that_crashes_soon_after_each_start(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install_web_server(machine, "Restart=always")
        first.run("touch /run/crash")
        token = first.run(f"dqlite-ctl setup {PAIR} --single --files off --forward 8080:8000 --yes")
        done = second.attempt("touch /run/crash; dqlite-ctl setup --token --yes", token)
        self.assertEqual(1, done.returncode, done.stderr)
        self.assertRegex(done.stderr, "the service does not work: .*journalctl -u app.service")

        for machine in self.machines:
            machine.run("rm /run/crash")
        first.run("dqlite-ctl wait --service")
        self.assertRegex(second.said("dqlite-ctl setup app --yes"), "(?s)Checked: the service 'default' is serving on 10.*\nfailover: no: ")

    def test_the_undo_of_the_last_launcher_retires_the_service(self):
        first, second, third = self.boot(3)
        for machine in self.machines:
            self.install(machine)
        self.set_up_all(f"app --database {DATABASE} --join {JOIN} --single --files off")
        self.assertRegex(third.said("dqlite-ctl setup --undo --yes"), "still knows the service 'default'.*dqlite-ctl forget")

        first.run("systemctl disable --now app")
        self.assertIn("has forgotten the service 'default'", second.said("dqlite-ctl setup --undo --yes"))
        first.wait_for("dqlite-ctl status >/tmp/status; ! grep default /tmp/status")

    def test_the_limits_are_raised_for_the_forwarder_and_the_files(self):
        machine, = self.boot(1)
        self.install_web_server(machine, "LimitNOFILE=512")
        path = "/etc/sysctl.d/00-dqlite-app.conf"
        self.assertIn(f"=== {path}", machine.said(f"{ALONE} --single --files /var/lib/app --forward 8080:8000"))
        self.assertGreaterEqual(int(machine.run(f"sed -n 's/^fs.inotify.max_user_watches=//p' {path}")), 1 << 20)
        self.assertIn("nothing was changed", machine.said("dqlite-ctl setup app"))

        soft, hard = map(int, machine.run("awk '/open files/ {print $4, $5}' /proc/$(pgrep -x web)/limits").split())
        self.assertEqual((512, True), (soft, hard > 512))
        self.assertIn(path, machine.said(f"dqlite-ctl setup --undo --yes; test ! -e {path}"))

    def test_the_node_waits_for_its_address(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
        second.run("dqlite-ctl setup --token --yes --listen 10.0.0.2", first.run(f"dqlite-ctl setup {PAIR} --yes"))
        self.wait_for_runs(second, 3)

        second.run("ip address flush dev eth0")
        second.kill()
        second.boot()
        second.wait_for("journalctl -b -u dqlite-app | grep 'waiting for the address 10.0.0.2'")
        second.run("ip address add 10.0.0.2/24 dev eth0")
        self.wait_for_runs(second, 4)
        self.assertEqual(["0", "0"], [second.show(unit, "NRestarts") for unit in ("app", "dqlite-app")])

    def test_the_archive_is_unmounted_after_the_node_has_stopped(self):
        machine, = self.boot(1)
        self.install(machine)
        machine.run("install -d -m 777 /srv/export '/mnt/my share'; echo '/srv/export /mnt/my\\040share none bind,nofail,_netdev' >>/etc/fstab")
        machine.run("systemctl daemon-reload; systemctl start '/mnt/my share'; install -d -m 777 '/mnt/my share/app'")
        machine.run(f"{ALONE} --archive '/mnt/my share/app'".replace("--archive /var/tmp/archive", ""))
        self.assertIn("dqlite-app.service", machine.show("'/mnt/my share'", "Before"))

        machine.run("dqlite-ctl setup app --timeout 20s --yes; dqlite-ctl sql 'CREATE TABLE last(x)'")
        self.assertNotIn("separate cluster", machine.journal())
        machine.shut_down()
        machine.wait_until_off()
        machine.boot()
        machine.run("dqlite-ctl restore --at latest --to /root/copy.db --archive /srv/export/app; sqlite3 /root/copy.db 'SELECT * FROM last'")

    def test_a_changed_archive_is_tried_before_any_change(self):
        machine, = self.boot(1)
        self.install(machine)
        machine.run(f"{ALONE}; dqlite-ctl sql 'SELECT dqlite_archive_now()'")
        self.assertIn("cannot open the archive /var/tmp/mistyped", self.refusal(machine, "dqlite-ctl setup app --archive /var/tmp/mistyped --yes", "app"))

        machine.run("mv /var/tmp/archive /var/tmp/moved; dqlite-ctl setup app --archive /var/tmp/moved --yes")
        machine.wait_for("dqlite-ctl archive")

    def test_untidy_tokens(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
        token = first.run(f"dqlite-ctl setup {PAIR} --yes")
        self.assertIn("64 kB", self.refusal(second, "yes | dqlite-ctl setup --token", "app"))

        lines = "\r\n".join(token[start:start + 72] for start in range(0, 216, 72))
        status, shown = type_command(second, "dqlite-ctl setup --token", [("machine: ", lines), ("press Enter: ", token[216:]), ("[y/N] ", "y")])
        self.assertEqual(0, status, shown)
        self.wait_for_health()
