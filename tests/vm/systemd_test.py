"""The example units, and the procedure of docs/without-setup.md with its archive on NFS, from the .deb under a real systemd.

All tests share one virtual machine, and the tests of a class share one cluster. Each test leaves that cluster running.
"""

import pathlib
import shlex
import shutil
import tempfile
import unittest

from cluster import REPOSITORY
from manual import blocks
from virtual_machine import SYSTEMD, VirtualMachine, package_of

DATABASE = "--database /var/lib/app/app.db"
MACHINES = (1, 2, 3)
INSTALL, CREATE_KEY, START, MIGRATE, CHECK = blocks("without-setup.md", "A unit of your own")


def setUpModule():
    global scratch, vm
    scratch = tempfile.TemporaryDirectory(prefix="dqlite-vm-")
    directory = pathlib.Path(scratch.name)
    for folder in ("examples/web", "examples/deploy"):
        shutil.copytree(REPOSITORY / folder, directory / "kit" / folder)
    shutil.copy(package_of("systemd"), directory / "kit")

    vm = VirtualMachine(directory, SYSTEMD)
    vm.boot()
    vm.run("dpkg -i /kit/*.deb; systemctl enable --now /kit/lan.service")


def tearDownModule():
    vm.kill()
    scratch.cleanup()


def request(machine, options="", port=8000):
    """Returns a command that calls the application. Under emulation, curl would take much longer to start."""
    return f"busybox nsenter -n/run/netns/machine{machine} busybox wget -q -O - {options} http://127.0.0.1:{port}/"


class AnyUnit:
    """The tests of both units. `units` has the name of the service on each machine, and `notes` all acknowledged writes."""

    @classmethod
    def systemctl(cls, command, machines=MACHINES):
        return vm.run(f"systemctl {command} " + " ".join(cls.units[machine - 1] for machine in machines))

    @classmethod
    def tearDownClass(cls):
        cls.systemctl("disable --now")
        vm.run("rm -r /var/lib/app /var/lib/app2 /var/lib/app3")

    def write(self, machine):
        """Repeats the request while a service starts or an election runs, so the note may be stored twice."""
        note = f"note-{len(self.notes)}"
        vm.wait_for(request(machine, f"--post-data {note}"))
        self.notes.append(note)

    def check_notes(self, listing):
        self.assertEqual(self.notes, list(dict.fromkeys(line.split()[-1] for line in listing.splitlines())))

    def check_all_machines(self):
        """Each machine takes a write, and then has all notes. No service needed a second attempt to start."""
        for machine in MACHINES:
            self.write(machine)
            self.check_notes(vm.run(request(machine)))
        self.assertEqual(["0"] * 3, self.systemctl("show --value -p NRestarts").split())

    def stop(self, machines):
        self.systemctl("stop", machines)
        self.assertEqual(["success"] * 3, self.systemctl("show --value -p Result").split())

    def test_requests_are_answered_without_privileges_and_without_a_filter(self):
        self.check_all_machines()
        status = vm.run(f"cat /proc/$(systemctl show --value -p MainPID {self.units[0]})/status").splitlines()
        for line in ("Name:\tgunicorn", "Seccomp:\t0", "NoNewPrivs:\t1", "CapBnd:\t" + "0" * 16):
            self.assertIn(line, status)

    def test_a_stop_loses_nothing_and_leaves_a_current_plain_file(self):
        self.write(1)
        self.stop([1])
        listing = vm.run("cp /var/lib/app/app.db plain.db; sqlite3 plain.db 'SELECT text FROM note ORDER BY id'")
        self.systemctl("start")
        self.check_notes(listing)
        self.check_all_machines()

    def test_a_restart_of_the_leader_loses_nothing(self):
        self.write(1)
        address = vm.run(f"dqlite-ctl sql {DATABASE} 'SELECT dqlite_leader()'")
        leader, = (machine for machine in MACHINES if f"10.0.0.{machine}:9001" in address)
        self.systemctl("restart", [leader])
        self.check_all_machines()


