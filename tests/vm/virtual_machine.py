"""A Debian in qemu, with one emulated processor, no network device, and a root shell on a serial port.

While the guest is busy, its clock counts instructions. So a slow or loaded host causes no timeouts inside.
"""

import contextlib
import pathlib
import queue
import shlex
import shutil
import subprocess
import threading
from collections.abc import Callable, Sequence

HERE = pathlib.Path(__file__).resolve().parent
IMAGE = HERE.parents[1] / "build/vm"
SYSTEMD, SHELL_ONLY = "/sbin/init", "/guest/serial-shell"
TIMEOUT_S = 1500  # on the host's clock
GUEST_TIMEOUT_S = 180

# With -icount, qemu 7.2 can miss the next timer of an idle guest, and then sleeps until another event arrives. The unused monitor
# provides that event, because qemu polls its terminal every second.
QEMU = ("setpriv --pdeathsig KILL qemu-system-x86_64 -accel tcg -icount shift=1 -cpu Nehalem,+rdrand -smp 1 -m 1024 "
        "-nodefaults -nic none -display none -no-reboot -monitor pty").split()
# All options but the first three omit work that is slow under emulation.
KERNEL_OPTIONS = ("console=ttyS0 quiet panic=-1 mitigations=off noreplace-smp lsm=capability norandmaps nokaslr cryptomgr.notests init_on_alloc=0 "
                  "tsc=reliable no_timer_check tsc_early_khz=1000000 initcall_blacklist=tracer_init_tracefs,trace_eval_init,ftrace_check_for_weak_functions")


def call(*command: object) -> None:
    subprocess.run(list(map(str, command)), check=True, stdout=subprocess.DEVNULL)


def package_of(step: str) -> pathlib.Path:
    """Returns the .deb that `tests/vm/run STEP` has made."""
    packages = list(IMAGE.glob(f"packages-{step}/*.deb"))
    assert len(packages) == 1, f"the package is missing; start this test with tests/vm/run {step}"
    return packages[0]


class VirtualMachine:
    """The guest sees `directory`/kit, together with the kit beside this file, as /kit.

    `disks` are NBD sockets, and become /dev/vdc and so on. Lines of the guest that begin with "!" go to `on_report`, on another thread.
    """

    def __init__(self, directory: pathlib.Path, init: str, disks: Sequence[pathlib.Path] = (), on_report: Callable[[str], None] = print):
        self.console, self.on_report = directory / "console", on_report
        shutil.copytree(HERE / "kit", directory / "kit", dirs_exist_ok=True)
        call("mke2fs", "-q", "-t", "ext4", "-O", "^has_journal", "-d", directory / "kit", directory / "kit.img", "128M")
        call("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", IMAGE / "root.img", directory / "root.qcow2")

        self.command = [*QEMU, "-serial", f"file:{self.console}", "-serial", "stdio",
                        "-kernel", f"{IMAGE}/vmlinuz", "-initrd", f"{IMAGE}/initrd", "-append", f"{KERNEL_OPTIONS} next={init}"]
        drives = [f"{directory}/root.qcow2,cache=unsafe", f"{directory}/kit.img,format=raw,readonly=on", *(f"nbd:unix:{disk},format=raw" for disk in disks)]
        for drive in drives:
            self.command += ["-drive", f"if=virtio,file={drive}"]

    def boot(self) -> None:
        self.lines: queue.Queue[str | None] = queue.Queue()
        self.qemu = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, errors="replace", start_new_session=True)
        self.reader = threading.Thread(target=self._read_lines, daemon=True)
        self.reader.start()
        self._read_reply()

    def kill(self) -> None:
        self.qemu.kill()
        self.reader.join()
        with contextlib.suppress(BrokenPipeError), self.qemu:  # closes the pipes
            self.qemu.wait()

    def reboot(self) -> None:
        self._send("systemctl reboot")
        self.qemu.wait(TIMEOUT_S)
        self.kill()
        self.boot()

    def attempt(self, script: str) -> tuple[int, str]:
        """Runs commands in /root until one fails. Returns the exit status, and both output streams."""
        self._send(f"(set -e; cd; eval {shlex.quote(script)}) </dev/null; printf '\\n@done %d\\n' $?")
        return self._read_reply()

    def run(self, script: str) -> str:
        """Returns the output of commands, which must all succeed."""
        status, output = self.attempt(script)
        assert status == 0, f"exit status {status} of:\n{script}\n{output}\n{self._recent_logs()}"
        return output

    def wait_for(self, condition: str) -> str:
        """Repeats a command until it succeeds, and returns its last output."""
        return self.run(f"""
            end=$(($(date +%s) + {GUEST_TIMEOUT_S}))
            until output=$(exec 2>&1; {condition}); do
              [ $(date +%s) -lt $end ] || {{ printf 'timed out: %s' "$output"; exit 1; }}
              sleep 1
            done
            printf %s "$output"
        """)

    def _recent_logs(self) -> str:
        return self.attempt("dmesg | tail -n 10; journalctl -q -n 60 | cat")[1]

    def _send(self, line: str) -> None:
        print(line, file=self.qemu.stdin, flush=True)

    def _read_lines(self) -> None:
        for line in self.qemu.stdout or ():
            if not line.startswith("!"):
                self.lines.put(line)
            elif line.endswith("\n"):  # a kill may have cut the last line short
                self.on_report(line[1:])
        self.lines.put(None)

    def _read_reply(self) -> tuple[int, str]:
        output = ""
        with contextlib.suppress(queue.Empty):
            while line := self.lines.get(timeout=TIMEOUT_S):
                if line.startswith("@done "):
                    return int(line.split()[1]), output.strip()
                output += line

        self.kill()  # otherwise, a late reply would be taken for that of the next command
        raise TimeoutError(f"the virtual machine has exited or hangs:\n{output}\n{self.console.read_text(errors='replace')[-2000:]}")
