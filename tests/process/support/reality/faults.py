"""What can go wrong on one machine. A fault lasts until the end of its case, unless it is hidden."""

from collections.abc import Callable
from typing import NamedTuple

from reality.machines import DATA, PROGRAM, PROGRAM_PORT, PUBLIC_PORT, UPLOADS, Machine

Action = Callable[[Machine], object]


class Fault(NamedTuple):
    name: str
    apply: Action
    # Set for a hidden fault, which the line `failover:` cannot know before the program has failed on that machine.
    repair: Action | None = None
    # True if the program cannot serve on this machine, from its next start on.
    is_fatal: bool = True
    # True if only a health check can tell this fault from a program that works.
    needs_health_check: bool = False


def in_program(name: str, fault: str, needs_health_check: bool = False) -> Fault:
    return Fault(name, lambda machine: machine.set_program_fault(fault), lambda machine: machine.set_program_fault(""),
                 needs_health_check=needs_health_check)


def script(commands: str) -> Action:
    return lambda machine: machine.run(commands)


def fill(directory: str) -> Action:
    return script(f"mount -o remount,size=$(df --output=used {directory} | tail -n 1 | tr -d ' ')k $(dirname {directory})")


def take_port(port: int) -> Action:
    def take(machine: Machine) -> None:
        was_active = machine.launcher.is_active()
        machine.launcher.stop()
        machine.take_port(port)
        if was_active:
            machine.launcher.start()
    return take


def mistype_option(machine: Machine) -> None:
    machine.launcher.command.insert(1, "--fiels")
    if machine.launcher.is_active():
        machine.launcher.end("KILL")
        machine.launcher.start()


# These can exist before the first start.
OF_INSTALLATION = (
    in_program("the program crashes at its start", "crash"),
    in_program("the program crashes after three seconds", "crash later"),
    in_program("the program exits with 0 at its start", "exit"),
    in_program("the program never listens", "closed"),
    in_program("the program accepts and never answers", "hang", needs_health_check=True),
    Fault("the executable is missing", script(f"rm {PROGRAM}")),
    Fault("the executable lacks its permission", script(f"chmod 644 {PROGRAM}")),
    Fault("the forwarder's port is taken", take_port(PUBLIC_PORT)),
    Fault("the program's port is taken", take_port(PROGRAM_PORT)),
    Fault("the uploads belong to root", script(f"chown root:root {UPLOADS}")),
    Fault("the uploads are read-only", script("mount -o remount,ro /srv/second")),
    Fault("the disk of the uploads is full", fill(UPLOADS)),
)

LAUNCHER_STOPPED = Fault("the launcher is stopped", lambda machine: machine.launcher.stop(), is_fatal=False)
NODE_SUSPENDED = Fault("the node is suspended", lambda machine: machine.node.signal("STOP"))

OF_OPERATION = (
    Fault("the disk of the database is full", fill(DATA)),
    Fault("the launcher has a mistyped option", mistype_option),
    Fault("the launcher is killed, and not restarted", lambda machine: machine.launcher.end("KILL")),
    Fault("the launcher is killed once", lambda machine: machine.launcher.signal("KILL"), is_fatal=False),
    Fault("the launcher is suspended", lambda machine: machine.launcher.signal("STOP")),
    Fault("the node is killed, and not restarted", lambda machine: machine.node.end("KILL")),
    Fault("the node is killed once", lambda machine: machine.node.signal("KILL"), is_fatal=False),
    LAUNCHER_STOPPED,
    NODE_SUSPENDED,
    Fault("the machine is switched off", Machine.switch_off),
)
