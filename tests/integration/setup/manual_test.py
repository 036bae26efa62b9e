"""The tutorial and the procedures of the manual run word for word, and print what the manual shows."""

import re
import unittest

import production_page
from cluster import REPOSITORY
from manual import Command, blocks, console_commands
from transcripts import TranscriptTest, shows

SETUP = "notes.service --database /var/lib/app/app.db --join 10.0.0.1,10.0.0.2,10.0.0.3"
WORKER = """[Service]
User=www-data
ExecStart=python3 -c 'import signal, sqlite3; db = sqlite3.connect("/var/lib/app/app.db"); db.execute("SELECT * FROM note"); signal.pause()'
[Install]
WantedBy=multi-user.target
"""


class CoverageTest(unittest.TestCase):
    def test_every_section_with_a_transcript_is_followed(self):
        """production_test.py follows all sections of its page."""
        source = "".join(path.read_text() for path in REPOSITORY.glob("tests/integration/setup/*_test.py"))
        source += (REPOSITORY / "tests/process/files/files_repair_test.py").read_text()  # needs no systemd
        sections = {(page.name, heading) for page in (REPOSITORY / "docs").glob("*.md") if page.name != production_page.PAGE
                    for heading, text in re.findall(r"^#+ ([^\n]*)\n(.*?)(?=^#+ |\Z)", page.read_text(), re.M | re.S) if "```console" in text}
        self.assertEqual(set(), sections - set(re.findall(r'"([\w-]+\.md)", "(.*?)"', source)))

    def test_only_what_differs_between_runs_is_ignored(self):
        manual = ["...", "1  10.0.0.1:9001  voter  leader  0", "4  10.0.0.2:9001  voter  follower  0", "warning: a ..."]
        output = "ID\n7 10.0.0.2:9001 voter leader 0\n9 10.0.0.1:9001 voter follower 0\nwarning: a b\n"
        self.assertTrue(shows(manual, output))
        for wrong in (output.replace("voter", "standby", 1), output.replace("0.2:", "0.3:"), output + "warning: c\n", output.replace("a b", "b")):
            self.assertFalse(shows(manual, wrong), wrong)


class NotesTest(TranscriptTest):
    def install(self, *machines):
        for machine in machines:
            machine.boot()
            for command in console_commands("tutorial.md", "1. Install the service")[:3]:
                self.enter(machine, command)

    def set_up_notes(self):
        self.boot(3)
        self.follow("tutorial.md", "1. Install the service")
        self.set_up_all(SETUP)

    def write(self, machine, note):
        machine.wait_for(f"curl -sf http://127.0.0.1:8000/ | grep -F '{note}' || curl -sf -d '{note}' http://127.0.0.1:8000/")

    def check_notes(self, *notes, port=8000, machines=None):
        for machine in machines or self.machines:
            self.assertCountEqual(notes, re.findall(r"^\d+ (.*)", machine.wait_for(f"curl -sf http://127.0.0.1:{port}/ | grep '{notes[-1]}' >/dev/null; "
                                                                                   f"curl -sf http://127.0.0.1:{port}/"), re.M))

    def lose(self, *numbers):
        for machine in [machine for machine in self.machines if int(machine.name[-1]) in numbers]:
            machine.remove()
            self.machines.remove(machine)

    def buy(self, *numbers):
        """Returns new machines with the service."""
        bought = [self.new_machine(number) for number in numbers]
        self.install(*bought)
        self.machines = sorted(self.machines + bought, key=lambda machine: machine.name)
        return bought


class TutorialTest(NotesTest):
    def test_the_tutorial_and_the_way_back(self):
        first, second, third = self.boot(3)
        self.follow("tutorial.md", "1. Install the service")
        self.follow("tutorial.md", "2. Set up the first machine")
        self.follow("tutorial.md", "3. Set up the other machines")
        self.follow("tutorial.md", "4. Use the cluster")
        first.kill()
        self.follow("tutorial.md", "5. Kill a machine")
        first.boot()
        self.follow("tutorial.md", "6. Bring it back")

        self.follow("migrate.md", "Back to plain SQLite")
        self.write(first, "plain")
        self.check_notes("buy milk", "call Ada", "fix machine1", "plain", machines=[first])
        for machine in (second, third):
            self.assertEqual("inactive", machine.show("notes", "ActiveState"))


