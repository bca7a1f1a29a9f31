"""The partial likelihood with Efron's ties: its derivatives, and each row's score residual.

Source: Therneau and Grambsch (2000), chapters 3, 4 and 7. A row has the weight w and the risk
w exp(xβ). At an event time, R sums risk × (1, x) over the rows at risk, and D over the d events.
Event number l of them has their mean weight, and is compared with R − D l/d.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s, Int64s
from compute.studies.kinds.survival.cox import SumCox
from compute.studies.kinds.survival.cox_ranges import add_at
from compute.studies.kinds.survival.cox_risk_sets import CoxModel, RowsAtRisk, risk_sets_of
from compute.studies.kinds.survival.ties import OnTiedTimes
from compute.studies.regression.newton import derivatives_layout, pack_derivatives
from compute.studies.regression.robust import ChunkScores, meat_layout, sum_meat
from compute.studies.ring import SumLayout
from compute.studies.rows import CHUNK_ROWS, SiteRows

TABLE_CELLS_MAX: Final = 1 << 23
"""Event times × (coefficients + 10) at one site. Beyond it, a plain model holds no such table."""


class EfronSums:
    """What the likelihood needs of each event time of a site, at given coefficients."""

    def __init__(self, model: CoxModel, coefficients: Sequence[float], rows: SiteRows) -> None:
        self.sets, self._beta = risk_sets_of(model, rows), np.array(coefficients)
        risk, tied = self.sets.add_up(3 + model.width, self._values)
        counts, self._weight, self._total = tied[0].astype(np.int64), tied[1], risk[2]
        risk[3:] /= self._total
        tied[2:] /= self._total
        self._r, self._d = risk[3:], tied[3:]
        # Event l is compared with the total risk / q, and with the mean q r − s d of the terms.
        sums = _sum_shares(counts, tied[2])
        sums *= self._weight / counts
        self._log_q, self._q, self._s, self._qq, self._qs, self._ss = sums

    def derivatives(self, factors: Float64s) -> tuple[float, Float64s, Float64s]:
        """Find log-likelihood, gradient and information, with a factor for each event time."""
        hazard_of = self.sets.while_at_risk((factors * self._q / self._total)[None])
        relief, r, d = factors * self._s / self._total, self._r, self._d
        mixed = (r * (factors * self._qs)) @ d.T
        information = mixed + mixed.T - (r * (factors * self._qq)) @ r.T
        information -= (d * (factors * self._ss)) @ d.T
        observed = np.zeros(len(self._beta))
        for part in self.sets.read():
            (hazard,), times = hazard_of(part), part.event_times
            hazard[part.events] -= relief[times]
            information += (part.x * (self._risks(part) * hazard)) @ part.x.T
            observed += part.x @ (part.events * part.weights * factors[part.stop - 1])
        expected = r @ (factors * self._q) - d @ (factors * self._s)
        denominators = factors @ (self._weight * np.log(self._total) - self._log_q)
        return float(observed @ self._beta - denominators), observed - expected, information

    def scores(self) -> Iterator[ChunkScores]:
        """Give each row's score residual, times its weight."""
        r, d, total = self._r, self._d, self._total
        sums_of = self.sets.while_at_risk(np.vstack([self._q, self._qq * r - self._qs * d]) / total)
        relief = np.vstack([self._s, self._qs * r - self._ss * d]) / total
        means = (self._q * r - self._s * d) / self._weight
        for part in self.sets.read(with_persons=True):
            sums, events, times = sums_of(part), part.events, part.event_times
            sums[:, events] -= relief[:, times]
            scores = self._risks(part) * (sums[1:] - sums[0] * part.x)
            scores[:, events] += part.weights[events] * (part.x[:, events] - means[:, times])
            yield ChunkScores(scores.T, part.persons)

    def _risks(self, part: RowsAtRisk) -> Float64s:
        return np.asarray(part.weights * np.exp(self._beta @ part.x))

    def _values(self, part: RowsAtRisk) -> Float64s:
        risks = self._risks(part)
        return np.vstack([np.ones_like(risks), part.weights, risks, risks * part.x])


def _sum_shares(counts: Int64s, tied: Float64s) -> Float64s:
    """Sum log q, q, s, q², qs and s² over each time's events. tied: their share of its risk."""
    sums, ends, events = np.zeros((6, len(counts))), counts.cumsum(), int(counts.sum())
    for first in range(0, events, CHUNK_ROWS):
        numbers = np.arange(first, min(events, first + CHUNK_ROWS))
        times = ends.searchsorted(numbers, "right")
        shares = (ends[times] - 1 - numbers) / counts[times]
        q = 1 / (1 - shares * tied[times])
        s = shares * q
        add_at(sums, times, np.array([np.log(q), q, s, q * q, q * s, s * s]))
    return sums


def avoids_tables(model: CoxModel, rows: SiteRows) -> bool:
    """Tell whether a site has so many event times that running sums must do, and can."""
    cells = risk_sets_of(model, rows).count * (model.width + 10)
    return model.is_plain and cells > TABLE_CELLS_MAX


@dataclass(frozen=True, slots=True)
class SumPartialLikelihood:
    TAG = "SumPartialLikelihood"

    model: CoxModel
    coefficients: tuple[float, ...]

    @property
    def layout(self) -> SumLayout:
        return derivatives_layout(self.model.width)

    @np.errstate(all="ignore")
    def measure(self, rows: SiteRows) -> Sequence[int]:
        model = self.model
        if avoids_tables(model, rows):
            running = SumCox(model.follow_up, model.design, self.coefficients)
            return OnTiedTimes(running, model.follow_up.time, model.tolerance).measure(rows)
        sums = EfronSums(model, self.coefficients, rows)
        return pack_derivatives(*sums.derivatives(np.ones(sums.sets.count)))


@dataclass(frozen=True, slots=True)
class SumCoxScores:
    """The meat of the sandwich of Lin and Wei (1989)."""

    TAG = "SumCoxScores"

    model: CoxModel
    coefficients: tuple[float, ...]

    @property
    def layout(self) -> SumLayout:
        return meat_layout(self.model.width)

    def measure(self, rows: SiteRows) -> list[int]:
        sums = EfronSums(self.model, self.coefficients, rows)
        return sum_meat(sums.scores, self.model.width, self.model.person is not None)
