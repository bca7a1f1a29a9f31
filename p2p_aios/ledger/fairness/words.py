"""The limits of a gate and its objections, in words."""

from decimal import Decimal
from typing import Final

from p2p_aios.ledger.fairness.gate import GateFault, Objection
from p2p_aios.types.standards import GateLimits

GAPS: Final = {
    "parity_difference": "parity gap",
    "equalized_odds_difference": "odds gap",
    "error_difference": "error gap",
}
"""The fields of `ColumnFigures`, and their titles."""
LIMITS: Final = GAPS | {"f_normalised": "F per row"}


def number_text(millionths: int) -> str:
    value = Decimal(millionths).scaleb(-6)
    return f"{value:,.0f}" if value >= 1000 else f"{value:.3f}"


def describe_limits(limits: GateLimits) -> str:
    values = ((title, getattr(limits, name)) for name, title in LIMITS.items())
    return ", ".join(f"{title} ≤ {_limit_text(v)}" for title, v in values if v is not None)


def describe_objection(objection: Objection) -> str:
    place, found = f"{objection.column}: " if objection.column else "", objection.found
    if objection.fault is GateFault.GROUP_MISSING:
        return f"{place}no audit row is of the group {objection.group}"
    if objection.fault is GateFault.GROUP_TOO_SMALL:
        return f"{place}{objection.group} has {found} rows, but {objection.limit} are needed"
    title, limit = LIMITS[objection.fault.name.lower()], _limit_text(objection.limit)
    if found is None:
        return f"{place}the audit rows give no {title}"
    shown = number_text(found)
    if Decimal(shown.replace(",", "")) <= Decimal(limit):
        shown = f"{Decimal(found).scaleb(-6):.6f}"
    return f"{place}the {title} may be as large as {shown}, but at most {limit} is allowed"


def _limit_text(millionths: int) -> str:
    """Exact, so that two limits never look alike."""
    whole, part = divmod(millionths, 10**6)
    return f"{whole}.{f'{part:06}'.rstrip('0'):0<3}"
