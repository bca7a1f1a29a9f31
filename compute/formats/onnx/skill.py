"""The skill that gives the outputs of an ONNX model.

What `read` accepts and `answer` gives follows from the model's blobs alone, because a validator has
nothing else. Tokenizer and resizing work before that, and a receipt has their results.
"""

import math
import threading
from collections.abc import Collection, Sequence
from contextlib import suppress
from itertools import count, takewhile
from typing import TYPE_CHECKING, Any, Final, Protocol

import numpy as np

from compute.answers.api import UPLOAD, class_fields, describe_classes, picture_schema
from compute.answers.skills import (
    NUMBER_MAX,
    PIXELS,
    PIXELS_BYTES_MAX,
    TEXT,
    TOKENS,
    Json,
    ReadQuestion,
    arguments_schema,
    array,
    check_names,
    encode_input,
    malformed,
    parse_object,
    read_text,
    record,
)
from compute.exact.graph.form import Tensor
from compute.features.api import read_pixels
from compute.formats.onnx.categories import list_wide_texts, map_spellings
from compute.formats.onnx.document import GraphDocument, GraphInput, InputSource
from compute.formats.onnx.values import describe_input
from compute.images.squares import ShapedSquare
from p2p_aios.errors import Invalid, require
from p2p_aios.tables.names import listed, quoted
from p2p_aios.types.answers import Skill

if TYPE_CHECKING:
    from compute.exact.graph.form import Tensor
    from compute.formats.onnx.companions import Companions

CUT: Final = "truncated"
_WORDS: Final = {"": None, "True": True, "False": False}
_JSON_TYPES: Final = {"f": ["number", "null"], "O": ["string", "null"], "b": "boolean"}


class AskedModel(Protocol):
    """What a skill needs of an `OnnxModel`."""

    @property
    def document(self) -> GraphDocument: ...

    @property
    def version(self) -> int: ...

    @property
    def beside(self) -> "Companions | None": ...

    @property
    def companions(self) -> "Companions": ...

    @property
    def program(self) -> object: ...

    def read_input(self, input: Json) -> list["Tensor"]: ...

    def answer(self, inputs: list[Json]) -> list[Json | Invalid]: ...


def make_skill(model: AskedModel) -> "GraphSkill":
    """Choose the skill by what the model takes. Raises as `ShapedSquare`."""
    inputs = model.document.inputs
    if model.document.has_pixels:
        return ImageGraphSkill(model)
    if any(own.source is InputSource.TOKENS for own in inputs):
        return TextGraphSkill(model) if model.beside else TokenGraphSkill(model)
    return GraphSkill(model)


