"""The features and the test rows of a task that recommends items.

docs/how-to/recommend.md has what these choices reach.
"""

from typing import Final

import numpy as np
import pyarrow as pa

from compute.features.cells import class_key, tidy
from compute.features.columns import TableColumns
from compute.features.document import (
    TEXT_BYTES_MAX,
    VERSION,
    BasketFeature,
    ClassLabel,
    FeaturesDocument,
    stamp_features,
)
from compute.features.fit import CLIP, FitChoices, FittedFeatures
from compute.features.sample import SampleColumn, ordered
from compute.features.transform import find_baskets, naming_cell
from compute.planning.wishes import wrong_wish
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, quoted

ITEMS_MAX: Final = 2048
"""The most frequent ones are listed. Each row has an input for each."""
ROUND_ROWS: Final = 2000
"""Test rows of a round. They measure a hit rate to about a point."""


def fit_baskets(sample: pa.Table, label: str, per: str, choices: FitChoices) -> FittedFeatures:
    """Lists the items that enough users have, so that no item points to one of them.

    Raises Invalid: `wish_malformed`, `label_unfit`, `cell_unfit`, and as `TableColumns.require`.
    """
    if column_key(per) == column_key(label):
        raise wrong_wish("per", f"names the items {quoted(label)}; name the column of the users")
    columns = TableColumns(sample)
    column, _ = columns.require([label, per])
    label, per = (tidy(columns.spelling(name) or name) for name in (label, per))
    missing = choices.all_missing
    with naming_cell(label):
        spellings = SampleColumn(label, column, missing).counts(class_key)
    names = ordered([name for name in spellings if len(name.encode()) <= TEXT_BYTES_MAX])
    baskets = find_baskets(columns, per, ClassLabel(label, names), missing)
    users = np.bincount(baskets.items, minlength=len(names))[: len(names)]
    frequent = np.sort(np.argsort(-users, kind="stable")[:ITEMS_MAX])
    items = tuple(names[place] for place in frequent if users[place] >= choices.category_rows_min)
    if len(items) < 2:
        raise Invalid(
            "label_unfit",
            f"fewer than two values of {quoted(label)} occur with {choices.category_rows_min} "
            f"values of {quoted(per)}; give more rows, or lower --category-rows",
        )
    sizes = np.bincount(baskets.users)
    if len(names) == 2 or 2 * (sizes >= len(names)).sum() > (sizes > 1).sum():
        raise wrong_wish(
            "per",
            f"recommends items that a user lacks, but {quoted(label)} has only {len(names)} "
            f"values, which leave no choice. To predict it, with the rows of each {quoted(per)} "
            "kept together, use --person in place of --per",
        )
    features = (BasketFeature(per, len(items)),)
    target = ClassLabel(label, items)
    document = FeaturesDocument(VERSION, target, features, (*missing.values(),), CLIP)
    used = {column_key(label), column_key(per)}
    left_out = [tidy(name) for name in sample.column_names if column_key(name) not in used]
    why = "a recommendation reads only users and items"
    return FittedFeatures(stamp_features(document), dict.fromkeys(left_out, why))
