"""Rewrites the nodes of older opsets, because our operators mean what the newest one means.

Most new versions of an operator only add types, or options whose default is the old behaviour.
The others have a rule here. Receipts hash the result, so a released rule never changes.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final, NamedTuple, TypeAlias

import numpy as np

from compute.exact.graph.form import Attribute, Tensor

OPSETS: Final = {"": range(7, 29), "ai.onnx.ml": range(1, 6), "com.microsoft": range(1, 2)}
"""The versions of each domain whose changes the rules cover."""
_ML_OPERATORS: Final = """
    ArrayFeatureExtractor Binarizer CastMap CategoryMapper DictVectorizer FeatureVectorizer Imputer
    LabelEncoder LinearClassifier LinearRegressor Normalizer OneHotEncoder SVMClassifier
    SVMRegressor Scaler TreeEnsemble TreeEnsembleClassifier TreeEnsembleRegressor ZipMap
"""
DOMAINS: Final = dict.fromkeys(_ML_OPERATORS.split(), "ai.onnx.ml") | {"Tokenizer": "com.microsoft"}
"""Of the operators outside the default domain."""
_REDUCTIONS: Final = ("L1", "L2", "LogSum", "LogSumExp", "Max", "Mean", "Min", "Prod", "SumSquare")


@dataclass(slots=True, eq=False)
class Term:
    """A node that points to its inputs, which have no numbers yet."""

    operator: str
    inputs: list["Value | None"]
    attributes: dict[str, Attribute] = field(default_factory=dict)
    outputs: int = 1


class Output(NamedTuple):
    term: Term
    place: int = 0


Value: TypeAlias = int | Tensor | Output
"""An input of the graph by its place, a constant, or what a node makes."""


def find_unknown(domain: str, operator: str, opset: int) -> str | None:
    """Say why the meaning of a node is not known here."""
    if domain != DOMAINS.get(operator, ""):
        return f"{operator} of the domain {domain or 'ai.onnx'}"
    known = OPSETS[domain]
    # Converters of trees declare the oldest opset that has their few further nodes.
    if not {"Identity": 0, "Cast": 6}.get(operator, known.start) <= opset < known.stop:
        return f"opset {opset} of {domain or 'ai.onnx'} (known: {known[0]} to {known[-1]})"
    if opset < {"GroupNormalization": 21, "LabelEncoder": 2, "DFT": 20}.get(operator, 0):
        return f"{operator} of opset {opset}"
    return None


def upgrade(term: Term, opset: int) -> Term:
    """Give the node that makes the same outputs in the newest opset. It may read new nodes."""
    for changed_in, rule in _RULES.get(term.operator, ()):
        if opset < changed_in and term.inputs:
            term = rule(term)
    return term


def settle_corners(term: Term) -> None:
    """Give sizes in place of scales to a Resize of PyTorch that aligns the corners.

    PyTorch rounds a length before it aligns them. ONNX's tests do not, so `Resize` would refuse.
    """
    is_aligned = _has(term, "coordinate_transformation_mode", "align_corners")
    if term.operator == "Resize" and is_aligned and "axes" not in term.attributes:
        match term.inputs:
            case [x, _, scales] | [x, _, scales, None] if scales is not None:
                shape = call("Shape", x)
                lengths = call("Mul", call("CastLike", shape, scales), scales)
                term.inputs = [x, None, None, call("CastLike", lengths, shape)]


def _as_inputs(names: tuple[str, ...], term: Term) -> Term:
    """Move attributes behind the inputs. An empty list counts as left out."""
    for name in names:
        value = term.attributes.pop(name, None)
        if isinstance(value, float):
            term.inputs.append(call("CastLike", np.array(value, np.float32), term.inputs[0]))
        elif isinstance(value, int):
            term.inputs.append(np.array([value], np.int64))
        elif isinstance(value, str):
            term.attributes[name] = value
        else:
            term.inputs.append(value if value is not None and value.size else None)
    return term


def _moving(*names: str) -> Callable[[Term], Term]:
    return partial(_as_inputs, names)


def call(operator: str, *inputs: Value | None, **attributes: Attribute) -> Output:
    """Make a new node, and give its output."""
    return Output(Term(operator, list(inputs), attributes))


def _has(term: Term, name: str, value: int | str) -> bool:
    given = term.attributes.get(name)
    return isinstance(given, int | str) and given == value


def _flatten_softmax(term: Term) -> Term:
    """It took all axes from `axis` on as one."""
    if _has(term, "axis", -1):
        return term
    x = term.inputs[0]
    term.inputs[0] = call("Flatten", x, axis=term.attributes.pop("axis", 1))
    return Term("Reshape", [Output(term), call("Shape", x)], {"allowzero": 1})


def _count_parts(term: Term) -> Term:
    if all(value is None for value in term.inputs[1:]):
        term.attributes["num_outputs"] = term.outputs
    return term


def _drop_spatial(term: Term) -> Term:
    if _has(term, "spatial", 1):
        del term.attributes["spatial"]
    return term


def _mark_training(term: Term) -> Term:
    """Further outputs meant training, even if nobody read them."""
    if term.outputs > 1:
        term.attributes["training_mode"] = 1
    return term


def _upsample(term: Term, rounding: str = "floor") -> Term:
    old = {"coordinate_transformation_mode": "asymmetric", "nearest_mode": rounding}
    return Term("Resize", [term.inputs[0], None, *term.inputs[1:]], {**term.attributes, **old})


def _resize(term: Term) -> Term:
    """The nearest place was rounded up along axes that shrink, and down along the others."""
    x, scales = term.inputs[0], term.inputs[-1]
    grows = isinstance(scales, np.ndarray) and scales.dtype.kind == "f" and (scales >= 1).all()
    if grows or _has(term, "mode", "linear"):
        return _upsample(term)
    one = np.ones(1, np.float32)
    shrunk = _upsample(replace(term, inputs=[x, call("Min", scales, one)]), "ceil")
    return _upsample(replace(term, inputs=[Output(shrunk), call("Max", scales, one)]))


def _drop_empty_inputs(term: Term) -> Term:
    """Empty tensors stood for inputs that could not be left out."""
    term.inputs[1:] = [
        None if isinstance(x, np.ndarray) and not x.size else x for x in term.inputs[1:]
    ]
    return term


def _rename_modes(term: Term) -> Term:
    for mode in ("linear", "cubic"):
        if _has(term, "mode", f"bi{mode}"):
            term.attributes["mode"] = mode
    return term


def _keep_corners(term: Term) -> Term:
    term.attributes["coordinate_transformation_mode"] = "output_half_pixel"
    return term


_ALWAYS: Final = OPSETS[""].stop
_RULES: Final[dict[str, list[tuple[int, Callable[[Term], Term]]]]] = {
    "BatchNormalization": [(9, _drop_spatial), (14, _mark_training)],
    "Clip": [(11, _moving("min", "max"))],
    "GridSample": [(20, _rename_modes)],
    "Pad": [(11, _moving("pads", "value"))],
    "ReduceSum": [(13, _moving("axes"))],
    "Resize": [(11, _resize), (_ALWAYS, _drop_empty_inputs)],
    "RoiAlign": [(16, _keep_corners)],
    "Scatter": [(_ALWAYS, lambda term: replace(term, operator="ScatterElements"))],
    "Slice": [(10, _moving("starts", "ends", "axes"))],
    "Split": [(13, _moving("split")), (18, _count_parts)],
    "Squeeze": [(13, _moving("axes"))],
    "TopK": [(10, _moving("k"))],
    "Unsqueeze": [(13, _moving("axes"))],
    "Upsample": [(9, _moving("scales")), (_ALWAYS, _upsample)],
    **{name: [(13, _flatten_softmax)] for name in ("Softmax", "LogSoftmax", "Hardmax")},
    **{f"Reduce{name}": [(18, _moving("axes"))] for name in _REDUCTIONS},
}
"""Each rule stands beside the first opset that does not need it."""
