"""Chooses the positive class of a classification, and the threshold from which it is predicted."""

from collections import Counter
from collections.abc import Mapping
from dataclasses import replace
from decimal import Decimal
from typing import Final

from compute.features.cells import is_number, value_key
from compute.features.document import ClassLabel, DecisionRule, FeatureLabel, FeaturesDocument
from compute.features.levels import level_key
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import listed, quoted

THRESHOLD_CHARS_MAX: Final = 64


def choose_decision(
    label: FeatureLabel,
    positive: str | None,
    threshold: float | str | None,
    rows: Mapping[str, int] | None = None,
) -> DecisionRule | None:
    """None if the user has named neither. rows: of each class.

    Of two classes, the rarer is positive by default. If that is not known, the second is.

    Raises Invalid(`decision_malformed`).
    """
    if positive is None and threshold is None:
        return None
    if not isinstance(label, ClassLabel):
        option = "--positive without --group" if threshold is None else "--threshold"
        raise _wrong(f"{option} is for classifications, but {quoted(label.name)} has no classes")
    if positive is None and len(label.classes) == 2:
        positive = min(reversed(label.classes), key=Counter(rows).__getitem__)
    key_of = level_key(label)
    chosen = {key_of(name): name for name in label.classes}.get(key_of(positive or ""))
    if chosen is None:
        why = "--threshold needs a class" if positive is None else f"{quoted(positive)} is no class"
        raise _wrong(f"{why}; --positive takes one of {listed(label.classes)}")
    if threshold is None:
        return DecisionRule(chosen)
    text = value_key(str(threshold))
    if not (is_number(text) and 0 < Decimal(text) < 1 and len(text) <= THRESHOLD_CHARS_MAX):
        raise _wrong("--threshold takes a probability above 0 and below 1, such as 0.2")
    return DecisionRule(chosen, text)


def sort_classes(features: FeaturesDocument) -> FeaturesDocument:
    """Words with capitals first, as scikit-learn's metrics assume. The positive class stays."""
    label, rule = features.label, features.decision
    if not isinstance(label, ClassLabel) or all(map(is_number, label.classes)):
        return features
    classes = tuple(sorted(label.classes))
    if classes != label.classes and len(classes) == 2 and not rule:
        rule = DecisionRule(features.fairness.positive if features.fairness else classes[0])
    return replace(features, label=replace(label, classes=classes), decision=rule)


def _wrong(why: str) -> Invalid:
    return Invalid("decision_malformed", why)
