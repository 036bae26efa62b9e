"""An upgrade of all machines together from 0.30.0 under --single, and the setup and the moves of a static program's node."""

import re
import shutil

from machines import EARLIER_RELEASE, JOIN, WORK
from manual import console_commands
from static_program import WAL, static_server
from transcripts import USER, TranscriptTest

TABLE = "CREATE TABLE IF NOT EXISTS t(x)"
UNIT = """[Service]
User=www-data
ExecStart={program} {database} "{setup}" 8000
Restart=always
[Install]
WantedBy=multi-user.target
"""
# Answers each line of SQL as the static server does.
DYNAMIC_SERVER = """#!/usr/bin/python3
import socket, sqlite3, sys
database = sqlite3.connect(sys.argv[1], isolation_level=None, timeout=60)
database.executescript(sys.argv[2])
server = socket.create_server(("", 8000))
while True:
    with server.accept()[0] as client, client.makefile() as lines:
        if sql := lines.readline():
            client.sendall(" ".join(["ok", *(str(row[0]) for row in database.execute(sql))]).encode() + b"\\n")
"""


class ServerTest(TranscriptTest):
    SERVICE, DIRECTORY = "notes", "/var/lib/app"

    def install(self, machine, is_static, setup=f"{WAL}; {TABLE}"):
        if is_static:
            shutil.copy(static_server(), machine.root / "usr/local/bin/server")
        else:
            machine.write("/usr/local/bin/server", DYNAMIC_SERVER)
        machine.write(f"/etc/systemd/system/{self.SERVICE}.service", UNIT.format(program="server", database=f"{self.DIRECTORY}/app.db", setup=setup))
        machine.run(f"chmod 755 /usr/local/bin/server; install -d -o www-data -g www-data {self.DIRECTORY}; systemctl enable --now {self.SERVICE}")
        machine.wait_for(self.request("127.0.0.1/8000", "SELECT 1"))

    def request(self, address, sql):
        return f'exec 3<>/dev/tcp/{address}; echo "{sql}" >&3; head -1 <&3 | grep ^ok'

    def holder(self):
        return self.machines[0].wait_for(r"dqlite-ctl status | grep -oP '^default +\K10[0-9.]+'")

    def wait_for_failover(self):
        for machine in self.machines:
            machine.wait_for("dqlite-ctl status | grep 'failover: yes'")


class UpgradeTest(ServerTest):
    def set_up_earlier_release(self, options):
        for machine in self.boot(3):
            machine.install_release(EARLIER_RELEASE)
            self.install(machine, is_static=False)
        self.machines[0].run("install -o www-data /dev/stdin /var/lib/app/key", "secret")
        for machine in self.machines[1:]:
            machine.run("systemctl stop notes; rm /var/lib/app/*")
        self.set_up_all(f"notes --database /var/lib/app/app.db --join {JOIN} --single {options}")
        for machine in self.machines:
            machine.run(f"useradd --create-home {USER}")
            shutil.copy(*WORK.glob("package/*.deb"), machine.root / "home" / USER)
        self.wait_for_failover()
        self.assertEqual("10.0.0.1", self.holder())
        self.row_count = 0

    def write_through(self, machine):
        """The client follows the program."""
        self.row_count += 1
        sql = f"INSERT INTO t VALUES({self.row_count})"
        machine.wait_for(" || ".join(f"({self.request(f'{each.address}/8000', sql)})" for each in self.machines))

    def stop_all_and_install(self):
        """The first machine is the active one. Returns the command that starts a machine again."""
        self.write_through(self.machines[1])
        stop_service, stop_node, install, set_up = console_commands("upgrade.md", "Upgrade all machines together")
        for machine in reversed(self.machines):
            self.enter(machine, stop_service)
        for machine in self.machines:
            self.enter(machine, stop_node)
            self.enter(machine, install)
        return set_up

    def upgrade_all(self, choice):
        """The setup without a required choice must change nothing, and print the command that has it."""
        set_up = self.stop_all_and_install()
        for machine in self.machines:
            error = self.refusal(machine, set_up.text, "notes", status=2)
            self.enter(machine, set_up._replace(text=re.search(f"run: (.*{choice}.*)", error)[1]))
        self.write_through(self.machines[1])
        self.assertEqual("10.0.0.1", self.holder())

    def check_result(self):
        first = self.machines[0]
        self.assertNotIn("0.30.0", first.attempt("dqlite-ctl status").stdout)
        count = self.request(f"{self.holder()}/8000", "SELECT count(DISTINCT x) FROM t")
        self.assertEqual(["ok", str(self.row_count)], first.wait_for(count).split())

    def test_with_files_and_no_forwarder(self):
        self.set_up_earlier_release("--files /var/lib/app")
        self.upgrade_all("--forward off")
        self.wait_for_failover()
        self.check_result()

    def test_a_restart_before_the_setup_prints_the_command_that_repairs_it(self):
        self.set_up_earlier_release("--forward 8080:8000")
        self.stop_all_and_install()
        for machine in self.machines:
            machine.run("systemctl restart --no-block dqlite-notes notes")  # a node's start waits for the others
        for machine in self.machines:
            machine.run(machine.wait_for("journalctl -u notes | grep -o 'dqlite-ctl setup notes.service --files off'").splitlines()[0] + " --yes")
        self.wait_for_failover()

    def test_a_downgrade_removes_the_choice(self):
        machine, = self.boot(1)
        self.install(machine, is_static=False)
        machine.run("install -d -o www-data /var/tmp/archive; "
                    "dqlite-ctl setup notes --database /var/lib/app/app.db --archive /var/tmp/archive --single --files off --yes")
        machine.run("systemctl stop notes dqlite-notes")
        machine.install_release(EARLIER_RELEASE)
        machine.run("dqlite-ctl setup notes --unset files --yes")
        machine.wait_for(self.request("127.0.0.1/8000", "INSERT INTO t VALUES(1)"))
        self.assertIn("0.30.0", machine.run("dqlite-ctl status"))

    def test_unprotected_paths_stay_with_the_program(self):
        self.set_up_earlier_release("--files /var/lib/app")
        first = self.machines[0]
        first.run("cd /var/lib/app; truncate -s 5G video; echo end >>video; chown www-data: video")
        first.wait_for("dqlite-ctl files unprotected | grep video")

        self.upgrade_all("--forward off")
        self.check_result()
        self.assertEqual("end", first.run("tail -c 4 /var/lib/app/video"))


