"""The AUC from histograms of the log odds, which are refined until its error has a bound.

Only a positive and a negative row in the same bin have an unknown order. Such a pair counts half,
so the error is at most half the share of these pairs. In a bin of width 1 they are true ties.

Most of these bins hold one row, and show its label. So they are for a site's own rows at home, and
for version 1 of the algorithms. Later ones use `rank_sums`.
"""

from collections.abc import Iterable, Sequence
from decimal import Decimal
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

from compute.studies.algorithm import Asking
from compute.studies.scoring.questions import CountScores, ScoreSettings, ScoreSource

PAIRS_PER_UNKNOWN: Final = 1000
NEW_BINS: Final = 2048
"""The new bins of one class in one step, but a bin that is divided gets at least four."""
RANKING_STEPS_MAX: Final = 12
"""The first step settles 11 of 32 bits, and each further one at least 2."""
SHOWN_BINS: Final = 10


class ScoreBin(NamedTuple):
    scores: range
    negatives: int
    positives: int


class Ranking(NamedTuple):
    bins: Sequence[ScoreBin]
    """Those that have rows, in ascending order."""
    auc: tuple[Decimal, Decimal] | None
    """With its standard error."""


def rank_scores(
    settings: ScoreSettings, places: Iterable[int], source: ScoreSource
) -> Asking[dict[int, Ranking]]:
    """Rank the rows by the score of each of these classes."""
    curves: dict[int, list[ScoreBin]] = {}
    asked = dict.fromkeys(places, _divide(range(-(1 << 31), 1 << 31), NEW_BINS))
    while asked:
        edges = ((place, tuple(span.start for span in asked[place][1:])) for place in asked)
        counts = iter((yield CountScores(settings, tuple(edges), source)))
        for place, spans in asked.items():
            bins = (ScoreBin(span, next(counts), next(counts)) for span in spans)
            curves[place] = [part for part in bins if part.negatives or part.positives]
        asked = {place: finer for place in asked if (finer := _refine(curves[place]))}
    return {place: Ranking(bins, estimate_auc(bins)) for place, bins in curves.items()}


def estimate_auc(bins: Sequence[ScoreBin]) -> tuple[Decimal, Decimal] | None:
    """The AUC and its standard error (DeLong, DeLong and Clarke-Pearson 1988)."""
    _, negatives, positives = zip(*bins, strict=True)
    if min(sum(negatives), sum(positives)) < 2:
        return None
    auc, variance = _placements(positives, negatives)
    return auc, (variance + _placements(negatives, positives)[1]).sqrt()


def coarse_edges(bins: Sequence[ScoreBin]) -> tuple[int, ...]:
    """Deciles in which both classes weigh the same, so that rare positives get several bins."""
    negatives, positives = (max(1, rows) for rows in _sizes(bins))
    *below, whole = 0, *accumulate(b.negatives * positives + b.positives * negatives for b in bins)
    deciles = pairwise(SHOWN_BINS * weight // whole for weight in below)
    return tuple(
        b.scores.start for b, (low, high) in zip(bins[1:], deciles, strict=True) if low < high
    )


def _refine(bins: Sequence[ScoreBin]) -> list[range]:
    """Empty if the bound holds. Bins with a share of at most t² of all pairs each have at most t
    together (Cauchy-Schwarz), so it is enough to divide the others."""
    negatives, positives = _sizes(bins)
    unknown = {b: b.negatives * b.positives * PAIRS_PER_UNKNOWN for b in bins if len(b.scores) > 1}
    if sum(unknown.values()) <= negatives * positives:
        return []
    heavy = {b for b, pairs in unknown.items() if pairs * PAIRS_PER_UNKNOWN > negatives * positives}
    parts = max(4, NEW_BINS // len(heavy))
    return [span for b in bins for span in _divide(b.scores, parts if b in heavy else 1)]


def _divide(span: range, parts: int) -> list[range]:
    width = -(-len(span) // parts)
    return [span[start : start + width] for start in range(0, len(span), width)]


def _sizes(bins: Sequence[ScoreBin]) -> tuple[int, int]:
    return sum(part.negatives for part in bins), sum(part.positives for part in bins)


def _placements(own: Sequence[int], others: Sequence[int]) -> tuple[Decimal, Decimal]:
    """The mean share of the others that lie below an own row, and the variance of that mean."""
    rows, unit = sum(own), 2 * sum(others)
    below = [low + high for low, high in pairwise(accumulate(others, initial=0))]
    total, squares = (sum(n * b**k for n, b in zip(own, below, strict=True)) for k in (1, 2))
    scatter = Decimal(rows * squares - total**2) / (rows - 1)
    return Decimal(total) / (rows * unit), scatter / (rows * unit) ** 2
