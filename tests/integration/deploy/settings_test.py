"""The unit, the compose file and the StatefulSet. No container is started: their settings start processes of this machine."""

import json
import re
import shutil
import subprocess

import yaml

from launching import RUN
from machines import APPLICATION, EXAMPLES, MACHINES, STATUS, WEB, MachinesTest, post


def command_of_image():
    return json.loads(re.search(r"^CMD (.*)", (APPLICATION / "Dockerfile").read_text(), re.MULTILINE)[1])


class SettingsTest(MachinesTest):
    def start_containers(self, environments):
        """`environments` has the variables of each container by its host name. Each name becomes localhost, with a port of its own."""
        addresses = {f"{name}:9001": f"localhost:{self.ports[machine, 9001]}" for machine, name in zip(MACHINES, environments, strict=True)}
        names = re.compile("|".join(map(re.escape, addresses)))
        for machine, variables in zip(MACHINES, environments.values()):
            if machine == 2:  # the first one alone is alive, and must get no requests
                self.wait_for(lambda: [self.ask_node(1, path)[0] for path in ("/health", "/ready")] == [200, 503], "a node that waits for the others")
            self.start_server(machine, command_of_image(), {name: names.sub(lambda found: addresses[found[0]], value) for name, value in variables.items()})
        self.wait_for_cluster()
        self.assertCountEqual(addresses.values(), [member["address"] for member in self.wait_for(lambda: self.members(1), "the members")])
        self.wait_for(lambda: post(self.address(3, WEB), "hello") == 201, "a write")
        self.notes_up_to(2, "hello")

    def test_systemd_accepts_the_unit(self):
        if not shutil.which("systemd-analyze"):
            self.skipTest("systemd is not installed")
        unit = self.directory / "notes.service"
        unit.write_text((EXAMPLES / unit.name).read_text().replace("/usr/bin/dqlite-run", str(RUN)))  # the program must exist
        said = subprocess.run(["systemd-analyze", "verify", "--man=no", unit], capture_output=True, text=True).stderr
        self.assertNotIn("notes.service", said)  # it also speaks of the machine's own units

    def test_the_settings_of_the_compose_file_make_a_cluster(self):
        compose = yaml.safe_load((EXAMPLES / "compose.yml").read_text())
        services = compose["services"]
        self.assertEqual([[f"{volume}:/var/lib/app"] for volume in compose["volumes"]], [service["volumes"] for service in services.values()])
        for machine, service in zip(MACHINES, services.values()):
            self.assertEqual(list(compose["secrets"]), service["secrets"])
            self.put_key(machine, f"/run/secrets/{service['secrets'][0]}")
        self.start_containers({name: service["environment"] for name, service in services.items()})

    def test_the_settings_of_the_stateful_set_make_a_cluster_that_passes_its_probes(self):
        pods, headless, *_ = yaml.safe_load_all((EXAMPLES / "statefulset.yml").read_text())
        self.assertEqual(("Parallel", headless["metadata"]["name"]), (pods["spec"]["podManagementPolicy"], pods["spec"]["serviceName"]))
        self.assertEqual(("None", True), (headless["spec"]["clusterIP"], headless["spec"]["publishNotReadyAddresses"]))
        pod = pods["spec"]["template"]["spec"]
        container, = pod["containers"]
        mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        self.assertEqual("/var/lib/app", mounts[pods["spec"]["volumeClaimTemplates"][0]["metadata"]["name"]])
        environments = {}
        for number in range(pods["spec"]["replicas"]):
            # The files of a secret are symbolic links.
            key = self.put_key(number + 1, f"{mounts['key']}/..data/cluster.key", pod["volumes"][0]["secret"]["defaultMode"])
            (key.parents[1] / key.name).symlink_to("..data/cluster.key")
            name = f"{pods['metadata']['name']}-{number}"
            environments[f"{name}.{headless['metadata']['name']}"] = {
                each["name"]: each["value"].replace("$(POD_NAME)", name) for each in container["env"] if "value" in each}
        self.start_containers(environments)
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        for probe in (container[kind]["httpGet"] for kind in ("startupProbe", "livenessProbe", "readinessProbe")):
            self.assertEqual(STATUS, ports[probe["port"]])
            self.wait_for(lambda: all(self.ask_node(machine, probe["path"])[0] == 200 for machine in MACHINES), probe["path"])
