"""Network namespaces that nothing outside can reach, and the virtual cables between them. A test that cannot create one is skipped."""

import subprocess
import unittest
from collections.abc import Sequence
from typing import Any

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def hold(test: unittest.TestCase, unshare: Sequence[str], script: str, *arguments: object, **options: Any) -> subprocess.Popen[str]:
    """Runs a script in the new namespaces of the command `unshare`, and returns the process that keeps them until the end of the test."""
    options.setdefault("env", {"PATH": PATH})
    holder = subprocess.Popen([*unshare, "sh", "-ec", f"{script}\necho up; cat; exit", "sh", *map(str, arguments)],
                              stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, **options)
    test.addCleanup(holder.communicate)
    test.addCleanup(holder.kill)

    assert holder.stdout and holder.stderr
    if holder.stdout.readline() != "up\n":
        test.skipTest(f"no namespaces can be made here: {holder.stderr.read().strip()}")
    return holder


def cable(near: str, far: str, far_network: str = "") -> str:
    """Returns the commands that create two connected interfaces. The far one is down if it is in another network."""
    create = f"ip link add name {near} up type veth peer name {far}"
    return f"{create} netns {far_network}" if far_network else f"{create}; ip link set {far} up"


def interface(name: str, *addresses: str) -> str:
    """Returns the commands that create an interface which leads nowhere. Each address has a prefix length, as in 10.0.0.1/24."""
    return "; ".join([cable(name, f"{name}-end"), *(f"ip address add {address} dev {name}" for address in addresses)])


class Network:
    """`name` is what `ip` takes after "netns". `enter` is the prefix of a command that runs in this network."""

    def __init__(self, name: str, enter: Sequence[str]):
        self.name, self.enter = name, list(enter)

    @classmethod
    def of(cls, holder: subprocess.Popen[str], *options: str) -> "Network":
        return cls(str(holder.pid), ["nsenter", "-t", str(holder.pid), "--net", *options])

    def run(self, script: str) -> None:
        subprocess.run([*self.enter, "sh", "-ec", script], env={"PATH": PATH}, check=True)

    def connect(self, port: str, other: "Network", address: str) -> None:
        """Lays a cable from the new interface `port` to the other network's eth0, which gets this address in a /24."""
        self.run(cable(port, "eth0", other.name))
        other.run(f"ip address add {address}/24 dev eth0; ip link set eth0 up; ip link set lo up")


def new_network(test: unittest.TestCase, *commands: str, beside: Network | None = None) -> Network:
    """Returns a network with a loopback interface, after these commands have run in it. It needs no root, because it has a user
    namespace. To be connected to another such network, it must be created `beside` that one."""
    unshare = [*beside.enter, "unshare", "-n"] if beside else ["unshare", "-U", "-r", "-n"]
    holder = hold(test, unshare, "\n".join(["ip link set lo up", *commands]))
    return Network.of(holder, "-U", "--preserve-credentials")


class Switch:
    """The bridge `switch` in `network`. Machine N is at the interface portN, and has the address 10.0.0.N."""

    def __init__(self, network: Network):
        self.network = network
        network.run("ip link add name switch up type bridge")

    def plug_in(self, number: int, machine: Network) -> None:
        self.network.connect(f"port{number}", machine, f"10.0.0.{number}")
        self.set_port(number, "master switch")

    def set_port(self, number: int, setting: str) -> None:
        """The setting "nomaster" cuts the machine off, and "master switch" connects it again."""
        self.network.run(f"ip link set port{number} {setting}")
