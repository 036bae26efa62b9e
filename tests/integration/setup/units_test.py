"""Units with unusual commands and settings, refusals, mistakes and interruptions."""

from app_service import ALONE, DATABASE, PAIR, PROGRAM, AppTest


class UnitsTest(AppTest):
    def test_commands_stay_what_they_are(self):
        machine, = self.boot(1)
        directory, database = "/srv/my 100% $HOME", "/srv/my 100% $HOME/a b.db"
        machine.write(f"{directory}/run it", PROGRAM)
        machine.run(f"chmod 755 '{directory}/run it'; chown www-data '{directory}'")
        unit = r"""
            [Service]
            User=www-data
            Environment="WORDS=one two" "FILE=/srv/my 100%% $HOME/a b.db"
            ReadWritePaths="/srv/my 100%% $HOME"
            ProtectSystem=strict
            PrivateNetwork=yes
            SystemCallFilter=@system-service
            RuntimeDirectory=%p-%i
            ExecStartPre=-/missing
            ExecStartPre="/srv/my 100%% $HOME/run it" ${FILE} once %i %n ; ":/srv/my 100%% $HOME/run it" "/srv/my 100%% $HOME/a b.db" once $WORDS
            ExecStart=/bin/false
        """
        override = r"""
            [Service]
            ExecStart=
            ExecStart="/srv/my 100%% $HOME/run it" ${FILE} $WORDS "${WORDS}" $$literal 100%% \
            # a comment
              'a "b"' \; "tab\there" "" --database other --
        """
        machine.write("/etc/systemd/system/my-app@.service", unit)
        machine.write("/etc/systemd/system/my-app@blue.service.d/override.conf", override)
        machine.run("systemctl start my-app@blue; touch /run/my-app-blue/file")
        self.wait_for_runs(machine, 3, database)

        command = f"dqlite-ctl setup my-app@blue --database '{database}' --archive /var/tmp/archive"
        self.assertIn("confirmation required", self.refusal(machine, command, "my-app@blue", status=2))
        self.assertEqual("a b.db\nrun it\nfile", machine.run(f"ls -A '{directory}'; ls /run/my-app-blue"))

        machine.run(f"{command} --yes")
        self.wait_for_runs(machine, 6, database)
        runs = [line.split("|", 1) for line in machine.run(f"sqlite3 -readonly '{database}' 'SELECT * FROM run'").splitlines()]
        self.assertEqual(list("000111"), [is_replicated for is_replicated, _ in runs])
        self.assertEqual([arguments for _, arguments in runs[:3]], [arguments for _, arguments in runs[3:]])
        self.assertEqual(unit.strip(), machine.run("cat /etc/systemd/system/my-app@.service"))

    def test_unsuitable_units_are_refused(self):
        machine, = self.boot(1)
        self.install(machine)
        cases = [
            ("DynamicUser=yes", "", "DynamicUser=yes"),
            ("RestrictAddressFamilies=AF_INET", "", "add AF_UNIX"),
            ("RestrictAddressFamilies=~AF_UNIX", "", "add AF_UNIX"),
            ("SystemCallFilter=~socketpair", "", "SystemCallFilter="),
            ("BindPaths=/tmp:/var/lib/app\nStateDirectory=", "", "does not exist"),
            ("ProtectSystem=strict\nStateDirectory=", "", "Read-only file system"),
            ("InaccessiblePaths=/usr/bin/dqlite-run", "", "dqlite-run"),
            ("ExecStartPre=/missing", "", "cannot check /missing"),
            ("ExecStop=@/bin/true true", "", "the prefix @"),
            ("User=nobody\nStateDirectory=", "", "permission"),
            ("Type=oneshot", "", "Type=oneshot"),
            ("RootDirectory=/", "", "RootDirectory="),
            ("Type=dbus\nBusName=org.example.App", "--single", "Type=dbus"),
            ("ExitType=cgroup", "--single", "ExitType=cgroup"),
            ("FileDescriptorStoreMax=5", "--single", "FileDescriptorStoreMax="),
            ("KillSignal=SIGTRAP", "--single", "KillSignal="),
            ("RestartKillSignal=SIGUSR1", "--single", "RestartKillSignal="),
            ("WatchdogSec=10", "--single", "WatchdogSec="),
            ("ExecStartPost=+/bin/true", "--single", "ExecStartPost="),
            ("PermissionsStartOnly=yes\nExecStartPost=/bin/true", "--single", "ExecStartPost="),
            ("", "--single --files off --forward 80:8000", "CAP_NET_BIND_SERVICE"),
            ("RestrictAddressFamilies=AF_UNIX", "--single --files off --forward 8080:8000", "RestrictAddressFamilies="),
            ("SystemCallFilter=~symlinkat renameat renameat2 mkdirat", "--single --files /var/lib/app --forward off", "app.service would not work"),
            ("PrivateNetwork=yes", "--single --files off --forward 8080:8000", "PrivateNetwork="),
            ("", "--forward 8080:8000", "--forward requires --single"),
            ("", "--join 10.0.0.1,10.0.0.2 --listen 192.0.2.1", "192.0.2.1"),
        ]
        for setting, options, cause in cases:
            self.install(machine, setting, start=False)
            self.assertIn(cause, self.refusal(machine, f"{ALONE} {options}", "app"), setting)
        self.assertIn("--voters", self.refusal(machine, f"{ALONE} --voters two", "app", status=2))
        self.assertEqual("app.db", machine.run("ls -A /var/lib/app; ls /run/systemd/system | grep dqlite || true"))

    def test_mistakes_change_nothing(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
        for command, cause in ((ALONE.replace("setup app", "setup ap"), "no such unit"), (ALONE.replace("app.db", "ap.db"), "no SQLite database"),
                               ("runuser -u nobody -- " + ALONE, "sudo"), ("dqlite-ctl setup --undo app", "is not set up"),
                               (f"exec 3<{DATABASE}; {ALONE} 3<&-; true", "in use by process")):
            self.assertIn(cause, self.refusal(first, command, "app"))

        for others in ("10.0.0.1", "10.0.0.2,10.0.0.3"):
            self.assertIn("this machine and all others", self.refusal(first, f"{ALONE} --join {others}", "app", status=2))

        token = first.run(f"dqlite-ctl setup {PAIR} --yes")
        self.assertIn("--token", self.refusal(second, f"dqlite-ctl setup {PAIR} --yes", "app"))
        self.assertIn("incomplete", self.refusal(second, "dqlite-ctl setup --token --yes", "app", stdin=token[:-9]))
        self.assertIn("not for dbus.service", self.refusal(second, "dqlite-ctl setup dbus --token --yes", "app", stdin=token))

        # The cluster has never formed, so the first machine's file is still its own.
        first.run("dqlite-ctl setup --undo --yes")
        self.wait_for_runs(first, 2)
        self.assertIn("no machine of the cluster", self.refusal(second, "dqlite-ctl setup --token --yes", "app", stdin=token))

    def test_undo_before_the_cluster_has_formed_brings_the_own_database_back(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
        token = first.run(f"dqlite-ctl setup {PAIR},10.0.0.3 --yes")
        second.run("dqlite-ctl setup --token --yes", token)
        self.assertEqual("inactive", second.show("app", "ActiveState"))

        first.run("dqlite-ctl setup --undo --yes")
        self.assertIn("no other machine reports", self.refusal(first, "dqlite-ctl setup --token --yes", "app", stdin=token))

        second.run("dqlite-ctl setup --undo --yes")
        self.wait_for_runs(second, 2)

    def test_the_first_machine_can_be_replaced_and_keeps_its_own_options(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
        first.write("/etc/systemd/system/proxy.service", "[Unit]\nRequires=app.service\n[Service]\nExecStart=sleep infinity\n")
        first.run("systemctl start proxy")
        token = self.set_up_all(PAIR)
        self.wait_for_runs(second, 3)
        first.wait_for("systemctl is-active proxy")

        first.run("dqlite-ctl setup --undo --yes")
        self.wait_for_runs(first, 4)
        first.run("dqlite-ctl setup --token --yes --listen 10.0.0.1", token)
        self.wait_for_runs(second, 4)
        self.assertIn("nothing was changed", first.attempt("dqlite-ctl setup --token --yes", token).stderr)

        first.run("systemctl revert app")
        self.assertIn("drop-in was removed", self.refusal(first, "dqlite-ctl setup app --yes", "app"))

    def test_undo_needs_the_committed_data(self):
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
        self.set_up_all(PAIR)
        self.wait_for_runs(second, 3)

        first.kill()
        self.assertIn("may lack committed data", self.refusal(second, "dqlite-ctl setup --undo --yes", "app", "dqlite-app"))
        second.run("dqlite-ctl recover --yes; dqlite-ctl setup --undo --yes")
        self.wait_for_runs(second, 4)

    def test_a_directory_with_migrations_and_forwarding(self):
        first, second = self.boot(2)
        # Two instances of this migration would both add the column.
        migration = "sqlite3 /var/lib/app/other.db 'SELECT added FROM t' || { sleep 1; sqlite3 /var/lib/app/other.db 'ALTER TABLE t ADD added'; }"
        for machine in self.machines:
            self.install(machine)
            machine.run(f"sudo -u www-data sqlite3 /var/lib/app/other.db \"CREATE TABLE t(x); INSERT INTO t VALUES('{machine.name}')\"")
            self.install(machine, f'ExecStartPre=sh -c "{migration}"', "ExecStart=", "ExecStart=python3 -m http.server -b 127.0.0.1 -d /etc", start=False)

        self.set_up_all("app --database /var/lib/app --join 10.0.0.1,10.0.0.2 --single --files off --forward 8080:8000")
        for machine in self.machines:
            machine.wait_for("curl -sf http://127.0.0.1:8080/os-release && systemctl is-active app")
            self.assertEqual('[{"x": "machine1", "added": null}]'.replace(" ", ""),
                             machine.run("dqlite-ctl sql --json 'SELECT * FROM t' --database /var/lib/app/other.db").replace(" ", ""))
        self.assertEqual("machine2", second.run("sqlite3 /var/lib/app/other.db.orig 'SELECT x FROM t'"))

    def test_changes_and_interruptions_are_completed_by_repeating_the_command(self):
        machine, second = self.boot(2)
        self.install(machine)
        machine.run("mkdir /etc/systemd/system/dqlite-app.service.new")  # the last file cannot be written
        self.assertIn("repeat the command", machine.attempt(ALONE).stderr)

        machine.run("systemctl start app")
        machine.wait_for("systemctl is-failed app")
        self.wait_for_runs(machine, 1)

        machine.run(f"rmdir /etc/systemd/system/dqlite-app.service.new; {ALONE}")
        self.wait_for_runs(machine, 2)

        node = machine.show("dqlite-app", "MainPID")
        self.install(machine, "ExecStart=", f"ExecStart=app {DATABASE} upgraded", start=False)
        machine.run("dqlite-ctl setup app --yes")
        machine.wait_for("dqlite-ctl sql 'SELECT arguments FROM run' | grep upgraded")
        self.assertEqual(node, machine.show("dqlite-app", "MainPID"))

        machine.wait_for("dqlite-ctl archive")
        self.install(second)
        self.set_up_all(f"{PAIR} --archive off --voters 1")
        second.wait_for("dqlite-ctl sql 'SELECT arguments FROM run' | grep upgraded")

        machine.run("systemctl stop app dqlite-app; dqlite-ctl setup --undo --yes")
        self.assertEqual("inactive", machine.show("app", "ActiveState"))
        machine.run("systemctl start app")
        machine.wait_for(f"sqlite3 {DATABASE} 'SELECT arguments FROM run WHERE NOT is_replicated' | grep upgraded")
