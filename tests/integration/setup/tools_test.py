"""The manual's upgrade of a package that migrates its database, and tools beside several services."""

from app_service import ALONE, DATABASE, AppTest
from machines import JOIN
from transcripts import USER, TranscriptTest

UNIT = """[Service]
User=www-data
SupplementaryGroups=adm
StateDirectory=app
ExecStart=/usr/bin/notes
Restart=always
[Install]
WantedBy=multi-user.target
"""
# Each release crashes unless the database has its own schema.
PROGRAM = f"""#!/bin/sh -e
sqlite3 -cmd '.timeout 60000' {DATABASE} "INSERT INTO start VALUES(VALUES_OF_RELEASE)"
exec sleep infinity
"""
# Like dbconfig-common, it chooses the migration by the package's version, so a second run on one database would fail.
POSTINST = f"""#!/bin/sh -e
sql() {{ runuser -u www-data -- sqlite3 -cmd '.timeout 60000' {DATABASE} "$1"; }}
install -d -o www-data -g www-data /var/lib/app
[ -n "$2" ] || sql 'CREATE TABLE start(release)'
if [ "$2" = 1.0 ]; then
  sql 'ALTER TABLE start ADD COLUMN note'
  hostname | runuser -u www-data -- tee -a /var/lib/app/migrated
fi
systemctl daemon-reload
systemctl enable notes
systemctl restart notes
"""


class PackageTest(TranscriptTest):
    def build_package(self, machine, version, values):
        root = f"/tmp/notes-{version}"
        machine.write(f"{root}/DEBIAN/control", f"Package: notes\nVersion: {version}\nArchitecture: all\nMaintainer: nobody\nDescription: notes\n")
        machine.write(f"{root}/DEBIAN/postinst", POSTINST)
        machine.write(f"{root}/lib/systemd/system/notes.service", UNIT)
        machine.write(f"{root}/usr/bin/notes", PROGRAM.replace("VALUES_OF_RELEASE", values))
        machine.run(f"chmod 755 {root}/DEBIAN/postinst {root}/usr/bin/notes; dpkg-deb --build {root} /mnt/backup/notes_{version}_all.deb")

    def check_upgrade(self, options):
        first, *_ = self.boot(3)
        self.build_package(first, "1.0", "1")
        self.build_package(first, "2.0", "2, 'new'")
        for machine in self.machines:
            machine.run(f"dpkg -i /mnt/backup/notes_1.0_all.deb; useradd --create-home {USER}; cp /mnt/backup/notes_2.0_all.deb ~{USER}")
            machine.wait_for("pgrep -fx 'sleep infinity'")
        self.set_up_all(f"notes --database {DATABASE} --join {JOIN} {options}")

        self.follow("upgrade.md", "Upgrade a package that migrates")
        self.wait_for_health()
        for machine in self.machines:
            self.assertEqual("ii  2.0", machine.run("dpkg --audit; dpkg-query --show --showformat '${db:Status-Abbrev} ${Version}' notes"))
            self.assertEqual("0", machine.show("notes", "NRestarts"))
            machine.wait_for("dqlite-ctl sql 'SELECT note FROM start WHERE release = 2' | grep new")

    def test_a_service_on_all_machines(self):
        self.check_upgrade("")
        self.assertEqual(["machine1", "", ""], [machine.attempt("cat /var/lib/app/migrated").stdout.strip() for machine in self.machines])

    def test_a_service_with_stored_files_and_its_tools(self):
        self.check_upgrade("--single --files /var/lib/app --forward off")
        first, second, _ = self.machines
        for machine in self.machines:
            machine.wait_for("test $(cat /var/lib/app/migrated) = machine1")
            self.assertEqual("", machine.run("find /var/lib/app -user root"))

        self.assertEqual("www-data\nwww-data adm\n/var/www", first.run("dqlite-ctl run -- sh -c 'id -un; id -Gn; echo $HOME'"))
        self.assertIn("the active machine is 10.0.0.1:9001", self.refusal(second, "dqlite-ctl run -- true", "notes"))
        self.assertIn("use sudo", self.refusal(first, "runuser -u nobody -- dqlite-ctl run -- true", "notes"))
        job = "runuser -u www-data -- dqlite-ctl run --if-active -- echo job"
        self.assertEqual(["job", ""], [first.said(job), second.said(job)])


class SeveralServicesTest(AppTest):
    def test_a_tool_needs_the_name_of_its_service_and_a_running_node(self):
        machine, = self.boot(1)
        self.install(machine)
        self.assertIn("sudo dqlite-ctl run -- TOOL", machine.said(ALONE))

        machine.write("/etc/systemd/system/other.service", "[Service]\nUser=daemon\nStateDirectory=other\nExecStart=app /var/lib/other/other.db\n")
        machine.run("systemctl start other; install -d -o daemon /var/tmp/other")
        self.wait_for_runs(machine, 1, "/var/lib/other/other.db")
        self.assertIn("sudo dqlite-ctl run --service other.service -- TOOL",
                      machine.said("dqlite-ctl setup other --database /var/lib/other/other.db --archive /var/tmp/other --yes"))
        self.assertIn("--service other.service", self.refusal(machine, "dqlite-ctl run -- true", status=2))
        self.assertEqual("daemon", machine.run("dqlite-ctl run --service other -- id -un"))

        machine.run("systemctl stop other dqlite-other")
        self.assertIn("systemctl start dqlite-other", self.refusal(machine, "dqlite-ctl run --service other -- true"))
