"""Reads the output of `dqlite-ctl status`, and summarizes the requests of clients."""

import collections
import re
import statistics
from collections.abc import Sequence

from sick_member.clients import Request

ADDRESS = r"10\.0\.0\.\d:\d+"


def warnings_by_member(status: str) -> dict[str, str]:
    """Returns the warnings that name each address. One that begins with no address is about the members that have reported it, if it lists them."""
    named: dict[str, str] = collections.defaultdict(str)
    for reporters, text in re.findall(rf"^warning: ((?:{ADDRESS}(?:, |: ))*)(.*)", status, re.MULTILINE):
        for address in re.findall(f"^{ADDRESS}", text) or re.findall(ADDRESS, reporters) or re.findall(ADDRESS, text):
            named[address] += f"{text}\n"
    return dict(named)


def summarize(requests: Sequence[Request]) -> str:
    def durations(label: str, some: list[Request]) -> str:
        times_ms = [1000 * request.seconds for request in some] or [0]
        return f"{len(some)} {label}, median {statistics.median(times_ms):.0f} ms, longest {max(times_ms):.0f} ms"

    writes = [request for request in requests if request.client == "writer"]
    reads = [request for request in requests if request.client != "writer"]
    codes = collections.Counter(request.code for request in requests if request.code != 0)
    return f"{durations('writes', writes)}; {durations('reads', reads)}; errors {dict(codes) or 'none'}"
