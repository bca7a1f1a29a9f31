"""The features and the test rows of a task that recommends items.

docs/researchers/models.md has what these choices reach.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import numpy as np
import pyarrow as pa

from compute.exact.shard import Shard
from compute.families import dense
from compute.features.api import (
    CLIP,
    FitChoices,
    FittedFeatures,
    TableColumns,
    find_baskets,
    find_twins,
    inputs_of,
    ordered,
    stamp_features,
    summarize,
)
from compute.features.cells import class_key, tidy
from compute.features.document import (
    TEXT_BYTES_MAX,
    VERSION,
    BasketFeature,
    ClassLabel,
    FeaturesDocument,
)
from compute.planning.api import TaskWishes, wrong_wish
from compute.planning.planner import Recipes, RoundRows, check_resumed
from compute.planning.split import spread_over
from p2p_aios.errors import Invalid
from p2p_aios.tables.names import column_key, listed, quoted
from p2p_aios.types.model import ModelSpec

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
    column, _ = summarize(sample, choices).require([label, per])
    label, per = (tidy(columns.spelling(name) or name) for name in (label, per))
    missing = choices.all_missing
    with column.naming():
        spellings = column.counts(class_key)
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
    twins = find_twins(column, target)
    notes = (f"values: in {quoted(label)}, {twins}; rename items that differ",) if twins else ()
    return FittedFeatures(stamp_features(document), dict.fromkeys(left_out, why), notes)


def _choose_rows(model: ModelSpec, _: Recipes, shard: Shard, most: int) -> RoundRows:
    count = min(len(shard.labels), most, ROUND_ROWS)
    return model, shard.select(spread_over(shard.labels, count)), None


def _resume(wishes: TaskWishes, features: FeaturesDocument) -> TaskWishes:
    per = features.features[0].name
    check_resumed(wishes, features, fits_per=column_key(wishes.per or per) == column_key(per))
    return replace(wishes, per=per)


def _describe_inputs(fitted: FittedFeatures) -> Iterator[str]:
    document, (basket,) = fitted.document, fitted.document.features
    goal, values = inputs_of(document).describe_label()
    yield f"goal: {goal} of {quoted(document.label.name)} per {quoted(basket.name)}: {values}"
    if fitted.left_out:
        yield f"left out: {listed([*fitted.left_out])}: {next(iter(fitted.left_out.values()))}"
    yield f"public: the features reveal {inputs_of(document).describe_revealed()} (--category-rows)"
    yield "public: a test row has the items of one user, but not who it is"


PLANNER: Final = replace(
    dense.PLANNER,
    fit_inputs=lambda rows, label, wishes, given: fit_baskets(rows, label, wishes.per or "", given),
    round_rows=_choose_rows,
    resume=_resume,
    describe_inputs=_describe_inputs,
)
