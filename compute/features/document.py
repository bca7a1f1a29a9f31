"""The features document: which columns a model takes, and how they become its inputs.

Its canonical bytes are CBOR, and give its CID. `features.json` is the same document for people. It
contains no floats: scales are decimal texts. The names of the classes and fields here are the
format, and so are the rules of `cells`, `notation` and `transform`. A change of any of them is a
new VERSION.

A document has the lowest version that expresses it (`stamp_features`), so that older programs can
take part in its task. An added field is None by default, and `features.json` then lacks it.

A document may come from anybody. `decode_features` and `parse_features` check all that the other
modules rely on.
"""

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass, replace
from decimal import Decimal
from enum import IntEnum
from pathlib import Path
from typing import Annotated, Any, Final

from compute.features.cells import AmountNotation as AmountNotation
from compute.features.cells import DateNotation as DateNotation
from compute.features.cells import class_key, value_key
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.codec.versions import Since, version_of
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key
from p2p_aios.types.fairness import FairnessTerms, check_terms, columns_of
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, Objective
from p2p_aios.types.pretrained import PretrainedBase, check_pretrained
from p2p_aios.units import Cid

FIRST_VERSION: Final = 1
VERSION: Final = 2
"""The newest. It has the fields that are marked `Since(3)`, and needs the chapter `learning` 3."""
COLUMNS_MAX: Final = 4096
WIDTH_MAX: Final = 1 << 20
"""Largest number of inputs, as for the models of the chain."""
CATEGORIES_MAX: Final = 4096
CLASSES_MAX: Final = 1 << 16
TEXT_BYTES_MAX: Final = 256
"""Longest name of a column, a category or a class."""
JSON_BYTES_MAX: Final = 8 << 20
UNPRINTABLE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")
"""What would move the cursor of a terminal, or turn its text around."""
_DECIMAL: Final = re.compile(r"0|-?(0|[1-9][0-9]*)\.[0-9]*[1-9]|-?[1-9][0-9]*")

FeatureText = Annotated[str, Size(1, TEXT_BYTES_MAX)]
DecimalText = Annotated[str, Size(1, 64)]
"""A number in its only spelling: no exponent, no plus, and no zeros that can be left out."""


@dataclass(frozen=True, slots=True)
class NumberFeature:
    """One input: (value - center) / scale, or 0 if the value is missing."""

    name: FeatureText
    center: DecimalText
    scale: DecimalText
    marks_missing: bool
    """Whether one more input is 1 if the value is missing."""
    notation: Annotated[AmountNotation | None, Since(3)] = None


@dataclass(frozen=True, slots=True)
class CategoryFeature:
    """One-hot: an input for each category, and then one for all unknown values."""

    name: FeatureText
    categories: Annotated[tuple[FeatureText, ...], Size(0, CATEGORIES_MAX)]
    marks_missing: bool
    """Whether a missing value has one more input. Otherwise it counts as unknown."""


class DateCycle(IntEnum):
    """A part of a date that comes back."""

    SEASON = 1
    WEEKDAY = 2
    HOUR = 3


CYCLE_STEPS: Final = {
    DateCycle.SEASON: (2_629_746, 12),
    DateCycle.WEEKDAY: (86_400, 7),
    DateCycle.HOUR: (3_600, 24),
}
"""Seconds of a step, and steps of the cycle. A season is a twelfth of the mean year, so it is the
month to within two days."""


@dataclass(frozen=True, slots=True)
class DateFeature:
    """The seconds since 1970 (UTC) as for a number, and then each cycle one-hot."""

    name: FeatureText
    center: DecimalText
    scale: DecimalText
    marks_missing: bool
    cycles: Annotated[tuple[DateCycle, ...], Size(0, len(DateCycle))]
    notation: Annotated[DateNotation | None, Since(3)] = None


@dataclass(frozen=True, slots=True)
class TextFeature:
    """The hashing trick: input number crc32(word) mod buckets is 1 for each word of the text."""

    name: FeatureText
    buckets: Annotated[int, Range(2, 1 << 16)]


@dataclass(frozen=True, slots=True)
class VectorFeature:
    """Columns without names, which are inputs as they are. None may be missing, or beyond ±128."""

    name: FeatureText
    size: Annotated[int, Range(1, WIDTH_MAX)]


