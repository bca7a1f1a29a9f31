"""Rewrites the nodes with which a graph would give something else than the model it was made of.

A corrected graph is another graph, with other hashes, of operators that every worker has. So no
operator changes its bits. Receipts hash the result, so a released rule never changes.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from compute.exact.graph.form import TEXT, TYPES, Attribute, Graph, Tensor
from compute.formats.onnx.importing import ImportedModel
from compute.formats.onnx.importing.assembly import append_term, number_terms
from compute.formats.onnx.importing.opsets import Output, Term, Value, call

_KEEPING_GAPS: Final = """
    Abs Add ArrayFeatureExtractor Ceil Clip Concat Div Flatten Floor Gather Imputer Mul Neg Reshape
    Round Scaler Slice Split Squeeze Sub Transpose Unsqueeze Where
""".split()  # noqa: SIM905
"""They choose or scale the floats of an input. A network's first layer ends the search."""
_JOINING: Final = ("ArrayFeatureExtractor", "Cast", "Concat", "Slice", "Sub")
_CODES: Final = ("values_int64s", "values_floats")
_NORMS: Final = ("Div", "LpNormalization", "Normalizer")


def correct_graph(imported: ImportedModel) -> Graph:
    """Give the graph that AIOS runs. If no rule applies, that is the imported one itself."""
    editor = _Editor(imported)
    for term in editor.terms:
        if term.operator == "Cast" and _target(term).kind == "f":
            editor.keep_missing_codes(term)
        elif term.operator == "Cast":
            editor.keep_gaps(term)
        elif term.operator == "TreeEnsembleClassifier":
            editor.decide_by_scores(term)
        elif term.operator == "SVMClassifier":
            editor.order_margins(term)
        elif term.operator == "ArgMax" and imported.producer == "skl2onnx":
            editor.restore_margins(term)
    return editor.finish() if editor.has_changed else imported.graph


class _Editor:
    def __init__(self, imported: ImportedModel) -> None:
        graph, self._is_of_sklearn = imported.graph, imported.producer == "skl2onnx"
        self._inputs = graph.inputs
        self._float_inputs = {n for n, own in enumerate(imported.inputs) if own.dtype.kind == "f"}
        self._with_gaps: set[Term] = set()
        self._readers: dict[Output, list[Term]] = defaultdict(list)
        self._replacements: dict[Output, Value] = {}
        self.terms: list[Term] = []
        self.has_changed = False
        values: list[Value] = [*range(graph.inputs), *graph.constants]
        for node in graph.nodes:
            inputs = [None if value is None else values[value] for value in node.inputs]
            term = Term(node.operator, inputs, dict(node.attributes), node.outputs)
            self._add(term)
            values += [Output(term, place) for place in range(node.outputs)]
        self._outputs = [values[value] for value in graph.outputs]

    def keep_gaps(self, cast: Term) -> None:
        """A cast makes 0 of NaN, which is a category. Give the lowest integer, as x86 does.

        For the encoder of scikit-learn, a fraction is an unknown category, too.
        """
        x, dtype = cast.inputs[0], _target(cast)
        if dtype not in (np.int32, np.int64) or not self._may_have_gaps(x):
            return
        whole, readers = Output(replace(cast)), self._readers[Output(cast)]
        is_encoded = self._is_of_sklearn and any(it.operator == "OneHotEncoder" for it in readers)
        is_kept = call("Equal", x, call("CastLike", whole, x) if is_encoded else x)
        lowest = np.array(np.iinfo(dtype).min, dtype)
        cast.operator, cast.inputs, cast.attributes = "Where", [is_kept, whole, lowest], {}
        self.has_changed = True

    def keep_missing_codes(self, cast: Term) -> None:
        """The `OrdinalEncoder` of scikit-learn leaves a gap missing, but skl2onnx gives it a code.

        Its columns are joined before this cast, so all of them become floats.
        """
        if not self._is_of_sklearn:
            return
        sources = [*_walk_back(cast, ("Concat", "Reshape"))][1:]
        encoders = [term for term in sources if term.operator not in ("Concat", "Reshape")]
        if not all(map(_gives_codes, encoders)):
            return
        for term in encoders if any(map(_numbers_gaps, encoders)) else ():
            codes = _read_list(term, "values_").astype(np.float32)
            if _numbers_gaps(term):
                codes[-1] = np.nan
            if term.attributes.pop("values_int64s", None) is not None:
                term.attributes["default_float"] = float(term.attributes.pop("default_int64", -1))
            term.attributes["values_floats"], self.has_changed = codes, True

    def decide_by_scores(self, trees: Term) -> None:
        """Mend the forms for two classes that `TreeClassifier` refuses or misreads.

        CatBoost has a score for each class, and earlier had one for the second. Without a negative
        leaf, the margin of boosted trees would be taken for a probability.
        """
        attributes = trees.attributes
        labels, ids = _read_list(trees, "classlabels_"), _read_list(trees, "class_ids")
        if len(labels) != 2:
            return
        is_logistic = attributes.get("post_transform") == "LOGISTIC"
        if ids.any() and not ids.all():
            trees.operator, trees.outputs, scores = "TreeEnsembleRegressor", 1, Output(trees)
            trees.attributes = _as_regressor(attributes)
            self._replace(Output(trees, 1), scores)
        elif is_logistic and (ids.any() or not (_read_list(trees, "class_weights") < 0).any()):
            attributes["class_ids"] = np.where(ids == 1, 0, ids)
            trees.outputs, scores = 2, Output(trees, 1)
        else:
            return
        best = call("ArgMax", scores, axis=1, keepdims=0)
        self._replace(Output(trees), call("Gather", labels, best))

    def order_margins(self, machine: Term) -> None:
        """The margins of a support vector machine belong to pairs of classes.

        For two classes they come in the wrong order, which a converter may have turned already.
        For three, a further axis keeps them from passing for the scores of the classes.
        """
        margins, classes = Output(machine, 1), len(_read_list(machine, "classlabels_"))
        if machine.outputs < 2 or not _has_margins(machine):
            return
        casts = [Output(it) for it in self._readers[margins] if it.operator == "Cast"]
        copies = [margins, *casts]
        if classes == 2 and not any(_turns_sign(it) for y in copies for it in self._readers[y]):
            self._replace(margins, call("Neg", margins))
        elif classes == 3:
            for y in filter(self._is_output, copies):
                self._replace(y, call("Unsqueeze", y, np.ones(1, np.int64)))

    def restore_margins(self, choice: Term) -> None:
        """skl2onnx takes the margins of `OneVsRestClassifier` for probabilities.

        It subtracts a single one from 1, and divides all by their sum, which may be negative.
        """
        joined = choice.inputs[0]
        if not (isinstance(joined, Output) and joined.term.operator == "Concat"):
            return
        norms = [Output(it) for it in self._readers[joined] if it.operator in _NORMS]
        sources = [*_walk_back(joined.term, _JOINING)]
        models = [term for term in sources if term.operator not in _JOINING]
        if not (models and all(map(_has_margins, models))):
            return
        for norm in filter(self._is_output, norms):
            self._replace(norm, joined)
            for term in sources:
                if term.operator == "Sub" and _is_constant(term.inputs[0], 1):
                    term.operator, term.inputs = "Neg", term.inputs[1:]

    def finish(self) -> Graph:
        ordered: dict[Term, None] = {}
        for term in self.terms:
            term.inputs = [None if value is None else self._find(value) for value in term.inputs]
            append_term(ordered, term)
        outputs = [self._find(value) for value in self._outputs]
        for value in outputs:
            if isinstance(value, Output):
                append_term(ordered, value.term)
        return number_terms(self._inputs, ordered, outputs)

    def _add(self, term: Term) -> None:
        self.terms.append(term)
        for value in term.inputs:
            if isinstance(value, Output):
                self._readers[value].append(term)
        stays_float = term.operator == "Cast" and _target(term).kind == "f"
        passes = stays_float or term.operator in _KEEPING_GAPS
        if passes and any(map(self._may_have_gaps, term.inputs)):
            self._with_gaps.add(term)

    def _may_have_gaps(self, value: Value | None) -> bool:
        if isinstance(value, Output):
            return value.term in self._with_gaps
        return isinstance(value, int) and value in self._float_inputs

    def _is_output(self, value: Output) -> bool:
        return any(isinstance(own, Output) and own == value for own in self._outputs)

    def _replace(self, old: Output, new: Value) -> None:
        """Only the file's own nodes and outputs get the new value, so it may read the old one."""
        self._replacements[old], self.has_changed = new, True

    def _find(self, value: Value) -> Value:
        return self._replacements.get(value, value) if isinstance(value, Output) else value


