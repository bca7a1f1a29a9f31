"""What travels beside a graph: the document of its inputs and outputs, and the terms of a batch."""

import math
from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated, Any, Final

import numpy as np

from compute.exact.graph.form import COST_MAX, FORMAT_VERSION, RANK_MAX, TEXT, TYPES, Cost
from compute.exact.graph.meter import count_values
from p2p_aios.codec import schema
from p2p_aios.codec.limits import Range, Size
from p2p_aios.codec.versions import Since
from p2p_aios.errors import Invalid
from p2p_aios.types.answers import Skill
from p2p_aios.types.pretrained import Pooling

VERSION: Final = FORMAT_VERSION
"""Of the format. Version 1 lacks `ConvInteger` and `GraphEncoder`, and makes other inputs of some
values and texts."""
ROW_BYTES_MAX: Final = 6 << 20
"""Of a row, and of its result. An image of 800 × 1,333 pixels fits, with its mask."""
DOCUMENT_BYTES_MAX: Final = 4 << 20
CELLS_MAX: Final = 1 << 12
"""Of a row: one for each input of numbers, and one for each text."""
OUTPUTS_MAX: Final = 128
CLASSES_MAX: Final = 1 << 16
ROW_WORK_MIN: Final = 2_000_000
"""A row that runs alone needs a reply of its own from the sandbox."""
_EMPTY_PLACES_MAX: Final = 1 << 12
"""Along the other axes of an empty input. They take no bytes in a row, but time and memory."""
SHADES_BYTES: Final = 3 * 256 * 4
Shape = tuple[int, ...]
NAME_BYTES_MAX: Final = 1 << 12
_Name = Annotated[str, Size(0, NAME_BYTES_MAX)]
_Names = Annotated[tuple[_Name, ...], Size(0, CLASSES_MAX)]
_Type = Annotated[int, Range(min(TYPES), max(TYPES))]
_Axes = Annotated[tuple[Annotated[int, Range(0, 1 << 31)] | None, ...], Size(0, RANK_MAX)]
_Place = Annotated[int, Range(0, OUTPUTS_MAX - 1)]


class InputSource(IntEnum):
    """What an input gets. All but `VALUES` travel in a narrower type than the graph takes."""

    VALUES = 0
    TOKENS = 1
    MASK = 2
    """Also the types of tokens."""
    PIXELS = 3
    """Rows × colours × height × width."""
    PIXELS_LAST = 4
    """Rows × height × width × colours."""


_OF_TEXTS: Final = {InputSource.TOKENS, InputSource.MASK}


class ScoreKind(IntEnum):
    """What the numbers are that a classifier gives for its classes."""

    SCORES = 0
    PROBABILITIES = 1
    LOGITS = 2
    SEPARATE_LOGITS = 3
    """Of classes that do not exclude each other."""


@dataclass(frozen=True, slots=True)
class GraphInput:
    name: _Name
    type: _Type
    """Its number in ONNX."""
    axes: _Axes | None
    """For one row, so a free first axis is 1. None: free, or of any rank."""
    source: InputSource = InputSource.VALUES

    @property
    def dtype(self) -> np.dtype[Any]:
        return TYPES[self.type]

    @property
    def sent_dtype(self) -> np.dtype[Any]:
        if self.source is InputSource.VALUES:
            return self.dtype
        return np.dtype(np.int32 if self.source is InputSource.TOKENS else np.uint8)

    @property
    def is_text(self) -> bool:
        return self.dtype == TEXT

    @property
    def has_pixels(self) -> bool:
        return self.source in (InputSource.PIXELS, InputSource.PIXELS_LAST)

    @property
    def shape(self) -> Shape | None:
        """None unless all axes are fixed."""
        fixed = tuple(length for length in self.axes or () if length is not None)
        return fixed if fixed == self.axes else None

    @property
    def size(self) -> int:
        """Its values in a row, or 0 if that is open."""
        return 0 if self.shape is None else math.prod(self.shape)

    def takes(self, shape: Shape) -> bool:
        if 0 in shape and count_values(shape) > _EMPTY_PLACES_MAX:
            return False
        if self.axes is None:
            return len(shape) <= RANK_MAX
        pairs = zip(self.axes, shape, strict=True)
        return len(shape) == len(self.axes) and all(own in (None, given) for own, given in pairs)


@dataclass(frozen=True, slots=True)
class GraphOutput:
    """As the file declares it. Converters often get the axes wrong."""

    name: _Name
    type: _Type
    axes: _Axes | None


@dataclass(frozen=True, slots=True)
class GraphEncoder:
    """How one output of a graph becomes an embedding, or the score of a reranker."""

    skill: Skill
    output: _Place
    width: Annotated[int, Range(1, CLASSES_MAX)]
    """Of a vector. A score is a vector of one number."""
    tokens: Annotated[int, Range(0, 1 << 24)]
    """A text or a pair is cut after so many. 0 for images."""
    pooling: Pooling | None = None
    """None if the graph gives one vector, and not one for each token."""
    normalizes: bool = False
    has_sigmoid: bool = False


