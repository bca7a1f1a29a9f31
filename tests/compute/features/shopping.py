"""Users and their items, for tests of recommendations."""

from random import Random

import pyarrow as pa

from compute.features.document import BasketFeature, ClassLabel, FeaturesDocument

ITEMS = ClassLabel("item", ("bread", "jam", "milk"))
GROCERIES = FeaturesDocument(1, ITEMS, (BasketFeature("user", 3),), ("?",), 8)
SHELVES = ("tea", "wool", "nails", "paint", "soap")


def purchases(users: int, seed: int = 0) -> pa.Table:
    """Each user buys three of the four items of one shelf. The rows are shuffled."""
    chance = Random(seed)
    rows = [
        {"user": f"customer-{user}", "item": f"{shelf} {number}"}
        for user, shelf in enumerate(chance.choices(SHELVES, k=users))
        for number in chance.sample(range(4), 3)
    ]
    chance.shuffle(rows)
    return pa.Table.from_pylist(rows)
