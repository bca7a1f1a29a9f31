"""The log-rank test of equal hazards: on the pooled rows, and within sites and strata."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from itertools import pairwise
from operator import mul
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s, Int64s
from compute.studies.algorithm import Asking
from compute.studies.distributions import chi2_p
from compute.studies.kinds.survival.cox_strata import CoxStrata
from compute.studies.kinds.survival.moves import ENTERED, EVENT, CountMoves
from compute.studies.regression.newton import (
    SymmetricSolver,
    derivatives_layout,
    dot,
    pack_derivatives,
    read_derivatives,
)
from compute.studies.result import ResultTable
from compute.studies.ring import SumLayout
from compute.studies.rows import RowChunk, SiteRows

_KINDS: Final = 1 + ENTERED


def log_rank(deaths: Sequence[Sequence[int]], at_risk: Sequence[Sequence[int]]) -> ResultTable:
    """Test the pooled life table. Both arguments are (groups, lines)."""
    risks = [list(map(Decimal, counts)) for counts in at_risk]
    hazards, spreads, everybody = [], [], [Decimal(sum(n) or 1) for n in zip(*risks, strict=True)]
    for died, rows in zip(map(sum, zip(*deaths, strict=True)), everybody, strict=True):
        hazards.append(died / rows)
        spreads.append(died * (rows - died) / (rows**2 * (rows - 1 or 1)))
    excess, covariance = [], []
    for place, risk in enumerate(risks):
        excess.append(sum(deaths[place]) - dot(risk, hazards))
        weights = list(map(mul, risk, spreads))
        covariance.append([-dot(weights, other) for other in risks[: place + 1]])
        covariance[place][place] += dot(weights, everybody)
    return tabulate_test(excess, covariance)


def tabulate_test(
    excess: Sequence[Decimal],
    covariance: Sequence[Sequence[Decimal]],
    floor: Decimal = Decimal("1e-30"),
) -> ResultTable:
    """excess: each group's observed minus expected events. floor: a variance that counts as 0."""
    solver = SymmetricSolver(covariance, [floor] * len(excess))
    statistic = round(solver.square(excess), 30)
    p = float(chi2_p(statistic, solver.rank)) if solver.rank else None
    return ResultTable(("statistic", "df", "p_value"), [(float(statistic), solver.rank, p)])


def stratified_log_rank(table: CountMoves, strata: CoxStrata) -> Asking[ResultTable]:
    """Compare the groups within each stratum of each site."""
    sums = read_derivatives((yield SumLogRank(table, strata)), len(table.groups))
    rounding = Decimal("1e-11") * (1 + max(row[-1] for row in sums.information))
    return tabulate_test(sums.gradient, sums.information, rounding)


@dataclass(frozen=True, slots=True)
class SumLogRank:
    """Observed minus expected events, and their covariance. A site's life tables stay at home."""

    TAG = "SumLogRank"

    table: CountMoves
    strata: CoxStrata

    @property
    def layout(self) -> SumLayout:
        return derivatives_layout(len(self.table.groups))

    def measure(self, rows: SiteRows) -> list[int]:
        groups = len(self.table.groups)
        excess, covariance = np.zeros(groups), np.zeros((groups, groups))
        for moves in self._life_tables(rows):
            change = moves[..., ENTERED] - moves[..., :ENTERED].sum(axis=2)
            at_risk, events = change.cumsum(axis=1) - change, moves[..., EVENT]
            everybody, died = at_risk.sum(axis=0).clip(1), events.sum(axis=0)
            shares = at_risk / everybody
            spreads = died * (everybody - died) / (everybody - 1).clip(1)
            excess += (events - shares * died).sum(axis=1)
            pairs = (shares * spreads) @ shares.T
            covariance += np.diag(pairs.sum(axis=1)) - pairs
        return pack_derivatives(0.0, excess, covariance)

    def _life_tables(self, rows: SiteRows) -> Iterator[Float64s]:
        """(groups, lines, kinds) for each stratum in turn. Only occupied cells are held."""
        cells, counts = np.zeros(0, np.int64), np.zeros(0)
        for more in rows.chunks.map(self._find_cells):
            cells, places = np.unique(np.append(cells, more), return_inverse=True)
            counts = np.bincount(places, np.append(counts, np.ones(len(more)))).astype(float)
        groups, lines, _ = self.table.shape
        strata, cells = np.divmod(cells, groups * lines * _KINDS)
        for start, stop in pairwise([*np.unique(strata, return_index=True)[1], len(cells)]):
            moves = np.zeros((groups, lines, _KINDS))
            moves.flat[cells[start:stop]] = counts[start:stop]
            yield moves

    def _find_cells(self, chunk: RowChunk) -> Int64s:
        groups, lines, _ = self.table.shape
        codes, entries, exits, kinds = self.table.place(chunk)
        first = (self.strata.of(chunk) * groups + codes) * lines
        return np.append((first + entries) * _KINDS + ENTERED, (first + exits) * _KINDS + kinds)
