"""Machines with a real systemd, as containers of systemd-nspawn on one bridge. They run only inside the sandbox of `run`."""

import contextlib
import os
import pathlib
import pty
import re
import select
import shlex
import shutil
import signal
import subprocess
import tempfile
import unittest

from cluster import REPOSITORY, wait_until
from networks import Network, Switch

WORK = pathlib.Path(os.environ.get("DQLITE_MACHINES", REPOSITORY / "build" / "machines"))
EARLIER_RELEASE = "aa9492e6"  # 0.30.0, the last release whose --single needs no --files
PREVIOUS_RELEASE = (REPOSITORY / "tests/released/commits.txt").read_text().split()[-1]
TIMEOUT_S = 180
JOIN = "10.0.0.1,10.0.0.2,10.0.0.3"
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8", "HOME": "/root"}


def call(*command: object) -> None:
    subprocess.run(list(map(str, command)), check=True)


def children_of(process: int) -> list[int]:
    return list(map(int, pathlib.Path(f"/proc/{process}/task/{process}/children").read_text().split()))


class Machine:
    """The clone is mounted at /clone, which is the working directory of commands. `shared` is mounted at /mnt/backup."""

    def __init__(self, number: int, directory: pathlib.Path, shared: pathlib.Path, switch: Switch):
        self.shared = shared
        self.name, self.address = f"machine{number}", f"10.0.0.{number}"
        self.root, self.console = directory / "root", directory / "console"
        self.process: subprocess.Popen | None = None

        for part in ("root", "upper", "work"):
            (directory / part).mkdir(parents=True)
        layers = f"lowerdir={WORK}/product:{WORK}/image,upperdir={directory}/upper,workdir={directory}/work"
        call("mount", "-t", "overlay", "overlay", "-o", layers, self.root)
        (self.root / "etc/hostname").write_text(f"{self.name}\n")
        (self.root / "etc/hosts").write_text(f"127.0.0.1 localhost\n127.0.1.1 {self.name}\n")
        # In a container with cgroup v1, systemd may miss the exit of a unit's last process, and then waits for this time.
        with (self.root / "etc/systemd/system.conf").open("a") as settings:
            settings.write("DefaultTimeoutStopSec=15s\n")

        call("ip", "netns", "add", self.name)
        switch.plug_in(number, Network(self.name, ["nsenter", f"--net=/run/netns/{self.name}"]))

    def remove(self) -> None:
        if not self.root.is_mount():
            return
        self.kill()
        call("ip", "link", "delete", self.name.replace("machine", "port"))
        call("ip", "netns", "delete", self.name)
        call("umount", self.root)

    def power_on(self) -> None:
        """Each systemd needs a control group of its own."""
        hierarchy = pathlib.Path("/sys/fs/cgroup")
        group = tempfile.mkdtemp(dir=hierarchy / "systemd" if (hierarchy / "systemd").exists() else hierarchy)
        nspawn = ["systemd-nspawn", "--boot", "--register=no", "--keep-unit", "--console=passive", "--resolv-conf=off", "--timezone=off",
                  f"--directory={self.root}", f"--machine={self.name}", f"--network-namespace-path=/run/netns/{self.name}",
                  f"--bind-ro={REPOSITORY}:/clone", f"--bind={self.shared}:/mnt/backup"]
        with self.console.open("a") as console:
            self.process = subprocess.Popen(["sh", "-c", 'echo $$ >"$0/cgroup.procs" && exec "$@"', group, *nspawn],
                                            stdin=subprocess.DEVNULL, stdout=console, stderr=console)

    def boot(self) -> None:
        if self.process is None:
            self.power_on()
        self.init = wait_until(self.find_init, f"the systemd of {self.name}", TIMEOUT_S)
        self.wait_for("systemctl is-active basic.target")

    def find_init(self) -> int | None:
        assert self.process and self.process.poll() is None, self.console.read_text()
        with contextlib.suppress(OSError):
            for child in children_of(self.process.pid):
                if pathlib.Path(f"/proc/{child}/comm").read_text() == "systemd\n":
                    return child
        return None

    def kill(self) -> None:
        """The end of process 1 kills all processes of the machine at once."""
        if self.process is not None:
            for child in children_of(self.process.pid):
                os.kill(child, signal.SIGKILL)
            self.wait_until_off()

    def shut_down(self) -> None:
        self.attempt("systemctl poweroff")

    def wait_until_off(self) -> None:
        assert self.process
        self.process.wait(TIMEOUT_S)
        self.process = None

    def command(self, script: str) -> list[str]:
        return ["nsenter", f"--target={self.init}", "--all", "bash", "-ec", f"cd /clone\n{script}"]

    def attempt(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        return subprocess.run(self.command(script), input=stdin, text=True, capture_output=True, env=ENVIRONMENT, timeout=TIMEOUT_S)

    def run(self, script: str, stdin: str = "") -> str:
        """Returns the standard output of commands, which must all succeed."""
        done = self.attempt(script, stdin)
        assert done.returncode == 0, f"{self.name}: exit status {done.returncode} of: {script}\n{done.stdout}{done.stderr}\n{self.journal(40)}"
        return done.stdout.strip()

    def wait_for(self, script: str) -> str:
        """Repeats commands until they succeed, and returns their output."""
        return self.run(f"""
            end=$((SECONDS + {TIMEOUT_S // 2}))
            until output=$(bash -ec {shlex.quote(script)} 2>&1); do
              [ $SECONDS -lt $end ] || {{ echo "timed out: $output"; exit 1; }}
              sleep 0.2
            done
            echo "$output"
        """)

    def said(self, script: str, stdin: str = "") -> str:
        """Returns both outputs of commands, which must all succeed."""
        return self.run(f"exec 2>&1\n{script}", stdin)

    def journal(self, lines: int | str = "all") -> str:
        return self.attempt(f"journalctl --quiet --lines={lines}").stdout

    def write(self, path: str, text: str) -> None:
        self.run(f"install -D -m 644 /dev/stdin {shlex.quote(path)}", text)

    def show(self, unit: str, name: str) -> str:
        return self.run(f"systemctl show --value -p {name} {unit}")

    def install_release(self, commit: str) -> None:
        """Running processes keep their version."""
        for file in (REPOSITORY / "build" / "released" / commit).iterdir():
            installed, = self.root.glob(f"usr/[bl]i[nb]/**/{file.name}")
            installed.unlink()
            shutil.copy(file, installed)

    def fingerprint(self, *units: str) -> str:
        """Returns a text that changes with any file in /etc, and with any start of the units."""
        return self.run(f"find /etc -printf '%p %s %C@\\n' | sort | sha256sum; systemctl show -p InvocationID -p ActiveState {' '.join(units)}")


def type_command(machine: Machine, command: str, answers: list[tuple[str, str]]) -> tuple[int, str]:
    """Runs a command on a terminal, and types an answer after each prompt. Returns the exit status, and the lines that remain visible."""
    ours, theirs = pty.openpty()
    shown = b""
    with subprocess.Popen(machine.command(command), stdin=theirs, stdout=theirs, stderr=theirs, env=ENVIRONMENT) as process:
        os.close(theirs)
        with contextlib.suppress(OSError):
            while select.select([ours], [], [], TIMEOUT_S)[0]:
                shown += os.read(ours, 65536)
                for prompt, answer in answers:
                    if shown.endswith(prompt.encode()):
                        os.write(ours, answer.encode() + b"\n")
            process.kill()
        os.close(ours)
    return process.returncode, re.sub(r"(?m)^.*\r|\x1b\[[0-9;]*[A-Za-z]", "", shown.decode().replace("\r\n", "\n"))


class MachinesTest(unittest.TestCase):
    """Each test has machines of its own."""

    def boot(self, count: int) -> list[Machine]:
        scratch = tempfile.TemporaryDirectory(dir=WORK)
        self.addCleanup(scratch.cleanup)
        self.scratch = pathlib.Path(scratch.name)
        (self.scratch / "shared").mkdir()
        self.switch = Switch(Network("", []))
        self.addCleanup(call, "ip", "link", "delete", "switch")

        self.machines = [self.new_machine(number) for number in range(1, count + 1)]
        for machine in self.machines:
            machine.boot()
        return self.machines

    def new_machine(self, number: int) -> Machine:
        """Returns a machine with an empty disk, which has been powered on."""
        machine = Machine(number, pathlib.Path(tempfile.mkdtemp(dir=self.scratch)), self.scratch / "shared", self.switch)
        self.addCleanup(machine.remove)
        machine.power_on()
        return machine

    def set_up_all(self, arguments: str) -> str:
        """Sets the first machine up with the arguments, and the others with its token, which is returned."""
        token = self.machines[0].run(f"dqlite-ctl setup {arguments} --yes")
        for machine in self.machines[1:]:
            self.assertEqual("", machine.run("dqlite-ctl setup --token --yes", token))
        self.wait_for_health()
        return token

    def wait_for_health(self) -> None:
        for machine in self.machines:
            machine.wait_for("dqlite-ctl status")

    def reboot_all(self) -> None:
        for machine in self.machines:
            machine.shut_down()
        for machine in self.machines:
            machine.wait_until_off()
        for machine in self.machines:
            machine.boot()
        self.wait_for_health()

    def refusal(self, machine: Machine, command: str, *units: str, stdin: str = "", status: int = 1) -> str:
        """Returns the error of a command that must change nothing."""
        before = machine.fingerprint(*units)
        done = machine.attempt(command, stdin)
        self.assertEqual((status, ""), (done.returncode, done.stdout), done.stderr)
        self.assertEqual(before, machine.fingerprint(*units), done.stderr)
        return done.stderr
