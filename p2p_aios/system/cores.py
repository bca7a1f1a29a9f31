"""Counts the processor cores that this process may use, on Linux."""

import os
from collections.abc import Iterator
from pathlib import Path


def count_cores(root: Path = Path("/")) -> int:
    """The cores of its affinity, but no more whole cores than its cgroups allow. At least 1."""
    return max(1, min([len(os.sched_getaffinity(0)), *_read_quotas(root)]))


def _read_quotas(root: Path) -> Iterator[int]:
    """The quotas of its groups and of all groups above them, in cgroups of version 2 and 1."""
    mount = root / "sys/fs/cgroup"
    for line in _read(root / "proc/self/cgroup").splitlines():
        _, controllers, name = line.split(":", 2)
        own = Path(name.lstrip("/"))
        for group in (own, *own.parents):
            if not controllers:
                quota, _, period = _read(mount / group / "cpu.max").partition(" ")
            elif "cpu" in controllers.split(","):
                quota = _read(mount / "cpu" / group / "cpu.cfs_quota_us")
                period = _read(mount / "cpu" / group / "cpu.cfs_period_us")
            else:
                break
            if quota.isdecimal() and period.isdecimal():
                yield int(quota) // int(period)


def _read(file: Path) -> str:
    try:
        return file.read_text().strip()
    except OSError:
        return ""
