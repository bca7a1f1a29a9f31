"""Features for numbered columns that measure the same thing, such as the pixels of an image.

Scaling each by itself would blow up those that are nearly always 0, and leaving out the constant
ones would destroy the shape that a convolution needs.
"""

import re
from collections.abc import Sequence
from typing import Final

import numpy as np
import pyarrow as pa

from compute.features.cells import tidy
from compute.features.document import Feature, NumberFeature, VectorFeature
from compute.features.sample import scaling_of
from compute.features.transform import VALUE_MAX
from p2p_aios.tables.names import column_key, default_name

ARRAY_COLUMNS_MIN: Final = 32
MEASURED_CELLS_MAX: Final = 1 << 20
RANGE_RATIO_MAX: Final = 4
"""How much larger the widest range of a column may be than the median one."""
SCALED_SIZES: Final = (0.2, 2.0)
"""Values with a root mean square between these need no scaling."""


def fit_array(table: pa.Table, is_kept: bool) -> Sequence[Feature]:
    """Features for all columns of the table, or none if they are no such array.

    is_kept: columns without names stay as they are, if the range of inputs allows it.
    """
    names = table.column_names
    stems = {re.sub("[0-9]+", "0", column_key(name)) for name in names}
    is_numeric = all(_is_number(column.type) and not column.null_count for column in table.columns)
    if len(stems) != 1 or len({*map(column_key, names)}) < len(names) or not is_numeric:
        return ()
    columns = [column.to_numpy() for column in table.columns if len(column)]
    ends = np.array([(column.min(), column.max()) for column in columns], np.float64)
    if not columns or not np.isfinite(ends).all():
        return ()
    is_unnamed = names == [default_name(place) for place in range(len(names))]
    can_stay = is_unnamed and np.abs(ends).max() <= VALUE_MAX
    vector = (VectorFeature("x", len(names)),)
    if can_stay and is_kept:
        return vector
    ranges = np.ptp(ends, axis=1)
    if len(names) < ARRAY_COLUMNS_MIN or not 0 < np.ptp(ends) <= RANGE_RATIO_MAX * np.median(
        ranges
    ):
        return ()
    step = 1 + table.num_rows * len(names) // MEASURED_CELLS_MAX
    values = np.concatenate([column[::step] for column in columns]).astype(np.float64)
    if can_stay and SCALED_SIZES[0] <= np.sqrt(np.mean(values**2)) <= SCALED_SIZES[1]:
        return vector
    center, scale = scaling_of(values)
    return [NumberFeature(tidy(name), center, scale, False) for name in names]


def _is_number(kind: pa.DataType) -> bool:
    return bool(pa.types.is_integer(kind) or pa.types.is_floating(kind))