@dataclass(frozen=True, slots=True)
class ChatLayout:
    """Chats may have any form of `compute.features.chats`, and turns have weights."""

    prompt: Annotated[FeatureText | None, Since(3)] = None
    """The column of the questions, if the label's column has only the answers."""
    is_required: Annotated[bool | None, Since(3)] = None
    """As in `AmountNotation`."""


@dataclass(frozen=True, slots=True)
class TokenFeature:
    """The tokens of a text for a pretrained model. A document with it has no other feature."""

    name: FeatureText
    base: PretrainedBase
    length: Annotated[int, Range(2, 1 << 13)]
    """A longer text is cut."""
    is_chat: bool
    layout: Annotated[ChatLayout | None, Since(3)] = None


@dataclass(frozen=True, slots=True)
class BasketFeature:
    """For a recommendation, whose classes are the items: an input for each, which is 1 if the user
    has it (`baskets`). A document with it has no other feature."""

    name: FeatureText
    """The column of the users. Its values are never inputs."""
    size: Annotated[int, Range(2, CLASSES_MAX)]


@dataclass(frozen=True, slots=True)
class AnswerLabel:
    """The model learns the answers in the chats of its feature, which has the same name."""

    name: FeatureText


@dataclass(frozen=True, slots=True)
class ClassLabel:
    """Classification. A class has the number of its place, from 0."""

    name: FeatureText
    classes: Annotated[tuple[FeatureText, ...], Size(2, CLASSES_MAX)]


@dataclass(frozen=True, slots=True)
class NumberLabel:
    """Regression. The model learns (value - center) / scale."""

    name: FeatureText
    center: DecimalText
    scale: DecimalText
    notation: Annotated[AmountNotation | None, Since(3)] = None


Feature = Annotated[
    NumberFeature
    | CategoryFeature
    | DateFeature
    | TextFeature
    | VectorFeature
    | TokenFeature
    | BasketFeature,
    Variants(
        {
            1: NumberFeature,
            2: CategoryFeature,
            3: DateFeature,
            4: TextFeature,
            5: VectorFeature,
            6: TokenFeature,
            7: BasketFeature,
        }
    ),
]
FeatureLabel = Annotated[
    ClassLabel | NumberLabel | AnswerLabel,
    Variants({1: ClassLabel, 2: NumberLabel, 3: AnswerLabel}),
]


@dataclass(frozen=True, slots=True)
class DecisionRule:
    """The class that a classification looks for."""

    positive: FeatureText
    threshold: Annotated[DecimalText | None, Since(3)] = None
    """The class is predicted from this probability on, which is above 0 and below 1. None: the
    most probable class is predicted."""


@dataclass(frozen=True, slots=True)
class FeaturesDocument:
    version: Annotated[int, Range(FIRST_VERSION, VERSION)]
    label: FeatureLabel
    features: Annotated[tuple[Feature, ...], Size(1, COLUMNS_MAX)]
    """In the order of the model's inputs."""
    missing: Annotated[tuple[FeatureText, ...], Size(0, 64)]
    """Values that mean the same as an empty cell."""
    clip: Annotated[int, Range(1, 127)]
    """Scaled numbers and dates are limited to ± this."""
    fairness: Annotated[FairnessTerms | None, Since(2)] = None
    """The sensitive columns. The model gets them only if they are among `features`, too."""
    decision: Annotated[DecisionRule | None, Since(3)] = None

    @property
    def column_names(self) -> list[str]:
        """Of the label, the features, and the further sensitive columns, in this order."""
        names: dict[str, str] = {}
        for column in (self.label, *self.features, *columns_of(self.fairness)):
            names.setdefault(column_key(column.name), column.name)
        return list(names.values())

    @property
    def width(self) -> int:
        """Number of inputs of the model."""
        return sum(map(width_of, self.features))

    @property
    def cid(self) -> Cid:
        return cid_of(encode_features(self))


def width_of(feature: Feature) -> int:
    """Number of inputs that one column gives."""
    match feature:
        case NumberFeature():
            return 1 + feature.marks_missing
        case CategoryFeature():
            return len(feature.categories) + 1 + feature.marks_missing
        case DateFeature():
            steps = sum(CYCLE_STEPS[cycle][1] for cycle in feature.cycles)
            return 1 + feature.marks_missing + steps
        case TextFeature():
            return feature.buckets
        case VectorFeature() | BasketFeature():
            return feature.size
        case TokenFeature():
            return feature.length


def tokens_of(document: FeaturesDocument) -> TokenFeature | None:
    return next((one for one in document.features if isinstance(one, TokenFeature)), None)


