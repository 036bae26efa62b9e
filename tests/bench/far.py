"""A network namespace for a node that is far away, behind a link that delays every packet.

The link is a tunnel with this process in the middle. It needs nothing of the kernel but /dev/net/tun.
The other nodes form a majority without any delay, so a commit takes one round trip less than in cluster.sh, which delays all links.
"""

import collections
import contextlib
import fcntl
import os
import select
import socket
import statistics
import struct
import subprocess
import threading
import time

from process import Process

TUNSETIFF = 0x400454CA
IFF_TUN_WITHOUT_HEADER = 0x0001 | 0x1000


class FarNetwork:
    here = "10.77.0.1"
    there = "10.77.0.2"

    def __init__(self, round_trip_ms):
        self._delay = round_trip_ms / 2000
        self._holder = holder = Process("unshare", "--net", "sh", "-c", "echo ready; exec cat")
        # Command prefix that runs a program in this network.
        self.enter = ("nsenter", f"--net=/proc/{holder.pid()}/ns/net")
        ends = [self._tunnel("here0"), self._tunnel("there0")]
        run("ip", "link", "set", "there0", "netns", holder.pid())
        for device, own, other, before in (("here0", self.here, self.there, ()), ("there0", self.there, self.here, self.enter)):
            run(*before, "ip", "address", "add", own, "peer", other, "dev", device)
            run(*before, "ip", "link", "set", device, "up")
        run(*self.enter, "ip", "link", "set", "lo", "up")
        threading.Thread(target=self._carry, args=ends, daemon=True).start()

    def measure_round_trip_us(self):
        """Returns what a round trip takes, with the time of this process: a refused connection is one."""
        def once():
            with socket.socket() as probe:
                begin = time.monotonic()
                probe.connect_ex((self.there, 1))
                return 1e6 * (time.monotonic() - begin)
        return statistics.median(once() for _ in range(30))

    def end(self):
        run("ip", "link", "delete", "here0")
        self._holder.kill()

    @staticmethod
    def _tunnel(name):
        end = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN_WITHOUT_HEADER))
        return end

    def _carry(self, here, there):
        with contextlib.suppress(OSError):  # until the network over there is gone
            self._carry_packets(here, there)

    def _carry_packets(self, here, there):
        waiting = collections.deque()  # (when it is due, to which end, packet), in order
        while True:
            timeout = max(0, waiting[0][0] - time.monotonic()) if waiting else None
            for end in select.select([here, there], [], [], timeout)[0]:
                waiting.append((time.monotonic() + self._delay, there if end == here else here, os.read(end, 65536)))
            while waiting and waiting[0][0] <= time.monotonic():
                _, end, packet = waiting.popleft()
                os.write(end, packet)


def run(*command):
    subprocess.run([str(word) for word in command], check=True)
