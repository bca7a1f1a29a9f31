"""The features document: which columns a model takes, and how they become its inputs.

Its canonical bytes are CBOR, and give its CID. `features.json` is the same document for people. It
contains no floats: scales are decimal texts. The names of the classes and fields here are the
format, and so are the rules of `cells`, `column_types`, `notation`, `levels` and `inputs`. A change
of any of them is a new VERSION.

A document has the lowest version that expresses it (`stamp_features`), so that a new version
changes no CID. An added field is None by default, and `features.json` then lacks it.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import Annotated, Final

from p2p_aios.codec import schema
from p2p_aios.codec.cid import cid_of
from p2p_aios.codec.limits import Range, Size, Variants
from p2p_aios.codec.versions import Since
from p2p_aios.tables.names import column_key
from p2p_aios.types.fairness import FairnessTerms, columns_of
from p2p_aios.types.model import Objective
from p2p_aios.types.pretrained import PretrainedBase
from p2p_aios.units import Cid

FIRST_VERSION: Final = 1
VERSION: Final = 4
"""The newest. Versions 2, 3 and 4 add the fields with `Since(3)`, `Since(5)` and `Since(6)`."""
FEATURES_LEARNING: Final = {1: 1, 2: 3, 3: 5, 4: 6}
"""For each version, the first one of the chapter `learning` whose validators read it."""
COLUMNS_MAX: Final = 4096
WIDTH_MAX: Final = 1 << 20
"""Largest number of inputs, as for the models of the chain."""
CATEGORIES_MAX: Final = 4096
CLASSES_MAX: Final = 1 << 16
TEXT_BYTES_MAX: Final = 256
"""Longest name of a column, a category or a class."""

FeatureText = Annotated[str, Size(1, TEXT_BYTES_MAX)]
DecimalText = Annotated[str, Size(1, 64)]
"""A number in its only spelling: no exponent, no plus, and no zeros that can be left out."""
WindowEnd = Annotated[int, Range(-(1 << 32), 1 << 32)]


@dataclass(frozen=True, slots=True)
class AmountNotation:
    """Cells may also be written as $1,234.00, 1.234,50 €, (12.00) for -12, or <0.6 for 0.6."""

    TAG = "AmountNotation"

    decimal: Annotated[Annotated[str, Size(1, 1)] | None, Since(3)] = None
    """`.` or `,`. None: a cell such as 1,234 is refused."""
    currency: Annotated[Annotated[str, Size(1, 8)] | None, Since(3)] = None
    """The only one that a cell may name, as `grammar.currency_of` spells it."""
    is_required: Annotated[bool | None, Since(3)] = None
    """Whether the sample has cells that version 1 cannot read. It changes no reading."""


@dataclass(frozen=True, slots=True)
class DateNotation:
    """Cells may also be written as 20210125, 25 Jan 2021 or 01/25/2021 03:04 PM."""

    TAG = "DateNotation"

    day_first: Annotated[bool | None, Since(3)] = None
    """Whether 01/02/2021 is in February. None: such a cell is refused."""
    is_required: Annotated[bool | None, Since(3)] = None


@dataclass(frozen=True, slots=True)
class NumberFeature:
    """One input: (value - center) / scale, or 0 if the value is missing."""

    TAG = "NumberFeature"

    name: FeatureText
    center: DecimalText
    scale: DecimalText
    marks_missing: bool
    """Whether one more input is 1 if the value is missing."""
    notation: Annotated[AmountNotation | None, Since(3)] = None


@dataclass(frozen=True, slots=True)
class CategoryFeature:
    """One-hot: an input for each category, and then one for all unknown values."""

    TAG = "CategoryFeature"

    name: FeatureText
    categories: Annotated[tuple[FeatureText, ...], Size(0, CATEGORIES_MAX)]
    marks_missing: bool
    """Whether a missing value has one more input. Otherwise it counts as unknown."""
    is_literal: Annotated[bool | None, Since(5)] = None
    """Whether cells are compared as they are written: 1.10 is not 1.1, and `a` is not `A`."""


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

    TAG = "DateFeature"

    name: FeatureText
    center: DecimalText
    scale: DecimalText
    marks_missing: bool
    cycles: Annotated[tuple[DateCycle, ...], Size(0, len(DateCycle))]
    notation: Annotated[DateNotation | None, Since(3)] = None


@dataclass(frozen=True, slots=True)
class TextFeature:
    """The hashing trick: input number crc32(word) mod buckets is 1 for each word of the text."""

    TAG = "TextFeature"

    name: FeatureText
    buckets: Annotated[int, Range(2, 1 << 16)]


@dataclass(frozen=True, slots=True)
class VectorFeature:
    """Columns without names, which are inputs as they are. None may be missing, or beyond ±128."""

    TAG = "VectorFeature"

    name: FeatureText
    size: Annotated[int, Range(1, WIDTH_MAX)]


@dataclass(frozen=True, slots=True)
class ChatLayout:
    """Chats may have any form of `compute.features.chats`, and turns have weights."""

    TAG = "ChatLayout"

    prompt: Annotated[FeatureText | None, Since(3)] = None
    """The column of the questions, if the label's column has only the answers."""
    is_required: Annotated[bool | None, Since(3)] = None
    """As in `AmountNotation`."""
    is_verbatim: Annotated[bool | None, Since(5)] = None
    """Whether messages keep their blanks, their form of Unicode and their thoughts."""


