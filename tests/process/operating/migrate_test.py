"""The commands of docs/without-setup.md and docs/migrate.md run as they are printed, with gunicorn and the real Litestream."""

import shutil
import unittest

import pytest

from manual import blocks
from network_machines import NetworkMachinesTest
from s3_servers import PROGRAMS

CREATE = ("sqlite3 /var/lib/app/app.db 'PRAGMA journal_mode=WAL' 'CREATE TABLE note(id INTEGER PRIMARY KEY, text)' "
          "\"INSERT INTO note(text) VALUES('old')\"")
READ, WRITE = "curl -f http://127.0.0.1:8000/", "curl -f -d new http://127.0.0.1:8000/"
NOTES = "SELECT DISTINCT text FROM note ORDER BY id"


def start(machine, command):
    machine.start("cd examples/web; echo $BASHPID >~/pid; exec " + command.replace("--listen 10.0.0.1", f"--listen {machine.address}"))


def stop(machine):
    """Nothing reaps orphans on these machines."""
    machine.run("kill $(cat ~/pid)")
    machine.wait_for("! grep -q '^State:.[^Z]' /proc/$(cat ~/pid)/status")


class MigrateTest(NetworkMachinesTest):
    HAS_KEY = True

    def installed(self, number):
        machine = self.machine(number)
        machine.run("sudo cmake --install build; sudo install -d -o nobody /var/lib/app; mkdir ~/tmp; sudo mount --bind ~/tmp /var/tmp")
        return machine

    def test_from_one_server_to_three_and_back(self):
        first, second, server = machines = [self.installed(number) for number in (1, 2, 3)]
        server.run(CREATE)
        for machine in machines:
            start(machine, *blocks("without-setup.md", "From one server to three"))
        for machine in machines:
            machine.wait_for(READ, "1 old\n")

        run_node, copy, replace = blocks("without-setup.md", "Back to plain SQLite")
        stop(first)
        second.wait_for(WRITE)  # the machine that stays misses this commit
        stop(second)
        stop(server)
        for machine in machines:
            start(machine, run_node)
        first.run(copy)
        for machine in machines:
            stop(machine)
        first.run("chmod 660 /var/lib/app/app.db")
        first.run(replace)
        self.assertEqual("755\n660\n", first.run("stat -c %a /var/lib/app /var/lib/app/app.db"))

        plain = f"sqlite3 /var/lib/app/app.db 'PRAGMA journal_mode=WAL' \"INSERT INTO note(text) VALUES('plain')\" 'PRAGMA integrity_check' '{NOTES}'"
        self.assertEqual(["wal", "ok", "old", "new", "plain"], first.run(plain).split())

    @pytest.mark.release
    @unittest.skipUnless((PROGRAMS / "litestream").exists(), f"Litestream is not in {PROGRAMS}; .ci/run installs it")
    def test_from_litestream(self):
        _, convert, serve = blocks("migrate.md", "From Litestream")
        machine = self.installed(1)
        shutil.copy(PROGRAMS / "litestream", machine.home)  # the machine's mounts may hide PROGRAMS
        machine.run("sudo install ~/litestream /usr/local/bin/; sudo chown nobody /mnt/backup")
        lose_disk = "find /var/lib/app -mindepth 1 -delete"

        for keeps_disk in (True, False):
            machine.run(f"{lose_disk}; rm -rf /mnt/backup/*; mkdir /mnt/backup/app; {CREATE}")
            start(machine, "litestream replicate /var/lib/app/app.db file:///mnt/backup/litestream")
            machine.wait_for(f"rm -f ~/copy.db*; litestream restore -o ~/copy.db file:///mnt/backup/litestream; sqlite3 ~/copy.db '{NOTES}'", "old")
            stop(machine)
            if not keeps_disk:
                machine.run(lose_disk)

            machine.run(convert)
            if not keeps_disk:
                machine.run(lose_disk)
            start(machine, serve)
            machine.wait_for(WRITE)
            stop(machine)

            machine.run("rm ~/copy.db*; dqlite-ctl restore --archive /mnt/backup/app --at latest --to ~/copy.db")
            self.assertEqual(["note", "old", "new"], machine.run(f"sqlite3 ~/copy.db .tables '{NOTES}'").split())