class StaticNodeTest(ServerTest):
    SERVICE, DIRECTORY = "app", "/srv/app"
    OPTIONS = "app --database /srv/app/app.db --single --files /srv/app --forward 8080:8000"

    def journal_mode(self, machine):
        return machine.wait_for(self.request("127.0.0.1/8000", "PRAGMA journal_mode")).split()[1]

    def test_wal_mode_needs_consent(self):
        machine, = self.boot(1)
        self.install(machine, is_static=True, setup=TABLE)
        command = f"install -d -o www-data /var/tmp/archive; dqlite-ctl setup {self.OPTIONS} --archive /var/tmp/archive"
        self.assertIn("will be switched to WAL mode", self.refusal(machine, command, "app", status=2))
        machine.run("test ! -e /var/lib/dqlite")
        self.assertEqual("delete", self.journal_mode(machine))

        self.assertRegex(machine.said(f"{command} --keep-journal --yes"), "note: .* responses stall")
        self.assertEqual("delete", self.journal_mode(machine))
        machine.run(f"dqlite-ctl setup --undo --yes; rm -r /var/tmp/archive; {command} --yes")
        self.assertEqual("wal", self.journal_mode(machine))

    def test_the_node_moves_back_and_away_again(self):
        for machine in self.boot(3):
            self.install(machine, is_static=True)
        first = self.machines[0]
        self.set_up_all(f"{self.OPTIONS} --join {JOIN}")
        members = "dqlite-ctl status | grep voter | cut -c1-20"
        self.wait_for_failover()
        before = first.run(members)
        self.assertIn("mv /var/lib/dqlite/app/dqlite-*", self.refusal(first, "dqlite-ctl setup app --node-directory /srv/node --yes", "app"))

        moves = ((("static.md", "Move the node back"), "/srv/app"), (("static.md", "Move the node away from the database"), "/var/lib/dqlite/app"))
        for count, (section, place) in enumerate(moves, 1):
            first.wait_for(self.request("127.0.0.1/8080", f"INSERT INTO t VALUES({count})"))
            self.follow(*section)
            self.wait_for_failover()
            for machine in self.machines:
                self.assertEqual(f"{place}/dqlite-node", machine.run("find /srv /var/lib/dqlite -name dqlite-node"))
            self.assertEqual(before, first.run(members))
            backup = f"dqlite-ctl backup /root/{count}.db >&2; sqlite3 /root/{count}.db 'SELECT count(DISTINCT x) FROM t'"
            self.assertEqual(str(count), first.run(backup))
