"""Three machines, each with the two units of the manual: a node, and a launcher with --files and --forward. Only root can make them.

A machine has network, mount and process namespaces of its own, and its units run as the user nobody. Its /srv is in memory:

    /srv/run                the working directory, with the program and the files that control it and the units
    /srv/first/data         the database and the node's directory
    /srv/second/uploads     the uploads, on another file system
"""

import contextlib
import ctypes
import pathlib
import shlex
import shutil
import socket
import subprocess
import unittest
from collections.abc import Iterator

from cluster import EXTENSION, wait_until
from networks import PATH, Network, Switch, hold
from processes import AS_NOBODY, PYTHON

HOSTS = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
NODE_PORT, PUBLIC_PORT, PROGRAM_PORT = 9001, 8080, 8000
DATA, UPLOADS, PROGRAM = "/srv/first/data", "/srv/second/uploads", "/srv/run/program"
TIMEOUT_S = 100
CLONE_NEWNET = 0x40000000

# The ballast lets a file system be shrunk to its contents, because the size 0 would mean no limit.
BOOT = f"""
mount -t tmpfs -o mode=755 none /srv
for disk in /srv/first /srv/second; do
  mkdir $disk
  mount -t tmpfs -o mode=755,size=4g none $disk
  echo ballast >$disk/ballast
done
install -d -o nobody -g nogroup /srv/run {DATA} {UPLOADS}
install "$1/program" {PROGRAM}
touch /srv/run/fault
"""

# Restart=always and RestartSec=3.
UNIT = """
name=$1; shift
until [ -e $name.disabled ]; do
  sh -c 'echo $$ >$0.pid; exec "$@"' $name "$@"
  echo "the $name has exited with status $? at $(date -u +%T)"
  rm $name.pid
  [ -e $name.disabled ] || sleep 3
done
"""


def install_programs(directory: pathlib.Path) -> None:
    """Copies the product and the service to a place where the user nobody can read them."""
    directory.chmod(0o755)
    for name in ("dqlite.so", "dqlite-preload.so", "dqlite-run", "dqlite-ctl"):
        shutil.copyfile(EXTENSION.with_name(name), directory / name)
        (directory / name).chmod(0o755)
    (directory / "program").write_text(f"#!{PYTHON} -S\n" + pathlib.Path(__file__).with_name("program.py").read_text())


@contextlib.contextmanager
def inside(network: Network) -> Iterator[None]:
    """Moves this thread into a network. The sockets and the threads that it creates meanwhile stay there."""
    def enter(descriptor: int) -> None:
        if ctypes.CDLL(None, use_errno=True).setns(descriptor, CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "setns failed")

    with open("/proc/thread-self/ns/net") as previous, open(f"/proc/{network.name}/ns/net") as wanted:
        enter(wanted.fileno())
        try:
            yield
        finally:
            enter(previous.fileno())


class Unit:
    """A command that is restarted as by systemd."""

    def __init__(self, machine: "Machine", name: str, command: str):
        self.machine, self.name, self.command = machine, name, shlex.split(command)
        self.loop: subprocess.Popen[bytes] | None = None

    def is_active(self) -> bool:
        return self.loop is not None and self.loop.poll() is None

    def start(self) -> None:
        if self.is_active():
            return

        self.machine.file(f"{self.name}.disabled").unlink(missing_ok=True)
        self.loop = self.machine.spawn(*AS_NOBODY, "sh", "-c", UNIT, "sh", self.name, *self.command)

    def signal(self, *names: str) -> None:
        """Waits for the next start if the command is not running."""
        script = f"pid=$(cat {self.name}.pid); kill -{names[0]} $pid" + "".join(f"; kill -{name} $pid || true" for name in names[1:])
        wait_until(lambda: not self.is_active() or self.machine.attempt(script).returncode == 0, f"the {self.name} to run", TIMEOUT_S)

    def end(self, *signals: str) -> None:
        """Sends these signals, and waits for an exit after which no restart follows."""
        self.machine.file(f"{self.name}.disabled").touch()
        self.signal(*signals)
        if self.loop:
            self.loop.wait(TIMEOUT_S)

    def stop(self) -> None:
        self.end("TERM", "CONT")

    def restart(self) -> None:
        self.stop()
        self.start()


