"""A directed graph with labeled edges, and the search for a short cycle."""

import bisect
import collections
import graphlib
from collections.abc import Iterable
from typing import NamedTuple

SEARCHED_VERTICES = 20  # each search for a shorter cycle may visit the whole graph


class Edge(NamedTuple):
    source: int
    target: int
    label: str


class Graph:
    """Vertices are numbers from 0. Negative numbers are the moments that `add_time_order` uses."""

    def __init__(self) -> None:
        self._edges: dict[int, dict[int, str]] = collections.defaultdict(dict)
        self._moments = 0

    def copy(self) -> "Graph":
        graph = Graph()
        graph._edges.update((source, dict(targets)) for source, targets in self._edges.items())
        graph._moments = self._moments
        return graph

    def add(self, source: int, target: int, label: str) -> None:
        if source != target:
            self._edges[source].setdefault(target, label)

    def add_time_order(self, ends: Iterable[tuple[int, int]], begins: Iterable[tuple[int, int]], label: str) -> None:
        """Connects each (time, vertex) of `ends` to each later one of `begins`. The paths lead through a chain of moments,
        because the number of direct edges would be quadratic."""
        times = []
        moments: list[int] = []
        for time, vertex in sorted(ends):
            self._moments += 1
            moment = -self._moments
            self.add(vertex, moment, label)
            if moments:
                self.add(moments[-1], moment, label)
            times.append(time)
            moments.append(moment)

        for time, vertex in begins:
            if earlier := bisect.bisect_left(times, time):
                self.add(moments[earlier - 1], vertex, label)

    def find_cycle(self) -> list[Edge]:
        """Returns a short cycle, or an empty list if the graph has none."""
        try:
            graphlib.TopologicalSorter(self._edges).prepare()
        except graphlib.CycleError as error:
            vertices = [vertex for vertex in error.args[1] if vertex >= 0]
            step = len(vertices) // SEARCHED_VERTICES + 1
            return min(map(self._shortest_cycle, vertices[::step]), key=len)
        return []

    def _shortest_cycle(self, start: int) -> list[Edge]:
        """Searches breadth first. A chain of moments counts as one edge."""
        reached_by: dict[int, Edge] = {}
        queue = collections.deque([start])
        while start not in reached_by:
            vertex = queue.popleft()
            source = vertex if vertex >= 0 else reached_by[vertex].source
            for target, label in self._edges.get(vertex, {}).items():
                if target in reached_by:
                    continue
                reached_by[target] = Edge(source, target, label)
                if target < 0:
                    queue.appendleft(target)
                else:
                    queue.append(target)

        cycle = [reached_by[start]]
        while cycle[-1].source != start:
            cycle.append(reached_by[cycle[-1].source])
        return cycle[::-1]
