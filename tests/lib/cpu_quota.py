"""Throttles processes as a container's CPU limit does. It needs root, and the controller `cpu` of either version of cgroups."""

import contextlib
import os
import pathlib
import subprocess
import tempfile
from collections.abc import Iterator, Sequence

CGROUPS = pathlib.Path("/sys/fs/cgroup")
PERIOD_US = 100_000  # as in Docker and Kubernetes
BUSY_LOOP = "while kill -0 $PPID 2>/dev/null; do :; done"  # ends with the process that has started it


@contextlib.contextmanager
def busy_process() -> Iterator[int]:
    """Yields the ID of a process that uses all the processor time that it gets."""
    with subprocess.Popen(["sh", "-c", BUSY_LOOP]) as process:
        try:
            yield process.pid
        finally:
            process.kill()


def _find_groups() -> tuple[pathlib.Path, pathlib.Path] | None:
    """Returns the group of this process, and the group below which one with a quota can be created."""
    paths = {controllers: path.lstrip("/") for _, controllers, path in
             (line.split(":", 2) for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())}
    for controllers, path in paths.items():
        if "cpu" in controllers.split(","):
            return CGROUPS / controllers / path, CGROUPS / controllers / path

    # In version 2, a group that has processes cannot pass the controller on.
    own = CGROUPS / paths.get("", "")
    for group in (own, *own.parents):
        control = group / "cgroup.subtree_control"
        if control.exists() and "cpu" in control.read_text().split():
            return own, group
    return None


def can_limit_cpu() -> bool:
    groups = _find_groups()
    return groups is not None and all(os.access(group / "cgroup.procs", os.W_OK) for group in groups)


@contextlib.contextmanager
def exhausted_cpu_quota(pids: Sequence[int], percent: float) -> Iterator[None]:
    """Gives child processes this share of one processor, together with a busy process that uses it up at the start of each period."""
    groups = _find_groups()
    assert groups, "no cgroup has the controller cpu"
    own, parent = groups

    with contextlib.ExitStack() as undo:
        group = pathlib.Path(tempfile.mkdtemp(prefix="dqlite-test-", dir=parent))
        undo.callback(group.rmdir)

        quota_us = round(PERIOD_US * percent / 100)
        if (group / "cpu.max").exists():
            (group / "cpu.max").write_text(f"{quota_us} {PERIOD_US}")
        else:
            (group / "cpu.cfs_period_us").write_text(str(PERIOD_US))
            (group / "cpu.cfs_quota_us").write_text(str(quota_us))

        for pid in (*pids, undo.enter_context(busy_process())):
            (group / "cgroup.procs").write_text(str(pid))
            undo.callback((own / "cgroup.procs").write_text, str(pid))
        yield
