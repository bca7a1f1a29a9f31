"""The front door for choosing features and applying them."""

from compute.features.arrays import ARRAY_COLUMNS_MIN
from compute.features.baskets import find_baskets
from compute.features.chats import ChatColumns, Turn, chat_columns_of, parse_chat
from compute.features.choices import (
    CATEGORY_ROWS_MIN,
    MISSING,
    MISSING_KEYS,
    FeatureKind,
    FitChoices,
    LearningGoal,
)
from compute.features.codes import code_table, has_columns, input_columns, name_columns
from compute.features.column_types import (
    INTEGER,
    check_type,
    doubt_type,
    find_types,
    has_booleans,
    is_read_by_type,
    mark_types,
    marked_type,
    plain_types,
    read_typed,
    time_type,
)
from compute.features.columns import TableColumns, check_types, naming_cell
from compute.features.decision import choose_decision, sort_classes
from compute.features.document import ClassLabel, FeaturesDocument, VectorFeature, outputs_of
from compute.features.doubts import NotationDoubts, find_twins, note_merged
from compute.features.encoding import (
    decode_features,
    encode_features,
    format_features,
    numbered_features,
    read_features,
    stamp_features,
)
from compute.features.fit import (
    CLIP,
    LISTED_MAX,
    STEP_ROWS_MIN,
    FittedFeatures,
    choose_features,
    choose_label,
    choose_terms,
)
from compute.features.groups import choose_positive, fit_terms, split_listing
from compute.features.identifiers import (
    BY_SHAPE,
    PRIVATE_SHAPE,
    find_identifiers,
    identify,
    is_code,
    may_number_persons,
    names_amount,
    names_persons,
    names_thing,
    numbers_persons,
    why_named,
)
from compute.features.inputs import (
    CELLS_MAX,
    VALUE_MAX,
    LabelledRows,
    count_unknown,
    find_groups,
    number_groups,
    read_labels,
    read_unscaled,
    scale_numbers,
)
from compute.features.levels import NO_LEVEL, UNKNOWN_LEVEL, check_literal, level_key, number_levels
from compute.features.model_fit import (
    check_features_fit,
    check_features_learnable,
    check_features_protectable,
)
from compute.features.notation import ScaledColumn, read_values, spell_plainly, without_unfit
from compute.features.overlap import RowHashes, count_common, has_copies, hash_rows, share_repeated
from compute.features.pixels import ImageInputs, read_pixels
from compute.features.scaling import POINT_CURRENCIES, STRAY_SHARE, TAIL, round_scaling
from compute.features.summary import (
    CODES_MAX,
    ColumnSummary,
    RowClues,
    TableSummary,
    name_words,
    ordered,
    summarize,
)
from compute.features.tokens import TOKEN_CHARS_MAX, ChatInputs, TextInputs
from compute.features.transform import inputs_of, transform, transform_labelled
from compute.features.words import describe_column, describe_notation
