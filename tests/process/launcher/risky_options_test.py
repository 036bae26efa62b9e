"""The command that starts a node warns of a timeout without a unit."""

from network_machines import NetworkMachinesTest

START = "dqlite-run --serve --database app.db"


class RiskyOptionsTest(NetworkMachinesTest):
    def warnings(self, machine, options, program="true"):
        output = machine.run(f"cd $(mktemp -d); dqlite-ctl key key >/dev/null; {START} {options} -- {program} 2>&1")
        return [line for line in output.splitlines() if "warning" in line]

    def test_each_mistake_gets_one_line(self):
        machine = self.machine(1)
        machine.run("sudo cmake --install build")
        for options, cause in (("--timeout 30", "30 milliseconds"),):
            warning, = self.warnings(machine, options, program="dqlite-run -- sqlite3 app.db 'SELECT count(*) FROM sqlite_schema'")
            self.assertIn(cause, warning)

        for options in ("--listen 10.0.0.1", "--listen 127.0.0.1", "--listen :9001 --tls key", "--listen :9001 --tls off", "--timeout 30ms", "--timeout 3000"):
            self.assertEqual([], self.warnings(machine, options), options)
