"""Services with the units, the configuration and the log rotation that Debian ships. Each goes through the same events."""

import json

from machines import JOIN, MachinesTest


class Events:
    """A subclass provides `install`, `write` and `read`."""

    def holders(self, machines):
        return [machine for machine in machines if machine.attempt(f"pgrep -f '{self.PROCESS}'").returncode == 0]

    def active(self, machines):
        """Waits until the other launchers wait, and returns the only machine with the program. Without --single, all have it."""
        if "--single" not in self.OPTIONS:
            for machine in machines:
                machine.wait_for(f"pgrep -f '{self.PROCESS}'")
            return machines[0]

        addresses = "|".join(machine.address for machine in machines)
        line = machines[0].wait_for(f"dqlite-ctl status | grep -E '^default +({addresses}):9001 .* (({addresses}):9001,?){{{len(machines) - 1}}}$'")
        active, = (machine for machine in machines if line.split()[1].startswith(machine.address))
        active.wait_for(f"pgrep -f '{self.PROCESS}'")
        self.assertEqual([active], self.holders(machines))
        return active

    def add(self, name, machines):
        """Writes on one machine, and reads all that was written so far on another."""
        self.active(machines)
        self.write(machines[-1], name)
        self.names.append(name)
        self.check(machines[0])

    def check(self, machine):
        for name in self.names:
            self.read(machine, name)

    def reload(self):
        active = self.active(self.machines)
        for machine in self.machines:
            machine.run(f"systemctl reload {self.UNIT}; logrotate --force /etc/logrotate.d/{self.UNIT}")
        self.add("reloaded", self.machines)
        self.assertIs(active, self.active(self.machines))

    def crash(self):
        active = self.active(self.machines)
        active.run(f"pkill -KILL --oldest -f '{self.PROCESS}'")
        active.wait_for(f"test $(systemctl show --value -p NRestarts {self.UNIT}) = 1")
        self.add("crashed", self.machines)

    def kill(self):
        active = self.active(self.machines)
        active.kill()
        self.add("killed", [machine for machine in self.machines if machine is not active])
        active.boot()
        self.wait_for_health()

    def change_unit(self):
        for machine in self.machines:
            machine.write(f"/etc/systemd/system/{self.UNIT}.service.d/override.conf", "[Service]\nExecStartPost=touch /run/lock/changed\n")
            self.assertIn("has changed since the setup", machine.run("systemctl daemon-reload; dqlite-ctl status"))
            machine.run(f"dqlite-ctl setup {self.UNIT} --yes")
        self.active(self.machines).wait_for("test -e /run/lock/changed")
        self.add("changed", self.machines)

    def test_events(self):
        first, second, third = self.boot(3)
        self.names, self.is_set_up = ["old"], False
        for machine in self.machines:
            self.install(machine, has_data=machine is first)
        self.write(first, "old")

        self.set_up_all(f"{self.OPTIONS} --join {JOIN}")
        self.is_set_up = True
        self.add("replicated", self.machines)
        self.assertNotIn("warning", "".join(machine.run("dqlite-ctl status") for machine in self.machines))
        self.reload()
        if "--single" in self.OPTIONS:
            first.wait_for("dqlite-ctl status | grep 'failover: yes'")
        self.crash()
        self.kill()
        self.change_unit()
        self.reboot_all()
        self.add("rebooted", self.machines)

        self.is_set_up = False
        for machine in self.machines:
            if "--files" in self.OPTIONS:
                machine.wait_for("! dqlite-ctl status | grep 'files.*behind'")
            machine.run("dqlite-ctl setup --undo --yes")
            self.check(machine)
            self.write(machine, "plain")
            self.assertEqual("", machine.run("find /etc -name '*dqlite*'; pgrep dqlite || true"))


