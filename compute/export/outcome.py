"""What a terminal says at the end of a training: the scores, who is in the model, and their pay."""

from collections import Counter
from dataclasses import asdict
from typing import Any

from compute.export.review import ModelReview, Names
from p2p_aios.crypto.keys import format_address
from p2p_aios.units import AIOS


def describe_outcome(review: ModelReview, names: Names = None, shows_pay: bool = True) -> list[str]:
    """names: different for all contributors. The lines are not escaped."""
    paid, lines = _payments(review, names), ["who is in the best model:"]
    for name, part in review.contributors(names).items():
        pay = f"; paid {paid[name] / AIOS:,.2f} AIOS" if shows_pay else ""
        lines.append(f"  {name}: {part.text}{pay}")
    if scores := review.score_lines():
        lines += ["its scores on the test rows:", *(f"  {line}" for line in scores)]
    return lines


def outcome_figures(review: ModelReview, names: Names = None) -> dict[str, Any]:
    """The same with the warnings, for JSON. An amount is a text of its smallest units."""
    paid = _payments(review, names)
    return {
        "contributors": [
            {"contributor": name, **asdict(part), "paid": str(paid[name])}
            for name, part in review.contributors(names).items()
        ],
        "scores": [asdict(score) for score in review.scores()],
        "warnings": review.warnings(names),
    }


def _payments(review: ModelReview, names: Names) -> Counter[str]:
    paid: Counter[str] = Counter()
    for view in review.proven.rounds:
        for seat in view.seats:
            paid[(names or {}).get(seat.worker) or format_address(seat.worker)] += seat.paid
    return paid
