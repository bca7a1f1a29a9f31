"""The estimators of Kaplan and Meier (1958) and of Aalen and Johansen (1978), and the median."""

from collections.abc import Iterable, Iterator, Sequence, Set
from dataclasses import dataclass, replace
from decimal import Decimal, localcontext
from typing import Final

from compute.studies.distributions import Z_95
from compute.studies.kinds.survival.life_table import key_of
from compute.studies.kinds.survival.moves import Moves, add_moves
from compute.studies.kinds.survival.ties import TOLERANCE

_DIGITS: Final = 24
"""Enough for a float. The interval of a median takes a logarithm for each time of an event."""


@dataclass(frozen=True, slots=True)
class CurveLine:
    """A line of a group's life table."""

    time: float
    before: Moves
    after: Moves
    """All moves so far, without and with those of this line."""
    estimate: Decimal
    """Survival or cumulative incidence, after the events of this line."""
    variance: Decimal

    @property
    def events(self) -> int:
        return self.after.events - self.before.events

    @property
    def competing(self) -> int:
        return self.after.competing - self.before.competing

    @property
    def survivors(self) -> int:
        """The rows at risk that have no event of any kind in this line."""
        return self.before.at_risk - self.events - self.competing

    def figures(self) -> list[float]:
        """The estimate, and its 95 % interval on the scale of log(−log)."""
        with localcontext(prec=_DIGITS):
            share = +self.estimate
            if share in (0, 1):
                return [float(share)] * 3
            return [float(share), *log_log_interval(share, self.variance / share**2)]


def log_log_interval(share: Decimal, variance_of_log: Decimal) -> list[float]:
    log = share.ln()
    factor = (Z_95 * variance_of_log.sqrt() / log).exp()
    return [float((log / factor).exp()), float((log * factor).exp())]


def trace_survival(times: Sequence[float], table: Iterable[Moves]) -> Iterator[CurveLine]:
    """Kaplan–Meier with Greenwood's variance. Competing events count as censored."""
    before, survival, greenwood = Moves(), Decimal(1), Decimal(0)
    for time, moves in zip(times, table, strict=True):
        if moves.events:
            hazard = Decimal(moves.events) / before.at_risk
            survival *= 1 - hazard
            greenwood += hazard / (before.at_risk - moves.events) if survival else 0
        after = add_moves(before, moves)
        yield CurveLine(time, before, after, survival, greenwood * survival**2)
        before = after


def trace_incidence(lines: Iterable[CurveLine]) -> Iterator[CurveLine]:
    """Aalen–Johansen, with the variance of Aalen (1978) as in `cuminc` of R's package cmprsk.

    Each earlier event adds weight × (offset − slope × F)² to the variance of the incidence F. So
    the variance is a polynomial in F, whose coefficients are running sums.
    """
    event_free, incidence = Decimal(1), Decimal(0)
    constant = linear = quadratic = Decimal(0)
    for line in lines:
        if line.events or line.competing:
            at_risk = line.before.at_risk
            jump = event_free / at_risk
            incidence += jump * line.events
            event_free = jump * line.survivors
            slope = 1 / event_free if event_free else Decimal(0)
            for count, direct in (line.events, 1), (line.competing, 0):
                weight = jump**2 * correct_for_ties(count, at_risk)
                offset = direct + slope * incidence
                constant += weight * offset**2
                linear += weight * offset * slope
                quadratic += weight * slope**2
        variance = constant - 2 * linear * incidence + quadratic * incidence**2
        yield replace(line, estimate=incidence, variance=max(Decimal(0), variance))


def correct_for_ties(events: int, at_risk: int | Decimal) -> Decimal:
    """The variance of a number of tied events, where that of a single one is 1."""
    if events < 2 or at_risk == 1:
        return Decimal(events)
    return events * Decimal(at_risk - events) / (at_risk - 1)


def find_median(curve: Sequence[CurveLine], figure: int) -> list[CurveLine]:
    """Find where one of the `figures` of survival reaches 0.5, as R's `survfit` prints it.

    Returns no line if it never does. If it stays at 0.5, the median is midway between two lines.
    """
    lines = list[CurveLine]()
    for line in curve:
        # A survival of 0 has no interval.
        if line.events and (line.estimate or not figure):
            share = line.figures()[figure] if figure else float(line.estimate)
            if share < 0.5 - TOLERANCE:
                return [*lines, line]
            if share < 0.5 + TOLERANCE:
                lines = [line]
    return lines


def bound_error(curve: Iterable[CurveLine], exact: Set[int], last: float) -> Decimal:
    """Find how much lower survival can be up to `last`, if events were not rounded down.

    exact: the keys of the times that were not rounded.
    """
    lowest, error = Decimal(1), Decimal(0)
    for line in curve:
        if line.events and line.time <= last:
            is_exact = key_of(line.time) in exact
            at_risk = line.before.at_risk if is_exact else line.after.at_risk + line.events
            lowest *= 1 - Decimal(line.events) / at_risk
            error = max(error, line.estimate - lowest)
    return error