class ThreeMachinesTest(AnyUnit, unittest.TestCase):
    units = ("notes", "notes2", "notes3")

    @classmethod
    def setUpClass(cls):
        mount, = blocks("archive-stores.md", "A directory", language="text")
        mount = mount.replace("x-systemd.before=notes.service", ",".join(f"x-systemd.before={unit}.service" for unit in cls.units))
        vm.run(f"echo {shlex.quote(mount)} >>/etc/fstab; /kit/export-backup; systemctl restart remote-fs.target")

        vm.run(INSTALL)
        vm.run('scp() { test -s "$1"; }\n' + CREATE_KEY)  # the machines share their home directory and /etc
        vm.run(START)
        vm.wait_for("journalctl -u notes | grep 'Z warning .*10.0.0.2'")
        vm.run("/kit/copy-unit notes; systemctl enable --now notes2 notes3")
        vm.wait_for("busybox wget -q -O - http://127.0.0.1:8008/ready")
        vm.run(MIGRATE)

        for condition in (*map(request, MACHINES), f"dqlite-ctl status {DATABASE}"):
            vm.wait_for(condition)
        cls.last_step = vm.run(CHECK)
        cls.notes = ["hello"]

    def archived_notes(self, source):
        return vm.run(f"""rm -f /tmp/restored.db
            sudo -u www-data dqlite-ctl restore --at latest --to /tmp/restored.db {source} >/dev/null
            sqlite3 /tmp/restored.db 'SELECT text FROM note ORDER BY id'""")

    def check_archive_catches_up(self):
        vm.run("systemctl start nfs-server")
        vm.wait_for(f"dqlite-ctl sql {DATABASE} 'SELECT dqlite_archive_now()'")
        self.check_notes(self.archived_notes(DATABASE))

    def test_the_last_step_shows_the_note_three_voters_and_the_archive(self):
        self.assertIn("1 hello\n", self.last_step)
        self.assertEqual(3, self.last_step.count(" voter "), self.last_step)
        self.assertRegex(self.last_step, r"CLUSTER +FROM .*\n\w{8} ")

    def test_squashed_root_is_told_to_read_the_archive_as_the_user(self):
        for command in (f"archive {DATABASE}", f"history {DATABASE}", "restore --at latest --to old.db --archive /mnt/backup/app"):
            status, output = vm.attempt(f"dqlite-ctl {command}")
            self.assertEqual(1, status, output)
            self.assertRegex(output, "sudo -u .*root_squash")

    def test_a_service_restarts_while_its_nfs_mount_hangs(self):
        self.addCleanup(vm.run, "systemctl start nfs-server")
        vm.run("systemctl stop nfs-server; echo 2 >/proc/sys/vm/drop_caches")  # the client must not answer from its cache
        self.write(1)
        self.stop(MACHINES)
        self.systemctl("start")
        self.check_all_machines()
        self.check_archive_catches_up()

    def test_a_reboot_loses_nothing_and_needs_no_nfs_server(self):
        self.addCleanup(vm.run, "systemctl start nfs-server")
        self.write(1)
        vm.reboot()
        self.check_notes(self.archived_notes("--archive /srv/backup/app"))
        self.check_all_machines()
        self.assertEqual("inactive", vm.run("systemctl show --value -p ActiveState nfs-server"))
        self.check_archive_catches_up()

    def test_the_journal_has_the_priorities_of_events(self):
        """The first machine has warned while it waited for the others."""
        events = "journalctl -u notes -o cat -p {0}..{0} | grep -E '^[0-9T:.-]+Z '"
        for priority in ("warning", "info"):
            self.assertEqual({priority}, {line.split()[1] for line in vm.run(events.format(priority)).splitlines()})

    def test_a_new_node_on_nfs_is_refused_and_a_moved_one_gets_a_warning(self):
        output = vm.run("""sudo -u www-data mkdir /mnt/backup/node; cd /mnt/backup/node
            ! sudo -u www-data dqlite-run --database app.db -- sqlite3 app.db 'CREATE TABLE t(x)'""")
        self.assertRegex(output, "cannot create a node.* is on NFS")

        output = vm.run("""sudo -u www-data mkdir /tmp/node; cd /mnt/backup/node
            sudo -u www-data dqlite-run --database /tmp/node/app.db -- sqlite3 /tmp/node/app.db 'CREATE TABLE first(x)'
            sudo -u www-data cp -r /tmp/node/. .
            sudo -u www-data dqlite-run --database app.db -- sqlite3 app.db 'CREATE TABLE t(x); SELECT name, value FROM dqlite_status'""")
        self.assertRegex(output, "dqlite-run: warning.* is on NFS")
        self.assertRegex(output, r"warning\|.* is on NFS")
        self.assertNotIn("is on NFS", vm.run(f"dqlite-ctl sql {DATABASE} 'SELECT value FROM dqlite_status'"))


