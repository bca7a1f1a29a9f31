"""Writes and reads a features document: as canonical bytes, and as `features.json`.

A document may come from anybody, so reading checks all that the other modules rely on.
"""

import json
import re
from collections.abc import Iterable
from dataclasses import replace
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

from compute.features.cells import value_key
from compute.features.document import (
    FEATURES_LEARNING,
    FIRST_VERSION,
    VERSION,
    WIDTH_MAX,
    AmountNotation,
    AnswerLabel,
    CategoryFeature,
    ClassLabel,
    DateFeature,
    DecisionRule,
    FeatureLabel,
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
    VectorFeature,
    basket_of,
    image_of,
    outputs_of,
    tokens_of,
)
from compute.features.levels import level_key
from p2p_aios.codec import cbor, schema
from p2p_aios.codec.versions import version_of
from p2p_aios.documents import FileMalformed, FileMissing, FileUnreadable, read_json
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key
from p2p_aios.types.fairness import FairnessTerms, check_terms
from p2p_aios.types.model import DOCUMENT_BYTES_MAX, Objective
from p2p_aios.types.pretrained import PretrainedBase, check_pretrained

JSON_BYTES_MAX: Final = 8 << 20
UNPRINTABLE: Final = re.compile(r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")
"""What would move the cursor of a terminal, or turn its text around."""
_SCHEMAS: Final = {1: 2, 2: 4, 3: 5, 4: 6}
"""For each version, the last schema version whose fields it has."""
_DECIMAL: Final = re.compile(r"0|-?(0|[1-9][0-9]*)\.[0-9]*[1-9]|-?[1-9][0-9]*")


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
    if len(data) > DOCUMENT_BYTES_MAX:
        why = f"has {len(data):,} bytes; at most {DOCUMENT_BYTES_MAX:,} are allowed"
        raise Invalid("features_too_large", f"the features document {why}")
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
    needed = version_of(replace(document, version=FIRST_VERSION))
    return min(version for version, schema in _SCHEMAS.items() if needed <= schema)


def _without_nulls(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _without_nulls(part) for key, part in value.items() if part is not None}
    return [*map(_without_nulls, value)] if isinstance(value, list) else value


def _check_version(version: object, learning: int | None = None) -> None:
    if type(version) is int and version > VERSION:
        raise Invalid(
            "features_too_new",
            f"the features document is newer than version {VERSION}; update AIOS to read it",
        )
    needed = FEATURES_LEARNING[version] if type(version) is int and version > FIRST_VERSION else 0
    if learning is not None and learning < needed:
        raise Invalid("features_too_new", f"these features need version {needed} of `learning`")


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
    _check_texts([column.name for column in document.types or ()], column_key, "the types")
    _check_tokens(document)
    _check_basket(document)
    _check_image(document)
    _check_texts(document.missing, value_key, "the missing values")
    for column in columns:
        match column:
            case NumberFeature() | DateFeature() | NumberLabel():
                _check_scaling(column.name, column.center, column.scale)
                if isinstance(column.notation, AmountNotation):
                    _check_amounts(column.name, column.notation)
            case CategoryFeature():
                _check_texts(
                    column.categories, level_key(column), f"the categories of {column.name!r}"
                )
            case ClassLabel():
                _check_texts(column.classes, level_key(column), "the classes")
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
    _check_base(tokens.base)


def _check_image(document: FeaturesDocument) -> None:
    if (image := image_of(document)) is None:
        return
    if len(document.features) > 1 or document.fairness is not None:
        raise _malformed("a model for images has no other features, and no sensitive columns")
    if image.window is not None and image.window[0] >= image.window[1]:
        raise _malformed("the window must name its lower value first")
    _check_base(image.base)


def _check_base(base: PretrainedBase) -> None:
    try:
        check_pretrained(base)
    except Invalid as fault:
        raise _malformed(fault.message) from None


def _check_basket(document: FeaturesDocument) -> None:
    if (basket := basket_of(document)) is None:
        return
    if len(document.features) > 1 or document.fairness is not None:
        raise _malformed("a recommendation has no other features, and no sensitive columns")
    if outputs_of(document) != (basket.size, Objective.CLASSIFICATION):
        raise _malformed("a recommendation has a class for each of its inputs")
    if isinstance(document.label, ClassLabel) and document.label.is_literal:
        raise _malformed("the items of a recommendation cannot be literal")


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