class MediaWikiTest(Events, MachinesTest):
    """Apache forks, and is stopped and reloaded by commands. The job runner is a further unit. Only the first machine has the directory of data."""

    UNIT, PROCESS = "apache2", "^/usr/sbin/apache2 -k start"
    OPTIONS = ("apache2 mediawiki-jobrunner --database /var/lib/mediawiki/data/ --single --takeover 4s --forward 8080:80 "
               "--files /var/lib/mediawiki/data --files /var/lib/mediawiki/images")
    PASSWORD = "a-long-test-password"
    SETTINGS = "$wgEnableUploads = true; $wgFileExtensions[] = 'txt'; $wgJobRunRate = 0; $wgPingback = $wgEnableEmail = false; $wgRateLimits = [];"

    def install(self, machine, has_data):
        if has_data:
            machine.run(f"""install -d -o www-data -g www-data /var/lib/mediawiki/data /tmp/new
                sudo -u www-data php /usr/share/mediawiki/maintenance/install.php --confpath /tmp/new --dbtype sqlite --dbpath /var/lib/mediawiki/data \\
                  --dbname wiki --server http://wiki.test --scriptpath /mediawiki --pass {self.PASSWORD} Wiki Admin""")
            self.settings = machine.run("cat /tmp/new/LocalSettings.php") + f"\n{self.SETTINGS}\n"
        machine.write("/etc/mediawiki/LocalSettings.php", self.settings)
        if has_data:
            machine.run("systemctl enable --now apache2 mediawiki-jobrunner")

    def curl(self, arguments):
        return f"curl -sSf -m 60 -b /tmp/cookies -c /tmp/cookies http://127.0.0.1:{8080 if self.is_set_up else 80}/mediawiki/{arguments}"

    def call(self, machine, action, *fields):
        command = self.curl(f"api.php -F format=json -F action={action} " + " ".join(f"-F '{field}'" for field in fields))
        return json.loads(machine.wait_for(f"{command} | grep '\"{action}\":'"))[action]

    def write(self, machine, name):
        machine.run("rm -f /tmp/cookies")
        token = self.call(machine, "query", "meta=tokens", "type=login")["tokens"]["logintoken"]
        self.assertEqual("Success", self.call(machine, "login", "lgname=Admin", f"lgpassword={self.PASSWORD}", f"lgtoken={token}")["result"])
        token = self.call(machine, "query", "meta=tokens")["tokens"]["csrftoken"]
        machine.write("/tmp/upload.txt", f"content of {name}\n")
        result = self.call(machine, "upload", f"filename={name}.txt", "file=@/tmp/upload.txt", f"text=[[Category:{name}]]", "ignorewarnings=1",
                           f"token={token}")
        self.assertEqual("Success", result["result"])

        if self.is_set_up:
            # Only the job runner empties the queue, and only the active machine has one.
            machine.wait_for("dqlite-ctl sql 'SELECT count(*) FROM job' --database /var/lib/mediawiki/data/wiki_jobqueue.sqlite | grep -w 0")
            running = [each for each in self.machines if each.process]
            for each in running:
                if each is not self.active(running):
                    each.run("! pgrep -f '^/usr/bin/php.*runJobs'")

    def read(self, machine, name):
        upload, = self.call(machine, "query", "list=allimages", f"aiprefix={name}.txt")["allimages"]
        self.assertEqual(f"content of {name}", machine.run(self.curl(upload["url"].split("/mediawiki/")[1])))


class PhpFpmTest(Events, MachinesTest):
    """nginx reaches it through the link that its ExecStartPost= creates. It opens the database only during a request."""

    UNIT, PROCESS, PORT = "php8.2-fpm", "^php-fpm: master", 80
    OPTIONS = "php8.2-fpm --database /srv/data/app.db"
    SCRIPT = """<?php
        $database = new PDO('sqlite:/srv/data/app.db');
        $database->exec('CREATE TABLE IF NOT EXISTS note(name)');
        if (isset($_POST['name'])) $database->prepare('INSERT INTO note VALUES(?)')->execute([$_POST['name']]);
        foreach ($database->query('SELECT name FROM note') as $row) echo $row['name'], "\\n";
    """
    SITE = "server { listen 80; root /srv/www; location ~ \\.php$ { include snippets/fastcgi-php.conf; fastcgi_pass unix:/run/php/php-fpm.sock; } }\n"

    def install(self, machine, has_data):
        machine.write("/srv/www/index.php", self.SCRIPT)
        machine.write("/etc/nginx/sites-available/default", self.SITE)
        machine.run("systemctl enable --now nginx" + (f" {self.UNIT}; install -d -o www-data -g www-data /srv/data" if has_data else ""))

    def url(self):
        return f"http://127.0.0.1:{self.PORT if self.is_set_up else 80}/index.php"

    def write(self, machine, name):
        machine.wait_for(f"curl -sSf -m 60 -d name={name} {self.url()}")

    def read(self, machine, name):
        machine.wait_for(f"curl -sSf -m 60 {self.url()} | grep -x {name}")


class SinglePhpFpmTest(PhpFpmTest):
    PORT = 8080
    OPTIONS = f"{PhpFpmTest.OPTIONS} --single --takeover 4s --forward 8080:80 --files /srv/data"