class PackagedUnitTest(AnyUnit, unittest.TestCase):
    units = ("app", "app2", "app3")

    @classmethod
    def setUpClass(cls):
        vm.run("""id app || useradd --system app
            install -D -m 644 /kit/examples/web/app.py /srv/app/app.py
            echo 'app = application' >>/srv/app/app.py
            mkdir -p /etc/dqlite; rm -f /etc/dqlite/cluster.key; dqlite-ctl key /etc/dqlite/cluster.key; chown app /etc/dqlite/cluster.key
            cp /usr/share/doc/sqlite-quorum/examples/app.service /etc/systemd/system/
            /kit/copy-unit app""")
        cls.systemctl("enable --now")
        vm.wait_for(f"dqlite-ctl wait {DATABASE}")
        vm.run(MIGRATE)
        cls.notes = []

    def test_a_reboot_loses_nothing(self):
        self.write(1)
        vm.reboot()
        self.check_all_machines()


class SingleInstanceTest(unittest.TestCase):
    """The units for one instance. Each machine has a node, and one of them runs the application."""

    nodes = ("app-node", "app-node2", "app-node3")
    launchers = ("app-single", "app-single2", "app-single3")

    @classmethod
    def setUpClass(cls):
        vm.run("""id app || useradd --system app
            install -D -m 644 /kit/examples/web/app.py /srv/app/app.py
            mkdir -p /etc/dqlite; rm -f /etc/dqlite/notes.key; dqlite-ctl key /etc/dqlite/notes.key; chown app /etc/dqlite/notes.key
            printf '%s\\n' DQLITE_LISTEN=:9001 DQLITE_JOIN=10.0.0.1,10.0.0.2,10.0.0.3 DQLITE_TLS=/etc/dqlite/notes.key >/etc/dqlite/dqlite.env
            cp /kit/examples/deploy/app-node.service /kit/examples/deploy/app-single.service /etc/systemd/system/
            cd /etc/systemd/system
            sed -i 's/node server.js/gunicorn app/' app-single.service
            /kit/copy-unit app-node
            /kit/copy-unit app-single
            for number in 2 3; do sed -i "s/=app-node.service/=app-node$number.service/" app-single$number.service; done""")
        vm.run(f"systemctl enable --now {shlex.join(cls.launchers)}")
        vm.wait_for(f"dqlite-ctl wait {DATABASE}")
        vm.wait_for(request(1, port=8080))  # the first request creates the database
        cls.notes = []

    @classmethod
    def tearDownClass(cls):
        vm.run(f"systemctl disable --now {shlex.join(cls.launchers + cls.nodes)}; rm -r /var/lib/app /var/lib/app2 /var/lib/app3")

    def check_one_instance(self):
        """Each machine answers with all notes, and one unit has processes of the application. Returns that unit."""
        vm.wait_for(f"dqlite-ctl sql {DATABASE} 'SELECT 1234 FROM dqlite_single WHERE holder AND waiting = 2' | grep 1234")
        for machine in MACHINES:
            self.notes.append(f"note-{len(self.notes)}")
            vm.wait_for(request(machine, f"--post-data {self.notes[-1]}", port=8080))
            self.assertEqual(self.notes, list(dict.fromkeys(vm.run(request(machine, port=8080)).split()[1::2])))

        groups = vm.run("for name in $(grep -lx gunicorn /proc/[0-9]*/comm); do cat ${name%comm}cgroup; done")
        active, = (unit for unit in self.launchers if f"/{unit}.service" in groups)
        return active

    def test_a_restart_moves_the_application_and_leaves_the_node_running(self):
        first = self.check_one_instance()
        show_nodes = f"systemctl show --value -p MainPID {shlex.join(self.nodes)}"
        nodes = vm.run(show_nodes)

        vm.run(f"systemctl stop {first}")
        self.assertEqual("success", vm.run(f"systemctl show --value -p Result {first}"))
        vm.run(f"systemctl start {first}")
        self.assertNotEqual(first, self.check_one_instance())
        self.assertEqual(nodes, vm.run(show_nodes))

    def test_a_killed_launcher_leaves_one_instance(self):
        first = self.check_one_instance()
        vm.run(f"systemctl kill --kill-whom=main -s KILL {first}")
        vm.wait_for(f"systemctl show --value -p NRestarts {first} | grep -x 1")
        self.check_one_instance()


