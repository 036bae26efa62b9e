"""PowerDNS: records are added through its HTTP API, and looked up through DNS."""

import json
import re

from failover import DEBIAN, FailoverTest
from recipes import SETUP, launcher, recipe

SETTINGS, = recipe("PowerDNS")
DATABASE = "/var/lib/app/pdns.db"
# PowerDNS exits if the file does not exist. --serve creates it on a new machine.
COMMAND = launcher(SETUP["PowerDNS"].replace("/var/lib/powerdns/pdns.sqlite3", DATABASE), "pdns_server --config-dir=/etc/app", "--serve")
INSTALL = f"dqlite-run --database {DATABASE} -- sqlite3 {DATABASE} '.read /usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql'"
MODULES, = DEBIAN.glob("usr/lib/*/pdns")
TEST_SETTINGS = f"""
launch=gsqlite3
gsqlite3-database={DATABASE}
security-poll-suffix=
module-dir={MODULES}
socket-dir=/etc/app
disable-syslog=yes
local-port=5300
webserver-port=8000
api=yes
api-key=secret
"""
ZONES = "/api/v1/servers/localhost/zones"


def call(machine, method, path, body=None):
    return machine.request(method, path, json.dumps(body), {"X-API-Key": "secret"})[0]


class PowerDns(FailoverTest):
    def start(self, machine):
        machine.write_file("pdns.conf", f"{SETTINGS}{TEST_SETTINGS}local-address={machine.host}\nwebserver-address={machine.host}\n")
        machine.start(COMMAND)

    def write(self, machine, name):
        record = {"name": f"{name}.example.test.", "type": "TXT", "ttl": 60, "changetype": "REPLACE", "records": [{"content": f'"{name}"'}]}
        call(machine, "PATCH", f"{ZONES}/example.test.", {"rrsets": [record]})

    def read(self, machine):
        queries = " ".join(f"{name}.example.test TXT" for names in self.acknowledged.values() for name in names)
        return re.findall(r'"(\w+)"', machine.run(f"dig @{machine.host} -p 5300 +short {queries}"))

    def test_failover(self):
        first = self.machines[0]
        first.run(INSTALL)
        self.start_all()
        for machine in self.machines:
            self.wait_for(lambda: call(machine, "GET", ZONES), "the API")
        call(first, "POST", ZONES, {"name": "example.test.", "kind": "Native", "nameservers": ["ns.example.test."]})
        for machine in self.machines:
            self.wait_for(lambda: call(machine, "GET", f"{ZONES}/example.test."), "the zone")
        self.check_failover("pdns.db")
