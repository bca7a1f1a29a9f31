"""What takes the disk, for `aios doctor`: each place where AIOS writes, its size and its bound."""

import math
import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from rich.filesize import decimal

from compute.pretrained import downloads
from p2p_aios.errors import AiosError
from p2p_aios.frames.folders import DAY_S, KEPT_S_MAX
from p2p_aios.node.config import NodeConfig, load_config
from p2p_aios.node.doctor.examination import Finding
from p2p_aios.system import disk
from p2p_aios.system.copies.folder import FOLDER_BYTES_MAX
from p2p_aios.system.support import is_linux
from p2p_aios.types.node_jobs import KEPT_DAYS

if TYPE_CHECKING:
    from testnet.folder.layout import Layout

LISTED_BYTES_MIN: Final = 10**5
KEPT: Final = "kept until you delete it"
OF_WORKERS: Final = "audit logs and the results of studies are kept, and the rest goes after use"
_RAY_FOLDER: Final = re.compile(r"aios-([0-9a-f]{16}|[0-9]+-[0-9a-f]{10})")
"""That of a testnet, or of a worker."""


class Place(NamedTuple):
    path: Path
    size_bytes: int
    bound: str
    """What limits it, in words."""


def survey_space(home: Path | None, config: Path | None) -> Iterator[Finding]:
    """List all places that take space, and warn once of each of their disks that is nearly full.

    config: the file of a node. Without it, the testnet in the current folder is listed.
    """
    listings = [_list_home(home), _list_kernels(), _list_models()]
    if config is not None:
        with suppress(AiosError):  # Another check has said what is wrong with the file.
            listings.append(_list_node(load_config(config)))
    if is_linux():  # Elsewhere, the package of testnets refuses to load.
        from testnet.folder.layout import DEFAULT_ROOT, SHORT_TEMPORARY, Layout

        if config is None:
            listings.append(_list_testnet(Layout(DEFAULT_ROOT)))
        listings.append(_list_ray(SHORT_TEMPORARY))
    places: list[Place] = []
    for listing in listings:
        with suppress(OSError):  # A folder that this user cannot read must not hide all findings.
            places += listing
    disks: dict[int, Path] = {}
    for place in places:
        if place.size_bytes >= LISTED_BYTES_MIN:
            size = decimal(place.size_bytes)
            yield Finding("space", "ok", f"{size} in {place.path}: {place.bound}")
        with suppress(OSError):
            disks.setdefault(place.path.stat().st_dev, place.path)
    for path in disks.values():
        if (free := disk.find_low_space(path)) is not None:
            detail = f"only {decimal(free)} are free on the disk of {path}"
            yield Finding("space", "warning", detail, "delete what you no longer need there")


def _list_home(home: Path | None) -> Iterator[Place]:
    bounds = {
        "arranged": f"a cache of at most {decimal(FOLDER_BYTES_MAX)}",
        "embeddings": f"a cache of at most {decimal(disk.EMBEDDING_BYTES_MAX)}",
        "hashes": f"a cache of at most {decimal(disk.HASH_BYTES_MAX)}",
        "calls": f"each job goes at most {KEPT_S_MAX // DAY_S} days after its last use",
        "outbox": "each transaction goes when it is final",
        "workers": OF_WORKERS,
    }
    for folder in _list_folders(home) if home else ():
        yield _measure(folder, bounds.get(folder.name, KEPT))


def _list_kernels() -> Iterator[Place]:
    """Numba uses a folder of its own if it is told to, or cannot write beside the code."""
    bound = f"compiled kernels, at most {decimal(disk.KERNEL_BYTES_MAX)} for each package"
    installed = Path(downloads.__file__).parents[1]
    yield Place(installed, sum(map(disk.measure_bytes, installed.rglob("*.nbc"))), bound)
    caches = os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache")
    shared = Path(os.environ.get("NUMBA_CACHE_DIR") or Path(caches, "numba"))
    yield _measure(shared, f"{bound}, and those of other programs")


def _list_models() -> Iterator[Place]:
    with suppress(ImportError):  # Another check has said that a package is missing.
        downloaded = decimal(sum(map(disk.measure_bytes, downloads.list_downloads())))
        bound = (
            f"pretrained models; {downloaded} were downloaded for the work of others, and go when "
            f"they pass {decimal(disk.DOWNLOAD_BYTES_MAX)}; the rest is {KEPT}"
        )
        yield _measure(downloads.find_cache(), bound)


def _list_testnet(layout: "Layout") -> Iterator[Place]:
    """Its nodes are alike, so they share their lines."""
    if not layout.plan_file.is_file():
        return
    yield _measure(layout.root, "the whole testnet, of which:")
    nodes = layout.root / "nodes"
    sizes: dict[tuple[str, str], int] = {}
    for folder in _list_folders(nodes):
        with suppress(AiosError):
            for place in _list_node(load_config(folder / "config.toml")):
                part = place.path.name, place.bound
                sizes[part] = sizes.get(part, 0) + place.size_bytes
    for (name, bound), size in sizes.items():
        yield Place(nodes / "*" / "data" / name, size, f"all nodes together; at each, {bound}")
    yield _measure(layout.logs, f"for each process, {_describe_logs()}")
    yield _measure(layout.root / "workers", OF_WORKERS)
    yield from _list_home(layout.home)


def _list_node(config: NodeConfig) -> Iterator[Place]:
    store, data = config.store, config.node.data
    days = store.keep_history_days or math.inf
    blocks = "all blocks" if days == math.inf else f"blocks for {days * 24:g} hours"
    states = f"{store.keep_blocks:,}" if store.keep_blocks else "all"
    bounds = {
        "chain": f"{blocks} (store.keep_history_days), and {states} states (store.keep_blocks)",
        "history": "indexes of the chain (rpc.history)",
        "journal": "votes go when their blocks are final",
        "blobs": f"at most {decimal(store.blob_quota_bytes)} (store.blob_quota_bytes), and "
        "half as much of encrypted blobs",
        "rounds": f"at most {decimal(store.round_quota_bytes)} (store.round_quota_bytes)",
    }
    if config.provider is not None:
        room = decimal(config.provider.room_gib << 30)
        bounds["columns"] = f"at most {room} (provider.room_gib)"
    if config.jobs is not None:
        room = decimal(config.jobs.disk_mib << 20)
        bounds["jobs"] = f"at most {room} (jobs.disk_mib), and each job for {KEPT_DAYS} days"
    for folder in _list_folders(data):
        yield _measure(folder, bounds.get(folder.name, KEPT))
    logs = sum(map(disk.measure_bytes, data.glob("gateway.log*")))
    yield Place(data / "gateway.log", logs, _describe_logs())


def _list_ray(temporary: Path) -> Iterator[Place]:
    bound = "the files of Ray, with 2 MiB of each log at most, deleted when it stops"
    if disk.is_in_memory(temporary):
        bound += "; this file system is memory, and no disk"
    for folder in _list_folders(temporary):
        with suppress(OSError):
            if _RAY_FOLDER.fullmatch(folder.name) and folder.lstat().st_uid == os.getuid():
                yield _measure(folder, bound)


def _list_folders(parent: Path) -> list[Path]:
    try:
        return sorted(path for path in parent.iterdir() if os.path.isdir(path))
    except OSError:
        return []


def _measure(path: Path, bound: str) -> Place:
    """The path itself may be a link to another disk."""
    return Place(path, disk.measure_bytes(Path(os.path.realpath(path))), bound)


def _describe_logs() -> str:
    return f"two files of about {decimal(disk.LOG_BYTES_MAX)} at most"