class SupervisorTest(unittest.TestCase):
    """Each test has its own unit of Type=notify, with one node and an archive."""

    def install(self, name, options, *settings, wrapper=""):
        self.unit, self.home = name, f"/srv/{name}"
        command = f"dqlite-run --database app.db --archive settings --timeout 60s {options} -- {wrapper} python3 -S /kit/notifying_server.py"
        lines = ["[Service]", "Type=notify", f"WorkingDirectory={self.home}", f"ExecStart={command}", "ExecReload=kill -USR1 $MAINPID", *settings]
        vm.run(f"""mkdir -p {self.home}/store
            printf '%s\\n' store={self.home}/store every=1h >{self.home}/settings
            printf '%s\\n' {shlex.join(lines)} >/run/systemd/system/{name}.service""")
        self.addCleanup(vm.attempt, f"systemctl stop {name}.socket {name}")

    def show(self, name):
        return vm.run(f"systemctl show --value -p {name} {self.unit}")

    def wait_for_lines(self, text, count=1):
        vm.wait_for(f"test $(journalctl -u {self.unit} | grep -c '{text}') = {count}")

    def host_process(self):
        return vm.run(f"""dqlite-ctl sql --database {self.home}/app.db "SELECT value FROM dqlite_status WHERE name = 'host_process'" """).split()[-1]

    def archived_after_stop(self):
        vm.run(f"systemctl stop {self.unit}; cd {self.home}; dqlite-ctl restore --at latest --to {self.home}.db --archive settings")
        return vm.run(f"sqlite3 {self.home}.db 'SELECT x FROM t'").split()

    def test_socket_activation_reload_hangup_and_sigquit(self):
        for name, options, port in (("served", "--serve", 8101), ("archived", "", 8102)):
            self.install(name, options, "KillSignal=SIGQUIT")
            vm.run(f"printf '%s\\n' '[Socket]' ListenStream=127.0.0.1:{port} >/run/systemd/system/{name}.socket; systemctl start {name}.socket")
            self.assertEqual(vm.run(f"busybox wget -q -O - http://127.0.0.1:{port}/"), self.show("MainPID"))

            vm.run(f"systemctl reload {name}")
            self.wait_for_lines("committed SIGUSR1")
            host = self.host_process()
            vm.run(f"systemctl kill -s HUP {name}")
            self.wait_for_lines("committed SIGHUP")
            self.assertEqual(host, self.host_process())

            self.assertEqual(["SIGUSR1", "SIGHUP", "SIGQUIT", "last"], self.archived_after_stop())
            self.assertEqual("success", self.show("Result"))

    def test_the_server_of_a_script_is_archived(self):
        self.install("script", "--serve", "NotifyAccess=all", wrapper="""sh -c '"$$@"; exit' sh""")
        vm.run("systemctl start script")
        # systemd itself repeats SIGTERM when the script has exited.
        self.assertEqual(["SIGTERM", "last"], [row for row in self.archived_after_stop() if row != "repeated"])

    def test_a_killed_node_is_restarted_and_a_failing_node_fails_the_unit(self):
        self.install("killed", "--serve --listen 127.0.0.1:9101 --tls key")
        vm.run(f"dqlite-ctl key {self.home}/key; systemctl start killed")
        main = self.show("MainPID")

        vm.run(f"kill -KILL {self.host_process()}")
        self.wait_for_lines("is running", 2)
        self.assertIn("killed by signal 9", vm.run("journalctl -u killed -p err | cat"))
        self.assertEqual(main, self.show("MainPID"))

        vm.run(f"rm {self.home}/key; kill -KILL {self.host_process()}")
        vm.wait_for("systemctl is-failed killed")
        self.wait_for_lines("ending the program")