def basket_of(document: FeaturesDocument) -> BasketFeature | None:
    return next((one for one in document.features if isinstance(one, BasketFeature)), None)


def outputs_of(document: FeaturesDocument) -> tuple[int, Objective]:
    """Of a model for it."""
    if isinstance(document.label, ClassLabel):
        return len(document.label.classes), Objective.CLASSIFICATION
    return 1, Objective.CHAT if isinstance(document.label, AnswerLabel) else Objective.REGRESSION


def numbered_features(columns: int, classes: int) -> FeaturesDocument:
    """The document of rows that are inputs already: `x` and `y` of an .npz file.

    Raises Invalid(`features_malformed`) if there are too many classes.
    """
    label = ClassLabel("y", tuple(map(str, range(classes))))
    document = FeaturesDocument(VERSION, label, (VectorFeature("x", columns),), (), 127)
    return stamp_features(document)


def stamp_features(document: FeaturesDocument) -> FeaturesDocument:
    """The document with the lowest version that expresses it. Raises as `decode_features`."""
    return decode_features(encode_features(replace(document, version=_lowest_version(document))))


def encode_features(document: FeaturesDocument) -> bytes:
    """The canonical bytes."""
    return schema.encode(document)


def decode_features(data: bytes, learning: int | None = None) -> FeaturesDocument:
    """Raises Invalid: `features_malformed`, `features_too_large`, `features_too_new`.

    learning: for validators, the version of that chapter. All must refuse the same documents.
    """
    _check_size(len(data))
    try:
        plain = cbor.decode_lenient(data, DOCUMENT_BYTES_MAX)
    except Invalid as fault:
        raise _malformed(fault.message) from None
    _check_version(plain[0] if isinstance(plain, list) and plain else None, learning)
    try:
        document = schema.decode(FeaturesDocument, data, DOCUMENT_BYTES_MAX)
    except Invalid as fault:
        raise _malformed(fault.message) from None
    _check(document)
    return document


def format_features(document: FeaturesDocument) -> bytes:
    """The content of `features.json`."""
    fields = _without_nulls(schema.to_json(document))
    return json.dumps(fields, indent=2, ensure_ascii=False).encode() + b"\n"


def parse_features(value: Any) -> FeaturesDocument:
    """The document in a JSON value. Raises Invalid with the codes of `decode_features`."""
    _check_version(value.get("version") if isinstance(value, dict) else None)
    try:
        document = schema.from_json(FeaturesDocument, value)
    except Invalid as fault:
        raise _malformed(fault.message) from None
    return decode_features(encode_features(document))


def read_features(path: Path) -> FeaturesDocument:
    """Read a `features.json`.

    Raises Invalid: `features_unreadable`, and the codes of `decode_features`.
    """
    try:
        return parse_features(read_json(path, JSON_BYTES_MAX))
    except (FileMissing, FileUnreadable) as fault:
        raise Invalid("features_unreadable", str(fault)) from None
    except FileMalformed as fault:
        raise Invalid("features_malformed", f"{path}: {fault}") from None
    except Invalid as fault:
        raise Invalid(fault.code, f"{path}: {fault.message}") from None


def _lowest_version(document: FeaturesDocument) -> int:
    return FIRST_VERSION if version_of(document) < 3 else VERSION


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _without_nulls(part) for key, part in value.items() if part is not None}
    return [*map(_without_nulls, value)] if isinstance(value, list) else value


def _check_size(size: int) -> None:
    if size > DOCUMENT_BYTES_MAX:
        raise Invalid(
            "features_too_large",
            f"the features document has {size:,} bytes; at most {DOCUMENT_BYTES_MAX:,} are allowed",
        )


def _check_version(version: object, learning: int | None = None) -> None:
    if type(version) is int and version > VERSION:
        raise Invalid(
            "features_too_new",
            f"the features document is newer than version {VERSION}; update AIOS to read it",
        )
    if type(version) is int and version > FIRST_VERSION and learning is not None and learning < 3:
        raise Invalid("features_too_new", "these features need version 3 of `learning`")


