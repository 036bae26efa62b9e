"""Measures what a system spends: processor time, and what its nodes send to each other."""

import os
import pathlib
import re
import subprocess
import typing


class Spent(typing.NamedTuple):
    processor_us: float
    messages: float  # number of TCP segments with data
    sent_bytes: float
    syncs: float

    def since(self, earlier):
        return Spent(*(now - before for now, before in zip(self, earlier)))

    def each(self, count):
        return Spent(*(value / max(1, count) for value in self))


def spent(subject):
    """Returns the costs so far. The processor time includes that of clients, since clients of the extension
    run in its nodes."""
    ticks = 0
    for process in subject.processes():
        fields = pathlib.Path(f"/proc/{process.pid()}/stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return Spent(ticks * 1e6 / os.sysconf("SC_CLK_TCK"), *_traffic(subject), subject.syncs() or 0)


def machine_ticks():
    """Returns the ticks of all processors so far: those that the host of a virtual machine has taken away, and all."""
    ticks = [int(word) for word in pathlib.Path("/proc/stat").read_text().split()[1:9]]
    return ticks[7], sum(ticks)


def _traffic(subject):
    """Returns segments and bytes that the nodes sent to each other over connections that are still open."""
    nodes = {node.pid() for node in subject.nodes}
    listing = subprocess.run(["ss", "-tinpHO", "state", "established"], check=True, capture_output=True, text=True).stdout
    sockets = [(line.split()[2], line.split()[3], int(owner[1]), line) for line in listing.splitlines()
               if (owner := re.search(r"pid=(\d+)", line))]
    of_nodes = {own for own, _, pid, _ in sockets if pid in nodes}
    lines = [line for _, peer, pid, line in sockets if pid in nodes and peer in of_nodes]
    return [sum(int(found[1]) for line in lines if (found := re.search(rf"\b{field}:(\d+)", line)))
            for field in ("data_segs_out", "bytes_sent")]
