"""A small service whose unit each test writes, and that records its starts in its database."""

import shlex

from machines import MachinesTest

UNIT = "/etc/systemd/system/app.service"
DATABASE = "/var/lib/app/app.db"
ALONE = f"dqlite-ctl setup app --database {DATABASE} --archive /var/tmp/archive --yes"
PAIR = f"app --database {DATABASE} --join 10.0.0.1,10.0.0.2"
# Records its arguments in the database that the first one names, and whether that is replicated.
PROGRAM = """#!/usr/bin/python3
import signal, sqlite3, sys
database = sqlite3.connect(sys.argv[1], timeout=60)
is_replicated = database.execute("SELECT count(*) FROM pragma_function_list WHERE name = 'dqlite_leader'").fetchone()[0] > 0
with database:
    database.execute("CREATE TABLE IF NOT EXISTS run(is_replicated, arguments)")
    database.execute("INSERT INTO run VALUES(?, ?)", (is_replicated, repr(sys.argv)))
if "once" not in sys.argv:
    signal.pause()
"""
# Answers with the status that the path names. While /run/crash exists, it crashes five seconds after each start.
WEB_SERVER = """#!/usr/bin/python3
import http.server, os, signal
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(int(self.path[1:4] or 200))
        self.end_headers()
if os.path.exists("/run/crash"):
    signal.alarm(5)
http.server.ThreadingHTTPServer(("", 8000), Handler).serve_forever()
"""


class AppTest(MachinesTest):
    def boot(self, count):
        for machine in super().boot(count):
            machine.run("install -d -m 777 /var/tmp/archive")
        return self.machines

    def install(self, machine, *settings, start=True):
        machine.write("/usr/local/bin/app", PROGRAM)
        lines = ["[Install]", "WantedBy=multi-user.target", "[Service]", "User=www-data", "StateDirectory=app", f"ExecStart=app {DATABASE}", *settings]
        machine.write(UNIT, "\n".join(lines) + "\n")
        machine.run("chmod 755 /usr/local/bin/app; systemctl daemon-reload")
        if start:
            machine.run("systemctl enable --now app")
            self.wait_for_runs(machine, 1)

    def install_web_server(self, machine, *settings):
        """The program of `install` creates the database first."""
        self.install(machine)
        machine.write("/usr/local/bin/web", WEB_SERVER)
        self.install(machine, "ExecStart=", "ExecStart=web", *settings, start=False)
        machine.run("chmod 755 /usr/local/bin/web; systemctl restart app")
        machine.wait_for("curl -sf http://127.0.0.1:8000/")

    def wait_for_runs(self, machine, count, database=DATABASE):
        """Reads the plain file."""
        machine.wait_for(f"test $(sqlite3 -readonly {shlex.quote(database)} 'SELECT count(*) FROM run') = {count}")
