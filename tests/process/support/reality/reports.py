"""What the product says on one machine. Call these functions in the network of the switch."""

import json
import re
import time
from typing import NamedTuple

from reality.client import request
from reality.machines import NODE_PORT, Machine
from web import samples


class Status(NamedTuple):
    """One call of `dqlite-ctl status`."""

    machine: Machine
    asked_at: float
    code: int
    text: str

    def __str__(self) -> str:
        return f"status on {self.machine} exited with {self.code}:\n{self.text}"

    def promises_failover(self) -> bool:
        return "\nfailover: yes\n" in self.text

    def holder(self) -> str | None:
        """Returns the address of the active machine."""
        found = re.search(r"^default +(10\S+)", self.text, re.MULTILINE)
        return found[1] if found else None

    def leader(self) -> str | None:
        found = re.search(r"^\d+ +(\S+) +voter +leader", self.text, re.MULTILINE)
        return found[1] if found else None

    def is_complete(self) -> bool:
        """Returns True if the program serves, and both other machines could take over."""
        has_two_waiters = re.search(r"^default .* 10\S+,10\S+$", self.text, re.MULTILINE) is not None
        return self.code == 0 and self.promises_failover() and has_two_waiters and self.text.count(", current") == 3


def status_of(machine: Machine) -> Status:
    asked_at = time.monotonic()
    done = machine.ctl("status")
    return Status(machine, asked_at, done.returncode, done.stdout)


def disagreement(machine: Machine) -> str:
    """Returns an empty text if the exit status, the line, dqlite_single, the page and the metrics give one answer."""
    status = status_of(machine)
    # The program may never have got far enough to create its database.
    table = machine.ctl("sql --json 'SELECT service FROM dqlite_single'", "dqlite-files")
    page = request(machine.host, NODE_PORT, "GET", "/")
    metrics = request(machine.host, NODE_PORT, "GET", "/metrics")
    if table.returncode != 0 or not page or not metrics:
        return f"the table, the page or the metrics are missing: {table.stdout}\n{status}"

    failover = {
        "line": status.promises_failover(),
        "page": "Failover: yes" in page,
        "metric": samples(metrics)["dqlite_failover_ready"] == 1,
    }
    failing = {
        "table": any(row["service"] == "failing" for row in json.loads(table.stdout or "[]")),
        "warning": "does not serve: " in status.text,
        "page": "is <b>failing</b>" in page,
        "metric": samples(metrics).get('dqlite_program_failing{name="default"}') == 1,
    }
    if len(set(failover.values())) > 1:
        return f"is there failover? {failover}\n{status}"
    if len(set(failing.values())) > 1:
        return f"is the service failing? {failing}\n{status}"
    if failing["table"] and (status.code == 0 or failover["line"]):
        return f"dqlite_single says that the service is failing, but {status}"
    return ""
