"""Natural cubic splines, in the basis of R's `splines::ns`, so that coefficients equal R's.

That basis is made of the cubic B-splines without the first. Two Householder reflections, with the
signs of LINPACK's QR decomposition, leave the combinations that have no curvature at the boundary
knots. Beyond these knots, each goes on as a straight line.

Every sum here has a fixed order, so all machines get the same bits, and `conduct` may use them.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from math import sqrt
from typing import Final

import numpy as np

from compute.exact.quantize import Float64s
from p2p_aios.errors import Invalid

SPLINE_DF_MAX: Final = 10
_KNOT_MAX: Final = 1e100
_DEGREE: Final = 3
_NUMBER: Final = r"-?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][-+]?[0-9]++)?"
_ARGUMENT: Final = re.compile(
    r"\s*(?:(df|knots|Boundary\.knots)\s*=\s*)?"
    rf"({_NUMBER}|c\(\s*{_NUMBER}(?:\s*,\s*{_NUMBER})*\s*\))\s*(?:,|\Z)"
)
SPLINE_ADVICE: Final = (
    "write a spline as ns(x, df = 3) or ns(x, knots = c(40, 60)), and perhaps add "
    "Boundary.knots = c(20, 80)"
)


@dataclass(frozen=True, slots=True)
class SplineArguments:
    """What a formula says of a spline. The knots that it leaves out come from the rows."""

    df: int
    inner: tuple[float, ...]
    boundary: tuple[float, ...]

    def __str__(self) -> str:
        text = f"knots = {_spell(self.inner)}" if self.inner else f"df = {self.df}"
        return f"{text}, Boundary.knots = {_spell(self.boundary)}" if self.boundary else text


def read_spline(text: str) -> SplineArguments:
    """Read the arguments of `ns` after the column. Raises Invalid(`formula_malformed`)."""
    given: dict[str, tuple[float, ...]] = {}
    while (match := _ARGUMENT.match(text)) and (name := match[1] or "df") not in given:
        given[name] = tuple(sorted(map(float, re.findall(_NUMBER, match[2]))))
        text = text[match.end() :]
    inner, boundary = given.get("knots", ()), given.get("Boundary.knots", ())
    df, *surplus = given.get("df", (len(inner) + 1,))
    if text or surplus or ("df" in given) == bool(inner) or len(boundary) not in (0, 2):
        raise Invalid("formula_malformed", SPLINE_ADVICE)
    if df not in range(1, SPLINE_DF_MAX + 1):
        why = f"a spline has 1 to {SPLINE_DF_MAX} degrees of freedom, one more than its inner knots"
        raise Invalid("formula_malformed", why)
    if not is_rising((-_KNOT_MAX, *boundary[:1], *inner, *boundary[1:], _KNOT_MAX)):
        why = "the knots of a spline must be finite, differ, and lie between its Boundary.knots"
        raise Invalid("formula_malformed", why)
    return SplineArguments(int(df), inner, boundary)


def is_rising(knots: Sequence[float]) -> bool:
    return all(low < high for low, high in pairwise(knots))


def _spell(knots: Sequence[float]) -> str:
    return f"c({', '.join(repr(knot).removesuffix('.0') for knot in knots)})"


@dataclass(frozen=True, slots=True)
class NaturalSpline:
    TAG = "NaturalSpline"

    knots: tuple[float, ...]
    """They rise. The first and the last are the boundary knots."""

    def __len__(self) -> int:
        """Count its columns, which are as many as its intervals."""
        return len(self.knots) - 1

    def basis(self, values: Float64s) -> Float64s:
        """(columns, values)."""
        low, span = self.knots[0], self.knots[-1] - self.knots[0]
        knots = [0.0] * _DEGREE + [(knot - low) / span for knot in self.knots] + [1.0] * _DEGREE
        x, ends = (values - low) / span, np.array([0.0, 1.0])
        basis, slopes = _b_splines(knots, x.clip(0, 1)), _b_splines(knots, ends, derivative=1)
        basis += slopes[:, :1] * x.clip(None, 0) + slopes[:, 1:] * (x - 1).clip(0)
        matrix = np.hstack([_b_splines(knots, ends, derivative=2), basis])[1:]
        return _eliminate(_eliminate(matrix))


@dataclass(frozen=True, slots=True)
class SplinePiece:
    """One column of a spline's basis."""

    TAG = "SplinePiece"

    spline: NaturalSpline
    place: int


def _b_splines(knots: Sequence[float], x: Float64s, derivative: int = 0) -> Float64s:
    """(B-splines, x), by the recursion of Cox and de Boor. The last interval includes its end."""
    interval = np.searchsorted(knots[: -_DEGREE - 1], x, side="right") - 1
    splines: Float64s = 1.0 * (np.arange(len(knots) - 1)[:, None] == interval)
    for degree in range(1, _DEGREE + 1):
        starts, ends = np.array(knots[:-degree])[:, None], np.array(knots[degree:])[:, None]
        splines /= np.where(starts < ends, ends - starts, 1)
        if degree > _DEGREE - derivative:
            splines = degree * (splines[:-1] - splines[1:])
        else:
            splines = (x - starts[:-1]) * splines[:-1] + (ends[1:] - x) * splines[1:]
    return splines


def _eliminate(matrix: Float64s) -> Float64s:
    """Reflect the first column onto the first axis, and leave out both."""
    column = matrix[:, 0]
    length = sqrt(np.cumsum(column * column)[-1])
    normal = matrix[:, :1] / (-length if column[0] < 0 else length)
    normal[0] += 1
    reflected = matrix - normal * np.cumsum(normal * matrix, axis=0)[-1] / normal[0]
    return np.asarray(reflected[1:, 1:])
