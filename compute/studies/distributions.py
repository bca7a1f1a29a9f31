"""Tails of distributions in `decimal`, so that all sites get the same p-values and intervals.

They need the precision of `course.DECIMALS`, and are then right to more than 15 digits.
"""

from collections.abc import Callable
from decimal import Decimal
from fractions import Fraction
from math import prod
from typing import Final

Z_95: Final = Decimal("1.959963984540054235524594430520551527955550")
LN_2_PI: Final = Decimal("1.837877066409345483560659472811235279722795")
_HALF: Final = Decimal("0.5")
_ERROR_MAX: Final = Decimal("1e-25")
_TERMS_MAX: Final = 1_000_000

ExactNumber = Decimal | Fraction | int


def to_decimal(value: ExactNumber) -> Decimal:
    return value if isinstance(value, Decimal) else Decimal(value.numerator) / value.denominator


def round_step(least: Decimal) -> Decimal:
    """The smallest of 1, 2, 5, 10, 20, … at any scale that reaches `least`, for a grid."""
    steps = (Decimal(digits).scaleb(least.adjusted()) for digits in (1, 2, 5, 10))
    return next(step for step in steps if step >= least)


def normal_p(z: ExactNumber) -> Decimal:
    """The two-sided p-value of a standard normal statistic."""
    return chi2_p(to_decimal(z) ** 2, 1)


def chi2_p(statistic: ExactNumber, df: int) -> Decimal:
    """The upper tail: an incomplete gamma function."""
    a, x = df * _HALF, to_decimal(statistic) / 2
    if x <= 0:
        return Decimal(1)
    front = (a * x.ln() - x - ln_gamma(a)).exp()
    if x < a + 10:
        return 1 - front / a * _series(lambda n: x / (a + n))
    return front / _continued(x + 1 - a, lambda n: (n * (a - n), x + 2 * n + 1 - a))


def t_p(t: ExactNumber, df: ExactNumber) -> Decimal:
    """The two-sided p-value of Student's t: an incomplete beta function."""
    df = to_decimal(df)
    a, t = df * _HALF, abs(to_decimal(t))
    x, front = df / (df + t * t), 2 * t * _t_density(t, df)
    if t * t < df.min(16):
        return 1 - front * _series(lambda n: (a + n - _HALF) / (n + _HALF) * (1 - x))
    return front / df / _beta_fraction(a, _HALF, x)


def f_p(statistic: ExactNumber, df1: ExactNumber, df2: ExactNumber) -> Decimal:
    """The upper tail of F, whose numerator has `df1` degrees of freedom."""
    a, b = to_decimal(df2) / 2, to_decimal(df1) / 2
    odds = to_decimal(statistic) * b / a
    if odds <= 0:
        return Decimal(1)
    x, rest = 1 / (1 + odds), odds / (1 + odds)
    front = (a * x.ln() + b * rest.ln() + ln_gamma(a + b) - ln_gamma(a) - ln_gamma(b)).exp()
    if x < (a + 1) / (a + b + 2):
        return front / a / _beta_fraction(a, b, x)
    return 1 - front / b / _beta_fraction(b, a, rest)


def t_95(df: int) -> Decimal:
    """Half the width of a 95 % interval, in standard errors."""
    t = Z_95
    for _ in range(10):  # Newton's method. One degree of freedom is the slowest case.
        t += (t_p(t, df) - Decimal("0.05")) / (2 * _t_density(t, df))
    return t


def _t_density(t: Decimal, df: Decimal | int) -> Decimal:
    a = df * _HALF
    ln_peak = ln_gamma(a + _HALF) - ln_gamma(a) - (LN_2_PI + a.ln()) / 2
    return (ln_peak - (a + _HALF) * (1 + t * t / df).ln()).exp()


def _beta_fraction(a: Decimal, b: Decimal, x: Decimal) -> Decimal:
    """The continued fraction of the incomplete beta function (DLMF 8.17.22)."""

    def part(n: int) -> tuple[Decimal, Decimal]:
        m = n // 2
        above = -(a + m) * (a + m + b) if n % 2 else m * (b - m)
        return above * x / (a + n - 1) / (a + n), Decimal(1)

    return _continued(Decimal(1), part)


def ln_gamma(x: Decimal) -> Decimal:
    """Stirling's series, far enough to the right for 28 digits."""
    z = x + 200
    rest = sum(1 / (c * z ** (2 * k + 1)) for k, c in enumerate((12, -360, 1260, -1680, 1188)))
    shift = prod((x + k for k in range(1, 200)), start=x)
    return (z - _HALF) * z.ln() - z + LN_2_PI / 2 + rest - shift.ln()


def _series(ratio: Callable[[int], Decimal]) -> Decimal:
    total = term = Decimal(1)
    for n in range(1, _TERMS_MAX):
        total += (term := term * ratio(n))
        if term < _ERROR_MAX:
            break
    return total


def _continued(first: Decimal, part: Callable[[int], tuple[Decimal, Decimal]]) -> Decimal:
    """first + a₁ / (b₁ + a₂ / (b₂ + …)), by Lentz's method."""
    value, c, d = first, first, Decimal(0)
    for a, b in map(part, range(1, _TERMS_MAX)):
        c, d = b + a / c, 1 / (b + a * d)
        value *= c * d
        if abs(c * d - 1) < _ERROR_MAX:
            break
    return value