class Machine:
    def __init__(self, owner: unittest.TestCase, switch: Switch, number: int, programs: pathlib.Path, log: pathlib.Path, options: str):
        self.owner, self.switch, self.number, self.log = owner, switch, number, log
        self.host = HOSTS[number - 1]
        self.address = f"{self.host}:{NODE_PORT}"
        self.is_on = True
        self.listeners: dict[int, socket.socket] = {}  # by port

        self.holder = hold(owner, ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"], BOOT, programs)
        self.network = Network.of(self.holder)
        switch.plug_in(number, self.network)
        self.enter = [*self.network.enter, "--mount", f"--pid=/proc/{self.holder.pid}/ns/pid_for_children",
                      "env", "-i", "-C", "/srv/run", f"PATH={programs}:{PATH}", "DQLITE_TLS=off"]

        self.node = Unit(self, "node", f"dqlite-run --database {DATA}/ --listen {self.host} --join {','.join(HOSTS)} --log stderr")
        self.launcher = Unit(self, "launcher", f"dqlite-run --single --files {DATA} --files {UPLOADS} --forward {PUBLIC_PORT}:{PROGRAM_PORT} "
                                               f"--stop-timeout 20s {options} --may-host 0 --database {DATA}/app.db -- {PROGRAM}")

    def __str__(self) -> str:
        return self.host

    def file(self, name: str) -> pathlib.Path:
        """Returns the path of a file in /srv/run, as seen from outside."""
        return pathlib.Path(f"/proc/{self.holder.pid}/root/srv/run/{name}")

    def spawn(self, *command: str) -> subprocess.Popen[bytes]:
        with open(self.log, "a") as log:
            process = subprocess.Popen([*self.enter, *command], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.owner.addCleanup(process.wait)
        self.owner.addCleanup(self.holder.kill)
        return process

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs commands as root. The standard output of the result includes the standard error."""
        return subprocess.run([*self.enter, "sh", "-ec", script], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                              text=True, timeout=TIMEOUT_S)

    def run(self, script: str) -> None:
        """Repeats commands until they succeed. A remount, for example, fails while a file is being written."""
        wait_until(lambda: self.attempt(script).returncode == 0, f"'{script}' to succeed on {self}", TIMEOUT_S)

    def ctl(self, words: str, database: str = "app.db") -> subprocess.CompletedProcess[str]:
        return self.attempt(f"exec dqlite-ctl {words} --database {DATA}/{database}")

    def set_program_fault(self, fault: str) -> None:
        self.file("fault.new").write_text(fault)
        self.file("fault.new").chmod(0o644)
        self.file("fault.new").rename(self.file("fault"))

    def take_port(self, port: int) -> None:
        """Listens like another server, but never answers."""
        with inside(self.network):
            self.listeners[port] = socket.create_server(("", port))
        self.owner.addCleanup(self.listeners[port].close)

    def drop_packets_to(self, other: "Machine") -> None:
        self.network.run(f"ip neighbour replace {other.host} lladdr 02:00:00:00:00:00 dev eth0")

    def switch_off(self) -> None:
        """The cable goes first, so that no peer learns of the end from a closed connection."""
        self.is_on = False
        self.switch.set_port(self.number, "nomaster")
        self.holder.kill()


def make_switch(owner: unittest.TestCase) -> Switch:
    """Returns a switch in whose network a client reaches all machines. Its MAC address is fixed, or else it would change with its ports."""
    switch = Switch(Network.of(hold(owner, ["unshare", "--net"], "ip link set lo up")))
    switch.network.run("ip link set switch address 02:00:00:00:00:fe; ip address add 10.0.0.254/24 dev switch")
    return switch
