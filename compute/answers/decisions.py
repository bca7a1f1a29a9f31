"""Decision support on rows of a table, and the classes of texts.

The reasons are by occlusion: the effect of a feature is how much the probability of the decision,
or the predicted number, falls if all inputs of this feature are 0. For a number that is its center.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import accumulate, pairwise
from typing import Any, Final

import numpy as np
import pyarrow as pa

from compute.answers.skills import (
    COUNT,
    DECIMALS,
    PROBABILITY,
    TEXT,
    Json,
    ReadQuestion,
    arguments_schema,
    array,
    is_exact_number,
    malformed,
    parse_object,
    read_text,
    record,
)
from compute.exact.quantize import Float64s, Int32s, quantize
from compute.exact.token_rows import CUT
from compute.export.api import TrainedModel, describe_typical, find_odd_values
from compute.fairness.tally import decide, positive_of
from compute.features.api import doubt_type, transform
from compute.features.document import (
    CategoryFeature,
    ClassLabel,
    DateFeature,
    Feature,
    FeaturesDocument,
    NumberFeature,
    TextFeature,
    TokenFeature,
    VectorFeature,
    width_of,
)
from compute.models.decision import choose_classes, softmax
from p2p_aios.errors import Invalid
from p2p_aios.tables.grammar import spell_number
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.types.answers import REASONED_FEATURES_MAX, Skill
from p2p_aios.types.learning import METRIC_ONE

LISTED_MAX: Final = 5
"""Of classes, and of reasons."""
ENUM_MAX: Final = 64
OTHER_NAMES_CHARS_MAX: Final = 4096
REASON_CELLS_MAX: Final = 1 << 20
"""Most inputs of all rows for the reasons of one decision. A wider model gives none."""
ODD_VALUES_SCHEMA: Final = array(
    record({"feature": TEXT, "problem": {"enum": ["out_of_range", "missing"]}})
) | {"description": "Values unlike those that the model has learned. Check them, and their units."}
TEXT_FIELDS: Final = {
    "truncated": {"type": "boolean", "description": "The model has read only the beginning."},
    "input_tokens": COUNT,
}
"""The schemas of what an output says about its text."""


def decision_skills(model: TrainedModel) -> list["DecideSkill"]:
    return [DecideSkill(model)]


class DecideSkill:
    """A `BatchSkill`. A model that reads one text classifies; all others decide."""

    def __init__(self, model: TrainedModel) -> None:
        self._model, self._features = model, model.features.features
        label, first = model.features.label, self._features[0]
        self._classes = label.classes if isinstance(label, ClassLabel) else ()
        self._is_text = len(self._features) == 1 and isinstance(first, TextFeature | TokenFeature)
        self._spans = list(pairwise(accumulate(map(width_of, self._features), initial=0)))
        count = len(self._features)
        is_small = count <= REASONED_FEATURES_MAX and count * self._spans[-1][1] <= REASON_CELLS_MAX
        self._reasoned = count if count > 1 and is_small else 0
        self._names = {column_key(feature.name): feature.name for feature in self._features}
        self.skill = Skill.CLASSIFY if self._is_text else Skill.DECIDE
        what = "of a text" if self._is_text else "from the features of one case"
        self.description = f"Predicts {quoted(label.name)} {what}."
        if (rule := model.features.decision) is not None and rule.threshold is not None:
            self.description += (
                f" It decides {quoted(rule.positive)} from a probability of {rule.threshold} on."
            )
        cells = {feature.name: _schema_of(feature) for feature in self._features}
        self.input_schema = arguments_schema({"text": TEXT}) if self._is_text else record(cells)
        self.output_schema = self._describe_output()

    def read(self, arguments: Json) -> Json:
        """As in a prediction, further columns of a row are left out. Each feature must be there."""
        if self._is_text:
            return read_text(arguments)
        names, given = self.input_schema["properties"], {}
        # The key of a long name can take minutes.
        if sum(len(name) for name in arguments if name not in names) > OTHER_NAMES_CHARS_MAX:
            raise Invalid("question_too_large", "the names that are no features are too long")
        for name, value in arguments.items():
            if (own := name if name in names else self._names.get(column_key(name))) in given:
                raise malformed(f"{quoted(own or '')} is given twice", own)
            if own is not None:
                given[own] = value
        if absent := [name for name in names if name not in given]:
            raise malformed(f"give {listed(absent)}; null is a missing value", absent[0])
        return {feature.name: _checked(feature, given[feature.name]) for feature in self._features}

    def check_times(self, read: Json) -> None:
        """Refuse times that the model would misread, as `check_type` does. It is no part of `read`,
        since stored receipts may have such times. Raises as `read`."""
        for feature in self._features:
            if isinstance(feature, DateFeature) and isinstance(cell := read[feature.name], str):
                text = pa.chunked_array([[cell.encode(errors="replace").decode()]])
                for why in doubt_type(self._model.features, feature, text):
                    raise malformed(why, feature.name)

    def from_text(self, text: str) -> Json:
        return {"text": text} if self._is_text else parse_object(text, "a message to this agent")

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        x = self._encode([asked.arguments for asked in questions])
        step = max(1, REASON_CELLS_MAX // ((1 + self._reasoned) * x.shape[1]))
        parts = [self._calculate(x[start : start + step]) for start in range(0, len(x), step)]
        results = zip(questions, x, np.concatenate(parts), strict=True)
        return [self._output(asked.question.threshold, *rest) for asked, *rest in results]

    def _encode(self, rows: list[Json]) -> Int32s:
        columns: dict[str, pa.Array] = {}
        for feature in self._features:
            cells = [row["text" if self._is_text else feature.name] for row in rows]
            if isinstance(feature, VectorFeature):
                places = enumerate(zip(*cells, strict=True))
                columns |= {
                    f"{feature.name}[{n}]": _column_of(feature, [*own]) for n, own in places
                }
            else:
                columns[feature.name] = _column_of(feature, cells)
        try:
            return quantize(transform(self._model.features, pa.table(columns)))
        except Invalid as fault:
            if (column := fault.details.get("column")) is None:
                raise
            raise malformed(f"{quoted(column)}: {fault.details['why']}", column) from None

    def _calculate(self, x: Int32s) -> Int32s:
        """(rows, 1 + reasons, outputs): for each row, and for it without each feature."""
        variants = np.repeat(x[:, np.newaxis], 1 + self._reasoned, axis=1)
        for number, (start, end) in enumerate(self._spans[: self._reasoned], 1):
            variants[:, number, start:end] = 0
        model = self._model
        z = model.family.outputs(model.parameters, variants.reshape(-1, x.shape[1]))
        return z.reshape(len(x), 1 + self._reasoned, -1)

    def _output(self, threshold: int, x: Int32s, z: Int32s) -> Json:
        """threshold: that of abstention."""
        features = self._model.features
        values = softmax(z) if self._classes else decide(features.label, z, None)[:, np.newaxis]
        chosen = int(values[0].argmax())
        if self._model.threshold is not None:
            chosen = int(choose_classes(z[:1], positive_of(features))[0])
        whole, *others = values[:, chosen].tolist()
        output: Json = {"decision": whole}
        if self._classes:
            output = class_fields(self._classes, values[0], chosen, threshold)
        if self._is_text:
            is_tokens = isinstance(self._features[0], TokenFeature)
            is_cut = is_tokens and bool((x & CUT).any())
            return output | {"truncated": is_cut, "input_tokens": int(np.count_nonzero(x))}
        effects = [round(whole - other, DECIMALS) for other in others]
        strongest = sorted(range(len(effects)), key=lambda n: -abs(effects[n]))[:LISTED_MAX]
        output["reasons"] = [
            {"feature": self._features[n].name, "effect": effects[n]}
            for n in strongest
            if effects[n]
        ]
        output["unknown_values"] = [
            feature.name
            for feature, (start, _) in zip(self._features, self._spans, strict=True)
            if isinstance(feature, CategoryFeature) and x[start + len(feature.categories)]
        ]
        return output

    def _describe_output(self) -> Json:
        properties: Json = {"decision": {"type": "number"}}
        if self._classes:
            properties = describe_classes(self._classes)
        if self._is_text:
            return record(properties | TEXT_FIELDS)
        effect = {"type": "number", "description": "What it adds to the probability or number."}
        unknown = "Features whose value the model has not learned."
        properties["reasons"] = array(record({"feature": TEXT, "effect": effect}))
        return record(properties | {"unknown_values": array(TEXT) | {"description": unknown}})


def class_fields(
    classes: Sequence[str], probabilities: Float64s, chosen: int, threshold: int
) -> Json:
    """What an output says about the classes. threshold: that of abstention."""
    ranked = np.argsort(-probabilities, kind="stable")[:LISTED_MAX].tolist()
    probability = float(probabilities[chosen])
    is_unsure = probability * METRIC_ONE < threshold
    return {
        "decision": None if is_unsure else classes[chosen],
        "probability": round(probability, DECIMALS),
        "abstained": is_unsure,
        "classes": [
            {"class": classes[n], "probability": round(float(probabilities[n]), DECIMALS)}
            for n in ranked
        ],
    }


def describe_classes(classes: Sequence[str]) -> Json:
    """The schemas of `class_fields`."""
    return {
        "decision": {"type": ["string", "null"], "description": "Null if it abstains."},
        "probability": PROBABILITY,
        "abstained": {"type": "boolean", "description": "It is too unsure to decide."},
        "classes": array(record({"class": TEXT | _enum(classes), "probability": PROBABILITY})),
    }


def list_odd_values(features: FeaturesDocument, rows: Sequence[Json]) -> list[list[Json]]:
    """`odd_values` of each row: its numbers and dates. The output itself names odd categories.

    Raises CellUnfit for a row that the model refuses.
    """
    scaled = tuple(own for own in features.features if isinstance(own, NumberFeature | DateFeature))
    columns = [_column_of(own, [row.get(own.name) for row in rows]) for own in scaled]
    table = pa.table(columns, [own.name for own in scaled])
    lists: list[list[Json]] = [[] for _ in rows]
    for odd in find_odd_values(replace(features, features=scaled), table, by_row=True):
        for row in np.flatnonzero(odd.rows):
            lists[row].append({"feature": odd.feature.name, "problem": odd.problem.value})
    return lists


def _column_of(feature: Feature, cells: list[Any]) -> pa.Array:
    """Plain numbers are read several times faster than their texts, with the same result."""
    if isinstance(feature, NumberFeature) and all(map(is_exact_number, cells)):
        return pa.array(cells, pa.float64())
    return pa.array(map(_text_of, cells), pa.large_string())


def _schema_of(feature: Feature) -> Json:
    match feature:
        case NumberFeature():
            return {"type": ["number", "null"], "description": describe_typical(feature)}
        case CategoryFeature():
            return {"type": ["string", "null"]} | _enum((*feature.categories, None))
        case DateFeature():
            return {"type": ["string", "null"], "description": "2024-03-31 or 2024-03-31 14:30"}
        case VectorFeature():
            return array({"type": "number"}) | {"minItems": feature.size, "maxItems": feature.size}
        case _:
            return {"type": ["string", "null"]}


def _enum(values: Sequence[str | None]) -> Json:
    return {"enum": list(values)} if len(values) <= ENUM_MAX else {"examples": list(values[:5])}


def _checked(feature: Feature, value: Any) -> Any:
    name = feature.name
    if isinstance(feature, VectorFeature):
        is_list = isinstance(value, list) and len(value) == feature.size
        if not is_list or not all(map(is_exact_number, value)):
            raise malformed(f"{quoted(name)} must be a list of {feature.size} numbers", name)
    elif not (isinstance(value, str | bool | None) or is_exact_number(value)):
        raise malformed(f"{quoted(name)} must be a number below 2^53, a text or null", name)
    return value


def _text_of(cell: Any) -> str | None:
    """As a CSV file would have it."""
    return cell if cell is None or isinstance(cell, str) else spell_number(repr(cell).lower())