def _target(cast: Term) -> np.dtype:
    number = cast.attributes["to"]
    return TYPES[number] if isinstance(number, int) else TEXT


def _read_list(term: Term, start: str) -> Tensor:
    """Read an attribute that has several names, one for each type."""
    lists = [np.ravel(x) for name, x in sorted(term.attributes.items()) if name.startswith(start)]
    return max(lists, key=len, default=np.zeros(0))


def _as_regressor(attributes: dict[str, Attribute]) -> dict[str, Attribute]:
    renamed = {
        name.replace("class_", "target_"): value
        for name, value in attributes.items()
        if not name.startswith("classlabels_")
    }
    return {**renamed, "n_targets": 2}


def _gives_codes(term: Term) -> bool:
    return term.operator == "LabelEncoder" and bool({*_CODES} & term.attributes.keys())


def _numbers_gaps(encoder: Term) -> bool:
    """Whether its last key is a gap, which has no code of the user's choice."""
    keys, codes = _read_list(encoder, "keys_"), _read_list(encoder, "values_")
    is_gap = len(keys) > 1 and str(keys[-1]) == "nan"
    return is_gap and np.array_equal(codes, np.arange(len(keys)))


def _has_margins(term: Term) -> bool:
    if term.operator == "SVMClassifier":
        return not len(_read_list(term, "prob_a"))
    is_plain = term.attributes.get("post_transform", "NONE") == "NONE"
    return term.operator == "LinearClassifier" and is_plain


def _is_constant(value: Value | None, number: int) -> bool:
    return isinstance(value, np.ndarray) and value.size == 1 and value.item() == number


def _turns_sign(term: Term) -> bool:
    has_minus = any(_is_constant(value, -1) for value in term.inputs)
    return term.operator == "Neg" or (term.operator == "Mul" and has_minus)


def _walk_back(last: Term, passing: Sequence[str]) -> Iterator[Term]:
    """List a node and those before it, as far as they have these operators."""
    waiting, seen = [last], {last}
    while waiting:
        yield (term := waiting.pop())
        inputs = term.inputs if term is last or term.operator in passing else ()
        for value in inputs:
            if isinstance(value, Output) and value.term not in seen:
                seen.add(value.term)
                waiting.append(value.term)
