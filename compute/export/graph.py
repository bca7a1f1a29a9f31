"""`model.onnx`: the features and the model as one graph, from raw columns to the prediction.

It follows `compute.features.transform`, but its model calculates in float32. So a row at the border
between two classes can get the other one. onnx is imported where it is used, because that is slow.
"""

import json
from collections.abc import Iterator
from dataclasses import replace
from itertools import count
from typing import Any, Final

import numpy as np

from compute.exact.parameters import write_parameters
from compute.export.model import TrainedModel
from compute.export.spellings import spelling_pattern
from compute.fairness.tally import positive_of
from compute.features.api import inputs_of
from compute.features.cells import is_number, value_key
from compute.features.document import (
    CYCLE_STEPS,
    BasketFeature,
    CategoryFeature,
    DateFeature,
    Feature,
    FeaturesDocument,
    ImageFeature,
    NumberFeature,
    NumberLabel,
    TextFeature,
    TokenFeature,
    VectorFeature,
    width_of,
)
from p2p_aios.codec.cid import cid_of, format_cid

OPSET: Final = 17
ML_OPSET: Final = 2
IR_VERSION: Final = 8
"""Old versions on purpose, so that old runtimes open the file."""
PATTERN_OPSET: Final = 20
PATTERN_IR_VERSION: Final = 9
"""The first ones with regular expressions. Only a model with categories needs them."""
OUTPUTS: Final = ("prediction", "probabilities")
_ML: Final = "ai.onnx.ml"


class GraphBuilder:
    """Collects nodes and constants, and gives their values names that no column has."""

    def __init__(self, reserved: set[str]) -> None:
        self.nodes: list[Any] = []
        self.constants: list[Any] = []
        self._names = (name for n in count() if (name := f"v{n}") not in reserved)

    def add(self, operator: str, *inputs: Any, output: str = "", **attributes: Any) -> str:
        """Add a node. inputs: names of values, or numpy constants. Returns its output's name."""
        from onnx import helper

        names = [value if isinstance(value, str) else self._constant(value) for value in inputs]
        output = output or next(self._names)
        self.nodes.append(helper.make_node(operator, names, [output], **attributes))
        return output

    def add_unique(self, values: str) -> list[str]:
        """Add `Unique`. Returns the distinct values, their first rows, and each row's place."""
        from onnx import helper

        outputs = [next(self._names) for _ in range(3)]
        self.nodes.append(helper.make_node("Unique", [values], outputs))
        return outputs

    def _constant(self, value: Any) -> str:
        from onnx import numpy_helper

        name = next(self._names)
        self.constants.append(numpy_helper.from_array(np.asarray(value), name))
        return name


def encode_onnx(
    model: TrainedModel, *, has_metadata: bool = False, has_patterns: bool = False
) -> bytes | None:
    """The content of `model.onnx`. None if the model's family has no graph.

    has_metadata: whether it describes itself. That of an older folder does not.
    has_patterns: whether it finds a category in any case and with any blanks. That of a folder up
    to 0.13.0 knows only a few spellings.
    """
    from onnx import helper

    features = model.features
    if not inputs_of(features).has_graph:
        return None
    names = input_names(features)
    graph = GraphBuilder({*names})
    has_patterns &= any(isinstance(feature, CategoryFeature) for feature in features.features)
    opset, version = (PATTERN_OPSET, PATTERN_IR_VERSION) if has_patterns else (OPSET, IR_VERSION)
    parts = [
        part
        for feature, name in zip(features.features, names, strict=True)
        for part in _add_feature(graph, feature, name, features, has_patterns)
    ]
    outputs = model.family.add_outputs(graph, model.parameters, graph.add("Concat", *parts, axis=1))
    if outputs is None:
        return None
    answers = _add_answers(graph, model, outputs)
    inputs = [
        helper.make_tensor_value_info(name, *_input_form(feature))
        for feature, name in zip(features.features, names, strict=True)
    ]
    whole = helper.make_model(
        helper.make_graph(graph.nodes, "model", inputs, answers, graph.constants),
        opset_imports=[helper.make_opsetid("", opset), helper.make_opsetid(_ML, ML_OPSET)],
        ir_version=version,
        producer_name="aios",
    )
    if has_metadata:
        helper.set_model_props(whole, _metadata(model))
    return bytes(whole.SerializeToString(deterministic=True))


