"""Refuses a model that is too large for this machine, or for what its operator has allowed."""

import os
import shutil
from pathlib import Path
from typing import Final

from rich.filesize import decimal

from compute.exact.transformer.architecture import unsupported
from p2p_aios.errors import Trait, Unavailable
from p2p_aios.system.cores import list_groups, read_setting

WORKING_BYTES: Final = 500 * 10**6
"""Beside the weights: for the program, the tensor that is being loaded, and a short chat."""


def memory_bytes(root: Path = Path("/")) -> int:
    """Find the memory of the machine, within the limits of this process's cgroups."""
    limits = [
        read_setting(group / ("memory.max" if version == 2 else "memory.limit_in_bytes"))
        for version, group in list_groups("memory", root)
    ]
    physical = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return min([physical, *(int(limit) for limit in limits if limit.isdecimal())])


def check_parameters(parameters: int, parameters_max: int | None) -> None:
    """Raises Invalid(`pretrained_unsupported`)."""
    if parameters_max is not None and parameters > parameters_max:
        raise unsupported(
            f"it has more than {parameters_max:,} parameters; an operator can allow a larger model "
            "by its own name, in place of OWNER/*"
        )


def check_memory(weights_bytes: int) -> None:
    """Raises Unavailable(`memory_exhausted`). What other programs use just now does not count."""
    # A small model is not refused for the program's memory: the program runs already.
    needed = weights_bytes + min(weights_bytes, WORKING_BYTES)
    if needed > (present := memory_bytes()):
        raise Unavailable(
            "memory_exhausted",
            f"this model needs at least {decimal(needed)} of memory, and this machine "
            f"allows {decimal(present)}; choose a smaller or more quantized model",
            Trait.FULL,
            needed_bytes=needed,
        )


def check_disk(folder: Path, needed: int) -> None:
    """Raises Unavailable(`disk_full`). The folder need not exist yet."""
    existing = next(place for place in (folder, *folder.parents) if place.exists())
    disk = shutil.disk_usage(existing)
    if disk.total and needed > disk.free:  # Some network disks tell no sizes.
        raise Unavailable(
            "disk_full",
            f"the download needs {decimal(needed)}, and {existing} has "
            f"{decimal(disk.free)} free; delete some files, or set HF_HUB_CACHE",
        )
