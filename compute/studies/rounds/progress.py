"""What the submitter sees of a running training. It travels with the answers, encrypted."""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from compute.studies.rounds.training import RoundMetric
from compute.studies.sealing import open_box, seal_box
from p2p_aios.errors import Invalid

TEXT_BYTES: Final = 400
"""Each is padded to this, so that its length tells nothing."""
METRICS_MAX: Final = 6


@dataclass(frozen=True, slots=True)
class RoundProgress:
    finished: int
    rounds: int
    metrics: tuple[tuple[int, str, str, float], ...]
    """Round, phase, name and value of some of the latest. The names are not escaped."""


def seal_progress(
    finished: int, rounds: int, latest: Sequence[RoundMetric], result_key: bytes, seed: bytes
) -> bytes:
    shown = [[*row[:3], float(f"{row.value:.5g}")] for row in latest if row.value is not None]
    # The values of a list come last, so that they do not crowd out the others.
    shown = sorted(shown, key=lambda row: str(row[2]).endswith("]"))[:METRICS_MAX]
    while len(text := json.dumps([finished, rounds, shown]).encode()) > TEXT_BYTES:
        shown.pop()
    return seal_box(text.ljust(TEXT_BYTES), [result_key], seed)


def open_progress(sealed: bytes, secret: bytes) -> RoundProgress | None:
    """None if there is none, or a site has sent something else."""
    try:
        finished, rounds, rows = json.loads(open_box(sealed, secret))
        metrics = ((int(at), str(phase), str(name), float(it)) for at, phase, name, it in rows)
        return RoundProgress(int(finished), int(rounds), tuple(metrics))
    except Invalid, OverflowError, RecursionError, TypeError, ValueError:
        return None