class ProsodyTest(Events, MachinesTest):
    """It has PIDFile= and Restart=on-abnormal. prosodyctl adds accounts on a waiting machine, and a login shows that the server has them."""

    UNIT, PROCESS = "prosody", "^lua.* /usr/bin/prosody -F"
    OPTIONS = "prosody --database /var/lib/prosody/prosody.sqlite --single --files off --takeover 4s --forward 5333:5222"
    SETTINGS = """storage = "sql"
sql = { driver = "SQLite3", database = "prosody.sqlite" }
c2s_require_encryption = false
allow_unencrypted_plain_auth = true
"""
    LOGIN = """
import base64, socket, sys
server = socket.create_connection(("127.0.0.1", int(sys.argv[1])), 60)
def exchange(text, *ends):
    server.sendall(text.encode())
    answer = b""
    while not any(end in answer for end in ends):
        answer += server.recv(4096) or sys.exit("closed")
    return answer
exchange("<stream:stream to='localhost' xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams' version='1.0'>", b"</stream:features>")
secret = base64.b64encode(f"\\0{sys.argv[2]}\\0password".encode()).decode()
assert b"<success" in exchange(f"<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>{secret}</auth>", b"<success", b"<failure")
"""

    def install(self, machine, has_data):
        path = "/etc/prosody/prosody.cfg.lua"
        machine.write(path, self.SETTINGS + machine.run(f"cat {path}") + "\n")
        machine.write("/srv/login.py", self.LOGIN)
        machine.run("systemctl enable --now prosody")
        machine.wait_for("ss -Hltn sport 5222 | grep .")

    def write(self, machine, name):
        tool = machine.said("dqlite-ctl setup prosody 2>&1 | grep ' TOOL$'") if self.is_set_up else "TOOL"
        machine.run(tool.replace("TOOL", f"prosodyctl register {name} localhost password"))

    def read(self, machine, name):
        machine.wait_for(f"python3 /srv/login.py {5333 if self.is_set_up else 5222} {name}")


class PumaTest(Events, MachinesTest):
    """It has Type=notify, a socket in its RuntimeDirectory=, and a sandbox. Its settings and its log are below --files."""

    UNIT, PROCESS = "puma", "^puma "
    OPTIONS = "puma --database /var/lib/puma/app.db --single --takeover 4s --forward 8080:8000 --files /var/lib/puma"
    SERVICE = """
        [Service]
        Type=notify
        User=www-data
        StateDirectory=puma
        RuntimeDirectory=puma
        ProtectSystem=strict
        EnvironmentFile=/var/lib/puma/env
        StandardOutput=append:/var/lib/puma/log
        ExecStart=/usr/bin/puma -b tcp://0.0.0.0:8000 -b unix:///run/puma/socket /srv/config.ru
        ExecReload=/bin/kill -USR2 $MAINPID
        Restart=on-failure
        [Install]
        WantedBy=multi-user.target
    """
    APPLICATION = """
        require 'sqlite3'
        database = SQLite3::Database.new('/var/lib/puma/app.db')
        database.busy_timeout = 60_000
        database.execute('CREATE TABLE IF NOT EXISTS note(name)')
        booted = Time.now.to_f
        run lambda { |request|
          database.execute('INSERT INTO note VALUES(?)', request['QUERY_STRING'].encode('UTF-8')) if request['REQUEST_METHOD'] == 'POST'
          lines = database.execute('SELECT name FROM note').flatten + ["password=#{ENV['PASSWORD']}", "booted=#{booted}"]
          [200, {}, lines.map { |line| "#{line}\\n" }]
        }
    """
    GET = "curl -sSf -m 60 http://127.0.0.1:8080/"

    def write(self, machine, name):
        machine.wait_for(f"{self.GET}?{name} -d ''")

    def read(self, machine, name):
        machine.wait_for(f"{self.GET} | grep -x {name}")

    def switch_over(self, target):
        target.wait_for(f"dqlite-ctl switchover {target.address}")
        self.assertIs(target, self.active(self.machines))
        self.add(f"moved-to-{target.name}", self.machines)

    def test_events(self):
        first, second, third = self.boot(3)
        self.names = []
        for machine in self.machines:
            machine.write("/srv/config.ru", self.APPLICATION)
            machine.write("/etc/systemd/system/puma.service", self.SERVICE)
            machine.run("install -d -o www-data -g www-data /var/lib/puma; echo PASSWORD=0 | sudo -u www-data tee /var/lib/puma/env")
        first.run("systemctl enable --now puma")
        self.set_up_all(f"{self.OPTIONS} --join {JOIN}")
        self.add("replicated", self.machines)

        booted = first.wait_for(f"{self.GET} | grep booted")
        for machine in self.machines:
            machine.run("systemctl reload puma")
        first.wait_for(f"{self.GET} | grep booted | grep -vx {booted}")
        self.assertIs(first, self.active(self.machines))

        # These are more restarts than the default limit allows within its interval.
        for number in range(1, 7):
            first.run(f"echo PASSWORD={number} >/var/lib/puma/env")
            second.wait_for(f"grep -z PASSWORD={number} /proc/$(systemctl show --value -p MainPID puma)/environ")
            self.assertNotIn("failed", second.run("dqlite-ctl status"))

        self.active(self.machines)
        for target in (second, first):
            self.switch_over(target)
            self.read(third, "password=6")
        self.assertEqual("1", second.run("grep -c 'Puma starting' /var/lib/puma/log"))

        self.kill()
        self.check(first)
