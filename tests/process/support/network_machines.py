"""Machines with the addresses 10.0.0.1 and up, on which commands of the manual run without any replacement.

A machine has network, mount and process namespaces of its own, and nothing that it writes reaches the real system. Its user is
not root, and works in a clone that has been built. All machines share /mnt/backup. The folder `commands` has substitutes for the
programs that need a real system.

The machines have DQLITE_TLS=off, unless a class sets HAS_KEY. They then have the cluster key at the manual's path instead.
"""

import os
import pathlib
import subprocess

from encrypted import new_key
from networks import PATH, Network, Switch, hold
from processes import NOBODY, REPOSITORY, SUPPORT, ScratchTest, wait_until

AS_USER = ["setpriv", "--reuid", str(NOBODY), "--regid", str(NOBODY), "--clear-groups",
           "--inh-caps=+setuid,+setgid", "--ambient-caps=+setuid,+setgid"]
TIMEOUT_S = 100
KEY = "/etc/dqlite/notes.key"

# It starts in the repository, which the later mounts may hide. The clone is also at the repository's path, because CMake uses that.
BOOT = """
layers=$1 backup=$2 repository=$3 commands=$4
mount -t tmpfs none "$layers"
overlay() {
  mkdir -p "$layers/$1/upper" "$layers/$1/work" "$3"
  mount -t overlay overlay -o "lowerdir=$2,upperdir=$layers/$1/upper,workdir=$layers/$1/work" "$3"
}
overlay clone . "$HOME/dqlite"
overlay etc /etc /etc
overlay usr /usr /usr
for empty in /var/lib /srv /mnt; do mount -t tmpfs -o mode=755 none $empty; done
mkdir -p /mnt/backup "$repository"
mount --bind "$backup" /mnt/backup
mount --bind "$HOME/dqlite" "$repository"
chown 65534 "$HOME" "$HOME/dqlite"
cp --remove-destination "$HOME/dqlite/$commands"/* /usr/local/bin/
"""


class Machine:
    def __init__(self, holder: subprocess.Popen, home: pathlib.Path, variables: list[str]):
        self.holder, self.home, self.address, self.variables = holder, home, home.name, variables
        self.inside = ["nsenter", "-t", str(holder.pid), "--mount", "--net", f"--pid=/proc/{holder.pid}/ns/pid_for_children"]

    def command(self, script: str) -> list[str]:
        return [*self.inside, "env", "-i", "-C", f"{self.home}/dqlite", f"PATH={PATH}", f"HOME={self.home}", *self.variables,
                *AS_USER, "bash", "-ec", script]

    def attempt(self, script: str) -> subprocess.CompletedProcess:
        return subprocess.run(self.command(script), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_S)

    def run(self, script: str) -> str:
        """Returns the standard output of commands, which must all succeed."""
        done = self.attempt(script)
        assert done.returncode == 0, f"on {self.address}:\n{script}\n{done.stdout}{done.stderr}{self.journal()}"
        return done.stdout

    def start(self, script: str) -> None:
        """Runs commands in the background, until the machine is switched off."""
        self.run(f"sudo install -m 666 /dev/null /var/lib/journal; ({script}) >>/var/lib/journal 2>&1 &")

    def journal(self) -> str:
        return self.attempt("cat /var/lib/journal").stdout

    def wait_for(self, script: str, text: str = "") -> None:
        """Repeats commands until they succeed and print `text`."""
        try:
            wait_until(lambda: (done := self.attempt(script)).returncode == 0 and text in done.stdout, f"{text!r} from {script}", TIMEOUT_S)
        except TimeoutError as error:
            raise TimeoutError(f"{error}\n{self.journal()}") from None

    def switch_off(self) -> None:
        self.holder.kill()
        self.holder.wait()


class NetworkMachinesTest(ScratchTest):
    HAS_KEY = False

    def setUp(self):
        super().setUp()
        if os.geteuid() != 0:
            self.skipTest("only root can make machines with several users")
        self.directory.chmod(0o755)
        for name in ("backup", "layers"):
            (self.directory / name).mkdir()
        self.cluster_key = new_key().decode() if self.HAS_KEY else ""
        self.switch = Switch(self.bare_network())

    def bare_network(self) -> Network:
        """Returns a network whose commands keep the system's users."""
        return Network.of(hold(self, ["unshare", "--net"], "ip link set lo up"))

    def machine(self, number: int) -> Machine:
        home = self.directory / f"10.0.0.{number}"
        holder = hold(self, ["unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"], BOOT, self.directory / "layers",
                      self.directory / "backup", REPOSITORY, SUPPORT.relative_to(REPOSITORY) / "commands",
                      cwd=REPOSITORY, env={"PATH": PATH, "HOME": str(home)})
        self.switch.plug_in(number, Network.of(holder))
        machine = Machine(holder, home, [] if self.HAS_KEY else ["DQLITE_TLS=off"])
        if self.HAS_KEY:
            machine.run(f"sudo install -D -o nobody -m 600 /dev/null {KEY}; printf %s '{self.cluster_key}' >{KEY}")
        return machine
