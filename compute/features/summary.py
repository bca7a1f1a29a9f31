"""A features document in words: what it does with each column, and what it reveals."""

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
    FeaturesDocument,
    NumberFeature,
    NumberLabel,
    TextFeature,
    TokenFeature,
    VectorFeature,
    basket_of,
)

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
        case AnswerLabel():
            return "answers", "what the assistant says"
        case ClassLabel():
            return "classification", _some(column.classes)
        case NumberLabel():
            return "regression", f"about {column.center}, in units of {column.scale}"


def describe_notation(column: Feature | FeatureLabel) -> str:
    """How its cells may be written besides the plain way. Empty if it has no notation."""
    if not isinstance(column, NumberFeature | DateFeature | NumberLabel) or not column.notation:
        return ""
    if isinstance(notation := column.notation, AmountNotation):
        what = f"amounts in {notation.currency}" if notation.currency else "numbers"
        example = {".": "1,234.5", ",": "1.234,5", None: "1234"}[notation.decimal]
        return f"{what} such as {example}, where (5) is -5, and <5 counts as 5"
    examples = {True: "31/01/2024", False: "01/31/2024", None: "20240131 or 31 Jan 2024"}
    return f"dates such as {examples[notation.day_first]}"


def describe_label(document: FeaturesDocument) -> tuple[str, str]:
    """As `describe_column`."""
    goal, values = describe_column(document.label)
    return "recommendation" if basket_of(document) else goal, values


def describe_revealed(document: FeaturesDocument) -> str:
    """What a reader of the document learns about the sample from which it was made."""
    if (basket := basket_of(document)) is not None:
        return f"the names of two columns; {basket.size:,} items; no user"
    columns = (*document.features, document.label)
    scaled = sum(isinstance(c, NumberFeature | DateFeature | NumberLabel) for c in columns)
    listed = sum(len(c.categories) for c in columns if isinstance(c, CategoryFeature))
    parts = ["the names of the columns", "which of them have missing values"]
    if any(isinstance(column, TokenFeature) for column in columns):
        parts[1] = "about how long the longest text is"
    if scaled:
        parts.append(f"the rounded mean and spread of {scaled} of them")
    if listed:
        parts.append(f"{listed} categories")
    if isinstance(document.label, ClassLabel):
        parts.append(f"all {len(document.label.classes)} classes, also rare ones")
    if document.fairness is not None:
        parts.append("the groups of the sensitive columns")
    return "; ".join(parts)


def _some(texts: tuple[str, ...]) -> str:
    rest = len(texts) - NAMED_MAX
    return (", ".join(texts[:NAMED_MAX]) or "none") + (f" and {rest} more" if rest > 0 else "")