class OperateTest(NotesTest):
    def test_daily_work_and_changes(self):
        self.set_up_notes()
        first, second, third = self.machines
        self.follow("operate.md", "Monitor")
        self.follow("operate.md", "Run SQL")
        first.shut_down()
        first.wait_until_off()
        first.boot()
        self.follow("operate.md", "Restart a machine")
        self.follow("operate.md", "The event log")

        for machine in self.machines:
            machine.write("/etc/systemd/system/notes-worker.service", WORKER)
        self.follow("setup.md", "Workers, timers and tools")
        first.write("/srv/notes/cleanup", "#!/bin/sh\nsqlite3 /var/lib/app/app.db \"INSERT INTO note(text) VALUES('cron')\"\n")
        first.run("chmod 755 /srv/notes/cleanup; sudo -u " + blocks("setup.md", "Workers, timers and tools", "text")[0].split(maxsplit=5)[5])
        self.follow("setup.md", "Change or remove options", [second])
        first.run("sed -i 's/threads 8/threads 4/' /etc/systemd/system/notes.service")
        self.follow("setup.md", "After the service's unit has changed")
        first.run("pgrep -f 'threads 4'")

        third.run("ip address delete 10.0.0.3/24 dev eth0; ip address add 10.0.0.7/24 dev eth0")
        self.follow("operate.md", "Change an address")

        # This comes last, because the lock adds the feature level to the output of status.
        scheduler, = blocks("single.md", "Schedulers and migrations", "ini")
        for machine in self.machines:
            machine.write("/etc/systemd/system/scheduler.service", scheduler.replace("celery -A app beat", "sleep 999"))
            machine.run("systemctl start scheduler")
        first.wait_for("dqlite-ctl status | grep 'failover: yes'")
        self.assertEqual(1, sum(machine.attempt("pgrep -fx 'sleep 999'").returncode == 0 for machine in self.machines))
        for machine in self.machines:
            machine.run("systemctl stop scheduler")
        self.check_notes("buy milk", "cron")

    def test_backups_and_an_accident(self):
        self.set_up_notes()
        first = self.machines[0]
        self.follow("backup.md", "Back up")
        first.run(blocks("backup.md", "Back up", "text")[0].split(" root ")[1].replace("\\%", "%") + "ls /var/backups/app-20*.db")
        self.write(first, "later")
        self.follow("backup.md", "Restore")
        self.check_notes("buy milk", machines=[first])

        self.follow("backup.md", "Add an archive")
        self.write(first, "call Ada")
        first.run("dqlite-ctl sql 'DELETE FROM note'")
        self.write(first, "after")
        self.follow("backup.md", "Undo a DELETE")
        self.check_notes("after", "call Ada", "buy milk")

        first.run("dqlite-ctl backup /mnt/backup/app.db; dqlite-ctl sql 'SELECT dqlite_archive_now()'")
        for page, heading in (("replace.md", "From the archive"), ("replace.md", "From a backup")):
            self.lose(1, 2, 3)
            for machine in self.buy(1, 2, 3):
                self.write(machine, "fresh")
            self.follow(page, heading)
            self.check_notes("after", "call Ada", "buy milk")
            self.wait_for_health()


