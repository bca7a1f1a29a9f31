"""How a worker was last started, so that `aios worker status` needs none of its options."""

import json
import os
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Final

from p2p_aios.crypto.keys import format_address
from p2p_aios.system.files import replace_file
from p2p_aios.units import Address

START_FILE: Final = "start.json"


@dataclass(frozen=True, slots=True)
class WorkerStart:
    address: str
    url: str | None = None
    """Of its first node."""
    ca_file: str | None = None
    threads: int | None = None


def note_start(
    folder: Path, address: Address, url: str | None, ca_file: Path | None, threads: int | None
) -> None:
    """A full disk must not keep the worker from its duties."""
    authorities = os.path.abspath(ca_file) if ca_file else None
    start = WorkerStart(format_address(address), url, authorities, threads)
    with suppress(OSError):
        replace_file(folder / START_FILE, json.dumps(asdict(start)).encode())


def read_start(folder: Path) -> WorkerStart | None:
    try:
        return WorkerStart(**json.loads((folder / START_FILE).read_bytes()))
    except OSError, ValueError, TypeError:
        return None