class GraphSkill:
    """A `BatchSkill` whose arguments are the inputs of the graph."""

    skill = Skill.DECIDE
    subject = "one case"

    def __init__(self, model: AskedModel) -> None:
        self._model, self._inputs = model, model.document.inputs
        self._names = {own.name for own in self._inputs}
        classes, names = model.document.classes, [own.name for own in model.document.outputs]
        self.description = f"Calculates {listed(names)} for {self.subject}."
        self.description += f" It knows {listed(classes)}." if classes else ""
        self.input_schema = record({own.name: _describe_input(own) for own in self._inputs})
        self.output_schema = _describe_output(model.document)
        columns = [(place, 0) for place in range(len(self._inputs))]
        self._wide: list[GraphInput] = []
        if model.version > 1 and len(model.document.categories) > len(columns):
            self._wide = [own for own in self._inputs if own.is_text and own.size > 1]
            columns += list_wide_texts(self._inputs)
        self._spellings = {
            (self._inputs[place].name, column): map_spellings(known, model.version)
            for (place, column), known in zip(columns, model.document.categories, strict=False)
            if known
        }

    def load(self) -> None:
        _ = self._model.program

    def read(self, arguments: Json) -> Json:
        """As in a prediction, further columns of a row are left out."""
        kept = {
            name: arguments[name]
            for own in self._inputs
            for name in _names_of(own, arguments, self._names)
        }
        for own, x in zip(self._inputs, self._model.read_input(self._feed(kept)), strict=True):
            if x.dtype.kind in "iu" and np.abs(x.astype(np.float64)).max(initial=0) > NUMBER_MAX:
                raise malformed(f"{quoted(own.name)} must be below 2^53", own.name)
        return kept

    def from_text(self, text: str) -> Json:
        first, *others = self._inputs
        if first.is_text and first.size == 1 and not others:
            with suppress(Invalid):
                if first.name in (arguments := parse_object(text, "a message")):
                    return arguments
            return {first.name: text}
        return parse_object(text, "a message to this agent")

    def answer(self, questions: Sequence[ReadQuestion]) -> list[Json]:
        """Raises Unavailable if the sandbox fails, which says nothing about a question."""
        answers = self._model.answer([self._feed(asked.arguments) for asked in questions])
        outputs = []
        for asked, answer in zip(questions, answers, strict=True):
            if isinstance(answer, Invalid):
                raise answer
            outputs.append(self._output(asked, answer))
        return outputs

    def _feed(self, arguments: Json) -> Json:
        given = (own for own in self._inputs if own.name in arguments)
        fed = {own.name: self._spell(own, arguments[own.name]) for own in given}
        for own in self._wide:
            cells = _list_cells(own, arguments)
            if len(cells) == own.size:
                fed[own.name] = [self._spell(own, cell, at) for at, cell in enumerate(cells)]
        return arguments | fed

    def _spell(self, own: GraphInput, value: Any, column: int = 0) -> Any:
        """Read a value as a table's cell. A category such as a postcode may come as a number."""
        if not own.is_text:
            return _WORDS.get(value, value) if isinstance(value, str) else value
        text, known = "" if value is None else value, self._spellings.get((own.name, column), {})
        is_typed = self._model.version > 1 and isinstance(value, bool | float)
        if _is_code(value) or (is_typed and str(value) in known):
            text = str(value)
        return known.get(text, known.get(text.strip(), text)) if isinstance(text, str) else value

    def _list_unknown(self, arguments: Json) -> list[str]:
        fed, wide, unknown = self._feed(arguments), {own.name for own in self._wide}, []
        for (name, column), known in self._spellings.items():
            value = fed.get(name)
            if name in wide and isinstance(value, list) and column < len(value):
                name, value = f"{name}_{column}", value[column]
            if isinstance(value, str) and value not in known:
                unknown.append(name)
        return unknown

    def _output(self, asked: ReadQuestion, answer: Json) -> Json:
        """In the words of the agents that AIOS has trained."""
        classes = self._model.document.classes
        output: Json = {name: answer[name] for name in ("scores", "outputs") if name in answer}
        if self._spellings:
            output["unknown_values"] = self._list_unknown(asked.arguments)
        if "probabilities" in answer:
            chosen = classes.index(str(answer["prediction"]))
            probabilities = np.array([*answer["probabilities"].values()])
            return class_fields(classes, probabilities, chosen, asked.question.threshold) | output
        if "prediction" in answer:
            is_class = str(answer["prediction"]) in classes
            output["decision"] = str(answer["prediction"]) if is_class else answer["prediction"]
        return output


class TokenGraphSkill(GraphSkill):
    """It takes the tokens by the names of the inputs, or as `TOKENS` beside their text."""

    subject = "the tokens of a text"

    def __init__(self, model: AskedModel) -> None:
        super().__init__(model)
        self.output_schema["properties"][CUT] = {"type": "boolean"}

    def read(self, arguments: Json) -> Json:
        """It ignores nothing, so no receipt can show a text that is not marked as tokenized."""
        if "text" not in arguments:
            check_names(arguments, [own.name for own in self._inputs])
            return super().read(arguments)
        check_names(arguments, ["text", TOKENS])
        tokens = check_tokens(self._model.document, arguments.get(TOKENS))
        # A deeply nested value could pass here and fail at a validator, which costs the bond.
        read_text({"text": arguments["text"]})
        super().read(tokens)
        return arguments

    def _feed(self, arguments: Json) -> Json:
        tokens = arguments.get(TOKENS)
        return tokens if isinstance(tokens, dict) else arguments

    def _output(self, asked: ReadQuestion, answer: Json) -> Json:
        return super()._output(asked, answer) | {CUT: CUT in self._feed(asked.arguments)}


class TextGraphSkill(TokenGraphSkill):
    """For whoever has opened the model, and so has its tokenizer."""

    subject = "a text"

    def __init__(self, model: AskedModel) -> None:
        super().__init__(model)
        self._tokens = require(model.companions.tokens, "only a tokenizer marks inputs as tokens")
        self._lock = threading.Lock()
        self.input_schema = arguments_schema({"text": TEXT})

    def from_text(self, text: str) -> Json:
        return {"text": text}

    def tokenize(self, arguments: Json) -> Json:
        """Add `TOKENS`. Raises as `read_text`, `encode_input` and `TextTokens.encode`."""
        encode_input(read := read_text(arguments))
        with self._lock:
            tensors, is_cut = self._tokens.encode([read["text"]])
        return read | {TOKENS: name_tokens(self._model.document, tensors, is_cut)}


