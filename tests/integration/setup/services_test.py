"""Real services on three machines: existing data, a killed machine, a reboot and --undo."""

import re
import shutil

from machines import JOIN, MachinesTest, type_command
from manual import blocks, console_commands
from static_program import WAL, insert_rows, static_server

INSTALL = "\n".join(command.text for command in console_commands("tutorial.md", "1. Install the service")[:3])
FIRST, OTHERS, CHECK = blocks("setup.md", "Three machines")
# Makes a key at its first start. POST /NAME stores the body as a file and then commits a row. GET / shows the key and each row's file.
UPLOADS_PROGRAM = """
import http.server, os, pathlib, sqlite3
key, uploads = pathlib.Path("/var/lib/uploads/key"), pathlib.Path("/srv/uploads")
if not key.exists():
    key.touch(0o600)
    key.write_text(os.urandom(8).hex())
database = sqlite3.connect("/var/lib/uploads/app.db", isolation_level=None, timeout=60)
database.execute("CREATE TABLE IF NOT EXISTS upload(name)")

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        files = [key, *(uploads / name for name, in database.execute("SELECT name FROM upload ORDER BY rowid"))]
        body = b" ".join(file.read_bytes() for file in files)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        file = uploads / self.path[1:]
        file.parent.mkdir(exist_ok=True)
        file.write_bytes(self.rfile.read(int(self.headers["Content-Length"])))
        database.execute("INSERT INTO upload VALUES(?)", (self.path[1:],))
        self.do_GET()

http.server.HTTPServer(("127.0.0.1", 8000), Handler).serve_forever()
"""
UPLOADS_UNIT = """[Service]
User=uploads
UMask=027
StateDirectory=uploads
ProtectSystem=strict
ReadWritePaths=/srv/uploads
SystemCallFilter=@system-service
NoNewPrivileges=yes
ExecStart=python3 /srv/uploads.py
[Install]
WantedBy=multi-user.target
"""


class ExampleTest(MachinesTest):
    def notes(self, machine):
        return machine.wait_for("curl -sf http://127.0.0.1:8000/").split()[1::2]

    def write(self, machine, note):
        machine.wait_for(f"curl -sf http://127.0.0.1:8000/ | grep -w {note} || curl -sf -d {note} http://127.0.0.1:8000/")

    def check_no_secret(self, machine, token):
        key = machine.run("sed -n 2p /etc/dqlite/notes.key")
        visible = machine.journal() + machine.run("dqlite-ctl status; ps axeww; curl -s http://127.0.0.1:8008/status; systemctl cat notes dqlite-notes")
        for secret in (key[-40:], token[-40:]):
            self.assertNotIn(secret, visible)
        self.assertEqual("600 www-data", machine.run("stat -c '%a %U' /etc/dqlite/notes.key"))

    def test_the_manual(self):
        first, second, third = self.boot(3)
        for machine in self.machines:
            machine.run(INSTALL)
        self.write(first, "old")
        for note in ("fresh1", "fresh2"):
            self.write(second, note)

        status, shown = type_command(first, FIRST.removeprefix("sudo "), [("[y/N] ", "y")])
        self.assertEqual(0, status, shown)
        self.assertIn(first.run("cat /etc/systemd/system/notes.service.d/zz-dqlite.conf"), shown)
        token = shown.split()[-1]
        status, shown = type_command(second, OTHERS.removeprefix("sudo "), [("machine: ", token), ("[y/N] ", "y")])
        self.assertEqual((0, False), (status, token in shown), shown)
        third.run(OTHERS.strip() + " --yes --weight 1", token)

        for machine in self.machines:
            self.assertEqual(["old"], self.notes(machine))
        self.wait_for_health()
        self.write(first, "hello")
        checked = third.run(CHECK)
        self.assertEqual(3, checked.count(" voter "), checked)
        self.assertNotIn("warning", checked)
        self.assertEqual("fresh1\nfresh2", second.run("sqlite3 /var/lib/app/app.db.orig 'SELECT text FROM note'"))
        self.assertIn("on", second.run("""dqlite-ctl sql "SELECT value FROM dqlite_status WHERE name = 'encryption'" """).split())

        request = "dqlite-ctl setup notes --print-token"
        for machine, command in ((first, FIRST), (first, "dqlite-ctl setup notes"), (first, request), (second, request), (second, OTHERS)):
            before = machine.fingerprint("notes", "dqlite-notes")
            self.assertEqual(token if command == request else "", machine.run(command, token))
            self.assertEqual(before, machine.fingerprint("notes", "dqlite-notes"))
            self.check_no_secret(machine, token)

        first.kill()
        self.write(second, "killed")
        first.boot()
        self.write(first, "returned")
        self.reboot_all()
        self.write(third, "rebooted")

        expected = ["old", "hello", "killed", "returned", "rebooted"]
        for machine in self.machines:
            self.assertEqual("0", machine.show("notes", "NRestarts"))
            machine.run("dqlite-ctl setup --undo --yes")
            self.assertEqual(expected, self.notes(machine))
            self.assertEqual("", machine.run("find /etc -name '*dqlite*'; pgrep dqlite || true"))
            self.write(machine, "plain")
            self.assertEqual("ok\n6", machine.run("sqlite3 /var/lib/app/app.db 'PRAGMA integrity_check; SELECT count(*) FROM note'"))


