"""Turns a table of users and their items into rows for a recommendation: leave-one-out.

The items of one user are a basket. Each item of a basket gives one row: its inputs are 1 for the
other items, and its class is this item. Users only say which rows belong together. They are
numbered as they come, so nothing that is made here depends on their names.
"""

from collections.abc import Collection
from dataclasses import dataclass

import numpy as np

from compute.exact.quantize import Float32s, Int64s
from compute.features.cells import DistinctTexts, class_key, tidy, value_key
from p2p_aios.tables.names import compose


@dataclass(frozen=True, slots=True)
class Baskets:
    """Each pair of a user and an item once, by user."""

    users: Int64s
    """(pairs,), numbers from 0."""
    items: Int64s
    """(pairs,), places among the listed items. Other items have higher numbers."""
    listed: int
    """Number of the listed items."""

    @property
    def asked(self) -> Int64s:
        """The pairs that can be held out, because their user has another item."""
        return np.flatnonzero(np.bincount(self.users)[self.users] > 1)

    @property
    def held_out(self) -> Int64s:
        """Those of them whose item is listed. Each gives a row."""
        asked = self.asked
        held: Int64s = asked[self.items[asked] < self.listed]
        return held

    def rows(self) -> tuple[Float32s, Int64s]:
        """Inputs, (rows, listed), and classes, (rows,)."""
        held = self.held_out
        users, basket_of_row = np.unique(self.users[held], return_inverse=True)
        baskets, y = np.zeros((len(users), self.listed), np.bool_), self.items[held]
        baskets[basket_of_row, y] = True
        x = baskets[basket_of_row].astype(np.float32)
        x[np.arange(len(y)), y] = 0
        return x, y


def read_baskets(
    users: DistinctTexts, items: DistinctTexts, listed: Collection[str], missing: Collection[str]
) -> Baskets:
    """Rows without a user or without an item are left out. missing: `value_key`s."""
    places = {class_key(item): place for place, item in enumerate(listed)}
    keys = map(class_key, items.texts)
    numbers = [places.setdefault(k, len(places)) if k and k not in missing else -1 for k in keys]
    item, user = np.array(numbers, np.int64)[items.indices], number_users(users, missing)
    pairs = np.unique((user * len(places) + item)[(user >= 0) & (item >= 0)])
    return Baskets(pairs // len(places), pairs % len(places), len(listed))


def number_users(users: DistinctTexts, missing: Collection[str]) -> Int64s:
    """(rows,), -1 where the user is missing. Case counts: `aB3` and `Ab3` are two identifiers."""
    places: dict[str, int] = {}
    numbers = [
        places.setdefault(name, len(places)) if name and value_key(name) not in missing else -1
        for name in (compose(tidy(text)) for text in users.texts)
    ]
    return np.array(numbers, np.int64)[users.indices]
