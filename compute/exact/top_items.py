"""The order in which a model recommends items: by falling logit, and equal ones by their place.

An input other than 0 marks an item as known. Known items are never recommended.
"""

from typing import Final

import numpy as np

from compute.exact.quantize import Int32s, Int64s

TOP: Final = 5
"""A held-out item is a hit if it is among so many first ones."""


def order_unknown(row: Int32s, logits: Int32s) -> Int64s:
    """The places of the items that are not known, the best first. row, logits: (items,)."""
    others = np.flatnonzero(row == 0)
    return others[np.argsort(-logits[others].astype(np.int64), kind="stable")]


def count_hits(x: Int32s, logits: Int32s, held_out: Int64s) -> int:
    """Rows whose item is among the first TOP of `order_unknown`.

    x, logits: (rows, items); held_out: (rows,).
    """
    rows, is_unknown = np.arange(len(held_out)), x == 0
    own = logits[rows, held_out][:, np.newaxis]
    is_earlier = np.arange(x.shape[1]) < held_out[:, np.newaxis]
    ahead = (is_unknown & ((logits > own) | ((logits == own) & is_earlier))).sum(axis=1)
    return int((is_unknown[rows, held_out] & (ahead < TOP)).sum())