class PowerDnsTest(MachinesTest):
    """Its unit has Type=notify, a filter of system calls and ambient capabilities."""

    DATABASE = "/var/lib/powerdns/pdns.sqlite3"

    def add(self, machine, name):
        machine.wait_for(f"dqlite-ctl run -- pdnsutil replace-rrset example.org {name} A 60 192.0.2.1")

    def check(self, machine, *names):
        for name in names:
            machine.wait_for(f"dig +short +time=1 @127.0.0.1 {name}.example.org | grep -x 192.0.2.1")

    def test_existing_zone(self):
        first, second, third = self.boot(3)
        for machine in self.machines:
            machine.write("/etc/powerdns/pdns.d/sqlite.conf",
                          f"launch=gsqlite3\ngsqlite3-database={self.DATABASE}\ncache-ttl=0\nnegquery-cache-ttl=0\nsecurity-poll-suffix=\n")
        first.run(f"""sudo -u pdns sqlite3 {self.DATABASE} '.read /usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql'
            sudo -u pdns pdnsutil create-zone example.org
            sudo -u pdns pdnsutil add-record example.org old A 60 192.0.2.1
            systemctl enable --now pdns""")

        self.set_up_all(f"pdns --database {self.DATABASE} --join {JOIN}")
        for machine in self.machines:
            self.check(machine, "old")
            machine.wait_for("systemctl is-active pdns")
            status = machine.run(f"cat /proc/{machine.show('pdns', 'MainPID')}/status").splitlines()
            for line in ("Name:\tpdns_server", "Seccomp:\t2", "NoNewPrivs:\t1"):
                self.assertIn(line, status)
            self.assertEqual("pdns", machine.run(f"ps -o user= {machine.show('dqlite-pdns', 'MainPID')}"))

        first.kill()
        self.add(second, "killed")
        self.check(third, "old", "killed")
        first.boot()
        self.check(first, "killed")

        self.reboot_all()
        self.add(third, "rebooted")
        for machine in self.machines:
            self.check(machine, "rebooted")
            self.assertEqual("0", machine.show("pdns", "NRestarts"))
        for machine in self.machines:
            machine.run("dqlite-ctl setup --undo pdns --yes")
            self.check(machine, "old", "killed", "rebooted")


