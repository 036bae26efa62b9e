"""Debian's Postfix opens its SQLite map as root, and then works in a chroot as a user who must not read that file."""

from machines import JOIN, MachinesTest

UNIT, NODE = "postfix@-", "dqlite-postfix--"
DATABASE = "/var/lib/maps/mail.db"
MAP = f"dbpath = {DATABASE}\nquery = SELECT target FROM alias WHERE name = '%s'\n"
SETTINGS = "inet_protocols=ipv4 smtpd_peername_lookup=no virtual_alias_domains=mail.test virtual_alias_maps=sqlite:/etc/postfix/aliases.cf"
# Prints the server's answer to a recipient.
ASK = """import smtplib, sys
with smtplib.SMTP("127.0.0.1", int(sys.argv[1]), "client.test", 30) as server:
    server.mail("")
    print(server.rcpt(f"{sys.argv[2]}@mail.test")[0])
"""


class PostfixTest(MachinesTest):
    def install(self, machine):
        machine.write("/etc/postfix/aliases.cf", MAP)
        machine.write("/srv/ask.py", ASK)
        machine.run(f"""install -d -m 755 /var/lib/maps; umask 077; sqlite3 {DATABASE} 'CREATE TABLE alias(name, target)'; umask 022
            postconf {SETTINGS}; systemctl enable --now postfix""")
        machine.wait_for("python3 /srv/ask.py 25 nobody | grep 550")

    def active(self, machines):
        addresses = "|".join(machine.address for machine in machines)
        address = machines[0].wait_for(rf"dqlite-ctl status | grep -oP '^default +\K({addresses})(?=:)'")
        return next(machine for machine in machines if machine.address == address)

    def add(self, name, machines):
        """The first question leaves a server process that has the map open."""
        machines[0].wait_for(f"python3 /srv/ask.py 2525 {name} | grep 550")
        machines[-1].run(f"dqlite-ctl sql \"INSERT INTO alias VALUES('{name}@mail.test', 'root@localhost')\"")
        self.assertEqual("250", machines[0].run(f"python3 /srv/ask.py 2525 {name}"))

    def test_events(self):
        first, second, third = self.boot(3)
        for machine in self.machines:
            self.install(machine)
        first.write("/etc/cron.d/mail", f"0 4 * * * root sqlite3 {DATABASE} VACUUM\n")
        first.run("echo '@daily root true' >/etc/cron.d/shipped; echo /etc/cron.d/shipped >>/var/lib/dpkg/info/postfix.list")
        self.assertIn(f"{UNIT}.service", self.refusal(first, f"dqlite-ctl setup postfix --database {DATABASE} --join {JOIN} --yes", UNIT))
        self.set_up_all(f"{UNIT} --database {DATABASE} --join {JOIN} --single --files off --takeover 4s --forward 2525:25")
        self.add("replicated", self.machines)

        active = self.active(self.machines)
        said = active.said(f"dqlite-ctl setup {UNIT} --yes; dqlite-ctl status")
        self.assertIn("Not checked: the database belongs to root", said)
        self.assertNotIn("chown", said)
        self.assertRegex(first.said(f"dqlite-ctl setup {UNIT} --yes"),
                         r"(?s):\n  /etc/cron.d/mail:1\n  /etc/cron.d/shipped:1\nIf .*--if-active --\n.*waiting machine")

        for machine in self.machines:
            machine.run("systemctl reload postfix")
        self.add("reloaded", self.machines)

        # The processes that have dropped root cannot reconnect, so a reload replaces them.
        master = active.run("pgrep -x master")
        for name, command in (("restarted", "restart"), ("crashed", "kill -s KILL")):
            servers = active.run("pgrep -x -d , smtpd")
            active.run(f"systemctl {command} {NODE}")
            active.wait_for(f"! ps -p {servers}")
            self.add(name, self.machines)
        self.assertEqual(master, active.run("pgrep -x master"))

        other = next(machine for machine in self.machines if machine is not active)
        for name, source, target in (("moved", active, other), ("returned", other, active)):
            source.run(f"dqlite-ctl switchover {target.address}; ! pgrep -x master")
            self.add(name, self.machines)

        active.kill()
        self.add("killed", [machine for machine in self.machines if machine is not active])
        active.boot()
        self.wait_for_health()
        for machine in self.machines:
            self.assertEqual("250", machine.wait_for("python3 /srv/ask.py 2525 killed"))
            machine.run(f"test $(stat -c %U {DATABASE}) = root; ! sudo -u postfix cat {DATABASE}")