def _metadata(model: TrainedModel) -> dict[str, str]:
    features, rule = model.features, model.features.decision
    classes = model.classes.tolist()
    entries = {
        "label": features.label.name,
        "classes": json.dumps(classes) if classes else None,
        "positive": rule.positive if rule else None,
        "threshold": rule.threshold if rule else None,
        "features_cid": format_cid(features.cid),
        "weights_cid": format_cid(cid_of(write_parameters(model.parameters))),
    }
    return {name: text for name, text in entries.items() if text is not None}


def input_names(features: FeaturesDocument) -> list[str]:
    """The name of each feature's input: that of its column, unless an output has this name."""
    names = [feature.name for feature in features.features]
    for place, name in enumerate(names):
        while name in OUTPUTS or name in (*names[:place], *names[place + 1 :]):
            name = names[place] = f"{name}_"
    return names


def describe_input(feature: Feature) -> str:
    """What the graph takes for a column."""
    match feature:
        case NumberFeature():
            return "float64, NaN if missing"
        case CategoryFeature():
            return "**prepare:** string, spelled as in `features.json`, empty if missing"
        case DateFeature():
            return "**prepare:** seconds since 1970 (UTC) as float64, NaN if missing"
        case TextFeature():
            return f"**prepare:** float32, rows × {feature.buckets}, with 1 for each hashed word"
        case VectorFeature():
            return f"float32, rows × {feature.size}"
        case TokenFeature() | BasketFeature() | ImageFeature():
            return ""


def _input_form(feature: Feature) -> tuple[int, list[str | int]]:
    from onnx import TensorProto

    match feature:
        case NumberFeature() | DateFeature():
            return TensorProto.DOUBLE, ["rows"]
        case CategoryFeature():
            return TensorProto.STRING, ["rows"]
        case TextFeature() | VectorFeature() | TokenFeature() | BasketFeature() | ImageFeature():
            return TensorProto.FLOAT, ["rows", width_of(feature)]


def _add_feature(
    graph: GraphBuilder, feature: Feature, name: str, document: FeaturesDocument, has_patterns: bool
) -> Iterator[str]:
    """Matrices of float32 that are the inputs of this column, side by side."""
    match feature:
        case NumberFeature() | DateFeature():
            yield from _add_number(graph, feature, name, document)
        case CategoryFeature():
            add_places = _add_matching if has_patterns and not feature.is_literal else _add_lookup
            numbers = add_places(graph, feature, name, document)
            yield _add_one_hot(graph, _add_axis(graph, numbers), width_of(feature))
        case TextFeature() | VectorFeature():
            yield name


def _add_number(
    graph: GraphBuilder, feature: NumberFeature | DateFeature, name: str, document: FeaturesDocument
) -> Iterator[str]:
    from onnx import TensorProto

    numbers = _add_axis(graph, name)
    is_missing = graph.add("IsNaN", numbers)
    for mark in filter(is_number, document.missing if isinstance(feature, NumberFeature) else ()):
        is_mark = graph.add("Equal", numbers, np.float64(value_key(mark)))
        is_missing = graph.add("Or", is_missing, is_mark)
    center, clip = np.float64(feature.center), np.float32(document.clip)
    numbers = graph.add("Where", is_missing, center, numbers)
    scaled = graph.add("Div", graph.add("Sub", numbers, center), np.float64(feature.scale))
    yield graph.add("Clip", graph.add("Cast", scaled, to=TensorProto.FLOAT), -clip, clip)
    if feature.marks_missing:
        yield graph.add("Cast", is_missing, to=TensorProto.FLOAT)
    for cycle in feature.cycles if isinstance(feature, DateFeature) else ():
        step_s, steps = CYCLE_STEPS[cycle]
        passed = graph.add("Floor", graph.add("Div", numbers, np.float64(step_s)))
        step = graph.add("Mod", graph.add("Cast", passed, to=TensorProto.INT64), np.int64(steps))
        yield _add_one_hot(graph, graph.add("Where", is_missing, np.int64(-1), step), steps)


