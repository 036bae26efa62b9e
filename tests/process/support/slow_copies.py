"""Machines of which some receive their first copy over a slow link."""

import re
import subprocess

from network_machines import NetworkMachinesTest
from networks import PATH
from processes import wait_until

LIST = "10.0.0.1,10.0.0.2,10.0.0.3"
CTL = "build/dqlite-ctl --database /srv/app.db"
ROW = "INSERT INTO t VALUES(randomblob(500000));"
FILL = "CREATE TABLE t(x);" + ROW * 40
PROGRESS = r"copying, \d+ of 20 MB"
ALARM = r"refused|another node|dqlite-ctl |one disk|lagging|stalled"


class SlowCopyTest(NetworkMachinesTest):
    def machine(self, number):
        machine = super().machine(number)
        machine.run("sudo chown $(id -u) /srv")
        return machine

    def shape(self, machine, verb, *discipline):
        port = "port" + machine.address.split(".")[-1]
        done = subprocess.run([*self.switch.network.enter, "tc", "qdisc", verb, "dev", port, "root", *discipline],
                              env={"PATH": PATH}, capture_output=True, text=True)
        if done.returncode != 0:
            self.skipTest(f"cannot limit the rate of a link: {done.stderr}")

    def slow_down(self, machine):
        self.shape(machine, "add", "tbf", "rate", "1mbit", "burst", "2mb", "limit", "100kb")

    def launch(self, machine, join=""):
        machine.start(f"build/dqlite-run --database /srv/app.db --listen {machine.address} {join and '--join ' + join}")

    def status(self, machine):
        return machine.attempt(f"{CTL} status").stdout

    def page(self, machine):
        return machine.attempt(f"curl http://{machine.address}:9001/").stdout

    def expect(self, source, machine, pattern, without=ALARM):
        """Waits until `status` or `page` shows the pattern, and nothing that matches `without`."""
        outputs = []

        def matches():
            outputs.append(source(machine))
            return re.search(pattern, outputs[-1]) and not re.search(without, outputs[-1])
        try:
            wait_until(matches, f"{pattern} on {machine.address}")
        except TimeoutError as error:
            self.fail(f"{error}\n{outputs[len(outputs) // 2]}")

    def expect_everywhere(self, machines, pattern, without=ALARM):
        for machine in machines:
            for source in (self.status, self.page):
                self.expect(source, machine, pattern, without)

    def found_with_slow_third(self):
        machines = [self.machine(number) for number in (1, 2, 3)]
        machines[0].run(f"sqlite3 /srv/app.db '{FILL}'")
        self.slow_down(machines[2])
        for machine in machines:
            self.launch(machine, LIST)
        machines[1].wait_for("test $(stat -c %s /srv/app.db) -gt 20000000")
        return machines
