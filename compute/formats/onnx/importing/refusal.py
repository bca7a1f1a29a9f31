"""Collects all that keeps a model from running, so that one error names it, with remedies."""

import re
from collections.abc import Iterable
from typing import Any, Final

import numpy as np

from compute.exact.graph.form import COST_MAX, TYPES, Node
from compute.exact.graph.loops import reference
from compute.exact.graph.meter import Meter
from compute.exact.graph.operators import find_unsupported
from compute.exact.graph.steps import Step
from p2p_aios.errors import Invalid

_CAUSES_MAX: Final = 200
_CAUSE_CHARS_MAX: Final = 120
_TYPE_NAMES: Final = {
    0: "undefined",
    10: "float16",
    14: "complex64",
    15: "complex128",
    16: "bfloat16",
    21: "uint4",
    22: "int4",
    **dict.fromkeys((17, 18, 19, 20, 24), "float8"),
}
_REMEDIES: Final = {
    r"^(Loop|Scan|If)$|^Sequence|(To|From)Sequence$": (
        "Loops, branches and sequences do not run: export one step, or unroll them by exporting "
        "with fixed shapes."
    ),
    r"^Scan$": "The nearest neighbours of scikit-learn need Scan, so take another estimator.",
    r"^(Random|Bernoulli|Multinomial)": (
        "Nobody could check a random result: make the noise an input of the model."
    ),
    r"^Erfc$": "Erfc is not ONNX, but Keras writes it for gelu: use gelu(x, approximate=True).",
    r"training": "Export the model in evaluation mode, as after model.eval().",
    r"^the type (b?float|u?int4)": "Export the model in float32.",
    r"^(QLinear|QGemm|DynamicQuantizeLSTM)": (
        "Quantize the model with quantize_dynamic(..., op_types_to_quantize=['MatMul', 'Conv'])."
    ),
    r"opset \d": "Export the model with opset 21.",
    r" of the domain |^SimplifiedLayerNormalization": (
        "Export the model without custom operators or a runtime's optimizations: of published "
        "files, take model.onnx, and none with O1 to O4, opt, fp16 or q4 in its name."
    ),
}


class Refusal:
    def __init__(self) -> None:
        self._causes: set[str] = set()

    def add(self, cause: str) -> None:
        self._causes.add("".join(filter(str.isprintable, cause[:_CAUSE_CHARS_MAX])))

    def read_type(self, number: int) -> np.dtype[Any]:
        """Look up one of ONNX's types. For a refused one, float32 lets the search go on."""
        if number not in TYPES:
            self.add(f"the type {_TYPE_NAMES.get(number, number)}")
        return TYPES.get(number, np.dtype(np.float32))

    def check(self, nodes: Iterable[Node]) -> None:
        """Raise Invalid(`graph_unsupported`) if there is a cause."""
        if not self._causes:
            return
        self._try_loading(node for node in nodes if not find_unsupported(node))
        causes = sorted(self._causes)
        remedies = [
            remedy
            for pattern, remedy in _REMEDIES.items()
            if any(re.search(pattern, cause) for cause in causes)
        ]
        if len(causes) > _CAUSES_MAX:
            causes[_CAUSES_MAX:] = [f"{len(causes) - _CAUSES_MAX:,} more"]
        why = f"the model uses what AIOS does not run: {'; '.join(causes)}."
        where = "docs/reference/onnx.md lists what runs"
        raise Invalid("graph_unsupported", " ".join((why, *remedies, where)), unsupported=causes)

    def _try_loading(self, nodes: Iterable[Node]) -> None:
        """Add the faults in trees, patterns and the like, as a refused graph is never loaded."""
        meter = Meter(COST_MAX)
        for node in nodes:
            try:
                with np.errstate(all="ignore"):
                    Step(node, 0, reference, meter)
            except Invalid as fault:
                if fault.code != "row_too_costly":
                    self.add(f"{node.operator}: {fault.message}")
