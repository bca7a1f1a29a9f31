"""What a scan is asked for, and its result. A node and its reporter exchange them as JSON.

This module loads no large library, so that the node stays small.
"""

from dataclasses import dataclass
from enum import StrEnum


class Activity(StrEnum):
    """Two ways to read "not active for five years"."""

    SPEND = "spend"
    """Only spending counts. This is the rule of AIOS: otherwise, anybody could end the dormancy of
    old coins by sending a little bitcoin to their addresses."""
    ANY = "any"
    """Receiving counts too."""


@dataclass(frozen=True, slots=True)
class ReportOrder:
    date_s: int
    """The target is the first block with at least this median time, in seconds since 1970."""
    depth_blocks: int
    """How many later blocks the target must have."""
    folder: str
    """For unfinished scans, and for what was found."""
    snapshots: str
    """Folder with the snapshots of Bitcoin Core."""
    blocks: str
    """Folder with block files, or empty."""
    core: str
    """URL of a running Bitcoin Core, or empty."""
    cookie: str
    """Its file `.cookie`, or empty."""
    processes: int = 2
    network: str = ""
    """Network that the blocks must be of, such as `main`. Empty: any."""


@dataclass(frozen=True, slots=True)
class BitcoinReport:
    height: int
    block_hash: str
    """Hexadecimal, as people write it."""
    dormant_sat: int
