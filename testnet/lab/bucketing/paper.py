"""The paper's results: mean accuracies of three runs with different seeds, in percent.

They are calculated from the curves that the authors published with their code. The paper shows them
as figure 3.
"""

from typing import Final

from testnet.lab.bucketing.attackers import ATTACKS
from testnet.lab.bucketing.setting import Run

PUBLISHED_SEEDS: Final = 3
_ROWS: Final = """
Krum  0 0    27.48  1.00 38.07 36.63 77.29
Krum  0 0.9   9.85  1.08 37.00  9.99 11.37
Krum  2 0    41.82 23.08 54.61 55.61 62.71
Krum  2 0.9  26.98 43.79 64.62 41.62 10.19
CM    0 0    37.59 33.53 68.73 49.79 75.30
CM    0 0.9  44.63 46.69 54.56 32.13  9.93
CM    2 0    51.10 52.42 79.32 65.35 89.01
CM    2 0.9  60.29 71.51 82.72 59.91 39.20
RFA   0 0    69.68 91.13 79.45 16.35 63.05
RFA   0 0.9  84.17 96.21 86.36 11.28 11.37
RFA   2 0    88.26 92.22 91.55 90.94 91.71
RFA   2 0.9  96.97 97.61 97.34 96.21 68.76
CClip 0 0    75.49 91.78 92.13 92.28 91.50
CClip 0 0.9  97.77 97.80 97.87 97.83 98.19
CClip 2 0    91.99 92.49 93.03 93.00 91.93
CClip 2 0.9  97.85 97.85 97.95 97.87 98.13
"""
"""Rule, bucket size, momentum, and the accuracy under each attack, in the order of ATTACKS."""
_TABLE: Final = {
    (rule, bucket != "0", momentum != "0"): dict(zip(ATTACKS, map(float, found), strict=True))
    for rule, bucket, momentum, *found in map(str.split, _ROWS.strip().splitlines())
}


def published_percent(run: Run) -> float | None:
    """None for what the paper does not contain."""
    row = _TABLE.get((run.rule, run.has_buckets, run.has_momentum))
    return None if row is None else row[run.attack]
