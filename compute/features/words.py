"""A features document in words: what it does with each column."""

from typing import Final

from compute.features.document import (
    AmountNotation,
    AnswerLabel,
    BasketFeature,
    CategoryFeature,
    ClassLabel,
    DateFeature,
    Feature,
    FeatureLabel,
    ImageFeature,
    NumberFeature,
    NumberLabel,
    TextFeature,
    TokenFeature,
    VectorFeature,
)
from compute.features.notation import ScaledColumn

NAMED_MAX: Final = 4
"""Categories or classes that a line names."""


def describe_column(column: Feature | FeatureLabel) -> tuple[str, str]:
    """The kind of a column, and what the document says about it."""
    match column:
        case NumberFeature():
            return "number", f"about {column.center} ± {column.scale}"
        case CategoryFeature():
            return "category", _some(column.categories)
        case DateFeature():
            return "date", ", ".join(("time", *(cycle.name.lower() for cycle in column.cycles)))
        case TextFeature():
            return "text", f"words in {column.buckets} buckets"
        case VectorFeature():
            return "numbers", f"{column.size} numbered columns, as they are"
        case TokenFeature():
            kind = "chat" if column.is_chat else "text"
            return kind, f"at most {column.length} tokens of {column.base.title}"
        case BasketFeature():
            return "users", f"no input: it says which of {column.size:,} items belong together"
        case ImageFeature():
            window = ", window {},{}".format(*column.window) if column.window else ""
            return "image", f"{column.side} × {column.side} pixels for {column.base.title}{window}"
        case AnswerLabel():
            return "answers", "what the assistant says"
        case ClassLabel():
            return "classification", _some(column.classes)
        case NumberLabel():
            return "regression", f"about {column.center}, in units of {column.scale}"


def describe_notation(column: Feature | FeatureLabel) -> str:
    """How its cells may be written besides the plain way. Empty if it has no notation."""
    if not isinstance(column, ScaledColumn) or not column.notation:
        return ""
    if isinstance(notation := column.notation, AmountNotation):
        what = f"amounts in {notation.currency}" if notation.currency else "numbers"
        example = {".": "1,234.5", ",": "1.234,5", None: "1234"}[notation.decimal]
        return f"{what} such as {example}, where (5) is -5, and <5 counts as 5"
    examples = {True: "31/01/2024", False: "01/31/2024", None: "20240131 or 31 Jan 2024"}
    return f"dates such as {examples[notation.day_first]}"


def _some(texts: tuple[str, ...]) -> str:
    rest = len(texts) - NAMED_MAX
    return (", ".join(texts[:NAMED_MAX]) or "none") + (f" and {rest} more" if rest > 0 else "")