class ReplaceTest(NotesTest):
    def test_one_machine(self):
        self.set_up_notes()
        self.machines[2].run("touch /var/lib/app/secret.key")
        self.follow("replace.md", "Rejoin")
        self.machines[2].run("ls /var/lib/app/secret.key /var/lib/app.old.*/app.db")
        self.wait_for_health()

        self.lose(2)
        self.buy(2)
        self.follow("replace.md", "At the same address")
        self.check_notes("buy milk")

        self.lose(2)
        self.buy(4)
        self.follow("replace.md", "At another address")
        self.check_notes("buy milk")

    def test_from_three_machines_to_one(self):
        self.set_up_notes()
        first = self.machines[0]
        self.lose(2)
        remove, join, _ = console_commands("replace.md", "At another address")[-3:]
        self.enter(first, Command("", remove.text, []))
        for machine in self.machines:
            self.enter(machine, Command("", join.text.replace(",10.0.0.4", ""), []))
        self.write(first, "two")

        self.follow("replace.md", "From two machines to one")
        self.lose(3)
        self.write(first, "one")
        first.kill()
        first.boot()
        self.check_notes("buy milk", "two", "one")
        self.wait_for_health()

    def test_a_site_that_is_down_and_a_recovery(self):
        self.set_up_notes()
        first, second, third = self.machines
        first.run("mv /srv/notes/app.py /root; systemctl restart notes || true")
        self.follow("troubleshooting.md", "The service has failed")
        first.run("mv /root/app.py /srv/notes; systemctl restart notes")
        self.check_notes("buy milk")
        first.run("systemctl stop dqlite-notes")
        self.follow("troubleshooting.md", "The node is not running")
        self.write(first, "repaired")
        self.wait_for_health()

        self.lose(2)
        third.kill()
        self.follow("troubleshooting.md", "No leader is known")
        self.follow("replace.md", "Recover")
        self.write(first, "recovered")
        third.boot()
        self.follow("replace.md", "Rejoin")
        self.buy(2)
        self.follow("replace.md", "At the same address")
        self.check_notes("buy milk", "repaired", "recovered")

    def test_a_single_node(self):
        machine, = self.boot(1)
        self.follow("tutorial.md", "1. Install the service")
        machine.run("install -d -o www-data /mnt/backup/app; dqlite-ctl setup notes.service --database /var/lib/app/app.db --archive /mnt/backup/app --yes")
        self.follow("backup.md", "Back up")

        page = (REPOSITORY / "docs/troubleshooting.md").read_text()
        *before, start, wait = console_commands("troubleshooting.md", "A single node")
        damages = ("printf corrupt | dd of=app.db bs=1 seek=5000 conv=notrunc",
                   "for file in dqlite-node/state-?; do echo corrupt >$file; done",
                   "rm dqlite-node/identity")
        for damage, repair in zip(damages, re.findall(r"^\| .* \| `(sudo .*?)`", page, re.M), strict=True):
            machine.run(f"rm -rf /var/lib/app.saved; systemctl stop notes dqlite-notes; cd /var/lib/app; {damage}")
            for command in (*before, Command("", repair, []), start, wait):
                self.enter(machine, command)
            self.write(machine, repair.split()[2])
            machine.run("curl -s http://127.0.0.1:8000/ | grep 'buy milk'; dqlite-ctl verify")


class OneInstanceTest(NotesTest):
    def test_edits_a_deleted_file_and_a_switchover(self):
        first, second, third = self.boot(3)
        self.follow("tutorial.md", "1. Install the service")
        first.run("cd /var/lib/app; echo color=red >settings.ini; echo '<svg>' >logo.svg; chown www-data: *")
        self.enter(first, Command("", blocks("single.md")[0], []))
        for machine in (second, third):
            self.enter(machine, Command("", "sudo dqlite-ctl setup --token", []))
        self.wait_for_health()
        for machine in (second, third):
            machine.wait_for("dqlite-ctl status | grep 'failover: yes'")
        self.follow("files.md", "The first files", [second, third])
        first.wait_for("dqlite-ctl status >/tmp/status; ! grep warning /tmp/status")
        self.assertIn("notes.service is waiting for its turn", second.said("dqlite-ctl setup notes.service"))

        self.follow("files.md", "Edit files")
        self.move_to_first()
        self.follow("files.md", "While the program is stopped")
        third.wait_for("grep green /var/lib/app/settings.ini")
        first.run("rm /var/lib/app/logo.svg")
        self.follow("files.md", "Recover deleted files")
        self.follow("single.md", "Watch and move the program")
        self.follow("single.md", "The state of a service")
        self.check_notes("buy milk", port=8080)

        self.follow("replace.md", "Rejoin")
        self.move_to_first()
        self.follow("migrate.md", "Back to plain SQLite")
        self.check_notes("buy milk", machines=[first])
        self.assertEqual("color=green", first.run("cat /var/lib/app/settings.ini"))

    def move_to_first(self):
        self.machines[0].wait_for("dqlite-ctl status | grep '^default  *10.0.0.1' || dqlite-ctl switchover 10.0.0.1; dqlite-ctl status | grep 'failover: yes'")