class ImageGraphSkill(GraphSkill):
    """It takes the pixels of a square. Only a model that was opened can resize a file."""

    subject = "an image"

    def __init__(self, model: AskedModel) -> None:
        super().__init__(model)
        shaping = model.beside.shaping if model.beside else None
        self.image = ShapedSquare(shaping) if shaping else None
        self.input_schema = arguments_schema({PIXELS: TEXT})
        if self.image:
            self.input_schema = picture_schema(self.image.side)

    def read(self, arguments: Json) -> Json:
        check_names(arguments, [PIXELS])
        self._unpack(arguments.get(PIXELS))
        return arguments

    def from_text(self, text: str) -> Json:
        return {UPLOAD: text}

    def _feed(self, arguments: Json) -> Json:
        return {name: x.tolist() for name, x in self._unpack(arguments[PIXELS]).items()}

    def _unpack(self, text: Any) -> dict[str, Tensor]:
        side = math.isqrt(len(text) // 4) if isinstance(text, str) else 0
        if not (data := read_pixels(text, 3 * side * side)):
            why = f"give a file as `{UPLOAD}`, or the bytes of a square in base64 as `{PIXELS}`"
            raise malformed(why, PIXELS)
        pixels, tensors = np.frombuffer(data, np.uint8).reshape(1, side, side, 3), {}
        for own in self._inputs[:2]:  # Besides its pixels, a model has at most their mask.
            x = pixels.transpose(0, 3, 1, 2) if own.source is InputSource.PIXELS else pixels
            if own.source is InputSource.MASK:
                shape = own.shape if 0 < own.size <= PIXELS_BYTES_MAX else None
                x = np.ones(shape or (1, side, side), np.uint8)
            if not own.takes(x.shape):
                raise malformed(f"the model takes no image of {side} × {side} pixels", PIXELS)
            tensors[own.name] = x
        return tensors


def name_tokens(document: GraphDocument, tensors: Sequence[Tensor], is_cut: bool) -> Json:
    """Write the `TOKENS` of a question."""
    tokens = {own.name: x[0].tolist() for own, x in zip(document.inputs, tensors, strict=True)}
    return tokens | ({CUT: True} if is_cut else {})


def check_tokens(document: GraphDocument, tokens: Any) -> Json:
    """Check the names in the `TOKENS` of a question. Raises Invalid(`question_malformed`)."""
    if not isinstance(tokens, dict):
        raise malformed("the model's tokenizer is not here; give the tokens, and no text", "text")
    check_names(tokens, [*(own.name for own in document.inputs), CUT])
    if tokens.get(CUT, True) is not True:
        raise malformed(f"`{CUT}` can only be true", TOKENS)
    return tokens


def _names_of(own: GraphInput, arguments: Json, inputs: Collection[str]) -> list[str]:
    """An input comes whole, or as numbered columns."""
    if own.name not in arguments:
        return list(takewhile(arguments.__contains__, (f"{own.name}_{n}" for n in count())))
    if (first := f"{own.name}_0") in arguments and first not in inputs:
        raise malformed(f"{quoted(own.name)} is given twice", own.name)
    return [own.name]


def _list_cells(own: GraphInput, arguments: Json) -> list[Any]:
    """List the values of an input of one row, which may lie in a further list."""
    if own.name not in arguments:
        return [arguments[name] for name in _names_of(own, arguments, ())]
    value = arguments[own.name]
    cells = value[0] if isinstance(value, list) and len(value) == 1 else value
    return cells if isinstance(cells, list) else []


def _is_code(value: Any) -> bool:
    return type(value) is int and abs(value) <= NUMBER_MAX


def _describe_input(own: GraphInput) -> Json:
    schema: Json = {"type": _JSON_TYPES.get(own.sent_dtype.kind, "integer")}
    if own.axes is None:
        return array({})
    for length in reversed([length for length in own.axes if length != 1]):
        schema = array(schema) | (
            {} if length is None else {"minItems": length, "maxItems": length}
        )
    return schema | {"description": describe_input(own)}


def _describe_output(document: GraphDocument) -> Json:
    """No field is required, because only the outputs of a run tell what they are."""
    fields: Json = {}
    if document.classes:
        scores = {"type": "object", "description": "By class, if they are no probabilities."}
        fields = describe_classes(document.classes) | {"scores": scores}
    fields["decision"] = {
        "type": ["string", "number", "boolean", "null"],
        "description": "The class, or the model's only value. Null if it abstains.",
    }
    if any(document.categories):
        unknown = "Inputs whose text is none of the model's categories."
        fields["unknown_values"] = array(TEXT) | {"description": unknown}
    outputs = record({own.name: {} for own in document.outputs}, ())
    return record(fields | {"outputs": outputs | {"description": "All other outputs."}}, ())