@dataclass(frozen=True, slots=True)
class GraphDocument:
    """The first blob of a model."""

    inputs: Annotated[tuple[GraphInput, ...], Size(1, CELLS_MAX)]
    outputs: Annotated[tuple[GraphOutput, ...], Size(1, OUTPUTS_MAX)]
    classes: _Names = ()
    logits: ScoreKind = ScoreKind.SCORES
    """What config.json says of scores that are no probabilities."""
    shades: Annotated[bytes, Size(0, SHADES_BYTES)] = b""
    """For images: the float32 that each value of each colour becomes."""
    categories: Annotated[tuple[_Names, ...], Size(0, CELLS_MAX)] = ()
    """For each input of one text, those that its encoder knows. Agents need them without the graph.
    For version 2, those for each column of the wider inputs of texts may follow."""
    searches: bool = False
    """Whether shapes depend on values. An output's first axis may then count finds, not rows."""
    encoder: Annotated[GraphEncoder | None, Since(6)] = None

    def counts_finds(self, output: GraphOutput) -> bool:
        return self.searches and (output.axes is None or output.axes[:1] == (None,))

    @property
    def has_pixels(self) -> bool:
        return any(own.has_pixels for own in self.inputs)

    def count_cells(self) -> int:
        return sum(own.size if own.is_text else 1 for own in self.inputs)


@dataclass(frozen=True, slots=True)
class OutputForm:
    """How an output lies in a result."""

    type: _Type
    width: Annotated[int, Range(0, CLASSES_MAX)]
    """Its values, each of which gets a column. 0: it is one column of lists."""
    rank: Annotated[int, Range(0, RANK_MAX)] = 0
    """The depth of such lists."""

    @property
    def dtype(self) -> np.dtype[Any]:
        return TYPES[self.type]


@dataclass(frozen=True, slots=True)
class ResultLayout:
    forms: Annotated[tuple[OutputForm, ...], Size(1, OUTPUTS_MAX)]
    label: _Place | None = None
    """The output that names a class. A result has the place of that class, as int32."""
    scores: _Place | None = None
    """The output with a number for each class."""
    kind: ScoreKind = ScoreKind.SCORES


@dataclass(frozen=True, slots=True)
class RowTerms:
    """The settings of a model: what one row may take, and how its result is laid out."""

    work: Annotated[int, Range(1, COST_MAX.work)]
    memory_bytes: Annotated[int, Range(1, COST_MAX.memory_bytes)]
    result_bytes: Annotated[int, Range(1, ROW_BYTES_MAX)]
    layout: ResultLayout

    @property
    def ceiling(self) -> Cost:
        return Cost(self.work, self.memory_bytes)


def number_type(dtype: np.dtype[Any]) -> int:
    """Find the number of a type in ONNX."""
    return next(number for number, own in TYPES.items() if own == dtype)


def encode_document(document: GraphDocument) -> bytes:
    """Write the first blob. Raises Invalid(`graph_malformed`) if it is beyond the limits."""
    try:
        return schema.encode(document)
    except (Invalid, ValueError) as fault:
        raise _malformed(str(fault)) from None


def read_document(blob: bytes) -> GraphDocument:
    """Read a stranger's document. Raises Invalid(`graph_malformed`)."""
    document: GraphDocument = _decode(GraphDocument, blob)
    inputs, classes = document.inputs, document.classes
    types = {own.type for own in inputs} | {own.type for own in document.outputs}
    _require(types <= TYPES.keys(), "a type is unknown")
    _require(len({own.name for own in inputs}) == len(inputs), "two inputs have one name")
    _require(len({*classes}) == len(classes), "two classes have one name")
    for own in inputs:
        if own.is_text:
            _require(own.size and own.source is InputSource.VALUES, "texts need a fixed shape")
        elif own.has_pixels:
            axes, colours = own.axes or (), 1 if own.source is InputSource.PIXELS else 3
            _require(len(axes) == 4 and axes[colours] == 3, "pixels need three colours")
            has_shades = len(document.shades) == SHADES_BYTES and own.dtype.kind == "f"
            _require(has_shades or own.dtype == np.uint8, "pixels must become floats or bytes")
    _require(document.count_cells() <= CELLS_MAX, f"a row may have {CELLS_MAX:,} inputs and texts")
    if encoder := document.encoder:
        sources = {own.source for own in inputs}
        reads_texts = InputSource.TOKENS in sources and sources <= _OF_TEXTS
        if encoder.skill is Skill.RERANK:
            _require(reads_texts and encoder.width == 1, "a reranker gives one score for two texts")
        else:
            _require(encoder.skill is Skill.EMBED, "an encoder embeds or reranks")
            _require(reads_texts or document.has_pixels, "an encoder takes texts or images")
        _require(encoder.output < len(document.outputs), "its encoder reads no output")
    return document


def read_terms(settings: bytes, document: GraphDocument) -> RowTerms:
    """Read a stranger's settings. Raises Invalid(`graph_malformed`)."""
    terms: RowTerms = _decode(RowTerms, settings)
    layout, count = terms.layout, len(document.outputs)
    _require(len(layout.forms) == count, "its settings are those of other outputs")
    for form in layout.forms:
        _require(form.type in TYPES and bool(form.width) != bool(form.rank), "a form is unknown")
    for place, width, kinds in (layout.label, 1, "i"), (layout.scores, len(document.classes), "f"):
        if place is not None:
            _require(place < count and document.classes, "it has no such classes")
            form = layout.forms[place]
            _require(form.width == width and form.dtype.kind == kinds, "its classes do not fit")
    return terms


def _decode(kind: type, blob: bytes) -> Any:
    try:
        return schema.decode_as(kind, blob, DOCUMENT_BYTES_MAX)
    except Invalid as fault:
        raise _malformed(fault.message) from None


def _require(is_true: object, why: str) -> None:
    if not is_true:
        raise _malformed(why)


def _malformed(why: str) -> Invalid:
    return Invalid("graph_malformed", f"the model's inputs and outputs cannot be used: {why}")