@dataclass(frozen=True, slots=True)
class TokenFeature:
    """The tokens of a text for a pretrained model. A document with it has no other feature."""

    TAG = "TokenFeature"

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

    TAG = "BasketFeature"

    name: FeatureText
    """The column of the users. Its values are never inputs."""
    size: Annotated[int, Range(2, CLASSES_MAX)]


@dataclass(frozen=True, slots=True)
class ImageFeature:
    """The pixels of an image for a pretrained model. A document with it has no other feature."""

    TAG = "ImageFeature"

    name: FeatureText
    base: PretrainedBase
    side: Annotated[int, Range(1, 1 << 10)]
    """The whole image is resized to this width and height."""
    window: Annotated[tuple[WindowEnd, WindowEnd] | None, Since(3)] = None
    """The values that are black and white in an image of more than 8 bits. None: it is refused."""


@dataclass(frozen=True, slots=True)
class AnswerLabel:
    """The model learns the answers in the chats of its feature, which has the same name."""

    TAG = "AnswerLabel"

    name: FeatureText


@dataclass(frozen=True, slots=True)
class ClassLabel:
    """Classification. A class has the number of its place, from 0."""

    TAG = "ClassLabel"

    name: FeatureText
    classes: Annotated[tuple[FeatureText, ...], Size(2, CLASSES_MAX)]
    is_literal: Annotated[bool | None, Since(5)] = None
    """As in `CategoryFeature`."""


@dataclass(frozen=True, slots=True)
class NumberLabel:
    """Regression. The model learns (value - center) / scale."""

    TAG = "NumberLabel"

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
    | BasketFeature
    | ImageFeature,
    Variants(
        {
            1: NumberFeature,
            2: CategoryFeature,
            3: DateFeature,
            4: TextFeature,
            5: VectorFeature,
            6: TokenFeature,
            7: BasketFeature,
            8: ImageFeature,
        },
        since={8: 3},
    ),
]
FeatureLabel = Annotated[
    ClassLabel | NumberLabel | AnswerLabel,
    Variants({1: ClassLabel, 2: NumberLabel, 3: AnswerLabel}),
]


@dataclass(frozen=True, slots=True)
class DecisionRule:
    """The class that a classification looks for."""

    TAG = "DecisionRule"

    positive: FeatureText
    threshold: Annotated[DecimalText | None, Since(3)] = None
    """The class is predicted from this probability on, which is above 0 and below 1. None: the
    most probable class is predicted."""


class ColumnType(IntEnum):
    """What a column was in the training, where the rest of the document does not show it."""

    DURATION = 1
    """The model has learned its seconds."""
    PERIOD = 2
    """The model has learned the texts that pandas prints."""
    ZONED = 3
    """Times with a zone. It changes no reading."""
    TEXT = 4
    """This and the following are for the classes of a label, and change no reading."""
    FLOAT = 5
    DECIMAL = 6
    DATE = 7
    TIME = 8
    TIMESTAMP = 9


@dataclass(frozen=True, slots=True)
class TypedColumn:
    TAG = "TypedColumn"

    name: FeatureText
    type: ColumnType


@dataclass(frozen=True, slots=True)
class FeaturesDocument:
    TAG = "FeaturesDocument"

    version: Annotated[int, Range(FIRST_VERSION, VERSION, since=((4, 6),))]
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
    types: Annotated[
        Annotated[tuple[TypedColumn, ...], Size(1, 2 * COLUMNS_MAX)] | None, Since(6)
    ] = None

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
        return cid_of(schema.encode(self))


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
        case ImageFeature():
            return feature.side * feature.side * 3


def tokens_of(document: FeaturesDocument) -> TokenFeature | None:
    return next((one for one in document.features if isinstance(one, TokenFeature)), None)


def basket_of(document: FeaturesDocument) -> BasketFeature | None:
    return next((one for one in document.features if isinstance(one, BasketFeature)), None)


def image_of(document: FeaturesDocument) -> ImageFeature | None:
    return next((one for one in document.features if isinstance(one, ImageFeature)), None)


def outputs_of(document: FeaturesDocument) -> tuple[int, Objective]:
    """Of a model for it."""
    if isinstance(document.label, ClassLabel):
        return len(document.label.classes), Objective.CLASSIFICATION
    return 1, Objective.CHAT if isinstance(document.label, AnswerLabel) else Objective.REGRESSION


def is_by_order(features: FeaturesDocument) -> bool:
    """A contributor never takes the columns of a table by their order. So it gets finished rows."""
    return any(isinstance(feature, VectorFeature) for feature in features.features)