def _add_matching(
    graph: GraphBuilder, feature: CategoryFeature, name: str, document: FeaturesDocument
) -> str:
    """The place of each row's category.

    Patterns are slow, so they see only the distinct texts that the lookup does not know.
    """
    listed = _add_lookup(graph, feature, name, document)
    unknown = np.int64(len(feature.categories))
    is_unknown = graph.add("Equal", listed, unknown)
    texts, _, rows = graph.add_unique(graph.add("Where", is_unknown, name, np.array([""], object)))
    places = graph.add("Expand", unknown, graph.add("Shape", texts))
    # With the two operators in turn, ONNX Runtime plans its memory in quadratic time.
    matches = [
        (graph.add("RegexFullMatch", texts, pattern=spelling_pattern(text)), place)
        for text, place in _known_texts(feature, document)
        if place != unknown
    ]
    for is_match, place in matches:
        places = graph.add("Where", is_match, np.int64(place), places)
    return graph.add("Where", is_unknown, graph.add("Gather", places, rows), listed)


def _add_lookup(
    graph: GraphBuilder, feature: CategoryFeature, name: str, document: FeaturesDocument
) -> str:
    places = _spellings(feature, document)
    return graph.add(
        "LabelEncoder",
        name,
        domain=_ML,
        keys_strings=list(places),
        values_int64s=list(places.values()),
        default_int64=len(feature.categories),
    )


def _known_texts(feature: CategoryFeature, document: FeaturesDocument) -> list[tuple[str, int]]:
    """Each with its place. Of two that mean the same, the later one counts."""
    missing = len(feature.categories) + feature.marks_missing
    places = [(text, missing) for text in ("", *document.missing)]
    return places + [(text, place) for place, text in enumerate(feature.categories)]


def _spellings(feature: CategoryFeature, document: FeaturesDocument) -> dict[str, int]:
    """A lookup compares bytes. So each value is listed in the spellings that are likely."""
    if feature.is_literal:
        gaps = _spellings(replace(feature, categories=(), is_literal=None), document)
        places = dict.fromkeys(gaps, len(feature.categories) + feature.marks_missing)
        return places | {text: place for place, text in enumerate(feature.categories)}
    return {
        spelling: place
        for text, place in _known_texts(feature, document)
        for key in [value_key(text)]
        for spelling in (text, key, key.upper(), key.title(), key.capitalize(), f"{key}.0")
        if value_key(spelling) == key
    }


def _add_axis(graph: GraphBuilder, column: str) -> str:
    return graph.add("Unsqueeze", column, np.array([1], np.int64))


def _add_one_hot(graph: GraphBuilder, numbers: str, width: int) -> str:
    from onnx import TensorProto

    is_hot = graph.add("Equal", numbers, np.arange(width, dtype=np.int64))
    return graph.add("Cast", is_hot, to=TensorProto.FLOAT)


def _add_decision(graph: GraphBuilder, model: TrainedModel, logits: str) -> str:
    """The place of each row's class, as `compute.models.decision.choose_classes`."""
    positive = positive_of(model.features)
    if positive is None or positive.threshold is None:
        return graph.add("ArgMax", logits, axis=1, keepdims=0)
    place = np.int64(positive.place)
    others = graph.add("Where", np.arange(len(model.classes)) == place, np.float32(-np.inf), logits)
    probability = graph.add("Gather", graph.add("Softmax", logits, axis=1), place, axis=1)
    is_positive = graph.add("GreaterOrEqual", probability, np.float32(positive.threshold))
    return graph.add("Where", is_positive, place, graph.add("ArgMax", others, axis=1, keepdims=0))


def _add_answers(graph: GraphBuilder, model: TrainedModel, outputs: str) -> list[Any]:
    """Adds the outputs of the graph, and returns their descriptions."""
    from onnx import TensorProto, helper

    label, (prediction, probabilities) = model.features.label, OUTPUTS
    if isinstance(label, NumberLabel):
        wide = graph.add("Cast", outputs, to=TensorProto.DOUBLE)
        scaled = graph.add("Squeeze", wide, np.array([1], np.int64))
        spread = graph.add("Mul", scaled, np.float64(label.scale))
        graph.add("Add", spread, np.float64(label.center), output=prediction)
        return [helper.make_tensor_value_info(prediction, TensorProto.DOUBLE, ["rows"])]
    classes = model.classes
    graph.add("Gather", classes, _add_decision(graph, model, outputs), output=prediction)
    graph.add("Softmax", outputs, axis=1, output=probabilities)
    kind = TensorProto.STRING if classes.dtype == object else TensorProto.INT64
    return [
        helper.make_tensor_value_info(prediction, kind, ["rows"]),
        helper.make_tensor_value_info(probabilities, TensorProto.FLOAT, ["rows", len(classes)]),
    ]