def _check(document: FeaturesDocument) -> None:
    if document.width > WIDTH_MAX:
        raise Invalid(
            "features_too_large",
            f"the features give {document.width:,} inputs; at most {WIDTH_MAX:,} are allowed",
        )
    if document.version < (needed := _lowest_version(document)):
        raise _malformed(f"it has fields of version {needed}, but says {document.version}")
    columns = (document.label, *document.features)
    named = columns[1:] if isinstance(document.label, AnswerLabel) else columns
    _check_texts([column.name for column in named], column_key, "the columns")
    _check_tokens(document)
    _check_basket(document)
    _check_texts(document.missing, value_key, "the missing values")
    for column in columns:
        match column:
            case NumberFeature() | DateFeature() | NumberLabel():
                _check_scaling(column.name, column.center, column.scale)
                if isinstance(column.notation, AmountNotation):
                    _check_amounts(column.name, column.notation)
            case CategoryFeature():
                _check_texts(column.categories, value_key, f"the categories of {column.name!r}")
            case ClassLabel():
                _check_texts(column.classes, class_key, "the classes")
    if document.fairness is not None:
        _check_fairness(document.fairness, document.label)
    if document.decision is not None:
        _check_decision(document.decision, document)


def _check_decision(rule: DecisionRule, document: FeaturesDocument) -> None:
    if not isinstance(document.label, ClassLabel) or basket_of(document):
        raise _malformed("only a classification has a decision")
    if rule.positive not in document.label.classes:
        raise _malformed(f"{rule.positive!r} is none of the classes")
    if document.fairness is not None and document.fairness.positive != rule.positive:
        raise _malformed("the decision and the groups must have the same positive class")
    if rule.threshold and not (_DECIMAL.fullmatch(rule.threshold) and rule.threshold[:2] == "0."):
        raise _malformed('the threshold must be above 0 and below 1, and be written as "0.25"')


def _check_tokens(document: FeaturesDocument) -> None:
    tokens, is_chat = tokens_of(document), isinstance(document.label, AnswerLabel)
    if is_chat != (tokens is not None and tokens.is_chat):
        raise _malformed("a feature of chats and a label of answers belong together")
    if tokens is None:
        return
    if len(document.features) > 1:
        raise _malformed("a pretrained model reads one column")
    if is_chat and (tokens.name, None) != (document.label.name, document.fairness):
        raise _malformed("chats are their own label, and have no sensitive columns")
    if tokens.layout is not None and not is_chat:
        raise _malformed("only chats have a layout")
    if tokens.layout and tokens.layout.prompt:
        _check_texts([tokens.name, tokens.layout.prompt], column_key, "the columns")
    try:
        check_pretrained(tokens.base)
    except Invalid as fault:
        raise _malformed(fault.message) from None


def _check_basket(document: FeaturesDocument) -> None:
    if (basket := basket_of(document)) is None:
        return
    if len(document.features) > 1 or document.fairness is not None:
        raise _malformed("a recommendation has no other features, and no sensitive columns")
    if outputs_of(document) != (basket.size, Objective.CLASSIFICATION):
        raise _malformed("a recommendation has a class for each of its inputs")


def _check_fairness(terms: FairnessTerms, label: FeatureLabel) -> None:
    try:
        check_terms(terms, isinstance(label, NumberLabel))
    except Invalid as fault:
        raise _malformed(fault.message) from None
    names = [label.name, *(column.name for column in terms.columns)]
    _check_texts(names, column_key, "the label and the sensitive columns")
    for column in terms.columns:
        _check_texts(column.values, value_key, f"the groups of {column.name!r}")
    if isinstance(label, ClassLabel) and terms.positive not in label.classes:
        raise _malformed(f"{terms.positive!r} is none of the classes")


def _check_texts(texts: Iterable[str], key_of: Any, what: str) -> None:
    spellings: dict[str, str] = {}
    for text in texts:
        key = key_of(text)
        if UNPRINTABLE.search(text) or not key:
            raise _malformed(f"{text!r} among {what} is blank or has a control character")
        if key in spellings:
            raise _malformed(f"{spellings[key]!r} and {text!r} among {what} are the same")
        spellings[key] = text


def _check_scaling(name: str, center: str, scale: str) -> None:
    if not (_DECIMAL.fullmatch(center) and _DECIMAL.fullmatch(scale) and Decimal(scale) > 0):
        raise _malformed(
            f'center and scale of {name!r} must be written as "40" or "0.25", without needless '
            "zeros, and the scale must be above 0"
        )


def _check_amounts(name: str, notation: AmountNotation) -> None:
    if notation.decimal not in (None, ".", ","):
        raise _malformed(f'the decimal mark of {name!r} must be "." or ","')
    _check_texts(filter(None, [notation.currency]), value_key, "the currencies")


def _malformed(why: str) -> Invalid:
    return Invalid("features_malformed", f"this is no features document: {why}")
