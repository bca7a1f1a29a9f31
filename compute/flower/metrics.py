"""The metrics of an app as a vector, whose total gives their weighted means.

Only the app knows their names. So each site sends them as one large integer, with their hash. If
all send the same, the total is a multiple of both.

A site rounds each value times its weight to seven digits, which is no finer than a float32. An
exact total would show each site's value: the loss modulo the others' examples, and the accuracy by
the rounding error of its division. A dither would need a secret, which one accuracy does not hold.
A result gets five digits, since the rounding errors of a known metric would tell the weights.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Context, Decimal
from fractions import Fraction
from typing import Any, Final

from p2p_aios.crypto.hashing import sha256
from p2p_aios.errors import Invalid

METRICS_MAX: Final = 256
NAMES_BYTES_MAX: Final = 8192
VALUE_MAX: Final = 2.0**64
_ONE: Final = 1 << 64
_TERMS: Final = Context(prec=7)
METRIC_LAYOUT: Final = (
    *((3, 272), (1, 8 * NAMES_BYTES_MAX + 8)),
    *((METRICS_MAX, 208), (METRICS_MAX, 16)),
)
"""Sites, weight and hash; the names; value × weight; whether the value is not finite."""


@dataclass(frozen=True, slots=True)
class MetricMeans:
    sites: int
    """Those whose weight is not 0."""
    weight: Fraction
    means: Mapping[str, float | None] | None
    """None if the sites have different names. A mean is None if a value was not finite."""


def measure_metrics(weight: float, metrics: Mapping[str, Any]) -> list[int]:
    """Raises Invalid(`flower_reply_unfit`)."""
    flat: dict[str, float] = {}
    for name, value in sorted(metrics.items()) if weight else ():
        is_list = isinstance(value, list)
        flat |= {f"{name}[{n}]": it for n, it in enumerate(value)} if is_list else {name: value}
    names = json.dumps(list(flat)).encode()
    if len(flat) > METRICS_MAX or len(names) > NAMES_BYTES_MAX or not 0 <= weight <= 2**48:
        why = f"an app may return {METRICS_MAX} metrics, with {NAMES_BYTES_MAX} bytes of names, "
        raise Invalid("flower_reply_unfit", f"{why}and a weight from 0 to 2^48")
    values, fixed = [*flat.values(), *[0] * (METRICS_MAX - len(flat))], Fraction(weight) * _ONE
    head = [1, round(fixed), int.from_bytes(sha256(names)), int.from_bytes(names)]
    return [
        *(head if weight else [0] * len(head)),
        *(_weigh(value, weight) if abs(value) < VALUE_MAX else 0 for value in values),
        *(not abs(value) < VALUE_MAX for value in values),
    ]


def _weigh(value: float, weight: float) -> int:
    return round(Fraction(_TERMS.multiply(Decimal(value), Decimal(weight))) * _ONE)


def round_mean(mean: float | None) -> float | None:
    """Give a mean the digits that a result may show."""
    return None if mean is None else float(f"{mean:.5g}")


def average_metrics(total: Sequence[int]) -> MetricMeans:
    sites, weight, hashes, spelled, *rest = total
    names = (spelled // max(1, sites)).to_bytes(NAMES_BYTES_MAX).lstrip(b"\0")
    means: dict[str, float | None] | None = None if sites else {}
    if sites and hashes == sites * int.from_bytes(sha256(names)):
        parts = zip(json.loads(names), rest, rest[METRICS_MAX:], strict=False)
        means = {str(name): None if gaps else sum_ / weight for name, sum_, gaps in parts}
    return MetricMeans(sites, Fraction(weight, _ONE), means)
