"""The node and the service are stopped and restarted in any order, and the program's last COMMIT is stored each time."""

import shutil

from app_service import ALONE, DATABASE, PAIR, AppTest
from machines import JOIN
from static_program import WAL, static_server

# Takes longer for its stop than the node does, and then stores a row in the table that its second argument names.
SAVER = """#!/usr/bin/python3
import signal, sqlite3, sys, time
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
database = sqlite3.connect(sys.argv[1], timeout=5)
database.executescript(f"CREATE TABLE IF NOT EXISTS {sys.argv[2]}(x)")
open(f"/run/lock/{sys.argv[2]}", "w")
signal.sigwait([signal.SIGTERM])
time.sleep(1.5)
database.executescript(f"INSERT INTO {sys.argv[2]} VALUES(1)")
"""
# Opens the database as root, and then reads it as another user. It ignores a reload.
READER = """import os, sqlite3, sys, time
database = sqlite3.connect(sys.argv[1], timeout=1)
database.execute("SELECT * FROM t").fetchall()
os.setgid(33)
os.setuid(33)
while True:
    try:
        print("rows:", *database.execute("SELECT count(*) FROM t").fetchone(), flush=True)
    except sqlite3.Error as error:
        print(error, flush=True)
    time.sleep(0.5)
"""
WORKER = f"[Service]\nUser=www-data\nExecStart=saver {DATABASE} worker\n[Install]\nWantedBy=multi-user.target\n"


class StopOrderTest(AppTest):
    def install_savers(self, count):
        for machine in self.boot(count):
            self.install(machine)
            machine.write("/usr/local/bin/saver", SAVER)
            machine.write("/etc/systemd/system/worker.service", WORKER)
            machine.run("chmod 755 /usr/local/bin/saver; systemctl stop app")
            self.install(machine, "ExecStart=", f"ExecStart=saver {DATABASE} app", "Restart=always", start=False)
        self.stops = 0

    def active(self):
        """Waits until the other machines could take over."""
        self.machines[0].wait_for("dqlite-ctl status | grep 'failover: yes'")
        address = self.machines[0].wait_for(r"dqlite-ctl status | grep -oP '^default +\K10[0-9.]+'")
        return next(machine for machine in self.machines if machine.address == address)

    def stop(self, machine, command):
        machine.wait_for("test -e /run/lock/app -a -e /run/lock/worker")
        machine.run(f"rm /run/lock/app /run/lock/worker; {command}")
        self.stops += 1

    def check_rows(self, machine):
        machine.wait_for(f"dqlite-ctl sql 'SELECT (SELECT count(*) FROM app) || 0 || (SELECT count(*) FROM worker)' | grep -w {self.stops}0{self.stops}")

    def test_on_every_machine(self):
        self.install_savers(1)
        machine, = self.machines
        machine.run(f"{ALONE} worker")
        for command in ("systemctl restart dqlite-app app worker", "systemctl restart worker app dqlite-app",
                        "systemctl stop dqlite-app; systemctl start dqlite-app"):
            self.stop(machine, command)
            self.check_rows(machine)

        machine.wait_for("test -e /run/lock/app -a -e /run/lock/worker")
        starts = "systemctl show -p InvocationID app worker"
        before = machine.run(starts)
        machine.run("systemctl restart dqlite-app; systemctl kill -s KILL dqlite-app")
        machine.wait_for("test $(systemctl show --value -p NRestarts dqlite-app) = 1; dqlite-ctl status")
        self.assertEqual(before, machine.run(starts))

        # A unit whose stop was requested does not return with the node.
        for command in ("systemctl stop dqlite-app app", "systemctl stop dqlite-app; systemctl stop app"):
            self.stop(machine, f"{command}; systemctl start dqlite-app")
            self.check_rows(machine)
            machine.wait_for("test -e /run/lock/worker; test $(systemctl show --value -p SubState dqlite-app.order.service) = exited")
            self.assertEqual("inactive", machine.show("app", "ActiveState"))
            machine.run("systemctl start app")

        self.stop(machine, "systemctl stop dqlite-app; dqlite-ctl setup app --yes")
        self.check_rows(machine)
        self.stop(machine, "")
        self.reboot_all()
        self.check_rows(machine)

    def test_on_the_active_machine(self):
        self.install_savers(3)
        self.set_up_all(f"app worker --database {DATABASE} --join {JOIN} --single --files /var/lib/app --forward off")
        active = self.active()
        program = active.wait_for("pgrep -f '^/usr/bin/python3 .*saver .* app$'")
        active.run("systemctl restart dqlite-app")
        self.assertIs(active, self.active())
        active.run(f"kill -0 {program}")

        for command in ("systemctl restart dqlite-app app worker", "systemctl stop dqlite-app app", "systemctl stop dqlite-app"):
            active = self.active()
            self.stop(active, command)
            self.check_rows(next(machine for machine in self.machines if machine is not active))
            self.assertEqual("success", active.show("app", "Result"))
            active.run("systemctl start app")

        active = self.active()
        self.stop(active, "")
        active.shut_down()
        self.check_rows(next(machine for machine in self.machines if machine is not active))

    def test_a_static_program_stores_its_last_pages(self):
        """With two machines, the stopped node takes the majority with it, so a launcher that stops after it cannot store anything."""
        first, second = self.boot(2)
        for machine in self.machines:
            self.install(machine)
            shutil.copy(static_server(), machine.root / "usr/local/bin/server")
            last_commit = f'ExecStop=sh -c "sleep 1.5; sqlite3 {DATABASE} \'INSERT INTO run VALUES(0, 12345)\'"'
            machine.run("systemctl stop app")
            self.install(machine, "ExecStart=", f'ExecStart=server {DATABASE} "{WAL}" 8000', last_commit, start=False)
        self.set_up_all(f"{PAIR} --single --files /var/lib/app --forward 8080:8000")

        first.run("systemctl restart dqlite-app app")
        self.assertEqual("success", first.show("app", "Result"))
        second.wait_for(f"sqlite3 -readonly {DATABASE} 'SELECT arguments FROM run' | grep 12345")

    def test_a_program_that_has_dropped_root_is_restarted_if_a_reload_does_not_renew_it(self):
        machine, = self.boot(1)
        machine.write("/srv/reader.py", READER)
        machine.run(f"mkdir /var/lib/app; umask 077; sqlite3 {DATABASE} 'CREATE TABLE t(x)'")
        self.install(machine, "User=", "StateDirectory=", "ExecStart=", f"ExecStart=python3 /srv/reader.py {DATABASE}", "ExecReload=true", start=False)
        machine.run(ALONE)
        machine.run("systemctl restart dqlite-app; dqlite-ctl sql 'INSERT INTO t VALUES(1)'")
        machine.wait_for("journalctl -u app | grep 'rows: 1'")