class VnstatTest(MachinesTest):
    """It must run only once, creates a database at its first start, and its unit has ProtectSystem=strict."""

    DATABASE = "/var/lib/vnstat/vnstat.db"

    def active_machine(self, machines):
        """Waits until the other launchers wait, and returns the only machine with the program."""
        address = machines[0].wait_for(f"dqlite-ctl sql 'SELECT address FROM dqlite_single WHERE waiting = {len(machines) - 1}' | grep -F "
                                       + " ".join(f"-e {machine.address}" for machine in machines))
        active, = (machine for machine in machines if machine.address in address)
        active.wait_for("pgrep -x vnstatd")
        self.assertEqual([active], [machine for machine in machines if machine.attempt("pgrep -x vnstatd").returncode == 0])
        return active

    def name_interface(self, machine, alias):
        machine.wait_for(f"sudo -u vnstat dqlite-run --database {self.DATABASE} -- vnstat -i eth0 --setalias {alias}")

    def alias(self, machine):
        return machine.run("""dqlite-ctl sql "SELECT alias FROM interface WHERE name = 'eth0'" """).split()[-1]

    def test_one_instance(self):
        first, second, third = self.boot(3)
        for machine in self.machines:
            machine.run("systemctl enable --now vnstat")
            machine.wait_for("vnstat --dbiflist | grep eth0")
        first.run("sudo -u vnstat vnstat -i eth0 --setalias old")

        self.set_up_all(f"vnstat.service --database {self.DATABASE} --join {JOIN} --single --files off --takeover 4s")
        self.assertIs(first, self.active_machine(self.machines))
        self.assertEqual("old", self.alias(third))
        for machine in self.machines:
            machine.run("systemctl reload vnstat")

        self.name_interface(first, "killed")
        first.kill()
        self.assertEqual("killed", self.alias(self.active_machine([second, third])))
        first.boot()
        active = self.active_machine(self.machines)

        self.reboot_all()
        self.assertIs(active, self.active_machine(self.machines))
        self.name_interface(third, "rebooted")

        for machine in self.machines:
            machine.run("dqlite-ctl setup --undo --yes")
            machine.wait_for("pgrep -x vnstatd")
            machine.wait_for("vnstat -i eth0 | grep rebooted")


class UploadsTest(MachinesTest):
    """It has files beside its database and in a second directory, and its user has another ID on each machine."""

    def install(self, machine, user_id):
        machine.write("/srv/uploads.py", UPLOADS_PROGRAM)
        machine.write("/etc/systemd/system/uploads.service", UPLOADS_UNIT)
        machine.run(f"useradd --uid {user_id} uploads; install -d -o uploads -g uploads /srv/uploads; systemctl enable --now uploads")

    def contents(self, machine, port):
        return machine.wait_for(f"curl -sf http://127.0.0.1:{port}/").split()

    def upload(self, machine, port, name):
        machine.run(f"curl -sSf -d {name} http://127.0.0.1:{port}/2026/{name}")

    def test_unusable_files_are_refused_and_an_undo_does_not_start_on_old_files(self):
        first, second, third = self.boot(3)
        for user_id, machine in enumerate(self.machines, 2001):
            self.install(machine, user_id)
            self.contents(machine, 8000)

        options = f"uploads --database /var/lib/uploads/app.db --join {JOIN} --single --forward 8080:8000 --files /var/lib/uploads --files"
        first.run("install -m 600 /dev/null /srv/uploads/private; install -d -o uploads /srv/elsewhere")
        for directory, cause in (("/srv/uplaods", "does not exist"), ("/srv/elsewhere", "Read-only")):
            self.assertIn(cause, self.refusal(first, f"dqlite-ctl setup {options} {directory} --yes", "uploads"))

        self.assertIn("warning: /srv/uploads/private is not protected", first.run(f"dqlite-ctl setup {options} /srv/uploads --yes 2>&1"))
        first.run("rm /srv/uploads/private")
        self.set_up_all(f"{options} /srv/uploads --print-token")
        self.contents(third, 8080)
        second.run("systemctl stop uploads")
        self.upload(first, 8080, "missed")
        command, = re.findall("dqlite-ctl files extract .*", second.run("dqlite-ctl setup --undo --yes 2>&1"))
        self.assertEqual("missed", second.run(command.replace("NEW_DIRECTORY", "/root/new") + " >&2; cat /root/new/srv/uploads/2026/missed"))

    def test_existing_files(self):
        first, second, third = self.boot(3)
        for user_id, machine in enumerate(self.machines, 2001):
            self.install(machine, user_id)
        key, fresh_key, _ = (self.contents(machine, 8000)[0] for machine in self.machines)
        self.upload(first, 8000, "old")

        self.set_up_all(f"uploads --database /var/lib/uploads/app.db --join {JOIN} --single --takeover 4s --forward 8080:8000 "
                        "--files /var/lib/uploads --files /srv/uploads")
        self.assertEqual([key, "old"], self.contents(third, 8080))
        self.assertEqual(fresh_key, second.wait_for("find /var/lib/uploads/dqlite-node/files-aside -name key | xargs -r cat | grep ."))

        first.run("curl -sf http://127.0.0.1:8000/")  # it is the active machine
        self.upload(third, 8080, "acknowledged")
        first.kill()
        self.assertEqual([key, "old", "acknowledged"], self.contents(second, 8080))
        self.upload(second, 8080, "killed")
        first.boot()
        self.wait_for_health()
        self.upload(first, 8080, "returned")

        names = ["old", "acknowledged", "killed", "returned"]
        for machine in self.machines:
            machine.wait_for("test -e /srv/uploads/2026/returned && dqlite-ctl status | grep 'files.*current'")
            machine.run("dqlite-ctl setup --undo --yes && test ! -e /var/lib/uploads/dqlite-files")
            self.assertEqual([key, *names], self.contents(machine, 8000))
            self.assertEqual(["600 uploads:uploads", "750 uploads:uploads", *["640 uploads:uploads"] * len(names)],
                             machine.run("stat -c '%a %U:%G' /var/lib/uploads/key /srv/uploads/2026 /srv/uploads/2026/*").splitlines())
            self.upload(machine, 8000, "plain")


