"""What the logs of nodes and of `ping` say, and the invariants that follow from logs alone.

All hosts share the clock of the machine. So times from different logs can be compared. They are
seconds since 1970.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final

_BLOCK: Final = re.compile(
    r"^(?P<time>\S+ \S+) I \S+ block height=(?P<height>\d+) .*?hash=(?P<hash>\w+) "
    r"tx=(?P<tx>\d+) .*?lag_ms=(?P<lag>-?\d+)\b.*\n",
    re.MULTILINE,
)
_ECHO: Final = re.compile(r"icmp_seq=(\d+) .*time=([\d.]+) ms")
EDGES_S_MAX: Final = 1.0
"""Time before the first block and after the last that a rate leaves out: an interval each."""
VOTED_TWICE: Final = "voted twice in one view"
"""What a validator logs when it finds evidence, before it submits it."""


@dataclass(frozen=True, slots=True)
class LoggedBlock:
    """A block, as one node has finalized it."""

    height: int
    hash: str
    """Its first 16 hex digits."""
    transactions: int
    final_s: float
    """When the node had it on disk."""
    lag_ms: int
    """Time from its timestamp to `final_s`."""

    @property
    def timestamp_s(self) -> float:
        return self.final_s - self.lag_ms / 1000


def read_blocks(log: str) -> list[LoggedBlock]:
    """In the order of the log. A line that is not complete is left out."""
    return [
        LoggedBlock(
            int(line["height"]),
            line["hash"],
            int(line["tx"]),
            datetime.fromisoformat(line["time"]).replace(tzinfo=UTC).timestamp(),
            int(line["lag"]),
        )
        for line in _BLOCK.finditer(log)
    ]


def read_echoes(log: str) -> tuple[list[float], int]:
    """The round trips in ms, and how many requests before the last answered one got no answer."""
    echoes = {int(number): float(ms) for number, ms in _ECHO.findall(log)}
    return list(echoes.values()), max(echoes, default=0) - len(echoes)


def find_forks(logs: Mapping[str, str]) -> list[str]:
    """Heights with different blocks: on two hosts, or on one before and after a restart."""
    hashes: dict[int, dict[str, str]] = {}
    for host, log in logs.items():
        for block in read_blocks(log):
            hashes.setdefault(block.height, {}).setdefault(block.hash, host)
    return [
        f"height {height}: {', '.join(f'{block} on {host}' for block, host in blocks.items())}"
        for height, blocks in sorted(hashes.items())
        if len(blocks) > 1
    ]


def find_lines(logs: Mapping[str, str], words: str) -> list[str]:
    """The lines with these words, each after the name of its host."""
    return [
        f"{host}: {line.strip()}"
        for host, log in logs.items()
        for line in log.splitlines()
        if words in line
    ]


def final_per_s(blocks: Sequence[LoggedBlock], from_s: float, to_s: float) -> float:
    """Transactions per second, between the first and the last block that became final in this time.

    With whole blocks, the rate does not depend on where between two blocks the time ends. But a
    stall at either end counts.
    """
    inside = [block for block in blocks if from_s <= block.final_s <= to_s]
    if len(inside) < 2 or inside[-1].final_s - inside[0].final_s < (to_s - from_s) / 2:
        return sum(block.transactions for block in inside) / (to_s - from_s)
    took_s = max(inside[-1].final_s - inside[0].final_s, to_s - from_s - EDGES_S_MAX)
    return sum(block.transactions for block in inside[1:]) / took_s
