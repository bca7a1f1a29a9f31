"""Counts the processor cores that this process may use, on Linux."""

import os
from collections.abc import Iterator
from pathlib import Path


def count_cores(root: Path = Path("/")) -> int:
    """The cores of its affinity, but no more whole cores than its cgroups allow. At least 1."""
    return max(1, min([len(os.sched_getaffinity(0)), *_read_quotas(root)]))


def _read_quotas(root: Path) -> Iterator[int]:
    for version, group in list_groups("cpu", root):
        if version == 2:
            quota, _, period = read_setting(group / "cpu.max").partition(" ")
        else:
            quota = read_setting(group / "cpu.cfs_quota_us")
            period = read_setting(group / "cpu.cfs_period_us")
        if quota.isdecimal() and period.isdecimal():
            yield int(quota) // int(period)


def list_groups(controller: str, root: Path) -> Iterator[tuple[int, Path]]:
    """List the cgroups of this process and all above them, each as its version and its folder."""
    mount = root / "sys/fs/cgroup"
    for line in read_setting(root / "proc/self/cgroup").splitlines():
        _, controllers, name = line.split(":", 2)
        own = Path(name.lstrip("/"))
        for group in (own, *own.parents):
            if not controllers:
                yield 2, mount / group
            elif controller in controllers.split(","):
                yield 1, mount / controller / group


def read_setting(file: Path) -> str:
    """Read a file of the kernel. Empty if this system lacks it."""
    try:
        return file.read_text().strip()
    except OSError:
        return ""