class StaticProgramTest(MachinesTest):
    """No library reaches its SQLite, so its database is stored page by page."""

    OPTIONS = f"static --database /var/lib/static/app.db --join {JOIN} --single --takeover 4s"
    VALUES = "SELECT group_concat(x) FROM t WHERE typeof(x) = 'text'"

    def install(self, machine):
        shutil.copy(static_server(), machine.root / "usr/local/bin/server")
        machine.write("/etc/systemd/system/static.service", f"""[Service]
            User=www-data
            StateDirectory=static
            ProtectSystem=strict
            ExecStart=/usr/local/bin/server /var/lib/static/app.db "{WAL}; CREATE TABLE IF NOT EXISTS t(x)" 8000
            [Install]
            WantedBy=multi-user.target
            """)
        machine.run("systemctl enable --now static")

    def ask(self, machine, port, sql):
        return machine.wait_for(f'exec 3<>/dev/tcp/127.0.0.1/{port}; echo "{sql}" >&3; head -1 <&3 | grep ^ok').split()[1:]

    def test_existing_data_a_killed_machine_a_stopped_program_and_an_undo(self):
        first, second, third = self.boot(3)
        for machine in self.machines:
            self.install(machine)
            self.ask(machine, 8000, f"INSERT INTO t VALUES('{'old' if machine is first else 'fresh'}')")
        self.ask(first, 8000, insert_rows(2500, 4000))

        self.assertIn("--files /var/lib/static", self.refusal(first, f"dqlite-ctl setup {self.OPTIONS} --yes", "static"))
        self.set_up_all(f"{self.OPTIONS} --files /var/lib/static --forward 8080:8000 --health-check 8000 --health-timeout 6s")
        self.ask(third, 8080, "INSERT INTO t VALUES('answered')")
        self.assertNotIn("app.db", third.run("dqlite-ctl databases"))
        third.run("test -d /var/lib/dqlite/static/dqlite-node; ! ls /var/lib/static | grep dqlite")
        first.kill()
        self.assertEqual(["old,answered"], self.ask(second, 8080, self.VALUES))
        self.ask(second, 8080, "INSERT INTO t VALUES('killed')")
        first.boot()
        self.wait_for_health()

        third.wait_for("dqlite-ctl status | grep 'failover: yes'")
        for machine in self.machines:
            machine.run("pkill -STOP -x server || true")
        third.wait_for("dqlite-ctl status | grep 'the program serves again'")

        for machine in self.machines:
            machine.wait_for("dqlite-ctl status | grep 'files.*current'")
            machine.run("dqlite-ctl setup --undo --yes")
            self.assertEqual(["old,answered,killed"], self.ask(machine, 8000, self.VALUES))
            self.assertEqual(["ok"], self.ask(machine, 8000, "PRAGMA integrity_check"))
            self.assertEqual("dqlite-node.old", machine.run("ls /var/lib/dqlite/static"))
